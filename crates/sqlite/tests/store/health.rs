//! What fails without a caller shows in the store's health.

use std::fs;
use std::os::unix::fs::FileExt as _;

use storybus_sqlite::{OpenError, Store, repair};
use storybus_testkit::executor::run;
use storybus_testkit::suite::sample;

use crate::archive::place::{Place, open};
use crate::engine::{self, options, until, world};

#[test]
fn a_sweep_that_fails_is_named_and_stops_no_other() {
    run(async {
        let mut place = Place::new();
        let queue = place.world().queue().await;
        place.world().send_to(&queue, 1, 1).await;
        let page = place.number("SELECT rootpage FROM sqlite_schema WHERE name = 'refusal'");
        place.store.close().await;
        let file = fs::File::options()
            .write(true)
            .open(place.directory.path().join("bus.db"));
        file.unwrap()
            .write_all_at(&[0; 4096], (page - 1).unsigned_abs() * 4096)
            .unwrap();
        place.store = open(place.directory.path(), &place.clock, |_| {});
        let audit = sample::audit("consumer.purge", &[], place.world().now());
        place.world().queue_control().purge(&queue, &audit).await.unwrap();
        until(&place.store, &place.clock, "the purged row is gone", || {
            place.number("SELECT count(*) FROM queue_message") == 0
        })
        .await;
        assert!(place.store.health().failing_tasks.contains(&"sweep_refusals"));
        place.store.close().await;
    });
}

#[test]
fn a_file_that_is_deleted_or_replaced_ends_the_store_and_costs_nothing() {
    for name in ["bus.db", "bus.db-wal", "bus.db-shm", "bus.db-commits"] {
        for is_replaced in [false, true] {
            run(async {
                let place = Place::new();
                let queue = place.world().queue().await;
                place.world().send_to(&queue, 1, 1).await;
                let (mut data, file) = (
                    place.directory.path().to_owned(),
                    place.directory.path().join(name),
                );
                let earlier = fs::read(&file).unwrap();
                place.world().send_to(&queue, 2, 1).await;
                fs::remove_file(&file).unwrap();
                if is_replaced {
                    fs::write(&file, earlier).unwrap();
                }
                until(&place.store, &place.clock, name, || {
                    place.store.health().has_lost_file
                })
                .await;
                let reason = place.store.failed().await;
                assert!(
                    reason.starts_with(name) && reason.ends_with("all data was saved"),
                    "{reason}"
                );
                place.store.try_write().await.unwrap_err();
                place.store.close().await;
                if name == "bus.db" {
                    assert!(matches!(
                        Store::open(&data, options(&place.clock)),
                        Err(OpenError::Rescued)
                    ));
                    data.push("new");
                    assert_eq!(
                        repair(place.directory.path(), &data, &[], crate::COPIED_AT)
                            .unwrap()
                            .damaged,
                        [""; 0]
                    );
                }
                let store = engine::open(&data, &place.clock);
                assert_eq!(world(&store, &place.clock).drain(&queue).await.len(), 2, "{name}");
                store.close().await;
            });
        }
    }
}
