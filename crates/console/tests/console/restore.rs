//! An open restore on the overview.

use serde_json::json;
use storybus_core::domain::restore::RestoreRecord;
use storybus_protocol::restore::{HELD_NOTE, STEPS_AFTER_RESTORE};
use storybus_testkit::executor::run;

use crate::world::{Room, World};

pub(crate) fn note_restore(world: &World, room: &Room) {
    note(world, room, false);
}

fn note(world: &World, room: &Room, is_held: bool) {
    let ports = world.api.bus().ports();
    let mut workspace = run(ports.workspaces.get(&room.id.parse().unwrap()))
        .unwrap()
        .unwrap();
    let restore = RestoreRecord::new(ports.clock.now(), Some(workspace.created_at)).held(is_held);
    workspace.note_restore(restore);
    workspace.version += 1;
    run(ports.workspaces.update(&workspace, &restore.audit_entry("test"))).unwrap();
}

#[test]
fn the_overview_shows_what_is_left_until_an_admin_closes_the_restore() {
    let world = World::new();
    let room = world.room("Harbour <News>");
    let mut snapshot = world.snapshot(&room, "Trial");
    snapshot["payload"]["story_id"] = json!("<b>trial");
    snapshot["payload"]["sequence_number"] = json!(900);
    assert_eq!(world.publish(&room, snapshot)["accepted"], true);
    let admin = world.sign_in(&world.admin);
    assert!(!world.get(&admin, "overview").text().contains("restore"));

    world.wait(5);
    note_restore(&world, &room);
    let mut refused = world.snapshot(&room, "Trial");
    refused["payload"]["story_id"] = json!("<b>trial");
    assert_eq!(world.publish(&room, refused)["accepted"], false);
    let overview = world.get(&admin, "overview");
    overview
        .says("has not reported")
        .says("<b>trial")
        .says("sequence_number.not_increasing");
    for step in STEPS_AFTER_RESTORE {
        overview.says(step);
    }
    assert!(!overview.html.contains("<b>") && !overview.html.contains("note good"));

    let viewer = world.sign_in(&world.create("operators", json!({"name": "viewer", "role": "viewer"})));
    let page = room.page("restore-close");
    assert!(
        !world
            .get(&viewer, "overview")
            .says("has not reported")
            .html
            .contains("restore-close")
    );
    assert_eq!(world.get(&viewer, &page).status, 403);

    let form = world.get(&admin, &page);
    form.says("1 producer and 1 refused snapshot");
    world.submit(&admin, &form, &[]);
    assert_eq!(world.audit()[0]["action"], "restore.close");
    assert!(!world.get(&admin, "overview").text().contains("restore"));
}

#[test]
fn the_overview_names_a_story_whose_events_may_have_swapped() {
    let world = World::new();
    let room = world.room("desk");
    let members = json!({"name": "legal", "system_ids": ["legal"], "message_types": ["*"]});
    let legal = world.create(&format!("tenants/{}/producers", room.id), members);
    let mut snapshot = world.snapshot(&room, "Trial");
    snapshot["payload"]["story_id"] = json!("<b>trial");
    world.publish(&room, snapshot);
    note_restore(&world, &room);
    for (producer, system) in [(&legal, "legal"), (&room.producer, "desk")] {
        let mut event = world.snapshot(&room, "");
        event["message_type"] = json!("acme.note");
        event["payload"] = json!({});
        event["timestamp"] = json!("2001-01-01T00:00:00Z");
        event["originating_system"]["system_id"] = json!(system);
        assert_eq!(
            world.call(producer, "POST", "jwt/messages", event)["accepted"],
            true
        );
    }
    let admin = world.sign_in(&world.admin);
    let overview = world.get(&admin, "overview");
    assert!(!overview.says("may have swapped").html.contains("<b>"));
    let found = world.get(&admin, &overview.link("trial"));
    assert!(found.header("location").contains("story?"), "{}", found.html);
    world
        .get(&admin, &room.page("restore-close"))
        .says("out of order");
}

#[test]
fn a_held_bus_shows_a_vendor_nothing_until_an_admin_resumes_it() {
    let world = World::new();
    let room = world.room("desk");
    let (admin, vendor) = (world.sign_in(&world.admin), world.sign_in(&room.consumer));
    note(&world, &room, true);
    let letters = || world.get(&vendor, &room.page("dead-letters"));
    assert_eq!(letters().says("is held").status, 503);
    let overview = world.get(&admin, "overview");
    assert!(!overview.says(HELD_NOTE).html.contains("restore-close"));

    world.submit(&admin, &world.get(&admin, &overview.link("Resume the bus")), &[]);
    assert_eq!(world.audit()[0]["action"], "restore.resume");
    assert_eq!(letters().status, 200);
    assert!(!world.get(&admin, "overview").text().contains(HELD_NOTE));
}

#[test]
fn the_pages_of_a_held_bus_say_so_and_promise_no_delivery() {
    let world = World::new();
    let (room, cookie) = (world.room("desk"), world.sign_in(&world.admin));
    let pages = [
        room.page("consumer"),
        room.page("push-attempts") + "&done=retrying",
    ];
    let texts = || pages.clone().map(|page| world.get(&cookie, &page).text());
    let [consumer, retried] = texts();
    assert!(consumer.contains("Fine") && retried.contains("within seconds"));
    assert!(!(consumer + &retried).contains("The bus is held"));

    note(&world, &room, true);
    for text in texts() {
        assert!(text.contains("The bus is held"), "{text}");
        assert!(
            !text.contains("Fine") && !text.contains("within seconds"),
            "{text}"
        );
    }
}
