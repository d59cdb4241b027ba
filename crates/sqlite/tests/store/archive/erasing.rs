//! After an erasure no file has the story's bytes, plain or compressed.

use std::path::Path;
use std::sync::atomic::Ordering;

use storybus_core::domain::record::{StoryKey, story_digest};
use storybus_core::ports::Eraser as _;
use storybus_core::ports::eraser::ErasureScope;
use storybus_protocol::id::WorkspaceId;
use storybus_sqlite::check;
use storybus_testkit::FakeClock;
use storybus_testkit::executor::run;
use storybus_testkit::suite::sample::{self, Letter};

use crate::archive::place::{Place, everything, open};
use crate::engine::failing;

const SECRET: &str = "the name of the witness";
const ZSTD_MAGIC: [u8; 4] = [0x28, 0xb5, 0x2f, 0xfd];

fn has_secret(bytes: &[u8]) -> bool {
    bytes.windows(SECRET.len()).any(|part| part == SECRET.as_bytes())
}

/// In how many places of the files the secret stands plainly, and in how many zstd frames.
fn traces(directory: &Path) -> (usize, usize) {
    let (mut plain, mut packed) = (0, 0);
    for entry in std::fs::read_dir(directory).unwrap() {
        let bytes = std::fs::read(entry.unwrap().path()).unwrap();
        // Most of the reserve and of the commit log is zeros.
        let pages = bytes
            .chunks(4096)
            .enumerate()
            .filter(|(_, page)| *page != [0; 4096]);
        for rest in pages
            .flat_map(|(n, page)| n * 4096..n * 4096 + page.len())
            .map(|at| &bytes[at..])
        {
            plain += usize::from(rest.starts_with(SECRET.as_bytes()));
            if rest.starts_with(&ZSTD_MAGIC) {
                let length = zstd::zstd_safe::find_frame_compressed_size(rest).unwrap_or(0);
                let frame = zstd::decode_all(&rest[..length]).unwrap_or_default();
                packed += usize::from(has_secret(&frame));
            }
        }
    }
    (plain, packed)
}

fn letter(n: u64) -> Letter {
    let (story, text) = if n.is_multiple_of(3) {
        ("s", SECRET)
    } else {
        ("t", "harmless")
    };
    // Some are larger than a page.
    let text = text.repeat(if n.is_multiple_of(2) { 1 } else { 500 });
    let body = serde_json::json!({"payload": {"story_id": story, "sequence_number": n, "headline": text}});
    Letter::new(n, n).snapshot(story, n).saying(body.to_string())
}

async fn erase(place: &Place, workspace: &WorkspaceId) {
    let story = StoryKey {
        workspace: workspace.clone(),
        digest: story_digest("s"),
    };
    let (scope, mut after) = (
        ErasureScope {
            story,
            correlations: Vec::new(),
        },
        None,
    );
    while let Some(next) = place
        .store
        .eraser()
        .erase(&scope, after.as_ref())
        .await
        .unwrap()
        .next
    {
        after = Some(next);
    }
}

#[test]
fn one_transaction_erases_few_large_messages() {
    run(async {
        let place = Place::new();
        let world = place.world();
        let queue = world.queue().await;
        for n in 0..12 {
            let body = serde_json::json!({"payload": {"story_id": "s", "headline": "x".repeat(230_000)}});
            let letter = Letter::new(n, n).snapshot("s", n).saying(body.to_string());
            world.send(&queue.workspace, &letter).await;
        }
        let story = StoryKey {
            workspace: queue.workspace.clone(),
            digest: story_digest("s"),
        };
        let correlations = Vec::new();
        let first = place
            .store
            .eraser()
            .erase(&ErasureScope { story, correlations }, None)
            .await;
        assert_eq!(first.unwrap().messages, 5);
        erase(&place, &queue.workspace).await;
        assert_eq!(world.counts(&queue).await.visible, 0);
    });
}

#[test]
fn no_file_has_the_bytes_of_an_erased_story() {
    run(async {
        let place = Place::new();
        let world = place.world();
        let queue = world.queue().await;
        for n in 0..60 {
            world.send(&queue.workspace, &letter(n)).await;
            // That leaves free pages, and copies of snapshots that were the last.
            if n == 20 || n == 40 {
                place.store.compact().await.unwrap();
            }
        }
        world.reject(&queue, &world.receive(&queue, 10).await, "no").await;
        let (plain, packed) = traces(place.directory.path());
        assert!(plain > 0 && packed > 0, "the search finds {plain} and {packed}");

        erase(&place, &queue.workspace).await;
        assert_eq!(traces(place.directory.path()), (0, 0), "while the store is open");
        let kept = everything(&place.store, &queue.workspace).await;
        let others = (0..60).filter(|n| n % 3 > 0).map(|n| letter(n).body);
        assert!(kept.into_iter().map(|it| it.body).eq(others));
        assert_eq!(check(place.directory.path()).unwrap().findings, []);
        assert_eq!(
            world.drain(&queue).await.len() + world.dead_letters(&queue).await.len(),
            40
        );
        place.store.close().await;
    });
}

async fn fill_and_delete_a_workspace(place: &Place) {
    let world = place.world();
    let queue = world.queue().await;
    for n in 0..30 {
        world.send(&queue.workspace, &letter(n)).await;
    }
    assert!(traces(place.directory.path()).0 > 0);
    let audit = sample::audit("tenant.delete", &[], world.now());
    world.connections().delete(&queue.consumer, &audit).await.unwrap();
    world.workspaces().delete(&queue.workspace, &audit).await.unwrap();
    place.store.sweep().await.unwrap();
}

#[test]
fn no_file_has_the_bytes_of_a_deleted_workspace() {
    run(async {
        let place = Place::new();
        fill_and_delete_a_workspace(&place).await;
        // It returns when the compactor has done all its work.
        place.store.compact().await.unwrap();
        assert_eq!(traces(place.directory.path()), (0, 0));
        place.store.close().await;
    });
}

#[test]
fn a_crash_after_the_sweep_of_a_deleted_workspace_does_not_skip_the_wipe() {
    run(async {
        let (failing_options, syncs_fail) = failing(&FakeClock::new());
        let mut place = Place::with(|options| options.sync = failing_options.sync);
        fill_and_delete_a_workspace(&place).await;
        // A store that has failed leaves its files as a crash does.
        syncs_fail.store(true, Ordering::Release);
        place.store.try_write().await.unwrap_err();
        place.store.close().await;

        place.store = open(place.directory.path(), &place.clock, |_| {});
        place.store.compact().await.unwrap();
        assert_eq!(traces(place.directory.path()), (0, 0));
        place.store.close().await;
    });
}

#[test]
fn a_damaged_block_does_not_stop_an_erasure() {
    for damage in [
        "UPDATE archive_block SET bodies_bytes = bodies_bytes + 1 WHERE id = 2",
        "UPDATE archive_block SET heads = zeroblob(length(heads)) WHERE id = 2",
        "UPDATE archive_block SET first_seq = first_seq + 2 WHERE id = 2",
        // The index is built again, over the damaged block.
        "UPDATE archive_block SET heads = zeroblob(length(heads)) WHERE id = 2; UPDATE archive_segment SET state = 2",
    ] {
        run(async {
            let mut place = Place::new();
            let queue = place.world().queue().await;
            // Small messages, so that block 2 has one of the story and three others.
            for n in 0..60 {
                place.world().send(&queue.workspace, &letter(2 * n)).await;
            }
            place.store.compact().await.unwrap();
            place
                .between(|database| database.execute_batch(damage).unwrap())
                .await;
            place.store.sweep().await.unwrap();
            place.store.compact().await.unwrap();
            let sound = everything(&place.store, &queue.workspace).await.into_iter();
            let others = Vec::from_iter(sound.map(|it| it.body).filter(|body| !has_secret(body)));
            assert!((36..40).contains(&others.len()), "{damage}: {}", others.len());

            erase(&place, &queue.workspace).await;
            assert_eq!(traces(place.directory.path()), (0, 0), "{damage}");
            let received = place.world().drain(&queue).await;
            assert_eq!(Vec::from_iter(received.into_iter().map(|it| it.body)), others);
            let findings = check(place.directory.path()).unwrap().findings;
            assert!(
                findings.iter().any(|it| it.what.contains("archive block 2 ")),
                "{findings:?}"
            );
            place.store.close().await;
        });
    }
}

/// Rows that change pages leave copies behind, and short ones lie in the pages of other stories.
#[test]
fn no_page_keeps_a_copy_of_a_row_that_has_moved() {
    run(async {
        let place = Place::new();
        let world = place.world();
        let queue = world.queue().await;
        for n in 0..300 {
            world.send(&queue.workspace, &letter(2 * n)).await;
        }
        let mut received = Vec::new();
        for _ in 0..30 {
            received.extend(world.receive(&queue, 10).await);
        }
        for n in (0..300).map(|n| n * 113 % 300) {
            let reason = if has_secret(&received[n].body) {
                SECRET
            } else {
                "harmless"
            };
            world
                .reject(&queue, &received[n..=n], &reason.repeat(1 + n % 9))
                .await;
        }
        erase(&place, &queue.workspace).await;
        assert_eq!(traces(place.directory.path()), (0, 0));
        // Which rows leave a copy is chance, so look where SQLite leaves them: in the unallocated part of a leaf.
        let file = std::fs::read(place.directory.path().join("bus.db")).unwrap();
        for leaf in file.chunks(4096).filter(|page| matches!(page[0], 10 | 13)) {
            let field = |at: usize| usize::from(u16::from_be_bytes([leaf[at], leaf[at + 1]]));
            assert!(leaf[8 + 2 * field(3)..field(5)].iter().all(|byte| *byte == 0));
        }
        assert_eq!(world.counts(&queue).await.dead_lettered, 200);
        place.store.close().await;
    });
}
