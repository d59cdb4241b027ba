//! The marks of stories whose snapshot was refused, also where the bus learns of it late.

use std::sync::Arc;
use std::time::Duration;

use serde_json::{Value, json};
use storybus_testkit::executor::run;
use storybus_testkit::faulty::{Call, Fault, Faulty, Plan};

use crate::messages::Mute;
use crate::world::{Room, Who, World, note, snapshot_of};

const SECOND: Duration = Duration::from_secs(1);

struct Newsroom {
    world: World,
    room: Room,
    other: Who,
    delay: Duration,
    sent: u64,
    notes: u64,
}

impl Newsroom {
    /// With a delay it is like AWS.
    fn new(delay_seconds: u64) -> Self {
        let mut world = World::new();
        let delay = Duration::from_secs(delay_seconds);
        if !delay.is_zero() {
            world.act_like_aws(delay);
        }
        let room = world.room();
        let other = world.producer(&room.tenant, "desk-2");
        let mut newsroom = Self {
            world,
            room,
            other,
            delay,
            sent: 0,
            notes: 0,
        };
        newsroom.pass(delay * 2);
        newsroom
    }

    /// Publishes the next snapshot of a story as `desk-1` or `desk-2`, and returns whether it was accepted.
    fn send(&mut self, story: u64, desk: u8, members: Value) -> bool {
        self.world.clock.advance(SECOND);
        self.sent += 1;
        let mut message = snapshot_of(story, self.sent);
        message["originating_system"]["system_id"] = json!(format!("desk-{desk}"));
        let payload = message["payload"].as_object_mut().expect("a payload");
        payload.extend(members.as_object().expect("members").clone());
        payload.retain(|_, value| !value.is_null());
        let producer = if desk == 1 {
            &self.room.producer
        } else {
            &self.other
        };
        self.world.publish_as(&self.room, producer, &message).status == 202
    }

    /// Each minute the other producer publishes a note, so that the sampler has something to count. Returns
    /// how many producers its last round reported.
    fn pass(&mut self, time: Duration) -> usize {
        let mut refused = 0;
        for _ in 0..time.as_secs().div_ceil(60) {
            self.notes += 1;
            let mut message = note(self.notes);
            message["originating_system"]["system_id"] = json!("desk-2");
            assert_eq!(
                self.world.publish_as(&self.room, &self.other, &message).status,
                202
            );
            self.world.clock.advance(60 * SECOND);
            refused = run(storybus_inspect::health::sample_queues(
                self.world.api.bus(),
                SECOND,
            ))
            .expect("a round")
            .len();
        }
        let world = &mut self.world;
        for client in [&mut self.room.producer, &mut self.other] {
            *client = world.logged_in(&client.id, &client.secret);
        }
        world.operator = world.logged_in(&world.operator.id, &world.operator.secret);
        refused
    }

    fn reset(&self, story: u64) {
        let path = self.room.of_tenant(&format!("stories/story-{story}/reset"));
        assert!(self.world.operate("POST", &path, Some(json!({}))).status < 300);
    }

    fn dismiss(&self, story: u64) {
        let path = self
            .room
            .of_tenant(&format!("stories/story-{story}/dismiss-refusals"));
        self.world.operate("POST", &path, None).is_ok();
    }

    /// Records the next snapshot of story 1, and does not publish it.
    fn interrupt(&mut self, desk: u8, members: Value) {
        let mute = self.world.with(|ports| ports.topic = Arc::new(Mute));
        let working = std::mem::replace(&mut self.world.api, mute);
        assert!(!self.send(1, desk, members));
        self.world.api = working;
    }

    fn listed(&self, mark: &str) -> Vec<String> {
        let mut ids = Vec::new();
        let mut after = String::new();
        loop {
            let path = self
                .room
                .of_tenant(&format!("stories?mark={mark}&limit=1{after}"));
            let page = self.world.operate("GET", &path, None);
            let stories = page.is_ok().json["stories"].as_array().expect("a list");
            ids.extend(
                stories
                    .iter()
                    .map(|it| it["story_id"].as_str().expect("an id").to_owned()),
            );
            match page.json["next"].as_str() {
                Some(next) => after = format!("&after={next}"),
                None => return ids,
            }
        }
    }

    /// What marks story 1: `KILLED` or another ending, `refused`, or nothing. The page of the story and the
    /// lists must agree, both before the sampler has stored it and after.
    #[track_caller]
    fn mark(&mut self) -> String {
        let mut seen = Vec::new();
        for time in [self.delay, 700 * SECOND] {
            self.pass(time);
            let status = self.room.of_tenant("story-status?story_id=story-1");
            let refused = self.world.operate("GET", &status, None).json["refused_snapshot"].take();
            let is_in = |mark| self.listed(mark).contains(&"story-1".to_owned());
            assert_eq!(is_in("refused"), refused.is_object(), "{refused}");
            assert_eq!(is_in("kill_refused"), refused["ending"].is_string(), "{refused}");
            let plain = if refused.is_object() { "refused" } else { "" };
            seen.push(refused["ending"].as_str().unwrap_or(plain).to_owned());
        }
        assert_eq!(seen[0], seen[1]);
        seen.remove(0)
    }
}

fn ending(story_type: &str) -> Value {
    json!({"story_type": story_type, "lifecycle": null})
}

fn wrong(mut members: Value) -> Value {
    members["desk"] = json!("sport");
    members
}

#[test]
fn a_refused_ending_stays_until_the_story_ends_or_its_producer_goes_on() {
    for delay in [0, 70, 400] {
        for (story_type, desk, last) in [
            ("KILLED", 1, json!({})),
            ("SPIKED", 2, ending("KILLED")),
            ("ARCHIVED", 1, ending("ARCHIVED")),
        ] {
            let mut it = Newsroom::new(delay);
            assert!(it.send(1, 1, json!({})));
            assert!(!it.send(1, 1, wrong(ending(story_type))));
            assert_eq!(it.mark(), story_type, "{delay}");
            // Another system's snapshots and refusals, and the producer's other stories and typos.
            assert!(it.send(1, 2, json!({})) && it.send(2, 1, json!({})));
            assert!(!it.send(1, 2, wrong(json!({}))) && !it.send(1, 1, wrong(json!({}))));
            assert!(it.send(1, 2, json!({})));
            assert_eq!(it.mark(), story_type, "{delay}");
            assert!(it.send(1, desk, last));
            if story_type == "KILLED" {
                assert!(it.send(1, 2, json!({})));
            }
            assert_eq!(it.mark(), "", "{story_type}, {delay}");
        }
    }
}

#[test]
fn a_reset_dismisses_the_earlier_refusals_of_all_but_the_owner() {
    for delay in [0, 70, 400] {
        let mut it = Newsroom::new(delay);
        assert!(it.send(1, 1, json!({})) && it.send(2, 1, json!({})));
        assert!(!it.send(1, 2, wrong(ending("ARCHIVED"))));
        it.reset(2);
        assert_eq!(it.mark(), "ARCHIVED", "{delay}");
        it.reset(1);
        assert_eq!(it.mark(), "", "{delay}");
        // On AWS this reset comes before the refusal's line.
        assert!(!it.send(1, 2, wrong(ending("ARCHIVED"))));
        it.reset(1);
        assert_eq!(it.mark(), "", "{delay}");
        // A reset takes no story down, so a refused takedown stays.
        assert!(!it.send(1, 2, wrong(ending("SPIKED"))));
        it.reset(1);
        assert_eq!(it.mark(), "SPIKED", "{delay}");
        it.dismiss(1);
        // The owner still has to send its kill after the reset that lets it in.
        assert!(!it.send(1, 1, wrong(ending("KILLED"))));
        it.reset(1);
        assert_eq!(it.mark(), "KILLED", "{delay}");
        assert!(it.send(1, 1, json!({})));
        assert_eq!(it.mark(), "", "{delay}");
    }
}

#[test]
fn a_reset_leaves_the_refused_kill_of_a_second_producer_that_writes_the_story() {
    for delay in [0, 400] {
        let mut it = Newsroom::new(delay);
        assert!(it.send(1, 1, json!({})) && it.send(1, 2, json!({})));
        assert!(!it.send(1, 2, wrong(ending("KILLED"))));
        assert_eq!(it.mark(), "KILLED", "{delay}");
        it.reset(1);
        assert_eq!(it.mark(), "KILLED", "{delay}");
        assert!(it.send(1, 2, ending("KILLED")));
        assert_eq!(it.mark(), "", "{delay}");
    }
}

/// With the number and the time of a story's first snapshot.
fn stale(mut members: Value) -> Value {
    members["sequence_number"] = json!(1);
    members["updated_at"] = snapshot_of(1, 1)["payload"]["updated_at"].take();
    members
}

#[test]
fn a_dismissal_ends_the_earlier_refusals_of_one_story_and_lets_no_kill_through() {
    for (delay, desk) in [(0, 1), (0, 2), (400, 1), (400, 2)] {
        let mut it = Newsroom::new(delay);
        assert!(it.send(2, 1, json!({})) && it.send(1, 1, json!({})));
        assert!(!it.send(2, desk, wrong(ending("KILLED"))));
        for _ in 0..2 {
            assert!(!it.send(1, desk, stale(ending("KILLED"))));
            assert_eq!(it.mark(), "KILLED", "{delay}");
            it.dismiss(1);
            assert_eq!(it.mark(), "", "{delay}");
        }
        let audit = it.world.operate("GET", "/v1/admin/audit?limit=1", None).json;
        assert_eq!(audit["entries"][0]["action"], "story.dismiss_refusals");
        // On AWS this dismissal comes before the refusal's line. A reset does not undo it.
        assert!(!it.send(1, desk, stale(ending("SPIKED"))));
        it.dismiss(1);
        it.reset(1);
        assert_eq!(it.mark(), "", "{delay}");
        assert_eq!(it.listed("kill_refused"), ["story-2"]);
        let unknown = it.room.of_tenant("stories/story-3/dismiss-refusals");
        it.world
            .operate("POST", &unknown, None)
            .is_refused(404, "story.not_found");
    }
}

#[test]
fn archiving_does_not_make_up_for_a_kill() {
    for (published, refused, is_alarm) in [
        (&["ARCHIVED"][..], wrong(ending("KILLED")), true),
        (&["ARCHIVED", "ARCHIVED"], stale(ending("SPIKED")), true),
        (&["ARCHIVED"], wrong(ending("ARCHIVED")), false),
        (&["SPIKED"], stale(ending("KILLED")), false),
        (&["KILLED", "ARCHIVED"], stale(ending("KILLED")), false),
    ] {
        for is_refused_first in [false, true] {
            let mut it = Newsroom::new(70);
            assert!(it.send(1, 1, json!({})));
            assert!(!is_refused_first || !it.send(1, 1, refused.clone()));
            for story_type in published {
                assert!(it.send(1, 2, ending(story_type)));
            }
            assert!(is_refused_first || !it.send(1, 1, refused.clone()));
            assert_eq!(
                refused["story_type"] == it.mark(),
                is_alarm,
                "{published:?}, {refused}"
            );
            assert!(it.send(1, 2, ending("KILLED")));
            assert_eq!(it.mark(), "");
        }
    }
}

#[test]
fn a_refused_archiving_does_not_hide_a_refused_kill() {
    for (delay, kill, archiving_desk, pause) in [
        (0, "KILLED", 1, 0),
        (70, "SPIKED", 1, 0),
        (70, "KILLED", 1, 300),
        (0, "SPIKED", 2, 300),
    ] {
        let mut it = Newsroom::new(delay);
        assert!(it.send(1, 1, json!({})));
        assert!(!it.send(1, 1, wrong(ending(kill))));
        it.pass(pause * SECOND);
        assert!(!it.send(1, archiving_desk, wrong(ending("ARCHIVED"))));
        assert_eq!(it.mark(), kill);
        assert!(it.send(1, 2, ending("ARCHIVED")));
        assert_eq!(it.mark(), kill);
        assert!(it.send(1, 1, ending(kill)));
        assert_eq!(it.mark(), "");
    }
}

#[test]
fn a_kill_that_was_withdrawn_or_dismissed_does_not_hide_a_refused_archiving() {
    for is_dismissed in [false, true] {
        let mut it = Newsroom::new(70);
        assert!(it.send(1, 1, json!({})));
        assert!(!it.send(1, 1, wrong(ending("KILLED"))));
        if is_dismissed {
            it.dismiss(1);
        } else {
            assert!(it.send(1, 1, json!({})));
        }
        assert!(!it.send(1, 1, wrong(ending("ARCHIVED"))));
        assert_eq!(it.mark(), "ARCHIVED");
        assert!(it.send(1, 2, ending("ARCHIVED")));
        assert_eq!(it.mark(), "");
    }
}

#[test]
fn a_late_copy_of_a_kill_does_not_mark_the_story_after_its_archiving() {
    let mut it = Newsroom::new(0);
    assert!(it.send(1, 1, ending("KILLED")) && it.send(1, 2, ending("ARCHIVED")));
    assert!(!it.send(1, 1, stale(ending("KILLED"))));
    assert_eq!(it.mark(), "");
}

#[test]
fn a_late_kill_is_not_taken_for_a_copy_while_the_archive_fails() {
    let mut it = Newsroom::new(0);
    assert!(it.send(1, 1, json!({})) && it.send(1, 2, ending("ARCHIVED")));
    let plan = Arc::new(Plan::new().always(Call::ArchiveHeads, Fault::Before));
    let failing = it
        .world
        .with(|ports| ports.archive = Arc::new(Faulty::new(ports.archive.clone(), plan)));
    let working = std::mem::replace(&mut it.world.api, failing);
    assert!(!it.send(1, 1, stale(ending("KILLED"))));
    it.world.api = working;
    assert_eq!(it.mark(), "KILLED");
}

#[test]
fn a_late_kill_of_an_archived_story_counts_against_its_producer_only_if_no_kill_went_out() {
    for takedown in ["KILLED", "SPIKED"] {
        for is_published in [true, false] {
            let mut it = Newsroom::new(0);
            assert!(it.send(1, 1, json!({})));
            match is_published {
                true => assert!(it.send(1, 1, ending(takedown))),
                false => it.interrupt(1, ending(takedown)),
            }
            it.world.clock.advance(60 * SECOND);
            assert!(it.send(1, 2, ending("ARCHIVED")));
            assert!(!it.send(1, 1, stale(ending(takedown))));
            assert_eq!(it.mark(), if is_published { "" } else { takedown });
            let health = it
                .world
                .operate("GET", &it.room.of_tenant("producer-health"), None)
                .json;
            let mut producers = health["producers"].as_array().expect("a list").iter();
            assert_eq!(
                producers.any(|it| it["refusals"].is_object()),
                !is_published,
                "{health}"
            );
        }
    }
}

#[test]
fn an_interrupted_kill_has_not_ended_its_story() {
    for delay in [0, 400] {
        for number in [1, 3] {
            let mut it = Newsroom::new(delay);
            assert!(it.send(1, 1, json!({})) && it.send(1, 1, json!({})));
            it.interrupt(1, ending("KILLED"));
            assert_eq!(it.mark(), "");
            let mut rebuilt = stale(ending("KILLED"));
            rebuilt["sequence_number"] = json!(number);
            assert!(!it.send(1, 1, rebuilt));
            assert_eq!(it.mark(), "KILLED", "{delay}, {number}");
            // The record of the interrupted kill expires.
            it.world.clock.advance(Duration::from_hours(8 * 24));
            it.pass(Duration::ZERO);
            assert_eq!(it.mark(), "KILLED", "{delay}, {number}");
            assert!(it.send(1, 1, ending("KILLED")));
            assert_eq!(it.mark(), "");
        }
    }
}

#[test]
fn an_interrupted_snapshot_makes_up_for_no_refusal() {
    for (refused, interrupted, mark) in [
        (json!({}), json!({}), "refused"),
        (ending("KILLED"), json!({}), "KILLED"),
        (ending("KILLED"), ending("KILLED"), "KILLED"),
    ] {
        let mut it = Newsroom::new(0);
        assert!(it.send(1, 1, json!({})) && !it.send(1, 1, wrong(refused)));
        // The sampler first sees the refusal while that snapshot is in flight.
        it.world.clock.advance(70 * SECOND);
        it.interrupt(1, interrupted);
        run(storybus_inspect::health::sample_queues(
            it.world.api.bus(),
            SECOND,
        ))
        .expect("a round");
        assert_eq!(it.listed("refused"), [""; 0]);
        it.world.clock.advance(30 * SECOND);
        assert_eq!(it.mark(), mark);
    }
}

#[test]
fn a_snapshot_in_flight_brings_no_corrected_refusal_back() {
    for members in [json!({}), ending("KILLED")] {
        let mut it = Newsroom::new(0);
        assert!(it.send(1, 1, json!({})) && !it.send(1, 1, wrong(members.clone())));
        assert!(it.send(1, 2, members.clone()));
        it.interrupt(2, members);
        assert_eq!(it.listed("refused"), [""; 0]);
        assert_eq!(it.mark(), "");
    }
}

#[test]
fn the_deletion_of_a_producer_ends_its_refusals_but_not_its_kills() {
    for delay in [0, 400] {
        let mut it = Newsroom::new(delay);
        assert!(it.send(1, 2, json!({})) && it.send(2, 2, json!({})) && it.send(3, 2, json!({})));
        assert!(!it.send(2, 2, wrong(ending("KILLED"))) && !it.send(3, 1, wrong(json!({}))));
        assert!(!it.send(1, 1, wrong(ending("KILLED"))) && !it.send(2, 1, wrong(ending("KILLED"))));
        assert_eq!(it.mark(), "KILLED", "{delay}");
        let path = it.room.of_tenant(&format!("producers/{}", it.room.producer.id));
        assert!(it.world.operate("DELETE", &path, None).status < 300);
        assert_eq!(it.listed("kill_refused"), ["story-2", "story-1"], "{delay}");
        assert_eq!(it.listed("refused"), ["story-2", "story-1"], "{delay}");
        let dismiss = it.room.of_tenant("stories/story-1/dismiss-refusals");
        it.world.operate("POST", &dismiss, None).is_ok();
        assert_eq!(it.listed("kill_refused"), ["story-2"], "{delay}");
    }
}

#[test]
fn any_snapshot_makes_up_for_another_refusal_even_if_its_line_was_late() {
    for delay in [0, 70, 400] {
        let mut it = Newsroom::new(delay);
        assert!(it.send(1, 1, json!({})) && !it.send(1, 1, wrong(json!({}))));
        assert_eq!(it.mark(), "refused", "{delay}");
        assert!(it.send(1, 2, json!({})));
        assert_eq!(it.mark(), "", "{delay}");
    }
}

#[test]
fn a_correction_that_is_archived_late_ends_the_alarm() {
    for delay in [0, 70, 400] {
        let mut it = Newsroom::new(delay);
        for _ in 0..3 {
            assert!(!it.send(1, 1, wrong(json!({}))));
        }
        assert_eq!(it.pass(660 * SECOND), 1, "{delay}");
        assert!(it.send(1, 1, json!({})));
        assert_eq!(it.pass(it.delay + 60 * SECOND), 0, "{delay}");
        assert_eq!(it.pass(900 * SECOND), 0, "{delay}");
    }
}

#[test]
fn the_list_has_the_stories_of_one_mark() {
    let mut it = Newsroom::new(0);
    for story in 1..=5 {
        assert!(it.send(story, 1, json!({})));
        if story == 1 {
            it.world.reject_all(&it.room, "no");
        }
    }
    for story in [2, 4, 5] {
        assert!(!it.send(story, 1, wrong(ending("KILLED"))));
    }
    assert!(!it.send(3, 1, wrong(json!({}))));
    let erasure = it
        .world
        .operate("DELETE", &it.room.of_tenant("stories/story-5"), None);
    it.world.work(&it.room, &erasure.json);
    assert_eq!(it.listed("kill_refused"), ["story-4", "story-2"]);
    assert_eq!(it.listed("refused"), ["story-3", "story-4", "story-2"]);
    assert_eq!(it.listed("dead_letter"), ["story-1"]);
    assert_eq!(it.listed("hold"), [""; 0]);
    let get = |query: &str| {
        it.world
            .operate("GET", &it.room.of_tenant(&format!("stories?{query}")), None)
    };
    assert_eq!(
        get("mark=refused&search=story-2").json["stories"][0]["marks"],
        json!(["kill_refused"])
    );
    get("mark=red").is_invalid_at(&["/mark"]);
    get("mark=refused&after=x").is_invalid_at(&["/after"]);
}

#[test]
fn a_rebuilt_retry_learns_whether_consumers_may_lack_the_original() {
    for original in [note(1), snapshot_of(1, 1)] {
        let mut world = World::new();
        let room = world.room();
        let mut rebuilt = original.clone();
        rebuilt["timestamp"] = json!("2026-01-01T00:00:09Z");
        let advice = |world: &World| {
            let answer = world.publish_as(&room, &room.producer, &rebuilt);
            assert_eq!(answer.json["violations"][0]["rule"], "message_id.reused");
            answer.json["violations"][0]["message"].to_string()
        };
        let mute = world.with(|ports| ports.topic = Arc::new(Mute));
        let working = std::mem::replace(&mut world.api, mute);
        assert_eq!(world.publish_as(&room, &room.producer, &original).status, 503);
        world.api = working;
        assert!(advice(&world).contains("consumers may lack"));
        world.clock.advance(31 * SECOND);
        assert!(advice(&world).contains("ask an operator"));

        assert!(world.publish_as(&room, &room.producer, &original).status < 300);
        assert!(advice(&world).contains("consumers get it twice"));
    }
}
