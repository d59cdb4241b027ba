//! What the console says where SQS differs: a purge takes a minute, and a role can read a queue directly.

use std::time::Duration;

use serde_json::json;

use crate::world::World;

fn like_sqs() -> World {
    World::with_ports(|ports| {
        ports.capabilities.sees_waiting = false;
        ports.capabilities.purge_lasts = Duration::from_secs(60);
        ports.capabilities.role_arn_prefix = Some("arn:aws:iam::123456789012:role/".to_owned());
    })
}

#[test]
fn a_message_in_the_minute_after_a_purge_is_not_known_until_it_is_replayed() {
    for (world, seconds, expected) in [
        (like_sqs(), 59, "not_known"),
        (like_sqs(), 60, "put_in_the_queue"),
        (World::new(), 1, "current"),
    ] {
        let room = world.room("desk");
        let cookie = world.sign_in(&world.admin);
        let form = world.get(&cookie, &room.page("purge"));
        assert_eq!(
            form.text().contains("deleting for a minute"),
            expected != "current"
        );
        world.submit(&cookie, &form, &[]);

        let state = || {
            world.settle_all(&room, &room.consumer, None);
            // By then, the engine has forgotten the acknowledgments, which SQS never tells.
            world.wait(3600);
            let path = format!("tenants/{}/story-status?story_id=desk", room.id);
            world.manage("GET", &path, json!({}))["consumers"][0]["state"].take()
        };
        world.wait(seconds);
        let id = world.publish(&room, world.snapshot(&room, "kill"))["message_id"].take();
        assert_eq!(state(), expected);
        let page = world.get(
            &cookie,
            &format!("message?w={}&id={}", room.id, id.as_str().unwrap()),
        );
        assert_eq!(
            page.text().contains("Not known, may be purged"),
            expected == "not_known"
        );
        world.finish_jobs();
        assert_ne!(state(), "not_known");
    }
}

#[test]
fn the_replay_after_a_purge_reaches_back_for_days() {
    let world = like_sqs();
    let room = world.room("desk");
    world.publish(&room, world.snapshot(&room, "kill"));
    world.wait(3 * 86_400);
    // Like SQS, an empty queue does not say how old its messages are.
    world.settle_all(&room, &room.consumer, None);
    let cookie = world.sign_in(&world.admin);
    let form = world.get(&cookie, &room.page("purge"));
    let result = world.get(&cookie, world.submit(&cookie, &form, &[]).header("location"));
    world.wait(600);
    let replay = result.link("Replay the purged snapshots") + "&preview=yes";
    world.get(&cookie, &replay).says("To deliver 1 message");
}

#[test]
fn a_pause_warns_only_of_a_role_that_reads_the_queue() {
    let role = json!("arn:aws:iam::123456789012:role/reader");
    for (world, role, is_warned) in [
        (like_sqs(), role.clone(), true),
        (like_sqs(), json!(null), false),
        (World::new(), role, false),
    ] {
        let room = world.room("desk");
        let path = format!("tenants/{}/consumers/{}", room.id, room.consumer.id);
        world.manage("PATCH", &path, json!({"reader_role_arn": role}));
        let cookie = world.sign_in(&world.admin);
        let form = world.get(&cookie, &room.page("pause"));
        let done = world.submit(&cookie, &form, &[]);
        assert_eq!(form.text().contains("gets no messages"), !is_warned);
        for page in [form, world.get(&cookie, done.header("location"))] {
            assert_eq!(page.text().contains("does not hold its AWS role"), is_warned);
        }
    }
}
