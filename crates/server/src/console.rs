//! The web console on one machine: its routes, and the samples for its charts.

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use storybus_console::{Console, entrances};
use storybus_core::Bus;
use tokio::sync::watch;

use crate::sso::FileSettings;

/// How often the depth of the queues is sampled.
const SAMPLE_EVERY: Duration = Duration::from_secs(60);

pub(crate) fn routes(bus: &Bus, sso: Option<FileSettings>) -> Router {
    let console = Console::new(bus.clone(), sso.map(|sso| Arc::new(sso) as _));
    entrances().merge(console.pages()).merge(console.sign_in())
}

/// Samples the queues until the bus stops.
pub(crate) async fn sample_queues(bus: Bus, mut stopping: watch::Receiver<bool>) {
    let rounds = async {
        loop {
            bus.ports().clock.sleep(SAMPLE_EVERY).await;
            // The core has logged why.
            let _ = storybus_inspect::health::sample_queues(&bus, SAMPLE_EVERY / 4).await;
        }
    };
    tokio::select! {
        _ = stopping.wait_for(|stopping| *stopping) => {}
        () = rounds => {}
    }
}
