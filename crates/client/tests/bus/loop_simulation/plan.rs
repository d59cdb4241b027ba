//! What a seed draws from `loop-simulation.json`.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::Value;

#[derive(Deserialize)]
pub(super) struct Draws {
    pub(super) quick_seeds: String,
    pub(super) example: [usize; 3],
    draws: BTreeMap<String, Vec<Value>>,
}

/// Times are seconds. A `Worker` receives no batches, and has no `max_attempts`, `drop_outdated` or
/// `from_latest`.
#[derive(Debug, Deserialize)]
pub(super) struct Plan {
    pub(super) seed: u32,
    pub(super) concurrency: usize,
    pub(super) visibility: f64,
    pub(super) retry_delay: f64,
    pub(super) max_retry_delay: f64,
    pub(super) handler_timeout: Option<f64>,
    pub(super) send_error_text: bool,
    pub(super) timeout: f64,
    pub(super) patience: f64,

    pub(super) max_receives: u32,
    pub(super) engine: String,
    pub(super) round_trip: f64,
    pub(super) processes: usize,
    pub(super) restart_seconds: f64,
    pub(super) messages: usize,
    pub(super) story_length: usize,
    pub(super) burst: usize,
    pub(super) seconds_between_bursts: f64,
    pub(super) has_trickle: bool,
    pub(super) handler_seconds: f64,
    pub(super) rejected_messages: usize,

    pub(super) fault_seconds: f64,
    pub(super) late_settlements: bool,
    pub(super) lost_settlements: bool,
    pub(super) refused_settlements: bool,
    pub(super) bus_outage: bool,
    pub(super) handler_outage: bool,
    pub(super) bad_release: Option<String>,
    pub(super) fatal_messages: usize,
    pub(super) stop: Option<String>,
    pub(super) deployment: bool,
}

/// A number below `count` that depends only on the seed and the name: FNV-1a, then mixed.
pub(super) fn draw(seed: u32, name: &str, count: usize) -> usize {
    let mut hash: u32 = 0x811c_9dc5;
    for byte in format!("{seed} {name}").bytes() {
        hash = (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193);
    }
    hash = (hash ^ (hash >> 16)).wrapping_mul(0x85eb_ca6b);
    (hash ^ (hash >> 13)) as usize % count
}

impl Draws {
    pub(super) fn read() -> Self {
        serde_json::from_str(include_str!("../loop-simulation.json")).unwrap()
    }

    pub(super) fn plan(&self, seed: u32) -> Plan {
        let mut drawn = serde_json::json!({"seed": seed});
        for (name, values) in &self.draws {
            drawn[name] = values[draw(seed, name, values.len())].clone();
        }
        serde_json::from_value(drawn).unwrap()
    }
}

impl Plan {
    pub(super) fn draw(&self, name: &str, count: usize) -> usize {
        draw(self.seed, name, count)
    }

    /// The names of the faults that begin at a call of the handler.
    pub(super) fn faults(&self) -> impl Iterator<Item = &'static str> + use<> {
        let all = [
            ("late_settlements", self.late_settlements),
            ("lost_settlements", self.lost_settlements),
            ("refused_settlements", self.refused_settlements),
            ("bus_outage", self.bus_outage),
            ("handler_outage", self.handler_outage),
            ("bad_release", self.bad_release.is_some()),
            ("deployment", self.deployment),
            ("stop", self.stop.is_some()),
        ];
        all.into_iter()
            .filter_map(|(name, is_drawn)| is_drawn.then_some(name))
    }
}
