//! A relay sends a backlog to a REST, AS2 or AS4 partner behind a gateway, on a fake clock. Each seed
//! draws the settings and the events together. `tests/interop/test_simulation.py` adds acknowledgments,
//! corrections and restores, through the program.
//!
//! `STORYBUS_SEEDS` sets the number of runs, and `STORYBUS_SEED` names a single one.

mod bad_documents;
mod clock;
mod gateway;
mod hub;
mod parties;
mod scenario;
mod weekend;

use std::sync::Mutex;
use std::time::Duration;

use storybus_sender::ports::Clock as _;

use self::gateway::{Books, PAGE};
use self::hub::{CONCURRENCY, Hub};
pub(crate) use self::parties::write_keys;
pub(crate) use self::scenario::Dice;
use self::scenario::{Failure, LARGE_BACKLOG, Scenario};

/// Together they have each protocol with and without `dedupes`, and each kind of event.
/// `just sender-simulation` runs the first 500.
const QUICK_SEEDS: [u64; 12] = [1, 4, 5, 7, 13, 14, 16, 20, 21, 22, 24, 28];
/// A run mostly waits for its database and its sockets.
const THREADS: usize = 4;
/// How long the relay has for what is left after the faults, in runs that outlast its longest pause.
const RECOVERY_RUNS: u32 = 32;
/// The longest time between two trials, and that of one more probe.
const LONGEST_WAIT_BEHIND_BAD: Duration = Duration::from_secs(75);

/// The rules that a run has broken.
type Violations = Vec<String>;

#[test]
fn no_seed_breaks_a_rule() {
    let variable = |name| std::env::var(name).ok().map(|text| text.parse::<u64>().unwrap());
    let seeds = match (variable("STORYBUS_SEED"), variable("STORYBUS_SEEDS")) {
        (Some(seed), _) => vec![seed],
        (None, Some(count)) => (0..count).collect(),
        (None, None) => QUICK_SEEDS.to_vec(),
    };
    let seeds = Mutex::new(seeds.into_iter());
    let next_seed = || seeds.lock().unwrap().next();
    let failed = Mutex::new(Vec::new());
    let work = || {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .unwrap();
        while let Some(seed) = next_seed() {
            let scenario = Scenario::draw(seed);
            let violations = runtime.block_on(run(&scenario));
            println!("seed {seed}: {violations:?}");
            if !violations.is_empty() {
                println!("  {scenario:?}");
                failed.lock().unwrap().push(seed);
            }
        }
    };
    std::thread::scope(|scope| {
        for _ in 0..THREADS {
            scope.spawn(work);
        }
    });
    let failed = failed.into_inner().unwrap();
    assert!(failed.is_empty(), "these seeds break a rule: {failed:?}");
}

async fn run(scenario: &Scenario) -> Violations {
    let mut hub = Hub::new(scenario).await;
    let most_requests = most_requests_in_outage(scenario);
    let mut violations = Violations::new();
    for end in [scenario.faults_end * 3 / 4, scenario.faults_end] {
        let gateway = hub.gateway.clone();
        let is_flooded = move || {
            gateway
                .try_lock()
                .is_ok_and(|it| it.books.requests_in_outage > most_requests)
        };
        hub.relay_until(end, is_flooded).await;
        violations = check_outage(scenario, &hub).await;
        if hub.gateway.lock().await.books.requests_in_outage > most_requests {
            return violations;
        }
        hub.change_settings().await;
        if scenario.resends {
            hub.resend_parked().await;
        }
    }
    if scenario.backlog == LARGE_BACKLOG {
        // To send the rest would show nothing new.
        let rest = "DELETE FROM sender_log WHERE attempts = 0 AND id > 12 RETURNING id";
        hub.numbers(rest).await;
    }
    let mut waiting = Vec::new();
    for _ in 0..RECOVERY_RUNS {
        waiting = Vec::from_iter(hub.documents("pending").await);
        waiting.retain(|number| !scenario.is_bad(*number));
        if waiting.is_empty() {
            break;
        }
        let end = hub.clock.elapsed() + Duration::from_mins(16);
        hub.relay_until(end, || false).await;
    }
    if !waiting.is_empty() {
        violations.push(format!("still pending: {waiting:?}"));
    }
    let gateway = hub.gateway.lock().await;
    violations.extend(check_copies(scenario, &hub, &gateway.books));
    violations.extend(check_states(scenario, &hub, &gateway.books).await);
    drop(gateway);
    if let Some(quiet_time) = scenario.quiet_time {
        violations.extend(check_late_document(scenario, &hub, quiet_time).await);
    }
    violations
}

/// However long bad documents have looked like an outage, a good one waits about a minute at most.
async fn check_late_document(scenario: &Scenario, hub: &Hub, quiet_time: Duration) -> Violations {
    hub.relay_until(quiet_time, || false).await;
    let mut violations = Violations::new();
    let good = scenario.backlog + 1;
    hub.enqueue(good, good).await;
    let enqueued_at = hub.clock.elapsed();
    let latest = enqueued_at + LONGEST_WAIT_BEHIND_BAD;
    hub.relay_until(latest, || false).await;
    let books = &hub.gateway.lock().await.books;
    if books.bookings.get(&good).is_none_or(|it| it[0].at > latest) {
        violations.push(format!("a good document has waited since {enqueued_at:?}"));
    }
    violations
}

/// A few windows, and then a number for the time. It does not depend on the backlog.
fn most_requests_in_outage(scenario: &Scenario) -> u32 {
    match scenario.has_recognisable_outage() {
        true => 8 * CONCURRENCY + u32::try_from(scenario.faults_end.as_secs()).unwrap() / 3,
        false => u32::MAX,
    }
}

/// In an outage, the requests, the stored bytes and the parked messages do not grow with the backlog.
async fn check_outage(scenario: &Scenario, hub: &Hub) -> Violations {
    let mut violations = Violations::new();
    let requests = hub.gateway.lock().await.books.requests_in_outage;
    let most_requests = most_requests_in_outage(scenario);
    if requests > most_requests {
        violations.push(format!("outage: {requests} requests"));
    }
    let parked = hub.documents("parked").await.len() + hub.resent.len();
    // Each message that a partner without deduplication leaves in doubt needs a person.
    let most_parked = if scenario.dedupes {
        most_requests / 3
    } else {
        3 * CONCURRENCY
    };
    if scenario.has_recognisable_outage() && parked > most_parked as usize {
        violations.push(format!("outage: {parked} parked"));
    }
    // The answer that parks a message is kept whole. Otherwise each of the two relays keeps each page once.
    let pages = "SELECT COALESCE(sum(length(body)), 0) FROM sender_evidence";
    let pages = hub.number(pages).await as usize / PAGE;
    if pages > 4 + parked * 2 {
        violations.push(format!("outage: {pages} error pages stored"));
    }
    violations
}

/// A document is booked twice only on a person's word, and a partner that deduplicates recognises even that copy.
fn check_copies(scenario: &Scenario, hub: &Hub, books: &Books) -> Violations {
    let mut violations = Violations::new();
    let failures = [
        scenario.outage.map(|it| it.failure),
        scenario.flakiness.map(|it| it.failure),
    ];
    // The documentation calls that setting unsafe.
    let is_misled = scenario.trusts_retry_after() && failures.contains(&Some(Failure::Maintenance));
    for (number, bookings) in &books.bookings {
        let is_vouched_for = is_misled || hub.resent.contains(number);
        // The partner has forgotten the id, or reported an error for it.
        let is_unrecognisable =
            books.rejected.contains(number) || bookings.iter().all(|it| it.id == bookings[0].id);
        if bookings.len() > 1 && !(is_vouched_for && (!scenario.dedupes || is_unrecognisable)) {
            violations.push(format!("booked twice: {bookings:?}"));
        }
    }
    if !books.changed.is_empty() {
        violations.push(format!("the same id with other bytes: {:?}", books.changed));
    }
    violations
}

async fn check_states(scenario: &Scenario, hub: &Hub, books: &Books) -> Violations {
    let mut violations = Violations::new();
    let mut lost = hub.documents("delivered").await;
    lost.retain(|number| !books.bookings.contains_key(number));
    lost.extend(hub.documents("refused").await);
    if !lost.is_empty() {
        violations.push(format!("lost: {lost:?}"));
    }
    // A rate limit is no failure, so on its own it leaves nothing for a person.
    let needless = &(&hub.documents("parked").await | &hub.resent) - &books.failed;
    let has_other_faults =
        scenario.outage.is_some() || scenario.flakiness.is_some() || scenario.bad.is_some();
    let has_faults = has_other_faults || scenario.loses_old_key();
    // While other faults let nothing through, a short patience ends for a message that is only put off, too.
    let may_run_out =
        has_faults && scenario.rate_limit.is_some() && scenario.patience < Duration::from_hours(1);
    if !needless.is_empty() && !may_run_out {
        violations.push(format!("parked without a failure: {needless:?}"));
    }
    // A relay that starts does not know what its predecessor was asked.
    let relays = 2 + u32::try_from(hub.clock.elapsed().as_secs()).unwrap() / (15 * 60);
    if books.early_requests > relays * CONCURRENCY {
        violations.push(format!("{} requests before Retry-After", books.early_requests));
    }
    let has_only_bad_documents = scenario.outage.is_none() && scenario.flakiness.is_none();
    if scenario.dedupes && has_only_bad_documents && scenario.rate_limit.is_none() {
        // Where no probe succeeds, each bad message that is tried first costs a short pause.
        let longest = Duration::from_secs(if scenario.fails_every_probe() { 30 } else { 0 });
        let held_up = books.bookings.iter().filter(|(_, it)| it[0].at > longest);
        let held_up: Vec<_> = held_up.map(|(number, _)| number).collect();
        if !held_up.is_empty() {
            violations.push(format!("held up by bad messages: {held_up:?}"));
        }
    }
    violations
}
