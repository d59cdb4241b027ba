//! A restored bus is held: operators can work, and nothing else flows until one resumes it.

use std::time::Duration;

use serde_json::{Value, json};
use storybus_core::domain::restore::RestoreRecord;
use storybus_testkit::executor::run;

use crate::world::{Answer, Room, World, ask, note, snapshot_of};

/// Notes a restore in a workspace, as `storybus restore` does.
pub(crate) fn hold(world: &World, tenant: &str) {
    world.clock.advance(Duration::from_secs(1));
    let ports = world.api.bus().ports();
    let found = run(ports.workspaces.get(&tenant.parse().expect("an id")));
    let mut workspace = found.expect("a store").expect("the workspace");
    let restore = RestoreRecord::new(ports.clock.now(), Some(workspace.created_at)).held(true);
    workspace.note_restore(restore);
    workspace.version += 1;
    run(ports.workspaces.update(&workspace, &restore.audit_entry("test"))).expect("an update");
}

pub(crate) fn resume(world: &World) -> Answer {
    world.operate("POST", "/v1/admin/restore/resume", None)
}

fn erase(world: &World, room: &Room, story: &str) -> Value {
    let started = world.operate("DELETE", &room.of_tenant(&format!("stories/{story}")), None);
    assert_eq!(started.status, 202, "{}", started.json);
    world.work(room, &started.json)
}

#[test]
fn producers_and_consumers_wait_until_an_admin_resumes_the_bus() {
    let world = World::new();
    let room = world.room();
    world.accept(&room, &snapshot_of(1, 1));
    hold(&world, &room.tenant);
    let newer = world.room_of("desk-2");

    let snapshot = format!("/v1/tenants/{}/stories/story-1/snapshot", room.tenant);
    let requests = [
        ask("POST", room.publish()).of(&room.producer).json(&note(1)),
        ask("POST", "/v1/jwt/restore-check").of(&room.producer),
        ask("GET", room.pull("messages")).of(&room.consumer),
        ask("GET", room.pull("dead-letters")).of(&room.consumer),
        ask("GET", snapshot).of(&room.consumer),
        ask("POST", newer.publish()).of(&newer.producer).json(&note(2)),
    ];
    for request in requests {
        world.send(request).is_refused(503, "bus.held");
    }
    let status = world.operate("GET", &room.of_tenant("restore"), None);
    assert_eq!(status.json["open"]["held"], true);
    let close = || world.operate("POST", &room.of_tenant("restore/close"), None);
    close().is_refused(409, "request.invalid");
    let members = json!({"name": "desk", "role": "admin", "tenants": [room.tenant]});
    let admin_of_one = world.client("/v1/admin/operators", members);
    let refused = world.send(ask("POST", "/v1/admin/restore/resume").of(&admin_of_one));
    refused.is_refused(403, "operator.not_registered");

    assert_eq!([resume(&world).status, resume(&world).status], [204, 204]);
    world.accept(&room, &note(1));
    assert_eq!(world.drain(&room), [snapshot_of(1, 1), note(1)]);
    assert_eq!(world.drain(&newer), [] as [Value; 0]);
    assert_eq!(close().status, 204);
    let later = world.room_of("desk-3");
    let status = world.operate("GET", &later.of_tenant("restore"), None);
    assert_eq!(status.json, json!({}));
}

#[test]
fn a_story_that_the_restore_has_lost_is_erased_before_its_resend() {
    let world = World::new();
    let room = world.room();
    let preview = || world.operate("GET", &room.of_tenant("stories/story-1/erasure-preview"), None);
    preview().is_refused(404, "story.not_found");
    hold(&world, &room.tenant);
    assert_eq!(preview().json["unknown"], true);
    assert_eq!(erase(&world, &room, "story-1")["told"], json!([room.consumer.id]));
    resume(&world);

    let resent = world.publish_as(&room, &room.producer, &snapshot_of(1, 7));
    resent.is_refused(409, "story.erased");
    let [kill] = &world.receive(&room, "")[..] else {
        panic!("the consumer must get only the kill");
    };
    assert_eq!(kill["envelope"]["payload"]["story_type"], "KILLED");
    // The consumer may have the lost snapshot 7.
    assert!(!kill["story_epoch"].is_null(), "{kill}");
    let health = world.operate("GET", &room.of_tenant("producer-health"), None);
    assert_eq!(health.json["producers"][0]["refusals"], Value::Null);
}

#[test]
fn a_second_erasure_finds_the_resent_events_of_a_story_that_the_restore_has_lost() {
    let world = World::new();
    let room = world.room();
    hold(&world, &room.tenant);
    erase(&world, &room, "story-1");
    resume(&world);
    let (snapshot, mut event) = (snapshot_of(1, 7), note(1));
    event["correlation_id"] = snapshot["correlation_id"].clone();
    let resent = world.publish_as(&room, &room.producer, &snapshot);
    resent.is_refused(409, "story.erased");
    world.accept(&room, &event);
    world.accept(&room, &note(2));

    erase(&world, &room, "story-1");
    let mut events = world.drain(&room);
    events.retain(|it| it["message_type"] == "asset.note");
    assert_eq!(events, [note(2)]);
}

#[test]
fn where_filters_settle_slowly_the_bus_resumes_only_when_a_changed_one_applies() {
    let mut world = World::new();
    let room = world.room();
    world.api = world.with(|ports| ports.capabilities.filter_settles_in = Duration::from_mins(15));
    hold(&world, &room.tenant);
    let consumer = room.of_tenant(&format!("consumers/{}", room.consumer.id));
    let narrowed = json!({"topic_prefixes": ["som.story"]});
    world.operate("PATCH", &consumer, Some(narrowed)).is_ok();
    resume(&world).is_refused(503, "bus.held");
    world.clock.advance(Duration::from_secs(60));
    assert_eq!(resume(&world).status, 204);
}
