//! The buttons on the page of a message.

use serde_json::json;

use crate::world::World;

#[test]
fn an_operator_and_the_consumer_itself_free_a_story_and_resend_its_message() {
    for is_own in [false, true] {
        let world = World::new();
        let room = world.room("desk");
        world.consumer(&room, json!({"name": "links", "message_types": ["link.*"]}));
        let cookie = world.sign_in(if is_own { &room.consumer } else { &world.admin });
        let [failing, kill] = ["first", "second"].map(|headline| world.snapshot(&room, headline));
        for message in [&failing, &kill] {
            world.wait(1);
            world.publish(&room, message.clone());
        }
        let receive = format!(
            "tenants/{}/consumers/{}/messages?max=1",
            room.id, room.consumer.id
        );
        world.call(&room.consumer, "GET", &receive, json!({}));
        let open = |message: &serde_json::Value| {
            world.get(
                &cookie,
                &format!("message?id={}", message["message_id"].as_str().unwrap()),
            )
        };

        let waiting = open(&kill);
        assert!(!waiting.text().contains("Move to the dead letters"));
        assert_eq!(waiting.text().contains("message types of its filter"), !is_own);
        let ahead = world.get(&cookie, &waiting.link("an earlier message of its story"));
        let question = world.get(&cookie, &ahead.link("Move to the dead letters"));
        assert_eq!(world.submit(&cookie, &question, &[]).status, 303);
        assert_eq!(
            world.settle_all(&room, &room.consumer, None),
            std::slice::from_ref(&kill)
        );

        let question = world.get(&cookie, &open(&kill).says("inbox").link("Resend"));
        let started = world.submit(&cookie, question.says("inbox"), &[]);
        world.finish_jobs();
        world.get(&cookie, started.header("location")).says("1 message");
        assert_eq!(world.settle_all(&room, &room.consumer, None), [kill]);
    }
}

#[test]
fn a_reader_gets_no_buttons() {
    let world = World::new();
    let room = world.room("desk");
    let id = world.dead_letter(&room, "first", "no");
    let reader = world.create("operators", json!({"name": "guest", "role": "reader"}));
    let page = world.get(&world.sign_in(&reader), &format!("message?id={id}"));
    assert!(!page.says("Dead letter").text().contains("Resend"));
}
