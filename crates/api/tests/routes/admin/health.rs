//! The problems of consumers, on queues that know the age of their oldest message and on SQS.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use async_trait::async_trait;
use serde_json::{Value, json};
use storybus_core::domain::archived::Position;
use storybus_core::domain::delivery::QueueKey;
use storybus_core::domain::job::Turn;
use storybus_core::domain::time::Millis;
use storybus_core::domain::trace::QueueTrace;
use storybus_core::ports::audit::AuditEntry;
use storybus_core::ports::queue_control::{DeadLettering, Redelivered, Redelivery};
use storybus_core::ports::{QueueControl, StoreError};
use storybus_protocol::id::{MessageId, WorkspaceId};
use storybus_testkit::executor::run;

use crate::world::{LikeSqs, Room, World, ask};

/// Reports the ages that a test has measured, three minutes late.
#[derive(Default)]
struct LikeCloudWatch(Mutex<Vec<Duration>>);

#[async_trait]
impl QueueControl for LikeCloudWatch {
    async fn measured_age(&self, _: &QueueKey, _: Millis) -> Option<Duration> {
        self.0.lock().expect("no panic").iter().rev().nth(3).copied()
    }
    async fn redeliver(
        &self,
        _: &QueueKey,
        _: &Turn,
        _: &str,
        _: &[Redelivery],
    ) -> Result<Redelivered, StoreError> {
        Ok(Redelivered::NoQueue)
    }
    async fn dead_letter(
        &self,
        _: &QueueKey,
        _: MessageId,
        _: &AuditEntry,
    ) -> Result<DeadLettering, StoreError> {
        Ok(DeadLettering::Ordered)
    }
    async fn purge(&self, _: &QueueKey, _: &AuditEntry) -> Result<Option<u64>, StoreError> {
        Ok(None)
    }
    async fn trace(
        &self,
        _: &WorkspaceId,
        _: MessageId,
        _: &[Position],
    ) -> Result<Vec<QueueTrace>, StoreError> {
        Ok(Vec::new())
    }
}

fn health(world: &World, room: &Room) -> Value {
    let one = world
        .operate("GET", &room.operated("health"), None)
        .is_ok()
        .json
        .clone();
    assert_eq!(
        world.operate("GET", &room.of_tenant("health"), None).json["consumers"],
        json!([one])
    );
    one
}

fn pass(world: &World, minutes: u64) {
    for _ in 0..minutes {
        run(storybus_inspect::health::sample_queues(
            world.api.bus(),
            Duration::from_secs(1),
        ))
        .expect("samples");
        world.clock.advance(Duration::from_secs(60));
    }
}

#[test]
fn both_kinds_of_queue_get_the_same_diagnosis() {
    for like_sqs in [false, true] {
        let mut world = World::new();
        if like_sqs {
            world.api = world.with(|ports| ports.queues = Arc::new(LikeSqs(ports.queues.clone())));
        }
        let room = world.room();
        let has =
            |problems: &[&str]| assert_eq!(health(&world, &room)["problems"], json!(problems), "{like_sqs}");
        pass(&world, 10);
        has(&[]);
        world.receive(&room, "");
        let received_at = world.time();
        world.note(&room, 1);
        has(&[]);
        pass(&world, 2);
        has(&["not_reading"]);
        assert_eq!(health(&world, &room)["last_receive_at"], received_at);

        let handle = world.receive(&room, "?visibility=600")[0]["receipt_handle"].clone();
        pass(&world, 2);
        world.receive(&room, "");
        has(&["not_acknowledging"]);
        world.send(
            ask("POST", room.pull("ack"))
                .of(&room.consumer)
                .json(&json!({"receipt_handles": [handle]})),
        );
        has(&[]);
        assert_eq!(health(&world, &room)["last_acknowledge_at"], world.time());

        // After a quiet time, a message in flight is no problem.
        pass(&world, 10);
        world.note(&room, 2);
        world.receive(&room, "");
        has(&[]);
        pass(&world, 1);
        world.reject_all(&room, "no");
        world.note(&room, 3);
        pass(&world, 3);
        has(&["not_reading", "dead_letters"]);

        // A setting that explains the silence replaces the guess.
        let secret = world
            .operate("GET", &room.operated("secrets"), None)
            .text("/secrets/0/secret_id");
        world.operate("DELETE", &room.operated(&format!("secrets/{secret}")), None);
        has(&["no_secret", "dead_letters"]);
        world.operate(
            "PATCH",
            room.operated("").trim_end_matches('/'),
            Some(json!({"paused": true, "disabled": true})),
        );
        has(&["disabled", "paused", "no_secret", "dead_letters"]);
    }
}

#[test]
fn an_extension_shows_that_the_program_runs_and_removes_no_hint() {
    for is_on_aws in [false, true] {
        let mut world = World::new();
        if is_on_aws {
            world.api = world.with(|ports| {
                ports.queues = Arc::new(LikeSqs(ports.queues.clone()));
                ports.queue_control = Arc::new(LikeCloudWatch::default());
            });
        }
        let room = world.room();
        let settings = json!({"visibility_seconds": 900});
        world.operate("PATCH", room.operated("").trim_end_matches('/'), Some(settings));
        for number in 1..=3 {
            world.note(&room, number);
        }
        let handle = world.receive(&room, "?max=1")[0]["receipt_handle"].clone();
        // Without the metric, AWS has only the samples.
        for _ in 0..if is_on_aws { 10 } else { 4 } {
            pass(&world, 1);
            let body = json!({"receipt_handles": [handle], "delay_seconds": 900});
            world.send(ask("POST", room.pull("nack")).of(&room.consumer).json(&body));
        }
        let health = health(&world, &room);
        assert_eq!(health["problems"], json!(["not_reading"]), "{is_on_aws}");
        assert_eq!(health["last_receive_at"], world.time());
    }
}

#[test]
fn on_sqs_a_slow_consumer_is_behind_within_ten_minutes() {
    for (taken_each_minute, is_behind) in [(1, true), (10, false)] {
        let mut world = World::new();
        let (metric, queues) = (Arc::new(LikeCloudWatch::default()), world.memory.stores().queues);
        world.api = world.with(|ports| {
            ports.queues = Arc::new(LikeSqs(ports.queues.clone()));
            ports.queue_control = metric.clone();
        });
        let room = world.room();
        let key = QueueKey {
            workspace: room.tenant.parse().unwrap(),
            consumer: room.consumer.id.parse().unwrap(),
        };
        for minute in 0..10 {
            for n in 0..10 {
                world.note(&room, minute * 10 + n);
            }
            pass(&world, 1);
            let oldest_at = run(queues.counts(&key)).unwrap().oldest_at.unwrap();
            metric.0.lock().unwrap().push(oldest_at.until(world.clock.now()));
            assert!(is_behind || health(&world, &room)["problems"] == json!([]));
            let received = world.receive(&room, &format!("?max={taken_each_minute}"));
            let handles = Vec::from_iter(received.iter().map(|it| &it["receipt_handle"]));
            let body = json!({"receipt_handles": handles});
            world.send(ask("POST", room.pull("ack")).of(&room.consumer).json(&body));
        }
        let health = health(&world, &room);
        assert_eq!(health["behind"] == true, is_behind, "{health}");
        assert_eq!(
            health["problems"] == json!(["not_reading"]),
            is_behind,
            "{health}"
        );
    }
}

#[test]
fn the_answers_about_producers_stories_and_the_bus_are_as_documented() {
    let world = World::new();
    let room = world.room();
    let mut message = crate::world::snapshot(1, 1);
    message["payload"]["editorial_gates"] =
        json!([{"gate_id": "g", "gate_type": "LEGAL", "status": "PENDING"}]);
    world.accept(&room, &message);
    world.clock.advance(Duration::from_secs(1));
    world.publish_as(&room, &room.producer, &crate::world::snapshot(2, 2));
    let get = |path: &str| world.operate("GET", &room.of_tenant(path), None);
    assert_eq!(
        get("producer-health").json["producers"][0]["refusals"]["count"],
        1
    );
    let status = get("story-status?story_id=story-1");
    for (pointer, text) in [
        ("/headline", "Headline"),
        ("/refused_snapshot/rule", "snapshot.members_missing"),
        ("/refusals/0/rule", "snapshot.members_missing"),
        ("/open/0/subject", "LEGAL"),
        ("/consumers/0/state", "no_snapshot"),
    ] {
        assert_eq!(status.text(pointer), text);
    }
    get("story-status?story_id=unknown").is_refused(404, "story.not_found");
    let viewer = world.client("/v1/admin/operators", json!({"name": "guest", "role": "viewer"}));
    let seen = world.send(ask("GET", room.of_tenant("story-status?story_id=story-1")).of(&viewer));
    assert_eq!(
        (&seen.json["headline"], &seen.json["open"]),
        (&Value::Null, &json!([]))
    );
    let bus = world.send(ask("GET", "/v1/admin/health").of(&viewer));
    assert_eq!(bus.json, json!({"certificate_expiring": false}));
}

#[test]
fn processes_share_one_record_of_a_call_a_minute() {
    let mut world = World::new();
    let room = world.room();
    let mut receive_in_a_new_process = |seconds| {
        world.clock.advance(Duration::from_secs(seconds));
        world.api = storybus_api::Api::new(storybus_core::Bus::new(
            world.api.bus().ports().clone(),
            world.api.bus().settings().clone(),
        ));
        world.receive(&room, "");
        (
            health(&world, &room)["last_receive_at"].clone(),
            json!(world.time()),
        )
    };
    let (first, now) = receive_in_a_new_process(0);
    assert_eq!(first, now);
    assert_eq!(receive_in_a_new_process(59).0, first);
    let (renewed, now) = receive_in_a_new_process(1);
    assert_eq!(renewed, now);
}

#[test]
fn the_depth_has_the_changes_of_three_hours_and_the_one_before() {
    let mut world = World::new();
    let mut room = world.room();
    for n in 1..=6 {
        world.note(&room, n);
        pass(&world, 70);
        room.producer = world.logged_in(&room.producer.id, &room.producer.secret);
    }
    world.operator = world.logged_in(&world.operator.id, &world.operator.secret);
    let health = health(&world, &room);
    let depths: Vec<_> = health["depth"]
        .as_array()
        .unwrap()
        .iter()
        .map(|sample| &sample["messages"])
        .collect();
    assert_eq!(depths, [3, 4, 5, 6]);
}
