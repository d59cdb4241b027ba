//! A consumer's own pages, and what an operator does with a story.

use serde_json::json;

use crate::world::World;

#[test]
fn a_consumer_redrives_without_the_outdated_and_replays_the_latest() {
    let world = World::new();
    let room = world.room("desk");
    let older = world.dead_letter(&room, "older", "no");
    world.dead_letter(&room, "newer", "no");
    let cookie = world.sign_in(&room.consumer);
    let start = world.get(&cookie, "overview");
    let queue = world.get(&cookie, start.header("location"));

    let letters = world.get(&cookie, &room.page("dead-letters"));
    let form = world.get(&cookie, &letters.says("Outdated").link("Redrive all"));
    form.says("1 snapshot is older").says(&older);
    let job = world.submit(&cookie, &form, &[]);
    world.finish_jobs();
    world
        .get(&cookie, job.header("location"))
        .says("Left out as outdated");
    let letters = world.get(&cookie, &room.page("dead-letters"));
    assert!(!letters.says("older").text().contains("story.context: newer"));
    let again = world.get(&cookie, &letters.link("Redrive all"));
    let job = world.submit(&cookie, &again, &[]);
    world.finish_jobs();
    world
        .get(&cookie, job.header("location"))
        .says("Left out as outdated");

    let latest = queue.link("Replay the last snapshots");
    let preview = world.get(&cookie, &format!("{latest}&preview=yes"));
    let job = world.submit(&cookie, &preview, &[]);
    world.finish_jobs();
    world
        .get(&cookie, job.header("location"))
        .says("Replay of the last snapshots")
        .says("1 message");
    assert_eq!(world.audit()[0]["actor"], room.consumer.id);
}

#[test]
fn an_admin_resets_hands_over_and_erases_a_story() {
    let world = World::new();
    let (room, cookie) = (world.room("desk"), world.sign_in(&world.admin));
    world.dead_letter(&room, "the witness", "no");
    let story = world.get(&cookie, &format!("story?w={}&id=desk", room.id));
    let open = |label| world.get(&cookie, &story.link(label));
    assert!(open("Download the last snapshot").html.contains("the witness"));

    let heir = json!({"name": "heir", "system_ids": [], "message_types": []});
    let heir = world.create(&format!("tenants/{}/producers", room.id), heir);
    world.submit(&cookie, &open("Hand over"), &[("producer_id", &heir.id)]);
    let reset = world.submit(&cookie, open("Reset").says("sequence_number"), &[]);
    assert!(
        world
            .get(&cookie, reset.header("location"))
            .link("heir")
            .contains(&heir.id)
    );

    let form = open("Erase");
    world.submit(&cookie, form.says("ackups"), &[]).says("tick it");
    let job = world.submit(&cookie, &form, &[("sure", "yes")]);
    world.finish_jobs();
    world
        .get(&cookie, job.header("location"))
        .says("Erasure of desk")
        .says("1 message");
    for page in ["stories", "activity", "dead-letters", "audit", "jobs", "consumer"] {
        let page = world.get(&cookie, &room.page(page));
        assert!(
            page.status == 200 && !page.html.contains("witness"),
            "{}",
            page.text()
        );
    }
}

#[test]
fn an_operator_deletes_only_the_outdated_dead_letters() {
    let world = World::new();
    let room = world.room("desk");
    let older = world.dead_letter(&room, "older", "no");
    let newer = world.dead_letter(&room, "newer", "no");
    let cookie = world.sign_in(&world.admin);
    let letters = world.get(&cookie, &room.page("dead-letters"));
    let form = world.get(&cookie, &letters.link("Delete outdated"));
    let done = world.submit(&cookie, form.says("Delete 1 outdated dead letter"), &[]);
    let letters = world.get(&cookie, done.header("location"));
    let text = letters.says(&newer).text();
    assert!(!text.contains(&older) && !text.contains("Delete outdated"));
}

#[test]
fn a_dead_kill_or_spike_is_marked_and_its_deletion_warns() {
    for (story_type, mark) in [("KILLED", "Kill"), ("SPIKED", "Spike"), ("ARCHIVED", "")] {
        let world = World::new();
        let room = world.room("desk");
        let ordinary = world.dead_letter(&room, "first", "no");
        let mut ending = world.snapshot(&room, "second");
        ending["payload"]["story_type"] = json!(story_type);
        world.publish(&room, ending);
        world.settle_all(&room, &room.consumer, Some("no"));
        let cookie = world.sign_in(&world.admin);
        let letters = world.get(&cookie, &room.page("dead-letters"));
        for name in ["Kill", "Spike"] {
            let marks = letters.html.matches(&format!(">{name}<")).count();
            assert_eq!(marks, usize::from(name == mark), "{story_type}");
        }
        let warns = |page: &str| world.get(&cookie, page).text().contains("kills or spikes");
        assert_eq!(warns(&letters.link("Delete all")), !mark.is_empty());
        assert!(!warns(&format!(
            "{}&m={ordinary}",
            room.page("dead-letters-delete")
        )));
    }
}

#[test]
fn a_replay_ends_with_the_newest_snapshots_that_its_preview_announces() {
    let world = World::new();
    let room = world.room("desk");
    let cookie = world.sign_in(&world.admin);
    let time = || {
        world.wait(60);
        world.api.bus().ports().clock.now().to_rfc3339()
    };
    let from = time();
    let mut bystander = world.snapshot(&room, "bystander");
    bystander["payload"]["story_id"] = "weather".into();
    world.publish(&room, bystander);
    world.publish(&room, world.snapshot(&room, "older"));
    let between = time();
    world.wait(1);
    let newer = world.snapshot(&room, "newer");
    world.publish(&room, newer.clone());
    world.settle_all(&room, &room.consumer, None);
    let preview = |to| {
        world.get(
            &cookie,
            &format!("{}&preview=yes&from={from}&to={to}", room.page("replay")),
        )
    };
    assert!(!preview(time()).says("3 messages").text().contains("outdated"));

    let form = preview(between);
    let started = world.submit(
        &cookie,
        form.says("outdated snapshots of 1 story")
            .says("Replay 3 messages"),
        &[],
    );
    world.finish_jobs();
    world
        .get(&cookie, started.header("location"))
        .says("3 messages 1 of them at the end");
    world.get(&cookie, "jobs").says("3 messages");
    let replayed = world.settle_all(&room, &room.consumer, None);
    assert_eq!((replayed.len(), replayed.last()), (3, Some(&newer)));
}

#[test]
fn a_redrive_has_a_button_with_its_total_for_each_choice_that_delivers_something() {
    for has_current_letter in [false, true] {
        let world = World::new();
        let (room, cookie) = (world.room("desk"), world.sign_in(&world.admin));
        for _ in 0..3 {
            world.dead_letter(&room, "older", "no");
        }
        world.publish(&room, world.snapshot(&room, "newer"));
        world.settle_all(&room, &room.consumer, has_current_letter.then_some("no"));
        world.wait(1);
        let list = world.get(&cookie, &room.page("dead-letters"));
        let form = world.get(&cookie, &list.link("Redrive all"));
        form.says("Redrive 4 messages, with the outdated ones");
        assert_eq!(form.text().contains("Redrive 1 message"), has_current_letter);
        assert_eq!(
            form.html.contains("<button class=\"primary\""),
            has_current_letter
        );
        world.submit(&cookie, &form, &[("with_outdated", "on")]);
        world.finish_jobs();
        assert_eq!(world.settle_all(&room, &room.consumer, None).len(), 4);
    }
}
