//! Everything fails at once, again and again, while messages are enqueued; afterwards nothing is lost, doubled, changed or out of order.

use std::collections::BTreeMap;
use std::os::unix::process::ExitStatusExt as _;
use std::time::Duration;

use rustix::process::Signal;
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::bus::Home;
use crate::chaos::consumer;
use crate::chaos::desk::{self, Desk, Written};
use crate::chaos::dice::Dice;
use crate::chaos::direct::{self, Direct};
use crate::chaos::processes::{Bus, Disk, LEASE, Log, PATIENCE, Process, RelaySetup};
use crate::chaos::proxy::{Fate, Mode, Proxy};
use crate::chaos::{pause, stalled, until};

/// The length of the storms, by environment: `whole`, `hour`, or short.
const LENGTH: &str = "STORYBUS_CHAOS";
/// The bus drops what it has published before for so long. No message may be retried for longer, or a consumer may see it twice.
const REMEMBERED: i64 = 300_000;

/// How much of it.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Storm {
    messages: u32,
    stories: u32,
    writers: u32,
    /// So long messages are enqueued,
    over: Duration,
    /// while so many times a process is killed, stopped or cut off.
    kills: u32,
    /// So long a relay is stopped at most.
    frozen: Duration,
    relays: usize,
    /// So long it may take after that.
    patience: Duration,
}

impl Storm {
    pub(crate) fn of_length(relays: usize) -> Self {
        let short = Self {
            messages: 400,
            stories: 20,
            writers: 4,
            over: Duration::from_secs(8),
            kills: 12,
            frozen: Duration::from_secs(2),
            relays,
            patience: Duration::from_secs(180),
        };
        match std::env::var(LENGTH).as_deref() {
            Ok("whole") => Self {
                messages: 10_000,
                stories: 200,
                writers: 8,
                over: Duration::from_secs(90),
                kills: 80,
                frozen: LEASE * 2,
                patience: Duration::from_secs(600),
                ..short
            },
            Ok("hour") => Self {
                messages: 40_000,
                stories: 500,
                over: Duration::from_secs(3_600),
                kills: 900,
                frozen: LEASE * 2,
                patience: Duration::from_secs(600),
                ..short
            },
            _ => short,
        }
    }

    /// Lets it rage over an outbox at `url`.
    pub(crate) async fn rage(self, home: &Home, url: String) {
        let began = Instant::now();
        let mut dice = Dice::of_this_run();
        let mut desk = Desk::found(&url, self.stories).await;
        let mut bus = Bus::first(home).await;
        let proxy = Proxy::start(&bus.address, PATIENCE, Mode::Chaos, dice.fork()).await;
        let setups: Vec<_> = (0..self.relays)
            .map(|number| RelaySetup::new(home, &format!("relay-{number}"), &url, proxy.url.clone(), &bus))
            .collect();
        let mut relays: Vec<_> = setups.iter().map(|setup| setup.start(Log::Kept)).collect();
        let mut direct = Direct::start(&bus, dice.fork()).await;
        let stalled = stalled::start(&bus.address, &mut dice);
        let mut writing = JoinSet::new();
        for writer in 0..self.writers {
            let share = self.messages / self.writers + u32::from(writer < self.messages % self.writers);
            writing.spawn(desk::write(
                url.clone(),
                share,
                self.stories,
                self.over,
                dice.fork(),
            ));
        }
        self.kill(&mut dice, &mut desk, &mut bus, &setups, &mut relays, &mut direct)
            .await;
        while let Some(written) = writing.join_next().await {
            written.expect("a writer");
        }
        let direct = direct.stop().await;
        until("an end of what is pending", self.patience, async || {
            for relay in &mut relays {
                assert_eq!(relay.ended(), None, "a relay ended by itself");
            }
            let pending = desk
                .number("SELECT count(*) FROM sender_log WHERE state = 'pending'")
                .await;
            (pending == 0).then_some(())
        })
        .await;
        for relay in relays {
            stop(relay).await;
        }
        drop(stalled);
        self.check(&mut desk, &bus, &proxy.tally(), direct, began.elapsed())
            .await;
    }

    /// Does something to one process after another, at any instant: most are killed, and started again a little later.
    async fn kill(
        &self,
        dice: &mut Dice,
        desk: &mut Desk,
        bus: &mut Bus,
        setups: &[RelaySetup],
        relays: &mut [Process],
        direct: &mut Direct,
    ) {
        for kill in 0..self.kills {
            pause(dice.span(self.over * 2 / self.kills)).await;
            let rest = dice.span(Duration::from_millis(300));
            // Some of it must come in every run, however short.
            let log = if kill % 3 == 0 { Log::Unread } else { Log::Kept };
            if kill == self.kills / 4 {
                desk.cut_relays_off(self.frozen).await;
                continue;
            }
            if kill == self.kills / 2 {
                bus.kill(rest, Disk::Full, log).await;
                direct.fills_the_disk().await;
                bus.kill(rest, Disk::Roomy, log).await;
                continue;
            }
            let victim = usize::try_from(dice.below(setups.len() as u64 + 1)).unwrap_or(0);
            let Some(setup) = setups.get(victim) else {
                bus.kill(rest, Disk::Roomy, log).await;
                continue;
            };
            match dice.below(10) {
                // A machine that sleeps, or a container that is frozen: perhaps for longer than its leases.
                0 => {
                    relays[victim].signal(Signal::STOP);
                    pause(dice.span(self.frozen)).await;
                    relays[victim].signal(Signal::CONT);
                }
                1 => desk.cut_relays_off(dice.span(self.frozen)).await,
                2 => stop(std::mem::replace(&mut relays[victim], setup.start(log))).await,
                _ => {
                    relays[victim].kill();
                    pause(rest).await;
                    relays[victim] = setup.start(log);
                }
            }
        }
    }

    async fn check(
        &self,
        desk: &mut Desk,
        bus: &Bus,
        tally: &BTreeMap<Fate, u64>,
        direct: Vec<Written>,
        took: Duration,
    ) {
        let mut written = desk.written().await;
        let messages: usize = written.values().map(Vec::len).sum();
        assert_eq!(messages, self.messages as usize);
        let count = "SELECT count(*) FROM sender_log";
        let delivered = "SELECT count(*) FROM sender_log WHERE state = 'delivered' AND turn IS NULL AND lease_owner IS NULL";
        assert_eq!(desk.number(count).await, i64::from(self.messages));
        assert_eq!(desk.number(delivered).await, i64::from(self.messages));
        let published = direct.len();
        written.insert(desk::correlation(direct::STORY), direct);
        consumer::assert_delivered_once(bus, &written).await;
        // Second, because a busy machine can cause it, and must not hide a lost or doubled message.
        let longest = desk
            .number("SELECT max(finished_at - first_attempt_at) FROM sender_log")
            .await;
        assert!(longest < REMEMBERED, "a message was tried for {longest} ms");
        // There was a storm.
        let attempts = desk
            .number("SELECT CAST(sum(attempts) AS BIGINT) FROM sender_log")
            .await;
        println!(
            "{} messages of {} stories and {published} published without an outbox, {attempts} attempts, {} kills, in {:.1} s; the longest was tried for {:.1} s; {tally:?}",
            self.messages,
            self.stories,
            self.kills,
            took.as_secs_f64(),
            Duration::from_millis(longest.unsigned_abs()).as_secs_f64(),
        );
        assert!(attempts > i64::from(self.messages), "nothing was tried twice");
        for fate in [
            Fate::AnswerDropped,
            Fate::RequestCut,
            Fate::OwnAnswer,
            Fate::Late,
            Fate::Slow,
        ] {
            assert!(tally.contains_key(&fate), "no {fate:?} in {tally:?}");
        }
    }
}

/// Stops a relay, which has to end well. One that was started a moment ago may not listen for signals yet.
async fn stop(relay: Process) {
    let ended = relay.stop().await;
    let unheard = ended.signal() == Some(Signal::TERM.as_raw());
    assert!(ended.success() || unheard, "a stopped relay ended with {ended}");
}
