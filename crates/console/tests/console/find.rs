//! Find, the audit's search, and what a producer learns about its messages.

use serde_json::json;

use crate::world::{World, encoded};

#[test]
fn find_takes_every_id_in_every_workspace() {
    let world = World::new();
    let (first, room, cookie) = (
        world.room("a desk"),
        world.room("sport"),
        world.sign_in(&world.admin),
    );
    let accepted = world.dead_letter(&room, "one", "no");
    let mut wrong = world.snapshot(&room, "a secret");
    wrong["payload"]["story_type"] = json!("SECRET");
    world.publish(&room, wrong.clone());
    let redrives = format!("tenants/{}/consumers/{}/redrives", room.id, room.consumer.id);
    let job = world.manage("POST", &redrives, json!({}));
    let job = job["job_id"].as_str().unwrap();
    let find = |cookie: &str, w: &str, q: &str| {
        world.get(cookie, &format!("search?{}", encoded(&[("w", w), ("q", q)])))
    };

    for (wanted, page) in [
        (&*accepted, "message"),
        (job, "job"),
        (&room.consumer.id, "consumer"),
    ] {
        let found = find(&cookie, &first.id, wanted);
        assert_eq!(
            found.header("location"),
            format!("{page}?w={}&id={wanted}", room.id)
        );
    }
    let [refused, correlation] = ["message_id", "correlation_id"].map(|id| wrong[id].as_str().unwrap());
    for (cookie, workspace) in [(&cookie, &first.id), (&world.sign_in(&room.producer), &room.id)] {
        let page = find(cookie, workspace, &refused.to_uppercase());
        page.says("found other text. story-context.enum at /payload/story_type");
        assert!(!page.text().to_lowercase().contains("secret"));
        assert!(
            find(cookie, workspace, correlation)
                .says("400 Refused")
                .html
                .contains(&accepted)
        );
    }

    let rival = json!({"name": "rival", "system_ids": [], "message_types": []});
    let rival = world.create(&format!("tenants/{}/producers", room.id), rival);
    let outsider = world.create(
        "operators",
        json!({"name": "o", "role": "admin", "tenants": [first.id]}),
    );
    for (client, workspace) in [(rival, &room.id), (outsider, &first.id)] {
        for wanted in [refused, correlation, &accepted] {
            find(&world.sign_in(&client), workspace, wanted).says("The bus knows no message");
        }
    }
}

#[test]
fn the_audit_is_searched_by_what_its_rows_show() {
    let world = World::new();
    let (room, cookie) = (world.room("Café desk"), world.sign_in(&world.admin));
    let owl = world.create("operators", json!({"name": "Night Owl", "role": "operator"}));
    let consumer = format!("admin/tenants/{}/consumers/{}", room.id, room.consumer.id);
    world.call(&owl, "PATCH", &consumer, json!({"paused": true}));
    let search = |words| world.get(&cookie, &format!("audit?{}", encoded(&[("q", words)])));
    for words in [
        "night owl",
        "paused: true",
        "cafe desk owl",
        "UTC consumer.update",
    ] {
        search(words).says("true Night Owl");
    }
    search("owl via console").says("No change matches");
}

#[test]
fn a_producer_sees_what_it_may_publish_and_whether_it_arrived() {
    let world = World::new();
    let room = world.room("wire");
    let (message, cookie) = (
        world.dead_letter(&room, "one", "no font"),
        world.sign_in(&room.producer),
    );
    world
        .get(&cookie, "activity")
        .says("System idswire Message types*");
    let page = world.get(&cookie, &format!("message?id={message}"));
    assert!(
        !page
            .says("Delivery: A dead letter at 1 consumer.")
            .html
            .contains("no font")
    );
}
