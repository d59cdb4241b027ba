//! Pushing in a function that is handed batches. Several run for one consumer, and know of each other
//! only through memos.

use std::sync::Mutex;
use std::time::Duration;

use futures::{StreamExt as _, stream};

use super::endpoint::Limits;
use super::mapping::PushMapping;
use super::pusher::{Next, Pusher, SETTLING};
use super::target::Target;
use crate::domain::delivery::Delivery;
use crate::domain::time::Millis;
use crate::ops::admin::push_settings::MAX_PUSH_CONCURRENCY;
use crate::ops::token_cache::locked;
use crate::ports::{Memo, PlainText};

/// The most functions of a bus that wait for endpoints which are known to be slow.
const SLOW_FUNCTIONS: u32 = 100;
/// How many seats a function asks for before it gives up.
const SEATS_TRIED: u32 = 4;
/// How long a batch is hidden that found no seat.
const WITHOUT_SEAT: Duration = Duration::from_secs(3);
/// A request may begin so long after its messages were hidden for it.
const HIDDEN_AHEAD: Duration = Duration::from_secs(1);
/// How long a function begins requests. It is the shortest time for which a batch is hidden.
const STARTING: Duration = Duration::from_secs(5);
/// A retry with a shorter turn takes about as long as asking for the turn.
const SHORTEST_TURN: Duration = Duration::from_millis(250);

struct Function<'a> {
    pusher: &'a Pusher,
    deadline: Millis,
    /// No request begins later. What is left goes back, and so never waits behind a slow request.
    last_start: Millis,
    /// When the whole batch was hidden for one request.
    hidden_at: Option<Millis>,
    /// The length of the turn that its retries have got, or zero if another function has the turn.
    turn: futures::lock::Mutex<Option<Duration>>,
    has_asked_to_probe: Mutex<bool>,
}

/// They hold with either mapping that the consumer can have: a batch of one message needs no limit.
fn limits(target: &Target) -> Limits {
    let most = target.push.concurrency.unwrap_or(MAX_PUSH_CONCURRENCY);
    let instances = PushMapping::DEFAULT.instances;
    Limits {
        max_rejections: target.max_rejections,
        at_once: (most / instances).max(1) as usize,
        lanes: most.min(instances),
    }
}

fn handles<'m>(messages: impl IntoIterator<Item = &'m Delivery>) -> Vec<String> {
    messages
        .into_iter()
        .map(|message| message.receipt_handle.clone())
        .collect()
}

fn by_story(messages: &[Delivery]) -> Vec<Vec<&Delivery>> {
    let mut stories: Vec<Vec<&Delivery>> = Vec::new();
    for message in messages {
        let id = &message.attributes.correlation_id;
        let is_same = |other: &&Delivery| other.attributes.correlation_id.eq_ignore_ascii_case(id);
        match stories
            .iter_mut()
            .find(|story| story.first().is_some_and(is_same))
        {
            Some(story) => story.push(message),
            None => stories.push(vec![message]),
        }
    }
    stories
}

impl Pusher {
    /// Pushes messages that were received together: each story in order, the stories side by side.
    /// No request begins that could end after `deadline`. Returns the messages that stay in the
    /// queue.
    pub async fn push_batch<'m>(&self, messages: &'m [Delivery], deadline: Millis) -> Vec<&'m Delivery> {
        let (mut function, mut seats) = (Function::new(self, deadline), Vec::new());
        let pushed = match self.target().await {
            Ok(target) if function.take_seats(&target, &mut seats).await => {
                Ok(function.push(&target, messages).await)
            }
            Ok(_) => Err(WITHOUT_SEAT),
            Err(rest) => Err(rest),
        };
        for seat in seats {
            self.bus.end_push_memo(&seat).await;
        }
        match pushed {
            Ok(left) => left,
            Err(rest) => {
                self.hide(&handles(messages), rest).await;
                messages.iter().collect()
            }
        }
    }
}

impl<'a> Function<'a> {
    fn new(pusher: &'a Pusher, deadline: Millis) -> Self {
        Self {
            pusher,
            deadline,
            last_start: pusher.now(),
            hidden_at: None,
            turn: futures::lock::Mutex::default(),
            has_asked_to_probe: Mutex::default(),
        }
    }

    /// Whether this function has the lock. If the store fails, pushing goes on.
    async fn claim(&self, lock: &Memo<PlainText>) -> bool {
        let key = lock.key();
        let claimed = self
            .pusher
            .bus
            .ports
            .memos
            .add(key, "null", lock.expires_at(self.pusher.now()))
            .await;
        claimed.unwrap_or_else(|error| {
            tracing::warn!(key, %error, "cannot agree with the other functions that push");
            true
        })
    }

    /// Takes a seat where only some functions may run, and adds it to `taken`. Returns whether this
    /// function may run.
    async fn take_seats(&self, target: &Target, taken: &mut Vec<Memo<PlainText>>) -> bool {
        let own = target.push.concurrency.filter(|most| *most == 1);
        let is_slow = self.pusher.endpoint(|endpoint| endpoint.is_slow);
        let groups = [
            (self.pusher.queue.consumer.as_str(), own),
            ("slow", is_slow.then_some(SLOW_FUNCTIONS)),
        ];
        // The seat of a function that was cut off comes free by itself.
        let span = STARTING + target.timeout;
        'groups: for (group, seats) in groups {
            let Some(seats) = seats else { continue };
            let mut first = [0];
            self.pusher.bus.ports.random.fill(&mut first);
            for step in 0..seats.min(SEATS_TRIED) {
                let seat = Memo::push_seat(group, (u32::from(first[0]) + step) % seats, span);
                if self.claim(&seat).await {
                    taken.push(seat);
                    continue 'groups;
                }
            }
            return false;
        }
        true
    }

    async fn push<'m>(&mut self, target: &Target, messages: &'m [Delivery]) -> Vec<&'m Delivery> {
        // Lambda wants a visibility timeout that outlasts the function, but a request that the end of the
        // function cuts off is repeated sooner.
        let now = self.pusher.now();
        // Not earlier: a slow store could use up all of this time while the seats are taken.
        self.last_start = now.plus(STARTING);
        let is_hidden = self.pusher.hide(&handles(messages), hidden_for(target)).await;
        self.hidden_at = is_hidden.then_some(now);
        let stories: Vec<_> = by_story(messages)
            .into_iter()
            .map(|story| self.push_story(story))
            .collect();
        let at_once = self
            .pusher
            .endpoint(|endpoint| endpoint.at_once(limits(target).at_once));
        stream::iter(stories).buffer_unordered(at_once).concat().await
    }

    async fn push_story<'m>(&self, mut story: Vec<&'m Delivery>) -> Vec<&'m Delivery> {
        let mut hidden_at = self.hidden_at;
        while !story.is_empty() {
            if let Err(rest) = self.push_first(&story, &mut hidden_at).await {
                self.pusher.hide(&handles(story.iter().copied()), rest).await;
                break;
            }
            story.remove(0);
        }
        story
    }

    /// If the story's first message stays in the queue, the error says how long the story is hidden.
    async fn push_first(&self, story: &[&Delivery], hidden_at: &mut Option<Millis>) -> Result<(), Duration> {
        let (pusher, message) = (self.pusher, story[0]);
        let target = pusher.target().await?;
        if pusher.now().plus(target.timeout + SETTLING) > self.deadline || pusher.now() > self.last_start {
            return Err(Duration::ZERO);
        }
        let earlier = match pusher.look(&target, limits(&target), message).await {
            Next::Nothing => return Ok(()),
            Next::Wait(rest) => return Err(rest),
            Next::Send(earlier) => earlier,
            Next::Retry { earlier, turn, probe } if self.take_turn(turn, probe).await => earlier,
            Next::Retry { .. } => return Err(pusher.until_next_turn()),
        };
        let now = pusher.now();
        if hidden_at.is_none_or(|at| at.until(now) > HIDDEN_AHEAD) {
            // If they are no longer ours, another function may be sending them.
            if !pusher
                .hide(&handles(story.iter().copied()), hidden_for(&target))
                .await
            {
                return Err(Duration::ZERO);
            }
            *hidden_at = Some(now);
        }
        // Each entry of the log costs a write, so deliveries are left out.
        pusher
            .attempt(&target, limits(&target), message, earlier, false)
            .await
    }

    /// The retries of a batch run side by side, so they share one turn.
    async fn take_turn(&self, turn: Duration, probe: Option<Duration>) -> bool {
        let consumer = &self.pusher.queue.consumer;
        if let Some(wait) = probe {
            let has_asked = std::mem::replace(&mut *locked(&self.has_asked_to_probe), true);
            if has_asked || !self.claim(&Memo::push_probe(consumer, wait)).await {
                return false;
            }
        }
        if turn < SHORTEST_TURN {
            return true;
        }
        let mut granted = self.turn.lock().await;
        if granted.is_none() {
            let has_turn = self.claim(&Memo::push_turn(consumer, turn)).await;
            *granted = Some(if has_turn { turn } else { Duration::ZERO });
        }
        granted.is_some_and(|granted| turn <= granted * 2)
    }
}

fn hidden_for(target: &Target) -> Duration {
    HIDDEN_AHEAD + target.timeout + SETTLING
}
