//! The archive keeps its limits, nothing in a queue goes with it, and the file shrinks.

use std::time::Duration;

use storybus_core::domain::delivery::QueueKey;
use storybus_sqlite::check;
use storybus_testkit::executor::run;
use storybus_testkit::suite::sample::{self, Letter};

use crate::archive::place::{Place, everything, number, part};
use crate::engine::{self, until};

const DAY: Duration = Duration::from_secs(86_400);

async fn send_large(place: &Place, queue: &QueueKey, count: u64) {
    for n in 0..count {
        let letter = Letter {
            body: vec![b'x'; 200_000].into(),
            ..Letter::new(n, 0)
        };
        engine::publish(&place.store, &place.world(), &queue.workspace, &letter)
            .await
            .unwrap();
    }
}

#[test]
fn a_limit_takes_only_what_no_queue_needs() {
    for (by_bytes, in_blocks) in [(true, false), (true, true), (false, false), (false, true)] {
        run(async {
            let place = Place::with(|it| {
                it.archive_bytes = by_bytes.then_some(1);
                it.archive_retention = Some(if by_bytes { DAY * 30 } else { DAY });
            });
            let world = place.world();
            let queue = world.queue().await;
            for n in 0..16 {
                world.send_to(&queue, n, 0).await;
            }
            if in_blocks {
                place.store.compact().await.unwrap();
            }
            let taken = world.receive(&queue, 10).await;
            world.reject(&queue, &taken[..4], "no").await;
            world.acknowledge(&queue, &taken[4..8]).await;
            place.clock.advance(DAY * 2);
            place.store.sweep().await.unwrap();
            let sql = "SELECT count(*) + (SELECT coalesce(sum(count), 0) FROM archive_block) FROM message";
            assert_eq!(place.number(sql), 12);
            assert_eq!(
                part(&place.store, &queue.workspace, None).await.unwrap().has_gap,
                by_bytes
            );
            assert!(
                world
                    .drain(&queue)
                    .await
                    .iter()
                    .map(|it| number(it.message_id))
                    .eq(8..16)
            );
            assert_eq!(world.dead_letters(&queue).await.len(), 4);
            assert_eq!(check(place.directory.path()).unwrap().findings, []);
            place.store.close().await;
        });
    }
}

#[test]
fn a_limit_in_bytes_keeps_the_newest() {
    run(async {
        let place = Place::with(|it| it.archive_bytes = Some(1_450_000));
        let queue = place.world().queue().await;
        send_large(&place, &queue, 10).await;
        place.world().drain(&queue).await;
        place.store.sweep().await.unwrap();
        let kept = everything(&place.store, &queue.workspace).await;
        assert_eq!(
            Vec::from_iter(kept.iter().map(|it| number(it.head.message_id))),
            [5, 6, 7, 8, 9]
        );
        place.store.close().await;
    });
}

#[test]
fn a_deleted_workspace_gives_its_space_back() {
    run(async {
        let mut place = Place::new();
        let queue = place.world().queue().await;
        send_large(&place, &queue, 70).await;
        place.between(|_| {}).await;
        let bytes = || place.directory.path().join("bus.db").metadata().unwrap().len();
        assert!(bytes() > 14_000_000);
        let (world, audit) = (
            place.world(),
            sample::audit("tenant.delete", &[], place.world().now()),
        );
        world.connections().delete(&queue.consumer, &audit).await.unwrap();
        world.workspaces().delete(&queue.workspace, &audit).await.unwrap();
        place.store.sweep().await.unwrap();
        assert_eq!(
            place.number("SELECT count(*) + (SELECT count(*) FROM record) FROM message"),
            0
        );
        until(&place.store, &place.clock, "the file has shrunk", || {
            bytes() < 9_000_000
        })
        .await;
        place.store.close().await;
    });
}

#[test]
fn a_batch_of_small_messages_does_not_rewrite_the_large_ones_before_it() {
    run(async {
        let mut place = Place::new();
        let queue = place.world().queue().await;
        send_large(&place, &queue, 3).await;
        place.between(|_| {}).await;
        // As if it were killed before the applier's turn. A backup applies the batch without a compactor.
        let killed = tempfile::TempDir::new().unwrap();
        let copy =
            |name: &str| std::fs::copy(place.directory.path().join(name), killed.path().join(name)).unwrap();
        copy("bus.db");
        for n in 3..303 {
            engine::publish(&place.store, &place.world(), &queue.workspace, &Letter::new(n, 0))
                .await
                .unwrap();
        }
        copy("bus.db-commits");
        storybus_sqlite::backup(killed.path(), &killed.path().join("copy"), &[], crate::COPIED_AT).unwrap();
        let rows = engine::database(&killed.path().join("copy")).query_row(
            "SELECT count(*) FROM message",
            [],
            |row| row.get(0),
        );
        assert_eq!(rows, Ok(303));
        place.store.close().await;
    });
}
