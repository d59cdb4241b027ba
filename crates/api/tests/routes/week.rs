//! Seeded weeks on the fake clock. Each draws its clients' settings, its deployment and its faults.
//!
//! A fault gets its hint within the time that docs/hints.md promises, and ordinary work gets none.

use std::cell::Cell;
use std::time::Duration;

use serde_json::{Value, json};
use storybus_core::domain::time::Millis;
use storybus_inspect::health::HealthAlerts;
use storybus_testkit::executor::run;
use storybus_testkit::simulation::by_length;
use storybus_testkit::{FakeClock, SeededRandom};

use crate::world::{Room, Who, World, ask, note, snapshot_of};

const MINUTE: Duration = Duration::from_secs(60);
const HOUR: Duration = Duration::from_secs(3600);
const DAY_MILLIS: i64 = 86_400_000;
/// The minutes within which a stalled consumer has its hint.
const PROMISE_ON_ONE_MACHINE: u64 = 3;
const PROMISE_ON_AWS: u64 = 10;
/// The same for the metric of the alarm `consumer-stalled`.
const PROMISE_OF_THE_ALARM: u64 = 15;

#[derive(Debug, Clone, Copy, PartialEq)]
enum Fault {
    /// The program has stopped, and messages wait.
    Stopped,
    /// It stopped with a message in flight, and a kill of another story waits.
    StoppedAtWork,
    /// It fails at one message, and takes the others.
    Failing,
}

struct Week {
    world: World,
    room: Room,
    random: SeededRandom,
    is_aws: bool,
    visibility_minutes: u64,
    logged_in_at: Millis,
    published: Cell<u64>,
    told: String,
}

impl Week {
    fn drawn(seed: u64) -> Self {
        let random = SeededRandom::new(seed);
        let mut world = World::seeded(FakeClock::automatic(), seed);
        let is_aws = seed % 2 == 1;
        if is_aws {
            world.act_like_aws(MINUTE);
        }
        let room = world.room();
        let visibility_minutes = [1, 5, 15, 30, 45][(random.next_u64() % 5) as usize];
        let settings = json!({"visibility_seconds": visibility_minutes * 60, "max_receives": 20 + random.next_u64() % 80});
        let path = room.of_tenant(&format!("consumers/{}", room.consumer.id));
        world.operate("PATCH", &path, Some(settings.clone())).is_ok();
        Self {
            logged_in_at: world.clock.now(),
            told: format!("seed {seed}, like AWS: {is_aws}, {settings}"),
            published: Cell::new(0),
            world,
            room,
            random,
            is_aws,
            visibility_minutes,
        }
    }

    fn below(&self, bound: u64) -> u64 {
        self.random.next_u64() % bound
    }

    /// Time passes, and the sampler runs if it is due: each minute, on AWS every five.
    fn pass(&mut self, time: Duration) -> HealthAlerts {
        let period = if self.is_aws { 300_000 } else { 60_000 };
        let before = self.world.clock.now();
        self.world.clock.advance(time);
        let now = self.world.clock.now();
        if self.logged_in_at.until(now) > 50 * MINUTE {
            let world = &mut self.world;
            world.operator = world.logged_in(&world.operator.id, &world.operator.secret);
            for client in [&mut self.room.producer, &mut self.room.consumer] {
                *client = world.logged_in(&client.id, &client.secret);
            }
            self.logged_in_at = now;
        }
        if before.0 / period == now.0 / period {
            return HealthAlerts::default();
        }
        run(storybus_inspect::health::sample_and_find_alerts(
            self.world.api.bus(),
            MINUTE,
        ))
        .expect("a round")
    }

    fn publish(&self) -> Value {
        self.published.set(self.published.get() + 1);
        self.world.accept(&self.room, &note(self.published.get())).json["message_id"].take()
    }

    fn settle(&self, call: &str, message: &Value) {
        let mut body = json!({"receipt_handles": [message["receipt_handle"]]});
        if call == "nack" {
            body["delay_seconds"] = json!(60);
        }
        let settle = ask("POST", self.room.pull(call)).of(&self.room.consumer);
        assert_eq!(
            self.world.send(settle.json(&body)).is_ok().json["failed"],
            json!([])
        );
    }

    /// As the consumer itself sees them.
    fn problems(&self) -> Value {
        let own = ask("GET", self.room.pull("health")).of(&self.room.consumer);
        self.world.send(own).json["problems"].take()
    }

    fn is_silent(&self) -> bool {
        let health = self
            .world
            .operate("GET", &self.room.of_tenant("producer-health"), None);
        health.json["producers"][0]["silent"] == true
    }

    #[track_caller]
    fn is_calm(&mut self, time: Duration) {
        let alerts = self.pass(time);
        let told = format!("{} at {}", self.told, self.world.time());
        assert_eq!(
            (self.problems(), alerts),
            (json!([]), HealthAlerts::default()),
            "{told}"
        );
    }

    /// One message, which takes any time that its visibility timeout allows. Others come meanwhile, and
    /// are taken within a minute.
    fn work(&mut self) {
        self.publish();
        let slow = self.world.receive(&self.room, "").remove(0);
        for _ in 0..self.below(self.visibility_minutes) {
            if self.below(4) == 0 {
                self.publish();
            }
            // CloudWatch's age is that of the slow message, so on AWS one that waits gives a hint.
            if self.is_aws {
                self.world.drain(&self.room);
            }
            self.is_calm(MINUTE);
            self.world.drain(&self.room);
        }
        self.settle("ack", &slow);
        self.is_calm(Duration::ZERO);
    }

    fn suffer(&mut self, fault: Fault) {
        let first = self.publish();
        if fault == Fault::StoppedAtWork {
            self.world.receive(&self.room, "");
            self.publish();
        }
        let mut hinted_after = None;
        let mut is_alarmed = false;
        for minute in 1..=PROMISE_OF_THE_ALARM {
            if fault == Fault::Failing {
                self.publish();
                for message in self.world.receive(&self.room, "") {
                    let fails = message["envelope"]["message_id"] == first;
                    self.settle(if fails { "nack" } else { "ack" }, &message);
                }
            }
            // The message is hidden whenever the bus looks.
            is_alarmed |= !self
                .pass(MINUTE - Duration::from_secs(1))
                .stalled_consumers
                .is_empty();
            if self.problems() != json!([]) {
                hinted_after.get_or_insert(minute);
            }
            is_alarmed |= !self.pass(Duration::from_secs(1)).stalled_consumers.is_empty();
        }
        let promise = if self.is_aws {
            PROMISE_ON_AWS
        } else {
            PROMISE_ON_ONE_MACHINE
        };
        let told = format!("{fault:?}, {}: {hinted_after:?}", self.told);
        assert!(hinted_after.is_some_and(|minutes| minutes <= promise), "{told}");
        assert_ne!(self.problems(), json!([]), "{told}");
        let has_own_alarm = self.visibility_minutes < 5 && fault != Fault::Failing;
        assert!(is_alarmed || has_own_alarm, "{told}");
        self.pass(MINUTE * u32::try_from(self.visibility_minutes).expect("minutes"));
        self.world.drain(&self.room);
        self.is_calm(MINUTE);
    }
}

#[test]
fn a_stalled_consumer_gets_its_hint_in_time_and_a_busy_one_gets_none() {
    for seed in 0..10 {
        let mut week = Week::drawn(seed);
        let mut faults = vec![Fault::Stopped, Fault::StoppedAtWork, Fault::Failing];
        for days_left in (1..=7).rev() {
            week.is_calm(HOUR * (18 + week.below(6) as u32));
            if week.below(days_left) < faults.len() as u64 {
                let fault = faults.remove(week.below(faults.len() as u64) as usize);
                week.suffer(fault);
            } else {
                week.work();
            }
        }
        assert!(faults.is_empty());
    }
}

#[test]
fn a_producer_with_office_hours_is_silent_only_when_it_has_stopped() {
    for seed in 0..6 {
        let mut week = Week::drawn(seed);
        let opens = 5 + week.below(4);
        let closes = 15 + week.below(4);
        // Its first weekend may have a holiday before it or after it.
        let holiday = [None, Some(4), Some(7), Some(7)][week.below(4) as usize];
        let monday = Millis((week.world.clock.now().0 / DAY_MILLIS + 1) * DAY_MILLIS);
        let go_to = |week: &mut Week, day: u64, hour: u64| {
            let at = monday.plus(HOUR * (24 * day + hour) as u32 + MINUTE * week.below(50) as u32);
            week.pass(week.world.clock.now().until(at));
        };
        for day in (0..26).filter(|day| day % 7 < 5 && Some(*day) != holiday) {
            for hour in [opens, 12, closes] {
                go_to(&mut week, day, hour);
                // Until its first weekend has ended, the bus cannot know that it has weekends.
                assert!(
                    day < 9 || !week.is_silent(),
                    "{}: day {day}, hour {hour}",
                    week.told
                );
                week.publish();
                // The sampler counts it.
                week.pass(15 * MINUTE);
            }
        }
        // Its longest pause is a weekend of less than 67 hours.
        week.pass(HOUR * 2 * 67);
        assert!(week.is_silent(), "{}", week.told);
    }
}

#[test]
fn a_pause_that_release_0_6_has_stored_still_counts() {
    let mut week = Week::drawn(0);
    let now = week.world.clock.now();
    let rhythm = json!({
        "accepted_at": now, "refused_at": null, "pause_seconds": 60 * 3600, "pause_ended_at": now, "messages": 50,
    });
    let memo = json!({
        "steps": {}, "producers": {&week.room.producer.id: rhythm}, "uncounted_until": null, "counted_until": now,
        "open_refusals": {"producers": {}, "stories": {}},
    });
    let keys = [format!("traffic/{}", week.room.tenant)];
    let memos = week.world.memory.stores().memos;
    run(memos.put(&keys, &memo.to_string(), now.plus(HOUR * 720))).expect("a write");
    week.pass(HOUR);
    week.publish();
    week.pass(HOUR * 119);
    assert!(!week.is_silent());
    week.pass(HOUR * 2);
    assert!(week.is_silent());
}

/// What a vendor next to the week's clients does wrong.
#[derive(Debug, Clone, Copy)]
enum Noise {
    /// The bus refuses its import of 600 stories with this `story_type`.
    Import(&'static str),
    /// It repeats a refused snapshot so many times.
    Flood(usize),
}

/// A snapshot with a member that the schema does not know.
fn invalid_snapshot(story: u64, story_type: &str) -> Value {
    let mut message = snapshot_of(story, 2);
    message["payload"]["story_type"] = json!(story_type);
    message["payload"]["desk"] = json!("sport");
    message
}

impl Week {
    fn make_noise(&self, vendor: &Who, noise: Noise) {
        let vendor = self.world.logged_in(&vendor.id, &vendor.secret);
        let send = |story, story_type| {
            let mut message = invalid_snapshot(story, story_type);
            message["originating_system"]["system_id"] = json!("noisy");
            assert_eq!(self.world.publish_as(&self.room, &vendor, &message).status, 400);
        };
        match noise {
            Noise::Import(story_type) => (1000..1600).for_each(|story| send(story, story_type)),
            Noise::Flood(count) => {
                send(1000, "ACTIVE");
                // Copies of its entry save the time of so many requests.
                let log = self.world.memory.stores().activity;
                let workspace = self.room.tenant.parse().expect("an id");
                let newest = run(log.list(&workspace, Millis(0), None, 1)).expect("a list");
                (1..count).for_each(|_| log.note(newest[0].1.clone()));
            }
        }
    }

    /// The hints about the week's own producer, its stories and its consumer.
    fn hints(&self, alerts: &HealthAlerts) -> Value {
        let get = |path| self.world.operate("GET", &self.room.of_tenant(path), None).json;
        let stories = |path| {
            let listed = get(path)["stories"].as_array().cloned().expect("a list");
            Vec::from_iter(listed.iter().map(|it| it["story_id"].clone()))
        };
        let own = &self.room.producer.id;
        let producers = get("producer-health")["producers"].take();
        let health = (producers.as_array().expect("a list").iter()).find(|it| it["client_id"] == *own);
        json!({
            "kills": stories("stories?mark=kill_refused"),
            "refusals": health.map(|it| &it["refusals"]),
            "silent": health.map(|it| &it["silent"]),
            "is_alarmed": alerts.refused_producers.iter().any(|it| it.client_id.as_str() == own),
            "alarmed_kills": alerts.refused_kills.len(),
            "problems": self.problems(),
        })
    }
}

/// The hints of a week whose producer has a kill refused, is refused three times, and falls silent.
/// It has a working day for each noise.
fn hints_of_a_week(seed: u64, noises: &[Noise], is_noisy: bool) -> Vec<(String, Value)> {
    let mut week = Week::drawn(seed);
    let vendor = week.world.producer(&week.room.tenant, "noisy");
    let mut noises = noises.to_vec();
    let mut hints = Vec::new();
    for day in 0..noises.len() as u64 {
        let noise = noises.remove(week.below(noises.len() as u64) as usize);
        let noisy_minute = week.below(3);
        for _ in 0..10 {
            week.publish();
        }
        week.world.accept(&week.room, &snapshot_of(day + 1, 1));
        week.world.drain(&week.room);
        week.pass(MINUTE);
        for story_type in ["KILLED", "ACTIVE", "ACTIVE"] {
            let message = invalid_snapshot(day + 1, story_type);
            let answer = week.world.publish_as(&week.room, &week.room.producer, &message);
            assert_eq!(answer.status, 400);
        }
        for minute in 0..17 {
            week.pass(Duration::from_secs(1));
            if is_noisy && minute == noisy_minute {
                week.make_noise(&vendor, noise);
            }
            let alerts = week.pass(MINUTE);
            let told = format!("{}: day {day}, {noise:?}, minute {minute}", week.told);
            hints.push((told, week.hints(&alerts)));
        }
        week.pass(HOUR * 40);
    }
    hints
}

#[test]
fn a_noisy_vendor_changes_no_hint_of_another_client() {
    let all = [
        Noise::Import("ARCHIVED"),
        Noise::Flood(6_000),
        Noise::Import("KILLED"),
        Noise::Flood(12_000),
    ];
    // The second week is like AWS. In the long form, each has every noise.
    for (seed, half) in (0..).zip(all.chunks(2)) {
        let noises = by_length(half, &all, &all);
        let quiet = hints_of_a_week(seed, noises, false);
        for hint in ["silent", "is_alarmed"] {
            assert!(quiet.iter().any(|(_, it)| it[hint] == true), "{seed}: {hint}");
        }
        let (_, last) = quiet.last().expect("hints");
        let kills = Vec::from_iter((1..=noises.len()).rev().map(|day| format!("story-{day}")));
        assert_eq!(last["kills"], json!(kills));
        assert!(
            quiet.iter().any(|(_, it)| it["alarmed_kills"] == kills.len()),
            "{seed}"
        );
        for ((told, expected), (_, found)) in quiet.iter().zip(&hints_of_a_week(seed, noises, true)) {
            assert_eq!(found, expected, "{told}");
        }
    }
}

#[test]
fn a_flood_that_the_sampler_cannot_read_hides_no_kill() {
    let mut week = Week::drawn(0);
    let vendor = week.world.producer(&week.room.tenant, "noisy");
    week.world.accept(&week.room, &snapshot_of(1, 1));
    week.pass(MINUTE);
    let kill = invalid_snapshot(1, "KILLED");
    week.world.publish_as(&week.room, &week.room.producer, &kill);
    week.make_noise(&vendor, Noise::Flood(101_000));
    let alerts = week.pass(5 * MINUTE);
    let hints = week.hints(&alerts);
    assert_eq!(hints["kills"], json!(["story-1"]));
    assert_eq!(hints["refusals"]["count"], 1);
}
