//! Seeded mixes of good and bad messages, outages and restarts, held to the promises of `docs/push.md`.

use std::collections::{BTreeMap, HashMap};
use std::ops::Range;
use std::sync::Mutex;

use serde_json::json;
use storybus_core::domain::webhook::{Outcome, Reply};
use storybus_testkit::SeededRandom;
use storybus_testkit::simulation::by_length;

use super::outages::{Outage, Pattern};
use super::{HOSTS, Host, Pushed, Seen, message_id, retry_after, silence, status};

/// Messages come, and things go wrong, during so many seconds.
const BUSY: u64 = 300;

/// The consumer's settings, and the seed of the bus's jitter.
#[derive(Debug, Clone, Copy)]
struct Settings {
    max_receives: usize,
    concurrency: Option<u64>,
    visibility_seconds: u64,
    jitter: u64,
}

impl Settings {
    /// The bounds for hundreds of stories are those of the default `push_concurrency`.
    fn usual(jitter: u64) -> Self {
        Self {
            max_receives: 3,
            concurrency: None,
            visibility_seconds: 60,
            jitter,
        }
    }

    fn drawn(random: &SeededRandom) -> Self {
        Self {
            max_receives: one_of(random, &[1, 2, 3, 3, 5, 5, 20]),
            concurrency: one_of(random, &[None, None, None, Some(1), Some(3), Some(8), Some(50)]),
            visibility_seconds: one_of(random, &[5, 60, 60]),
            jitter: random.next_u64(),
        }
    }

    /// How long a request hangs that gets no answer.
    fn timeout(self) -> u64 {
        self.visibility_seconds.min(30)
    }
}

fn one_of<T: Clone>(random: &SeededRandom, choices: &[T]) -> T {
    choices[(random.next_u64() % choices.len() as u64) as usize].clone()
}

fn is_rejection(reply: &Reply) -> bool {
    reply.outcome() == Outcome::Rejected
}

fn is_dead(pushed: &Pushed, number: u64) -> bool {
    let path = format!("/dead-letters?message_id={}", message_id(number));
    pushed.admin("GET", &path, None).is_ok().json["messages"] != json!([])
}

#[derive(Debug, Clone)]
struct Scenario {
    /// The messages that are published in each second.
    published: BTreeMap<u64, Vec<u64>>,
    /// What the endpoint always answers to a bad message.
    bad: HashMap<u64, Reply>,
    outages: Vec<Outage>,
    restarts: Vec<u64>,
    settings: Settings,
}

impl Scenario {
    fn of(seed: u64) -> Self {
        let random = SeededRandom::new(seed);
        let below = |bound: u64| random.next_u64() % bound;
        let mut kinds = vec![
            status(500),
            status(404),
            status(422),
            retry_after(400, 20),
            retry_after(503, 600),
        ];
        kinds.extend((below(3) == 0).then(silence));
        kinds.retain(|_| below(3) > 0);
        let (mut published, mut bad, mut story) = (BTreeMap::<_, Vec<_>>::new(), HashMap::new(), 0);
        for _ in 0..=below(6) {
            // Of ten stories in this burst, so many have a bad message.
            let (at, bad_share) = (below(BUSY), [0, 1, 5, 10][below(4) as usize]);
            for _ in 0..=below(25) {
                story += 100;
                let length = 1 + below(3);
                (0..length).for_each(|n| published.entry(at + n * (story % 3)).or_default().push(story + n));
                if below(10) < bad_share && !kinds.is_empty() {
                    bad.insert(story + below(length), one_of(&random, &kinds));
                }
            }
        }
        // A long queue.
        for _ in 0..[0, 0, 60][below(3) as usize] {
            story += 100;
            published.entry(BUSY / 2).or_default().push(story);
        }
        Self {
            published,
            bad,
            outages: Outage::series(below, BUSY),
            restarts: (0..below(3)).map(|_| below(BUSY)).collect(),
            settings: Settings::drawn(&random),
        }
    }

    /// A long queue behind a rate limit that answers like a bad message. Any six seeds in a row
    /// have each shape of the queue with each limit.
    fn rate_limited(seed: u64) -> Self {
        let many = if seed < 6 { 60 } else { 100 };
        let (stories, each) = [(many, 1), (3, 30), (1, 90)][(seed % 3) as usize];
        let settings = Settings::drawn(&SeededRandom::new(seed));
        Self::behind_rate_limit(stories, each, seed, settings)
    }

    fn behind_rate_limit(stories: u64, each: u64, seed: u64, settings: Settings) -> Self {
        let (requests, period) = [(10, 30), (1, 2)][(seed % 2) as usize];
        Self {
            published: BTreeMap::from([(0, super::stories(stories, each))]),
            bad: HashMap::new(),
            outages: vec![Outage {
                seconds: 0..300,
                pattern: Pattern::RateLimit { requests, period },
                reply: status(403),
            }],
            restarts: Vec::new(),
            settings,
        }
    }

    fn hanging(&self) -> u64 {
        self.bad.values().filter(|reply| **reply == silence()).count() as u64
    }

    /// The longest wait of a good story, in seconds, as the guide states it.
    fn bound(&self, host: Host) -> u64 {
        let lanes = match host {
            Host::Process => self.settings.concurrency.unwrap_or(16),
            Host::Functions => self.settings.concurrency.unwrap_or(5).min(5),
        };
        60 + (8 * self.settings.timeout() * self.hanging()).div_ceil(3 * lanes)
    }

    /// Runs it until so many seconds after the last publish.
    fn run(&self, host: Host, afterwards: u64) -> Pushed {
        let (script, counts) = (self.clone(), Mutex::default());
        let pushed = Pushed::seeded(self.settings.jitter, move |number, at| {
            let mut counts = counts.lock().expect("a lock");
            let outage = script.outages.iter().find(|outage| outage.fails(at, &mut counts));
            outage
                .map(|outage| &outage.reply)
                .or(script.bad.get(&number))
                .cloned()
                .unwrap_or_else(|| status(204))
        });
        let settings = json!({
            "max_receives": self.settings.max_receives,
            "push_concurrency": self.settings.concurrency,
            "visibility_seconds": self.settings.visibility_seconds,
        });
        pushed.change(settings).is_ok();
        let mut bus = pushed.start(host);
        let last = self
            .published
            .keys()
            .last()
            .copied()
            .max(self.outages.last().map(|outage| outage.seconds.end));
        let last = last.unwrap_or_default();
        for second in 0..=last {
            if self.restarts.contains(&second) {
                bus = pushed.start(host);
            }
            if let Some(numbers) = self.published.get(&second) {
                pushed.publish(numbers.iter().copied());
            }
            bus.run(1);
        }
        bus.run(u32::try_from(afterwards).expect("seconds"));
        // Only good stories show that the endpoint works, and that the rejected messages are bad.
        for story in 10_000..10_060 {
            let before = pushed.seen().len();
            pushed.publish([story * 100]);
            bus.run(45);
            let is_over = |one: &Seen| {
                one.number == story * 100
                    || !matches!(one.reply.outcome(), Outcome::Rejected | Outcome::Delivered)
            };
            let since = &pushed.seen()[before..];
            let is_quiet = story > 10_001 && since.iter().all(is_over) && since.iter().any(Seen::is_accepted);
            // With few requests at a time, a bad message can wait for its turn for longer than this round.
            let waits = |(number, reply): (&u64, &Reply)| {
                is_rejection(reply) && pushed.attempts(*number) > 0 && !is_dead(&pushed, *number)
            };
            if is_quiet && !self.bad.iter().any(waits) {
                break;
            }
        }
        drop(bus);
        pushed
    }

    /// From when the endpoint is known to answer good messages again.
    fn back_at(&self, outage: &Outage, seen: &[Seen]) -> u64 {
        let Outage { seconds, reply, .. } = outage;
        // A request that hangs must end first, and the bus waits as long as it is asked to.
        let rest = if *reply == silence() {
            self.settings.timeout()
        } else {
            reply.retry_after().unwrap_or_default().as_secs()
        };
        let first_delivery = seen.iter().find(|one| one.is_accepted() && one.at >= seconds.end);
        // Among bad messages, the probes may find no good one.
        let noticed = first_delivery
            .filter(|_| !self.bad.is_empty())
            .map_or(0, |one| one.at);
        noticed.max(seconds.end + rest)
    }

    /// Returns how many good messages have become dead letters.
    fn check(&self, host: Host) -> Result<usize, String> {
        let pushed = self.run(host, self.bound(host) + 30);
        let seen = pushed.seen();
        let (mut healthy, mut from) = (Vec::new(), 0);
        for outage in &self.outages {
            healthy.push(from..outage.seconds.start);
            from = from.max(self.back_at(outage, &seen));
        }
        healthy.push(from..u64::MAX);
        let mut in_queue = 0;
        // For each good message that is dead, how many deliveries came before its last request.
        let mut wrongly_dead = Vec::new();
        // For each story, the place and the second of its last request, or nothing if it is stuck.
        let mut stories: HashMap<u64, Option<(usize, u64)>> = HashMap::new();
        for (&published_at, &number) in self
            .published
            .iter()
            .flat_map(|(at, all)| all.iter().map(move |n| (at, n)))
        {
            let own: Vec<_> = seen
                .iter()
                .enumerate()
                .filter(|(_, one)| one.number == number)
                .collect();
            let story = stories.entry(number / 100).or_insert(Some((0, 0)));
            let (Some((after, free_at)), Some((first, _)), Some((place, last))) =
                (*story, own.first(), own.last())
            else {
                if story.is_some() || !own.is_empty() {
                    return Err(format!(
                        "{number} was never tried, or has overtaken a message that waits"
                    ));
                }
                in_queue += 1;
                continue;
            };
            if *first < after || own.iter().filter(|(_, one)| one.is_accepted()).count() > 1 {
                return Err(format!("{number} came out of order, or twice"));
            }
            *story = Some((*place, last.at));
            let (is_dead, bad) = (
                !last.is_accepted() && is_dead(&pushed, number),
                self.bad.get(&number),
            );
            let rejections = own.iter().filter(|(_, one)| is_rejection(&one.reply)).count();
            match bad {
                _ if is_dead && rejections < self.settings.max_receives => {
                    return Err(format!("{number} is dead too early"));
                }
                Some(reply) if is_rejection(reply) && !is_dead => {
                    return Err(format!("{number} is no dead letter"));
                }
                Some(reply) if is_rejection(reply) => {}
                _ if is_dead => {
                    wrongly_dead.push(seen[..*place].iter().filter(|one| one.is_accepted()).count());
                }
                Some(_) => (*story, in_queue) = (None, in_queue + 1),
                None if !last.is_accepted() => return Err(format!("{number} has not arrived")),
                None => {
                    let restart = self.restarts.iter().copied().filter(|at| *at <= last.at).max();
                    let since = published_at.max(free_at).max(restart.unwrap_or(0));
                    let wait_in = |seconds: &Range<u64>| {
                        last.at.min(seconds.end).saturating_sub(since.max(seconds.start))
                    };
                    let waited = healthy.iter().map(wait_in).max().unwrap_or(0);
                    let is_good_story = !self.bad.keys().any(|bad| bad / 100 == number / 100);
                    if is_good_story && waited > self.bound(host) {
                        let tried: Vec<_> = own.iter().map(|(_, one)| one.at).collect();
                        return Err(format!(
                            "{number} waited for {waited} s, from {since}, and was tried at {tried:?}"
                        ));
                    }
                }
            }
        }
        let queue = &pushed.health()["queue"];
        let left = ["visible", "in_flight"].map(|state| queue[state].as_u64().expect("a number"));
        if left[0] + left[1] != in_queue {
            return Err(format!("{in_queue} must wait in {queue}"));
        }
        wrongly_dead.sort_unstable();
        let in_a_row = wrongly_dead.chunk_by(PartialEq::eq).map(<[_]>::len).max();
        match in_a_row {
            Some(count @ 5..) => Err(format!(
                "{count} good messages are dead with no delivery between them"
            )),
            _ => Ok(wrongly_dead.len()),
        }
    }
}

/// Checks the scenarios of so many seeds.
fn check_seeds(host: Host, count: u64, draw: impl Fn(u64) -> Scenario) {
    let mut failed = Vec::new();
    let mut wrongly_dead = Vec::new();
    for seed in 0..count {
        let scenario = draw(seed);
        let Scenario {
            outages,
            restarts,
            settings,
            ..
        } = &scenario;
        match scenario.check(host) {
            // With fewer attempts, the bus cannot find out that the endpoint rejects good messages.
            Ok(count) => wrongly_dead.extend((settings.max_receives >= 3).then_some(count)),
            Err(why) => failed.push(format!(
                "{host:?}, seed {seed}: {why}; {settings:?}, {} bad, {} hang, {outages:?}, restarts {restarts:?}",
                scenario.bad.len(),
                scenario.hanging(),
            )),
        }
    }
    assert!(failed.is_empty(), "{}", failed.join("\n"));
    assert!(
        wrongly_dead.iter().sum::<usize>() <= 4 * wrongly_dead.len(),
        "{host:?}: more than four good messages of a run are dead on average: {wrongly_dead:?}"
    );
}

#[test]
fn a_process_keeps_its_promises() {
    check_seeds(Host::Process, by_length(2, 20, 1000), Scenario::of);
}

#[test]
fn functions_keep_their_promises() {
    check_seeds(Host::Functions, by_length(2, 20, 1000), Scenario::of);
}

#[test]
#[ignore = "long: just test-long"]
fn a_process_behind_a_rate_limit_of_any_status_makes_few_dead_letters() {
    check_seeds(Host::Process, by_length(6, 30, 1000), Scenario::rate_limited);
}

#[test]
#[ignore = "long: just test-long"]
fn functions_behind_a_rate_limit_of_any_status_make_few_dead_letters() {
    check_seeds(Host::Functions, by_length(6, 30, 1000), Scenario::rate_limited);
}

#[test]
#[ignore = "long: just test-long"]
fn a_rate_limit_costs_a_queue_of_many_stories_at_most_four() {
    let stories = by_length(60, 100, 1000) as u64;
    for (host, seed) in HOSTS.into_iter().flat_map(|host| [(host, 0), (host, 1)]) {
        let dead = Scenario::behind_rate_limit(stories, 1, seed, Settings::usual(seed)).check(host);
        assert!(matches!(dead, Ok(..=4)), "{host:?}, seed {seed}: {dead:?}");
    }
}

#[test]
#[ignore = "long: just test-long"]
fn good_stories_wait_within_the_bound_while_hundreds_hang() {
    let hanging = (1..=200).map(|story| story * 100);
    let mut published = BTreeMap::from([(0, hanging.clone().collect())]);
    published.extend((1..40).map(|count| (count * 50, vec![100_000 + count * 100])));
    let mut scenario = Scenario {
        published,
        bad: hanging.map(|number| (number, silence())).collect(),
        outages: Vec::new(),
        restarts: Vec::new(),
        settings: Settings::usual(0),
    };
    let runs = (0..by_length(1, 3, 50)).flat_map(|jitter| HOSTS.map(|host| (host, jitter)));
    for (host, jitter) in runs {
        scenario.settings = Settings::usual(jitter);
        let seen = scenario.run(host, 10).seen();
        let waited = |count: u64| {
            let mut seen = seen.iter();
            let arrival = seen.find(|one| one.number == 100_000 + count * 100 && one.is_accepted());
            arrival.expect("an arrival").at - count * 50
        };
        let waits: Vec<_> = (1..40).map(waited).collect();
        assert!(
            waits.iter().all(|wait| *wait <= scenario.bound(host)),
            "{host:?}, seed {jitter}: {waits:?}"
        );
        // When each has had its two attempts, they hold up nothing.
        assert!(
            waits[25..].iter().all(|wait| *wait <= 1),
            "{host:?}, seed {jitter}: {waits:?}"
        );
    }
}
