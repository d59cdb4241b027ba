//! A partner is down for a weekend, which is longer than it remembers a key. Each message that the relay
//! tries in the first part of that time is parked, and a person must ask the partner about it.
//!
//! `STORYBUS_WEEKENDS` sets the number of runs.

use std::time::Duration;

use storybus_sender::ports::Clock as _;

use super::hub::Hub;
use super::scenario::Scenario;
use super::{check_copies, check_states};

/// The first 100 messages, four for each of 60 hours, and some for the hours in which the pauses grow.
const MOST_IN_DOUBT: u32 = 400;

/// With an odd seed, a timer starts a new relay every 20 minutes.
async fn run(seed: u64) {
    let scenario = Scenario::draw_weekend(seed);
    let restarts_after = match seed % 2 {
        0 => scenario.faults_end,
        _ => Duration::from_mins(20),
    };
    let hub = Hub::new(&scenario).await;
    while hub.clock.elapsed() < scenario.faults_end {
        let end = scenario.faults_end.min(hub.clock.elapsed() + restarts_after);
        hub.relay_until(end, || false).await;
    }
    let tried = hub
        .number("SELECT count(*) FROM sender_log WHERE attempts > 0")
        .await;
    assert!(tried <= MOST_IN_DOUBT, "{tried} were tried: {scenario:?}");

    // To send the rest would show nothing new.
    hub.numbers("DELETE FROM sender_log WHERE attempts = 0 AND id % 100 > 0 RETURNING id")
        .await;
    hub.relay_until(scenario.faults_end + Duration::from_hours(1), || false)
        .await;
    let parked = hub.documents("parked").await.len();
    assert!(parked <= tried as usize, "{parked} are parked: {scenario:?}");
    assert_eq!(hub.documents("pending").await.len(), 0, "{scenario:?}");
    let books = &hub.gateway.lock().await.books;
    assert_eq!(check_copies(&scenario, &hub, books), [""; 0]);
    assert_eq!(check_states(&scenario, &hub, books).await, [""; 0]);
}

#[tokio::test]
#[ignore = "long: 60 hours of probes"]
async fn a_small_part_of_the_backlog_is_parked_with_and_without_restarts() {
    let seeds = std::env::var("STORYBUS_WEEKENDS").map_or(2, |text| text.parse().unwrap());
    for seed in 0..seeds {
        run(seed).await;
    }
}
