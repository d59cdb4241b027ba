//! A row was damaged before its page got a checksum. The message is never handed out, it is named, and the others go on.

use storybus_core::domain::delivery::QueueKey;
use storybus_core::domain::record::{StoryKey, story_digest};
use storybus_core::domain::time::Millis;
use storybus_core::ports::snapshots::SnapshotQuery;
use storybus_core::ports::{DeadLetters as _, Snapshots as _};
use storybus_sqlite::{backup, check, restore};
use storybus_testkit::executor::run;
use storybus_testkit::suite::sample::{self, Letter};

use crate::archive::place::{Place, everything, number};

const ALL: u64 = 12;
const DAMAGED: u64 = 5;

fn letter(n: u64) -> Letter {
    let mut letter = Letter::new(n, n % 2).snapshot(&format!("story-{n:02}"), 1);
    letter.attributes.topic = format!("som.topic-{n:02}");
    letter.saying(format!(
        r#"{{"payload":{{"story_id":"story-{n:02}","summary":"crossings-{n:02}"}}}}"#
    ))
}

fn others() -> Vec<u64> {
    (0..ALL).filter(|n| *n != DAMAGED).collect()
}

/// A queue of snapshots, or their dead letters. A text has changed in one row.
async fn damaged(text: &str, are_dead: bool) -> (Place, QueueKey) {
    let mut place = Place::new();
    let queue = place.world().queue().await;
    for n in 0..ALL {
        place.world().send(&queue.workspace, &letter(n)).await;
        if are_dead {
            place
                .world()
                .reject(&queue, &place.world().receive(&queue, 1).await, "no")
                .await;
        }
    }
    let sql = "UPDATE message SET body = CAST(replace(body, ?1, upper(?1)) AS BLOB), topic = replace(topic, ?1, upper(?1))";
    place
        .between(|database| assert_eq!(database.execute(sql, [text]), Ok(12)))
        .await;
    (place, queue)
}

fn is_named(texts: impl IntoIterator<Item = String>) -> bool {
    texts
        .into_iter()
        .any(|text| text.contains(&sample::message_id(DAMAGED).to_string()))
}

#[test]
fn a_damaged_message_is_not_received_replayed_or_listed() {
    for (text, is_compacted) in [
        ("crossings-05", false),
        ("topic-05", false),
        ("story-05", false),
        ("crossings-05", true),
    ] {
        run(async {
            let (place, queue) = damaged(text, false).await;
            let (world, workspace) = (place.world(), &queue.workspace);
            if is_compacted {
                // A block must not give it a new checksum.
                place.store.compact().await.unwrap();
            }
            assert!(is_named(
                check(place.directory.path())
                    .unwrap()
                    .findings
                    .into_iter()
                    .map(|it| it.what)
            ));
            let replayed = everything(&place.store, workspace).await;
            assert_eq!(
                Vec::from_iter(replayed.iter().map(|it| number(it.head.message_id))),
                others()
            );

            let query = SnapshotQuery {
                stories: Vec::new(),
                after: None,
                begun_by: Millis(i64::MAX),
                limit: 11,
                bytes: 1 << 20,
            };
            let snapshots = place.store.snapshots();
            let part = snapshots.read(workspace, &query).await.unwrap();
            assert!(part.has_gap);
            let walked = part.snapshots;
            assert_eq!(
                Vec::from_iter(walked.iter().map(|it| number(it.head.message_id))),
                others()
            );
            assert_eq!(
                snapshots.newest_first(workspace, None, 11).await.unwrap().len(),
                11
            );
            let story = StoryKey {
                workspace: workspace.clone(),
                digest: story_digest("story-05"),
            };
            assert!(
                snapshots
                    .get(&story)
                    .await
                    .unwrap_err()
                    .to_string()
                    .contains("is damaged")
            );

            let found = place.store.damage_found();
            let mut received =
                Vec::from_iter(world.drain(&queue).await.iter().map(|it| number(it.message_id)));
            received.sort_unstable();
            assert_eq!((received, place.store.damage_found()), (others(), found + 1));
            let (heads, _) = place.store.dead_letters().heads(&queue, None, 10).await.unwrap();
            assert_eq!(heads[0].message_id, sample::message_id(DAMAGED));
            assert!(heads[0].cause.reason().unwrap().contains("damaged"));
            place.store.close().await;
        });
    }
}

#[test]
fn a_damaged_dead_letter_hides_no_other() {
    run(async {
        let (place, queue) = damaged("crossings-05", true).await;
        let listed = place.world().dead_letters(&queue).await;
        assert_eq!(
            Vec::from_iter(listed.iter().map(|it| number(it.message_id))),
            others()
        );
        place.store.close().await;
    });
}

#[test]
fn a_backup_names_the_damage_and_keeps_it_marked() {
    run(async {
        let (place, _) = damaged("crossings-05", false).await;
        let [copy, restored] = ["copy", "restored"].map(|name| place.directory.path().join(name));
        assert!(is_named(
            backup(place.directory.path(), &copy, &[], crate::COPIED_AT)
                .unwrap()
                .damaged
        ));
        assert!(is_named(
            restore(
                &copy,
                &restored,
                &[],
                crate::COPIED_AT,
                storybus_sqlite::RestoredBus::Held
            )
            .unwrap()
            .damaged
        ));
        assert!(is_named(
            check(&restored).unwrap().findings.into_iter().map(|it| it.what)
        ));
        place.store.close().await;
    });
}

/// The checksum of a block covers neither the position nor the time from which its heads count.
#[test]
fn a_block_whose_row_is_damaged_delivers_no_wrong_message() {
    for column in ["first_seq", "first_at"] {
        run(async {
            let mut place = Place::new();
            let queue = place.world().queue().await;
            for n in 0..ALL {
                place.world().send_to(&queue, n, 0).await;
            }
            place.store.compact().await.unwrap();
            let sql = format!("UPDATE archive_block SET {column} = {column} + 1 WHERE id = 2");
            place
                .between(|database| database.execute_batch(&sql).unwrap())
                .await;
            let received = place.world().drain(&queue).await;
            assert_eq!(
                Vec::from_iter(received.iter().map(|it| number(it.message_id))),
                [0, 1, 2, 3, 8, 9, 10, 11]
            );
            place.store.close().await;
        });
    }
}

#[test]
fn a_check_names_rows_that_make_no_sense() {
    for (damage, named) in [
        (
            "INSERT INTO story (workspace, digest, head, version, state) VALUES (1, zeroblob(16), zeroblob(16), zeroblob(16), x'7a7d')",
            "the story whose last snapshot",
        ),
        (
            "UPDATE queue_message SET message = (SELECT min(seq) FROM message)",
            "names message",
        ),
    ] {
        run(async {
            let mut place = Place::new();
            let queue = place.world().queue().await;
            for n in 0..2 {
                place.world().send_to(&queue, n, 0).await;
            }
            place
                .between(|database| database.execute_batch(damage).unwrap())
                .await;
            let findings = check(place.directory.path()).unwrap().findings;
            assert!(
                findings.iter().any(|it| it.what.contains(named)),
                "{damage}: {findings:?}"
            );
            place.store.close().await;
        });
    }
}
