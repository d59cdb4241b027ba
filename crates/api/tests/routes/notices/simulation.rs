//! Seeded faults of the clients, the chats and the store, with the rounds of either host.
//!
//! - No notice ends a fault that lasts, or begins one that the newsroom never had.
//! - Once all is calm, each chat's last notice has exactly the faults that last, and no further notice comes.
//! - No notice has anything of a story.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use serde_json::json;
use storybus_core::domain::time::Millis;
use storybus_core::ports::{Memos, StoreError};
use storybus_testkit::SeededRandom;
use storybus_testkit::simulation::by_length;

use super::{ChatState, MINUTE, NONE, Newsroom, OWNERS, Post};

/// Fails a third of its calls while `is_failing` is set.
struct FlakyMemos {
    real: Arc<dyn Memos>,
    random: SeededRandom,
    is_failing: AtomicBool,
}

impl FlakyMemos {
    fn call(&self) -> Result<(), StoreError> {
        match self.is_failing.load(Ordering::Relaxed) && self.random.next_u64().is_multiple_of(3) {
            true => Err(StoreError::Unknown {
                reason: "on purpose".to_owned(),
            }),
            false => Ok(()),
        }
    }
}

#[async_trait]
impl Memos for FlakyMemos {
    async fn put(&self, keys: &[String], value: &str, expires_at: Millis) -> Result<(), StoreError> {
        self.call()?;
        self.real.put(keys, value, expires_at).await
    }
    async fn add(&self, key: &str, value: &str, expires_at: Millis) -> Result<bool, StoreError> {
        self.real.add(key, value, expires_at).await
    }
    async fn get(&self, keys: &[String]) -> Result<Vec<Option<String>>, StoreError> {
        self.call()?;
        self.real.get(keys).await
    }
    async fn take(&self, key: &str) -> Result<Option<String>, StoreError> {
        self.real.take(key).await
    }
}

/// The true state of the newsroom.
#[derive(Debug, Default)]
struct Faults {
    has_dead_letters: bool,
    /// Since when the consumer's program is down, with a message in its queue.
    down_since: Option<Millis>,
    is_paused: bool,
    live_stories: Vec<u64>,
}

impl Faults {
    fn lasts(&self, code: &str, now: Millis) -> bool {
        match code {
            "dead_letters" => self.has_dead_letters,
            "kill_refused" => !self.live_stories.is_empty(),
            // The end of an earlier stall may be due while a new one is too young to show.
            _ => (self.down_since).is_some_and(|since| !self.is_paused && since.until(now) > 30 * MINUTE),
        }
    }
}

/// The findings that this simulation causes. The producer's irregular traffic makes others.
const CODES: [&str; 3] = ["dead_letters", "kill_refused", "not_reading"];

fn codes<'a>(post: &'a Post, list: &str) -> BTreeSet<&'a str> {
    BTreeSet::from_iter(post.codes(list).into_iter().filter(|code| CODES.contains(code)))
}

fn act(desk: &Newsroom, faults: &mut Faults, number: u64, choice: u64) {
    let is_reading = faults.down_since.is_none() && !faults.is_paused;
    match choice {
        0 if is_reading => {
            desk.dead_letter(number);
            faults.has_dead_letters = true;
        }
        1 if is_reading && faults.has_dead_letters => {
            desk.redrive();
            faults.has_dead_letters = false;
        }
        2 if is_reading => {
            desk.world.note(&desk.room, number);
            faults.down_since = Some(desk.world.clock.now());
        }
        3 if !faults.is_paused => faults.down_since = None,
        4 => {
            faults.is_paused = !faults.is_paused;
            desk.change("consumer", json!({"paused": faults.is_paused}))
                .is_ok();
        }
        5 => {
            desk.refused_kill(number);
            faults.live_stories.push(number);
        }
        6 | 7 => {
            for story in faults.live_stories.drain(..) {
                assert_eq!(desk.kill(story, 3).status, 202);
            }
        }
        _ => {}
    }
    if faults.down_since.is_none() && !faults.is_paused {
        desk.world.drain(&desk.room);
    }
}

fn simulate(seed: u64) -> usize {
    let (mut desk, random) = (Newsroom::seeded(seed), SeededRandom::new(seed));
    let draw = |end: u64| random.next_u64() % end;
    let interval = [MINUTE, 5 * MINUTE][usize::from(draw(2) == 0)];
    if interval > MINUTE {
        desk.world.act_like_aws(Duration::ZERO);
    }
    let memos = Arc::new(FlakyMemos {
        real: desk.world.api.bus().ports().memos.clone(),
        random: random.fork(),
        is_failing: AtomicBool::new(false),
    });
    desk.world.api = desk.world.with(|ports| ports.memos = memos.clone());
    let (mut faults, mut last_posts, mut ends) = (Faults::default(), [None, None, None], 0);
    let mut round = |desk: &mut Newsroom, faults: &Faults, store_fails: bool| {
        desk.wait(interval);
        memos.is_failing.store(store_fails, Ordering::Relaxed);
        desk.round();
        memos.is_failing.store(false, Ordering::Relaxed);
        for (owner, last) in OWNERS.into_iter().zip(&mut last_posts) {
            for post in desk.chats.take(owner) {
                let context = format!("seed {seed}, {owner}, {faults:?}: {}", post.body);
                for code in codes(&post, "ended") {
                    ends += 1;
                    assert!(!faults.lasts(code, post.at), "{context}");
                }
                for code in codes(&post, "began") {
                    let is_stall = code == "not_reading";
                    assert!(
                        if is_stall {
                            !faults.is_paused
                        } else {
                            faults.lasts(code, post.at)
                        },
                        "{context}"
                    );
                    assert!(!is_stall || faults.down_since.is_some(), "{context}");
                }
                assert!(
                    !["story-", "Smith", "Headline"]
                        .iter()
                        .any(|it| post.body.to_string().contains(it))
                );
                *last = Some(post);
            }
        }
    };
    for number in 1..=80 {
        act(&desk, &mut faults, number, draw(24));
        if draw(4) == 0 {
            let states = [ChatState::Refuses(503), ChatState::Hangs, ChatState::LosesAnswer];
            let state = states.into_iter().nth(draw(8) as usize).unwrap_or(ChatState::Up);
            desk.chats.set(OWNERS[draw(3) as usize], state);
        }
        round(&mut desk, &faults, draw(6) == 0);
    }
    OWNERS
        .iter()
        .for_each(|owner| desk.chats.set(owner, ChatState::Up));
    let choice = if faults.is_paused { 4 } else { 23 };
    act(&desk, &mut faults, 0, choice);
    for _ in 0..75 * 60 / interval.as_secs() {
        round(&mut desk, &faults, false);
    }
    let concerns = [&["dead_letters", "not_reading"][..], &["kill_refused"], &CODES];
    for ((owner, last), concerns) in OWNERS.into_iter().zip(&last_posts).zip(concerns) {
        let lasting = concerns
            .iter()
            .copied()
            .filter(|code| faults.lasts(code, desk.world.clock.now()));
        let open = last.as_ref().map(|post| codes(post, "open")).unwrap_or_default();
        assert_eq!(open, lasting.collect(), "seed {seed}, {owner}, {faults:?}");
    }
    desk.pass(10);
    assert_eq!(desk.chats.changes("consumer"), NONE, "seed {seed}");
    assert_eq!(desk.chats.changes("producer"), NONE, "seed {seed}");
    ends
}

#[test]
fn the_chats_end_with_the_true_faults() {
    let ends: usize = (0..by_length(8, 200, 3000)).map(simulate).sum();
    assert!(ends > 10, "only {ends} faults have ended");
}
