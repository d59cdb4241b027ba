//! The buttons on the page of a message.

use serde_json::{Value, json};

use crate::world::{Room, World};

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
        let open = |message: &Value| {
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

#[test]
fn a_producer_learns_nothing_of_a_consumers_failures_or_its_pause() {
    let world = World::new();
    let room = world.room("desk");
    let message = world.snapshot(&room, "first");
    world.publish(&room, message.clone());
    let consumer = format!("tenants/{}/consumers/{}", room.id, room.consumer.id);
    let receive = format!("{consumer}/messages?max=1&visibility=5");
    for _ in 0..2 {
        world.call(&room.consumer, "GET", &receive, json!({}));
        world.wait(10);
    }
    let page = format!("message?id={}", message["message_id"].as_str().unwrap());
    let who_reads = |text: &str| {
        [&world.admin, &room.producer]
            .map(|client| world.get(&world.sign_in(client), &page).text().contains(text))
    };
    assert_eq!(who_reads("Wait for its next attempt"), [true, false]);
    world.manage("PATCH", &consumer, json!({"paused": true}));
    assert_eq!(who_reads("consumer is paused"), [true, false]);
}

fn kill(world: &World, room: &Room) -> Value {
    let mut kill = world.snapshot(room, "Wrong man");
    kill["payload"]["story_type"] = json!("KILLED");
    assert_eq!(world.publish(room, kill.clone())["accepted"], true);
    kill
}

#[test]
fn a_resent_snapshot_revives_no_killed_story() {
    for is_own in [false, true] {
        let world = World::new();
        let room = world.room("desk");
        let cookie = world.sign_in(if is_own { &room.consumer } else { &world.admin });
        let old = world.snapshot(&room, "Man named");
        world.publish(&room, old.clone());
        world.settle_all(&room, &room.consumer, None);
        let question = || {
            let page = format!("message?id={}", old["message_id"].as_str().unwrap());
            world.get(&cookie, &world.get(&cookie, &page).link("Resend"))
        };
        let before_the_kill = question();
        assert!(!before_the_kill.text().contains("outdated"));
        let kill = kill(&world, &room);
        world.settle_all(&room, &room.consumer, None);
        let resend = |form| {
            assert_eq!(world.submit(&cookie, &form, &[]).status, 303);
            world.finish_jobs();
            world.settle_all(&room, &room.consumer, None)
        };

        question().says("This snapshot is outdated");
        assert_eq!(resend(question()), [old.clone(), kill.clone()]);
        assert_eq!(resend(before_the_kill), [old.clone(), kill]);
    }
}

#[test]
fn a_kill_while_the_form_of_a_redrive_is_open_stays_the_last_word() {
    let world = World::new();
    let room = world.room("desk");
    let id = world.dead_letter(&room, "Man named", "no template");
    let admin = world.sign_in(&world.admin);
    let form = world.get(
        &admin,
        &world.get(&admin, &format!("message?id={id}")).link("Redrive"),
    );
    let kill = kill(&world, &room);
    assert_eq!(world.submit(&admin, &form, &[]).status, 303);
    world.finish_jobs();
    assert_eq!(world.settle_all(&room, &room.consumer, None), [kill]);
}

#[test]
fn a_message_is_failing_from_its_second_receive_on() {
    let world = World::new();
    let room = world.room("desk");
    let ids = ["first", "second"].map(|headline| world.publish(&room, world.snapshot(&room, headline)));
    let admin = world.sign_in(&world.admin);
    let receive = format!(
        "tenants/{}/consumers/{}/messages?visibility=5",
        room.id, room.consumer.id
    );
    let are_failing = || {
        world.wait(6);
        world.call(&room.consumer, "GET", &receive, json!({}));
        ids.each_ref().map(|accepted| {
            let page = format!("message?id={}", accepted["message_id"].as_str().unwrap());
            world.get(&admin, &page).text().contains("Failing")
        })
    };
    assert_eq!(are_failing(), [false, false]);
    assert_eq!(are_failing(), [true, false]);
}

#[test]
fn each_form_that_starts_a_job_names_an_unfinished_one_of_its_consumer() {
    let world = World::new();
    let room = world.room("desk");
    let message = world.dead_letter(&room, "Trial", "no");
    let other = world.consumer(&room, json!({"name": "other"}));
    let replay = |consumer: &str| {
        let path = format!("tenants/{}/consumers/{consumer}/replays", room.id);
        world.manage("POST", &path, json!({"latest": true}))["job_id"].take()
    };
    let forms = || {
        let pages = [
            format!("{}&latest=yes&preview=yes", room.page("replay")),
            format!("{}&m={message}", room.page("redrive")),
            format!("{}&m={message}", room.page("resend")),
        ];
        let cookies = [&world.admin, &room.consumer].map(|client| world.sign_in(client));
        let shown = cookies
            .iter()
            .flat_map(|cookie| pages.iter().map(|page| world.get(cookie, page)));
        Vec::from_iter(
            shown
                .inspect(|page| assert_eq!(page.status, 200))
                .map(|page| page.text()),
        )
    };
    replay(&other.id);
    assert!(!forms().concat().contains("has not finished"));
    let job = replay(&room.consumer.id);
    assert!(forms().iter().all(|text| text.contains(job.as_str().unwrap())));
    world.finish_jobs();
    assert!(!forms().concat().contains("has not finished"));
}
