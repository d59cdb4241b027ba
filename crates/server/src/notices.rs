//! Takes the rounds of notices.

use std::time::Duration;

use storybus_core::Bus;
use storybus_inspect::health::{NOTICES_AT_ONCE, send_notices};
use storybus_webhook::{HttpEndpoints, MACHINE_TRUST};
use tokio::sync::watch;

/// The time from the start of one round to the start of the next.
const INTERVAL: Duration = Duration::from_secs(60);
const ROUND_TIME: Duration = Duration::from_secs(50);

/// Takes a round at once, and then each minute until the bus stops.
pub(crate) async fn send(bus: Bus, mut stopping: watch::Receiver<bool>) {
    // The connections are not those of push, so that a dead address takes none from a consumer.
    let endpoints = HttpEndpoints::new(bus.settings().push_networks.clone())
        .with_connections(NOTICES_AT_ONCE)
        .with_trust_setting(MACHINE_TRUST);
    let clock = &bus.ports().clock;
    let rounds = async {
        loop {
            let next_round = clock.now().plus(INTERVAL);
            // The core has logged why.
            let _ = send_notices(&bus, &endpoints, ROUND_TIME).await;
            clock.sleep(clock.now().until(next_round)).await;
        }
    };
    tokio::select! {
        _ = stopping.wait_for(|stopping| *stopping) => {}
        () = rounds => {}
    }
}
