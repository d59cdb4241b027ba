//! Runs the ports' shared conformance suite against the AWS adapters.

use std::collections::BTreeMap;

use storybus_testkit::suite::{Behaviour, SUITES, check};

use crate::engine::AwsFactory;

#[tokio::main(flavor = "current_thread")]
async fn on_aws(behaviour: &Behaviour) {
    check(&AwsFactory, behaviour).await;
}

storybus_testkit::conformance_tests!(
    on_aws,
    Time: "a test cannot move the clock of AWS",
    Reopen: "AWS has nothing to close and open again",
    Claims: "SNS cannot check a claim in the same transaction",
    Counts: "the counts of SQS are approximate",
    Arrivals: "dead letters are in the order in which they left the queue",
    Traces: "SQS does not show where in a queue a message is",
    Purges: "SQS accepts the deletion of a message that a purge took",
    Turns: "on AWS a job has one runner, so nothing fences its deliveries",
    Forward: "SQS remembers the deliveries of 5 minutes, not a job's progress",
    Compaction: "the archive on DynamoDB is never compacted",
);

/// Pins how many conformance tests are skipped on AWS for each missing ability. A skipped test is a
/// guarantee that is not checked there, so raise a number only deliberately.
#[test]
fn the_skipped_behaviours_are_counted() {
    let mut skipped = BTreeMap::new();
    for behaviour in SUITES.iter().copied().flatten() {
        if let Some(ability) = behaviour.needs.iter().find(|need| LACKS.contains(need)) {
            *skipped.entry(format!("{ability:?}")).or_insert(0) += 1;
        }
    }
    let known = [
        ("Arrivals", 1),
        ("Claims", 8),
        ("Compaction", 74),
        ("Forward", 1),
        ("Purges", 1),
        ("Reopen", 20),
        ("Time", 80),
        ("Traces", 11),
        ("Turns", 1),
    ];
    assert_eq!(
        skipped,
        known.map(|(name, count)| (name.to_owned(), count)).into()
    );
}
