//! Whether everything flows: consumers and producers on the overview.

use std::time::Duration;

use serde_json::json;
use storybus_testkit::executor::run;

use crate::world::World;

fn pass(world: &World, minutes: u64) {
    for _ in 0..minutes {
        world.wait(60);
        run(storybus_inspect::health::sample_queues(
            world.api.bus(),
            Duration::from_secs(10),
        ))
        .unwrap();
    }
}

#[test]
fn a_program_that_has_stopped_is_stalled_whatever_it_received_last() {
    for (receives, visibility) in [(2, 1), (1, 1), (1, 3600)] {
        let world = World::new();
        let (room, cookie) = (world.room("rundown"), world.sign_in(&world.admin));
        world.publish(&room, world.snapshot(&room, "one"));
        let queue = format!("tenants/{}/consumers/{}", room.id, room.consumer.id);
        for _ in 0..receives {
            world.wait(2);
            let receive = format!("{queue}/messages?visibility={visibility}");
            world.call(&room.consumer, "GET", &receive, json!({}));
        }
        world.wait(200);
        world.get(&cookie, "overview").says("rundown Stalled");
        let health = world.manage("GET", &format!("{queue}/health"), json!({}));
        assert_eq!(health["problems"], json!(["not_reading"]));
    }
}

#[test]
fn an_outage_ranks_above_a_pause_which_says_who_paused() {
    let world = World::new();
    let (paused, down, cookie) = (
        world.room("archive"),
        world.room("web"),
        world.sign_in(&world.admin),
    );
    let consumer = format!("tenants/{}/consumers/{}", paused.id, paused.consumer.id);
    world.manage("PATCH", &consumer, json!({"paused": true}));
    let page = world.get(&cookie, "overview");
    assert!(
        page.says("archive was paused by Ada at")
            .html
            .contains("<title>All workspaces")
    );

    world.publish(&down, world.snapshot(&down, "one"));
    world.wait(300);
    let page = world.get(&cookie, "overview");
    assert!(page.says("web Stalled").text().find("web Stalled") < page.text().find("archive Paused"));
    assert!(page.html.contains("<title>⚠ 1 needs attention · All workspaces"));
}

#[test]
fn messages_are_counted_once_and_a_regular_producer_falls_silent() {
    let world = World::new();
    let (room, cookie) = (world.room("wire"), world.sign_in(&world.admin));
    for n in 1..=12 {
        world.publish(&room, world.snapshot(&room, "one"));
        let mut wrong = world.snapshot(&room, "two");
        wrong["payload"]["story_type"] = json!("SOON");
        world.publish(&room, wrong);
        world
            .get(&cookie, "overview")
            .says(&format!("{n} accepted {n} refused"));
        pass(&world, 1);
    }
    let page = world.get(&cookie, "overview");
    assert!(
        !page
            .says("story-context.enum from wire 12 times")
            .text()
            .contains("silent")
    );
    pass(&world, 10);
    world
        .get(&cookie, "overview")
        .says("1 producer has fallen silent")
        .says("12 accepted");

    // More than one read, all at one time.
    for _ in 0..520 {
        world.publish(&room, world.snapshot(&room, "three"));
    }
    assert!(
        !world
            .get(&cookie, "overview")
            .says("532 accepted")
            .text()
            .contains("silent")
    );
    pass(&world, 190);
    world.get(&cookie, "overview").says(" 0 accepted 0 refused");
}
