//! A start under a wrong date deletes nothing, and leaves no wrong time behind.

use std::time::Duration;

use storybus_core::domain::delivery::{QueueKey, Settled};
use storybus_core::domain::time::Millis;
use storybus_core::ports::Memos as _;
use storybus_core::ports::ledger::Recorded;
use storybus_core::ports::queue_control::Redelivery;
use storybus_sqlite::check;
use storybus_testkit::FakeClock;
use storybus_testkit::clock::START;
use storybus_testkit::executor::run;
use storybus_testkit::suite::sample::Letter;

use crate::archive::place::{Place, everything, number, open};
use crate::engine::publish;

const DAY: Duration = Duration::from_secs(86_400);
const PROBATION: Duration = Duration::from_secs(600);
const ROWS: &str = "SELECT (SELECT count(*) FROM record) + (SELECT count(*) FROM dead_letter) + (SELECT count(*) FROM message)
    + (SELECT count(*) FROM archive_block) + (SELECT count(*) FROM queue_message)";

/// Message 0 is a dead letter, 1 is in flight, and 2 to 9 wait.
async fn filled() -> (Place, QueueKey) {
    let place = Place::new();
    let world = place.world();
    let queue = world.queue().await;
    for n in 0..10 {
        world.send_to(&queue, n, 0).await;
        if n == 5 {
            place.store.compact().await.unwrap();
        }
    }
    world
        .reject(&queue, &world.receive(&queue, 2).await[..1], "no")
        .await;
    (place, queue)
}

async fn restart(place: &mut Place, at: Millis) {
    place.store.close().await;
    place.clock = FakeClock::at(at);
    place.store = open(place.directory.path(), &place.clock, |it| {
        it.clock_probation = PROBATION
    });
    place.store.sweep().await.unwrap();
}

#[test]
fn wrong_dates_that_do_not_last_leave_no_trace() {
    for days in [&[40][..], &[40, 41, 4000], &[4000, 40]] {
        run(async {
            let (mut place, queue) = filled().await;
            for days in days {
                restart(&mut place, START.plus(DAY * *days)).await;
                place.clock.advance(PROBATION / 2);
            }
            let world = place.world();
            world.send_to(&queue, 10, 0).await;
            place.store.compact().await.unwrap();
            world.send_to(&queue, 11, 0).await;
            assert_eq!(number(world.receive(&queue, 1).await[0].message_id), 1);
            let memo = |now: Millis| format!(r#"{{"retry_at":{}}}"#, now.0 + 5000);
            place
                .store
                .memos()
                .put(&["push".to_owned()], &memo(world.now()), world.now().plus(DAY))
                .await
                .unwrap();
            world.job(&queue, "j1").await;

            let now = START.plus(DAY);
            restart(&mut place, now).await;
            assert_eq!(place.store.last_time(), now);
            let archived = everything(&place.store, &queue.workspace).await;
            assert_eq!(
                Vec::from_iter(archived.iter().map(|it| it.head.published_at))[9..],
                [START, now, now]
            );
            assert_eq!(
                place.store.memos().get(&["push".to_owned()]).await.unwrap(),
                [Some(memo(now))]
            );
            let world = place.world();
            assert_eq!(
                world
                    .jobs()
                    .get(&"j1".parse().unwrap())
                    .await
                    .unwrap()
                    .unwrap()
                    .created_at,
                now
            );
            place.clock.advance(Duration::from_secs(60));
            assert!(
                world
                    .drain(&queue)
                    .await
                    .iter()
                    .map(|it| number(it.message_id))
                    .eq(1..12),
                "{days:?}"
            );
            assert_eq!(
                (
                    world.dead_letters(&queue).await.len(),
                    place.number("SELECT count(*) FROM record")
                ),
                (1, 12)
            );
            assert_eq!(check(place.directory.path()).unwrap().findings, []);
            place.store.close().await;
        });
    }
}

#[test]
fn a_wrong_date_hides_nothing() {
    run(async {
        let (mut place, queue) = filled().await;
        restart(&mut place, START.plus(DAY * 40)).await;
        let world = place.world();
        let retry = publish(&place.store, &world, &queue.workspace, &Letter::new(9, 0)).await;
        assert!(matches!(retry, Ok(Recorded::Known(_))), "{retry:?}");
        world.send_to(&queue, 10, 0).await;
        let counts = world.counts(&queue).await;
        assert_eq!((counts.visible, counts.dead_lettered), (10, 1));
        assert_eq!(world.dead_letters(&queue).await.len(), 1);
        assert_eq!(everything(&place.store, &queue.workspace).await.len(), 11);
        let received = world.receive(&queue, 10).await;
        assert!(received.iter().map(|it| number(it.message_id)).eq(1..11));
        assert!(
            world.receive(&queue, 10).await.is_empty(),
            "they are hidden as long as ever"
        );
        assert_eq!(world.acknowledge(&queue, &received).await, [Settled::Done; 10]);
        place.store.close().await;
    });
}

#[test]
fn a_corrected_clock_leaves_the_numbers_of_users_alone() {
    run(async {
        let (mut place, _) = filled().await;
        restart(&mut place, START.plus(DAY)).await;
        let registration = serde_json::json!([{"skill_id": "s", "instance_label": "a", "values": {"embargo_at": START.plus(DAY * 7).0}}]);
        let sql = format!(
            "UPDATE connection SET entry = json_set(entry, '$.role.registrations', json('{registration}'))"
        );
        place.store.close().await;
        let database = storybus_sqlite::open_database(&place.directory.path().join("bus.db")).unwrap();
        assert_eq!(database.execute(&sql, []), Ok(1));
        drop(database);
        restart(&mut place, START).await;
        assert_eq!(place.store.last_time(), START);
        let stored =
            place.number("SELECT entry ->> '$.role.registrations[0].values.embargo_at' FROM connection");
        assert_eq!(stored, START.plus(DAY * 7).0);
        place.store.close().await;
    });
}

#[test]
fn an_upgrade_serves_what_was_hidden_unless_a_replay_has_replaced_it() {
    run(async {
        let (mut place, queue) = filled().await;
        restart(&mut place, START.plus(DAY * 40)).await;
        let world = place.world();
        let message = everything(&place.store, &queue.workspace).await.remove(9);
        let again = Redelivery {
            position: message.head.position,
            message_id: message.head.message_id,
            correlation_id: message.head.attributes.correlation_id.parse().unwrap(),
            body: message.body,
            attributes: message.head.attributes,
        };
        let turn = world.job(&queue, "j1").await;
        world
            .queue_control()
            .redeliver(&queue, &turn, "replay:j1", &[again])
            .await
            .unwrap();
        place.store.close().await;
        let database = storybus_sqlite::open_database(&place.directory.path().join("bus.db")).unwrap();
        database.execute_batch("DROP TABLE takedown").unwrap();
        database.pragma_update(None, "user_version", 11).unwrap();
        drop(database);

        restart(&mut place, START.plus(DAY * 40)).await;
        let got = place.world().drain(&queue).await;
        assert!(got.iter().map(|it| number(it.message_id)).eq(1..10));
        assert!(got[8].redelivery.is_some());
        assert_eq!(check(place.directory.path()).unwrap().findings, []);
        place.store.close().await;
    });
}

#[test]
fn a_date_that_lasts_deletes_and_counts() {
    run(async {
        let (mut place, _) = filled().await;
        let rows = place.number(ROWS);
        restart(&mut place, START.plus(DAY * 40)).await;
        assert_eq!(
            (place.number(ROWS), place.store.health().expired_messages),
            (rows, 0)
        );
        place.clock.advance(PROBATION);
        place.store.sweep().await.unwrap();
        assert_eq!(
            (place.number(ROWS), place.store.health().expired_messages),
            (0, 9)
        );
        restart(&mut place, START.plus(DAY)).await;
        assert!(
            place.store.last_time() > START.plus(DAY * 40),
            "that date is trusted now"
        );
        place.store.close().await;
    });
}

/// A machine without a battery for its clock starts in 1970.
#[test]
fn a_clock_that_is_behind_ages_no_message() {
    run(async {
        let (mut place, queue) = filled().await;
        let today = START.plus(DAY * 40);
        restart(&mut place, today).await;
        place.world().send_to(&queue, 10, 0).await;
        restart(&mut place, Millis(0)).await;
        restart(&mut place, today).await;
        assert_eq!(
            place.world().drain(&queue).await.pop().unwrap().enqueued_at,
            today
        );
        place.store.close().await;
    });
}
