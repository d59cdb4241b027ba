//! Power cuts and damaged files. A start finds everything that was answered, or refuses and names the cause.

use std::fs;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};

use storybus_core::domain::delivery::QueueKey;
use storybus_core::ports::StoreError;
use storybus_core::ports::queues::MAX_VISIBILITY;
use storybus_sqlite::{OpenError, Store, backup, check, restore};
use storybus_testkit::FakeClock;
use storybus_testkit::executor::run;
use storybus_testkit::suite::sample::{self, Letter};
use tempfile::TempDir;

use crate::archive::place::number;
use crate::engine::{failing, open, open_with, options, publish, world};

const LOG: &str = "bus.db-commits";
const WAL: &str = "bus.db-wal";
const SECTOR: usize = 4096;

fn letter(n: u64) -> Letter {
    Letter::new(n, n).of_size(if n.is_multiple_of(2) { 9000 } else { 300 })
}

/// What a consumer gets in the end, with the counts of the receives before, and the dead letters.
type Found = (Vec<(u64, u32)>, Vec<u64>);

/// The files of a bus whose applier has done nothing since some moment.
#[derive(Clone)]
struct Files {
    database: Vec<u8>,
    wal: Option<Vec<u8>>,
    log: Option<Vec<u8>>,
}

impl Files {
    fn directory(&self) -> TempDir {
        let directory = TempDir::new().unwrap();
        for (name, bytes) in [
            ("bus.db", Some(&self.database)),
            (WAL, self.wal.as_ref()),
            (LOG, self.log.as_ref()),
        ] {
            bytes
                .iter()
                .for_each(|bytes| fs::write(directory.path().join(name), bytes).unwrap());
        }
        directory
    }

    fn with_log(&self, log: Option<Vec<u8>>) -> Self {
        Self { log, ..self.clone() }
    }

    async fn start(&self, queue: &QueueKey) -> Result<Found, OpenError> {
        let (directory, clock) = (self.directory(), FakeClock::new());
        let store = Store::open(directory.path(), options(&clock))?;
        let world = world(&store, &clock);
        clock.advance(MAX_VISIBILITY);
        let mut waiting = Vec::new();
        for delivery in world.drain(queue).await {
            let n = number(delivery.message_id);
            assert_eq!(delivery.body, letter(n).body);
            publish(&store, &world, &queue.workspace, &letter(n))
                .await
                .unwrap();
            waiting.push((n, delivery.receive_count - 1));
        }
        assert_eq!(world.counts(queue).await.visible, 0, "the retries are known");
        let dead = world
            .dead_letters(queue)
            .await
            .iter()
            .map(|it| number(it.message_id))
            .collect();
        store.close().await;
        Ok((waiting, dead))
    }
}

/// Some answers, each with one frame.
struct History {
    queue: QueueKey,
    /// At the end.
    files: Files,
    /// The log before each answer, at its sync, and what is to be found once it was answered.
    steps: Vec<(Vec<u8>, Vec<u8>, Found)>,
}

impl History {
    async fn new() -> Self {
        let (clock, directory) = (FakeClock::new(), TempDir::new().unwrap());
        let read = |name: &str| fs::read(directory.path().join(name)).unwrap();
        let (mut options, at_sync) = (options(&clock), Arc::new(Mutex::new(Vec::new())));
        let (log, noted) = (directory.path().join(LOG), Arc::clone(&at_sync));
        options.sync = Some(Arc::new(move || {
            fs::read(&log).map(|log| *noted.lock().unwrap() = log)
        }));
        let store = open_with(directory.path(), &options);
        let world = world(&store, &clock);
        let queue = world.queue().await;
        publish(&store, &world, &queue.workspace, &letter(0))
            .await
            .unwrap();
        store.applied().await.unwrap();
        let (database, wal) = (read("bus.db"), Some(read(WAL)));
        let (mut steps, mut found, mut held) = (Vec::new(), (vec![(0, 0)], Vec::new()), Vec::new());
        for step in 1..8 {
            let before = read(LOG);
            match step {
                3 => {
                    held = world.receive(&queue, 2).await;
                    (found.0[0].1, found.0[1].1) = (1, 1);
                }
                5 => {
                    world.acknowledge(&queue, &held[..1]).await;
                    found.0.remove(0);
                }
                6 => {
                    world.reject(&queue, &held[1..], "bad").await;
                    found.1.push(found.0.remove(0).0);
                }
                n => {
                    publish(&store, &world, &queue.workspace, &letter(n))
                        .await
                        .unwrap();
                    found.0.push((n, 0));
                }
            }
            steps.push((before, at_sync.lock().unwrap().clone(), found.clone()));
        }
        let log = Some(read(LOG));
        store.close().await;
        let files = Files { database, wal, log };
        Self { queue, files, steps }
    }

    fn end(&self) -> &Found {
        &self.steps.last().unwrap().2
    }

    /// Returns the refusal. Without one, everything must be there.
    async fn refusal(&self, files: &Files) -> Option<OpenError> {
        files
            .start(&self.queue)
            .await
            .map(|found| assert_eq!(&found, self.end()))
            .err()
    }
}

/// The sectors in which two logs differ.
fn changed(before: &[u8], after: &[u8]) -> std::ops::Range<usize> {
    let differs = |sector: &usize| before[*sector..][..SECTOR] != after[*sector..][..SECTOR];
    let sectors = Vec::from_iter((0..after.len()).step_by(SECTOR).filter(differs));
    sectors[0]..sectors[sectors.len() - 1] + SECTOR
}

#[test]
fn a_power_cut_loses_at_most_the_frame_that_nobody_was_told_of() {
    run(async {
        let History { queue, files, steps } = History::new().await;
        let mut answered = (vec![(0, 0)], Vec::new());
        for (before, written, found) in steps {
            let frame = changed(&before, &written);
            // The disk has the frame's first part, its last part, or all but a piece in the middle.
            for at in frame.clone().step_by(1536) {
                for lost in [at..frame.end, frame.start..at + 512, at..at + 512] {
                    let mut torn = written.clone();
                    torn[lost.clone()].copy_from_slice(&before[lost]);
                    let expected = if torn == written { &found } else { &answered };
                    assert_eq!(&files.with_log(Some(torn)).start(&queue).await.unwrap(), expected);
                }
            }
            // Synced, and without its seal.
            assert_eq!(files.with_log(Some(written)).start(&queue).await.unwrap(), found);
            answered = found;
        }
    });
}

#[test]
fn a_damaged_log_is_refused_even_in_its_last_frame() {
    run(async {
        let history = History::new().await;
        let (files, log) = (&history.files, history.files.log.clone().unwrap());
        assert!(history.refusal(files).await.is_none());
        let frames = history
            .steps
            .iter()
            .map(|(before, written, _)| changed(before, written).start);
        // In the header, and in each frame's checksum, length, position and changes.
        for at in [3, 20, 27, 33]
            .into_iter()
            .chain(frames.flat_map(|start| [0, 5, 9, 40].map(|at| start + at)))
        {
            let mut damaged = log.clone();
            damaged[at] ^= 4;
            let damaged = files.with_log(Some(damaged));
            let refusal = history.refusal(&damaged).await;
            assert!(
                matches!(refusal, Some(OpenError::LogDamaged(_))),
                "byte {at}: {refusal:?}"
            );
            let directory = damaged.directory();
            assert!(
                check(directory.path()).unwrap().findings[0]
                    .what
                    .contains("bus.db-commits is damaged")
            );
            assert!(
                backup(
                    directory.path(),
                    &directory.path().join("b"),
                    &[],
                    crate::COPIED_AT
                )
                .is_err()
            );
        }
        for length in [0, 100, SECTOR, 3 * SECTOR, log.len() - 1] {
            let refusal = history
                .refusal(&files.with_log(Some(log[..length].to_vec())))
                .await;
            assert!(
                matches!(refusal, Some(OpenError::LogDamaged(_))),
                "{length} bytes: {refusal:?}"
            );
        }
    });
}

#[test]
fn a_database_starts_only_with_its_own_logs() {
    run(async {
        let (history, other) = (History::new().await, History::new().await);
        let files = &history.files;
        for wal in [files.wal.clone(), None] {
            let alone = Files {
                wal,
                ..files.with_log(None)
            };
            assert!(matches!(history.refusal(&alone).await, Some(OpenError::LogGone)));
            let directory = alone.directory();
            assert!(
                restore(
                    directory.path(),
                    &directory.path().join("r"),
                    &[],
                    crate::COPIED_AT,
                    storybus_sqlite::RestoredBus::Held
                )
                .is_err()
            );
        }
        let refusal = history.refusal(&files.with_log(other.files.log.clone())).await;
        assert!(matches!(refusal, Some(OpenError::ForeignLog)), "{refusal:?}");

        // A backup that is copied over the database of a bus that was killed.
        let directory = files.directory();
        backup(
            directory.path(),
            &directory.path().join("b"),
            &[],
            crate::COPIED_AT,
        )
        .unwrap();
        let database = fs::read(directory.path().join("b/bus.db")).unwrap();
        let copy = Files {
            database,
            wal: None,
            log: None,
        };
        assert!(history.refusal(&copy).await.is_none());
        let refusal = history.refusal(&copy.with_log(other.files.log)).await;
        assert!(matches!(refusal, Some(OpenError::ForeignLog)), "{refusal:?}");
    });
}

/// SQLite itself would drop everything behind the damage without a word.
#[test]
#[ignore = "long: just test-long"]
fn a_damaged_write_ahead_log_loses_nothing_silently() {
    run(async {
        let history = History::new().await;
        let (wal, mut outcomes) = (history.files.wal.clone().unwrap(), [0, 0]);
        for at in (0..wal.len()).step_by(5003) {
            let mut damaged = wal.clone();
            damaged[at] ^= 1;
            for wal in [Some(damaged), Some(wal[..at].to_vec())] {
                let refusal = history
                    .refusal(&Files {
                        wal,
                        ..history.files.clone()
                    })
                    .await;
                assert!(
                    matches!(refusal, None | Some(OpenError::CommitsLost)),
                    "byte {at}: {refusal:?}"
                );
                outcomes[usize::from(refusal.is_some())] += 1;
            }
        }
        assert!(outcomes[0] > 0 && outcomes[1] > 0, "{outcomes:?}");
    });
}

#[test]
fn a_failed_sync_is_the_end_and_loses_no_answer() {
    run(async {
        let (clock, directory) = (FakeClock::new(), TempDir::new().unwrap());
        let (options, fails) = failing(&clock);
        let store = open_with(directory.path(), &options);
        let world = world(&store, &clock);
        let queue = world.queue().await;
        publish(&store, &world, &queue.workspace, &letter(0))
            .await
            .unwrap();
        fails.store(true, Ordering::Release);
        let unknown = publish(&store, &world, &queue.workspace, &letter(1)).await;
        assert!(matches!(unknown, Err(StoreError::Unknown { .. })), "{unknown:?}");
        assert!(store.failed().await.contains("the disk is gone"));
        fails.store(false, Ordering::Release);
        let retry = publish(&store, &world, &queue.workspace, &letter(1)).await;
        assert!(matches!(retry, Err(StoreError::Unavailable { .. })), "{retry:?}");
        store.close().await;

        let store = open(directory.path(), &clock);
        let world = crate::engine::world(&store, &clock);
        publish(&store, &world, &queue.workspace, &letter(1))
            .await
            .unwrap();
        assert_eq!(
            Vec::from_iter(world.drain(&queue).await.iter().map(|it| number(it.message_id))),
            [0, 1]
        );
        store.close().await;
    });
}

/// Else the consumer would never get the messages that are published after the restart.
#[test]
fn positions_after_a_restart_lie_behind_a_purge() {
    run(async {
        let (clock, directory) = (FakeClock::new(), TempDir::new().unwrap());
        let store = open(directory.path(), &clock);
        let queue = world(&store, &clock).queue().await;
        for _ in 0..3 {
            let audit = sample::audit("consumer.purge", &["w1", "c1"], clock.now());
            world(&store, &clock)
                .queue_control()
                .purge(&queue, &audit)
                .await
                .unwrap();
        }
        store.close().await;
        let store = open(directory.path(), &clock);
        world(&store, &clock).send_to(&queue, 1, 1).await;
        assert_eq!(world(&store, &clock).drain(&queue).await.len(), 1);
        store.close().await;
    });
}

#[test]
#[ignore = "long: just test-long"]
fn the_files_stay_bounded_under_load() {
    run(async {
        let (clock, directory) = (FakeClock::new(), TempDir::new().unwrap());
        let store = open(directory.path(), &clock);
        let world = world(&store, &clock);
        let queue = world.queue().await;
        for n in 0..500 {
            publish(
                &store,
                &world,
                &queue.workspace,
                &Letter::new(n, n).of_size(200_000),
            )
            .await
            .unwrap();
        }
        let size = |name: &str| fs::metadata(directory.path().join(name)).unwrap().len();
        assert!(
            size(LOG) < 3 << 20 && size(WAL) < 70 << 20,
            "of 100 MB: {} and {}",
            size(LOG),
            size(WAL)
        );
        assert_eq!(world.drain(&queue).await.len(), 500);
        store.close().await;
    });
}
