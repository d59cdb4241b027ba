//! What a relay counts, for Prometheus. Label values come from closed sets: the relay's targets, outcomes, states, and rules that are known.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Error;
use std::sync::atomic::AtomicU64;
use std::sync::{PoisonError, RwLock, RwLockReadGuard};

use prometheus_client::encoding::{EncodeLabelSet, prometheus_text};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::metrics::info::Info;
use prometheus_client::registry::Registry;
use storybus_protocol::rule;
use storybus_sender::answer::Outcome;
use storybus_sender::outbox::{AWAITING_RECEIPT, State, Stats};
use storybus_sender::relay::{Attempted, Ended, StepTaken};

use super::edi::EdiMetrics;
use super::saves::SaveReport;
use super::spool_metrics::SpoolMetrics;
use super::table::TableReport;
use crate::partner_endpoint::TlsMetrics;
use storybus_host::listener::Certificate;
use storybus_host::process::ProcessMetrics;

/// From a millisecond to a minute.
const BUCKETS: [f64; 14] = [
    0.001, 0.002, 0.005, 0.01, 0.02, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0, 60.0,
];

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct AttemptLabels {
    target: String,
    outcome: &'static str,
    rule: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct StateLabels {
    target: String,
    state: &'static str,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct BuildLabels {
    version: &'static str,
}

/// What a relay counts.
pub(crate) struct Metrics {
    pub(super) edi: EdiMetrics,
    pub(super) spool: SpoolMetrics,
    targets: RwLock<BTreeSet<String>>,
    attempts: Family<AttemptLabels, Counter>,
    ended: Family<StateLabels, Counter>,
    attempt_seconds: Histogram,
    step_seconds: Histogram,
    in_flight: Gauge,
    taken_over: Counter,
    failed_steps: Counter,
    registry: Registry,
}

impl Metrics {
    /// Nothing yet, of a relay with these targets.
    pub(super) fn new(
        targets: &[String],
        tls: Option<Certificate>,
        table: &TableReport,
        saves: &SaveReport,
    ) -> Self {
        let mut all = Registry::default();
        all.register_collector(Box::new(ProcessMetrics));
        let registry = all.sub_registry_with_prefix("storybus_sender");
        let attempts = Family::default();
        registry.register(
            "attempts",
            "Attempts by target, outcome and first rule",
            attempts.clone(),
        );
        let ended = Family::default();
        registry.register(
            "messages",
            "Messages that were delivered, refused or parked by this relay",
            ended.clone(),
        );
        let attempt_seconds = Histogram::new(BUCKETS);
        registry.register("attempt_seconds", "Time of an attempt", attempt_seconds.clone());
        let step_seconds = Histogram::new(BUCKETS);
        registry.register(
            "step_seconds",
            "Time of a step: the transaction that settles and claims",
            step_seconds.clone(),
        );
        let in_flight = Gauge::default();
        registry.register("in_flight", "Messages that are being sent", in_flight.clone());
        let taken_over = Counter::<u64, AtomicU64>::default();
        registry.register(
            "taken_over",
            "Attempts whose lease was over, so that another relay had the message",
            taken_over.clone(),
        );
        let failed_steps = Counter::<u64, AtomicU64>::default();
        registry.register(
            "failed_steps",
            "Steps that failed: the outbox could not be read or written",
            failed_steps.clone(),
        );
        registry.register(
            "build",
            "The program",
            Info::new(BuildLabels {
                version: env!("CARGO_PKG_VERSION"),
            }),
        );
        TlsMetrics::register(registry, tls);
        table.register(registry);
        saves.register(registry);
        let metrics = Self {
            edi: EdiMetrics::register(registry),
            spool: SpoolMetrics::register(registry),
            targets: RwLock::default(),
            attempts,
            ended,
            attempt_seconds,
            step_seconds,
            in_flight,
            taken_over,
            failed_steps,
            registry: all,
        };
        metrics.serve(targets);
        metrics
    }

    /// The relay's targets are now these.
    pub(super) fn serve(&self, targets: &[String]) {
        *self.targets.write().unwrap_or_else(PoisonError::into_inner) = targets.iter().cloned().collect();
        // An alert sees a target's first success only if the series exists before it.
        for target in targets {
            let labels = AttemptLabels {
                target: target.clone(),
                outcome: Outcome::Accepted.as_str(),
                rule: String::new(),
            };
            self.attempts.get_or_create(&labels).inc_by(0);
        }
    }

    fn targets(&self) -> RwLockReadGuard<'_, BTreeSet<String>> {
        self.targets.read().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn attempted(&self, attempt: &Attempted<'_>) {
        let labels = AttemptLabels {
            target: attempt.target.to_owned(),
            outcome: attempt.answer.outcome.as_str(),
            rule: known_rule(attempt.answer.rule.as_deref()),
        };
        self.attempts.get_or_create(&labels).inc();
        self.attempt_seconds.observe(attempt.took.as_secs_f64());
    }

    pub(super) fn ended(&self, message: &Ended<'_>) {
        self.reached(message.target, message.state);
    }

    pub(super) fn reached(&self, target: &str, state: State) {
        let labels = StateLabels {
            target: target.to_owned(),
            state: state.as_str(),
        };
        self.ended.get_or_create(&labels).inc();
    }

    pub(super) fn stepped(&self, step: &StepTaken) {
        self.step_seconds.observe(step.took.as_secs_f64());
        self.in_flight
            .set(i64::try_from(step.under_way).unwrap_or(i64::MAX));
    }

    pub(super) fn taken_over(&self) {
        self.taken_over.inc();
    }

    pub(super) fn troubled(&self) {
        self.failed_steps.inc();
    }

    /// All of it in the text format, with the outbox as it stood last.
    pub(super) fn render(
        &self,
        stats: Option<&Stats>,
        healthy: bool,
        failing: &[String],
    ) -> Result<String, Error> {
        let mut text = String::with_capacity(8 * 1024);
        prometheus_text::encode(&mut text, &self.registry)?;
        let mut registry = Registry::with_prefix("storybus_sender");
        let well = Gauge::<i64>::default();
        well.set(i64::from(healthy));
        registry.register("healthy", "1 while /healthz answers 200", well);
        let unreachable = Family::<[(&str, String); 1], Gauge>::default();
        for target in self.targets().iter() {
            let gauge = unreachable.get_or_create(&[("target", target.clone())]);
            gauge.set(i64::from(failing.contains(target)));
        }
        registry.register(
            "unreachable",
            "1 while /healthz shows unreachable_since for the target",
            unreachable,
        );
        if let Some(stats) = stats {
            self.add_outbox(&mut registry, stats);
        }
        let mut of_now = String::new();
        prometheus_text::encode(&mut of_now, &registry)?;
        text.push_str(&of_now);
        Ok(text)
    }

    fn add_outbox(&self, registry: &mut Registry, stats: &Stats) {
        // Other relays' targets are counted together, since callers choose their names.
        let mut counts: BTreeMap<(&str, State), i64> = BTreeMap::new();
        let targets = self.targets();
        for target in targets.iter() {
            for state in [State::Pending, State::Parked] {
                counts.insert((target, state), 0);
            }
        }
        for count in &stats.counts {
            let ours = targets.contains(&count.target);
            let target = if ours { count.target.as_str() } else { "others" };
            let number = i64::try_from(count.count).unwrap_or(i64::MAX);
            let sum = counts.entry((target, count.state)).or_default();
            *sum = sum.saturating_add(number);
        }
        let messages = Family::<StateLabels, Gauge>::default();
        registry.register("outbox_messages", "Messages in the outbox", messages.clone());
        for ((target, state), count) in counts {
            let labels = StateLabels {
                target: target.to_owned(),
                state: state.as_str(),
            };
            messages.get_or_create(&labels).set(count);
        }
        let mut gauge = |name: &str, help: &str, value: u64| {
            let gauge = Gauge::<i64>::default();
            gauge.set(i64::try_from(value).unwrap_or(i64::MAX));
            registry.register(name, help, gauge);
        };
        gauge(
            "oldest_pending_seconds",
            "How long the oldest pending message or waiting save has been there; 0 when there is none",
            stats.oldest_pending_ms.unwrap_or(0) / 1000,
        );
        let waiting = stats.saves.iter().filter(|it| !it.state.is_final());
        gauge(
            "waiting_saves",
            "Saves in the outbox that are new, pending or parked",
            waiting.map(|it| it.count).sum(),
        );
        gauge(
            "held_groups",
            "Order groups that a parked message holds",
            stats.held_groups,
        );
    }
}

/// A rule as a label: a partner could make up others.
fn known_rule(rule: Option<&str>) -> String {
    let Some(rule) = rule else {
        return String::new();
    };
    let of_http = rule
        .strip_prefix("http.")
        .is_some_and(|status| status.len() == 3 && status.bytes().all(|b| b.is_ascii_digit()));
    let of_edi = rule == AWAITING_RECEIPT || storybus_edi::rule::explain(rule).is_some();
    if of_http || of_edi || rule::about(rule).is_some() {
        rule.to_owned()
    } else {
        "other".to_owned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;
    use storybus_sender::answer::{About, Answer, Left, Retry};
    use storybus_sender::outbox::Count;

    #[test]
    fn is_in_the_text_format() {
        let metrics = Metrics::new(
            &["bus".to_owned()],
            None,
            &TableReport::default(),
            &SaveReport::default(),
        );
        for rule in [
            "message.in_flight",
            "http.502",
            "http.made-up",
            "envelope.required",
            "made.up",
        ] {
            let answer = Answer {
                outcome: Outcome::Refused,
                status: Some(503),
                rule: Some(rule.to_owned()),
                detail: None,
                retry: Retry::Backoff,
                retry_after: None,
                about: About::Moment,
                left: Left::Maybe,
            };
            metrics.attempted(&Attempted {
                id: 1,
                target: "bus",
                key: "k",
                attempt: 1,
                round_attempt: 1,
                took: Duration::from_millis(3),
                answer: &answer,
                delay: None,
            });
        }
        metrics.stepped(&StepTaken {
            took: Duration::from_millis(1),
            under_way: 7,
        });
        metrics.spool.count("done");
        let count = |target: &str, state, count| Count {
            target: target.to_owned(),
            state,
            count,
        };
        let stats = Stats {
            counts: vec![
                count("bus", State::Pending, 3),
                count("x", State::Parked, 1),
                count("y", State::Parked, 1),
            ],
            oldest_pending_ms: Some(61_000),
            held_groups: 2,
            saves: Vec::new(),
        };
        let text = metrics.render(Some(&stats), true, &["bus".to_owned()]).unwrap();
        for line in [
            r#"storybus_sender_attempts_total{target="bus",outcome="refused",rule="message.in_flight"} 1"#,
            r#"storybus_sender_attempts_total{target="bus",outcome="refused",rule="http.502"} 1"#,
            r#"storybus_sender_attempts_total{target="bus",outcome="refused",rule="envelope.required"} 1"#,
            r#"storybus_sender_attempts_total{target="bus",outcome="refused",rule="other"} 2"#,
            "storybus_sender_attempt_seconds_count 5",
            "storybus_sender_step_seconds_count 1",
            "storybus_sender_in_flight 7",
            r#"storybus_sender_spool_files_total{end="done"} 1"#,
            r#"storybus_sender_outbox_messages{target="bus",state="pending"} 3"#,
            r#"storybus_sender_outbox_messages{target="bus",state="parked"} 0"#,
            r#"storybus_sender_outbox_messages{target="others",state="parked"} 2"#,
            "storybus_sender_oldest_pending_seconds 61",
            "storybus_sender_held_groups 2",
            "storybus_sender_healthy 1",
            r#"storybus_sender_unreachable{target="bus"} 1"#,
            r#"storybus_sender_attempts_total{target="bus",outcome="accepted",rule=""} 0"#,
        ] {
            assert!(text.contains(line), "{line} is missing in\n{text}");
        }
        assert!(
            text.lines()
                .all(|l| l.starts_with('#')
                    || l.rsplit_once(' ').is_some_and(|(_, v)| v.parse::<f64>().is_ok())),
            "{text}"
        );
    }
}
