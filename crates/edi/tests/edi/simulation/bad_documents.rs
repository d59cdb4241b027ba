//! Bad documents at a partner whose probes always fail. Unless 100 different ones have failed since the
//! last delivery, the relay must try a document each minute, even after a restart.

use std::time::Duration;

use super::hub::Hub;
use super::scenario::{BadDocuments, Dice, Failure, HeadHandling, Scenario};
use super::{LONGEST_WAIT_BEHIND_BAD, check_late_document};

const SEEDS: u64 = 3;
const HOUR: Duration = Duration::from_hours(1);

/// The settings and the outage of a weekend, with bad documents from the number `first` on.
fn draw(seed: u64, first: u32, counts: &[u32]) -> Scenario {
    let dice = Dice::new(seed);
    Scenario {
        head: dice.pick(&[HeadHandling::FailedByGateway, HeadHandling::Cut]),
        bad: Some(BadDocuments {
            numbers: first..first + dice.pick(counts),
            failure: dice.pick(&[Failure::Status(502), Failure::Status(504), Failure::Cut]),
        }),
        ..Scenario::draw_weekend(seed)
    }
}

#[tokio::test]
#[ignore = "long: hours of probes"]
async fn a_document_that_fails_again_after_a_restart_counts_once() {
    for seed in 0..SEEDS {
        let mut scenario = draw(seed, 1, &[60, 80, 99]);
        scenario.backlog = scenario.bad.as_ref().unwrap().numbers.end - 1;
        scenario.outage = None;
        let hub = Hub::new(&scenario).await;
        let attempts = || hub.number("SELECT sum(attempts) FROM sender_log");
        hub.relay_until(HOUR, || false).await;
        let before = attempts().await;
        hub.relay_until(3 * HOUR, || false).await;
        let trials = attempts().await - before;
        assert!(
            trials * LONGEST_WAIT_BEHIND_BAD >= 2 * HOUR,
            "{trials} trials in two hours: {scenario:?}"
        );
    }
}

#[tokio::test]
#[ignore = "long: hours of probes"]
async fn the_parked_documents_of_an_earlier_outage_do_not_count() {
    for seed in 0..SEEDS {
        let scenario = Scenario {
            backlog: 150,
            memory: HOUR,
            faults_end: 3 * HOUR,
            ..draw(seed, 200, &[5, 8])
        };
        let hub = Hub::new(&scenario).await;
        hub.relay_until(4 * HOUR, || false).await;
        assert!(hub.documents("parked").await.len() >= 100, "{scenario:?}");
        assert_eq!(hub.documents("pending").await.len(), 0, "{scenario:?}");
        let bad = &scenario.bad.as_ref().unwrap().numbers;
        hub.enqueue(bad.start, bad.end - 1).await;
        let violations = check_late_document(&scenario, &hub, 5 * HOUR).await;
        assert_eq!(violations, [""; 0], "{scenario:?}");
    }
}
