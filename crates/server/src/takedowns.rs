//! Takes the round that follows the open takedowns.

use std::time::Duration;

use storybus_core::Bus;
use tokio::sync::watch;

/// The pause between two rounds. A blank takedown waits at most about this long for its job.
const PAUSE: Duration = Duration::from_secs(2);
/// After this time a round begins no further page. The entries of a consumer that is off pile up, and
/// must leave the processor to live traffic.
const ROUND_TIME: Duration = Duration::from_millis(500);

/// Takes rounds until the bus stops.
pub(crate) async fn follow(bus: Bus, mut stopping: watch::Receiver<bool>) {
    let rounds = async {
        loop {
            bus.ports().clock.sleep(PAUSE).await;
            if let Err(error) = bus.follow_takedowns(ROUND_TIME).await {
                tracing::error!(%error, "cannot follow the open takedowns; the next round tries again");
            }
        }
    };
    tokio::select! {
        _ = stopping.wait_for(|stopping| *stopping) => {}
        () = rounds => {}
    }
}
