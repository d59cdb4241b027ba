//! A consumer that had a story stays behind, however many snapshots have passed it by since.

use serde_json::{Value, json};

use crate::world::{Client, Room, World};

const SPORT: &str = "som.story.sport";

fn publish(world: &World, room: &Room, topic: &str, system: &str, count: usize) {
    for _ in 0..count {
        world.wait(1);
        let mut snapshot = world.snapshot(room, "Derby");
        snapshot["topic"] = json!(topic);
        snapshot["originating_system"]["system_id"] = json!(system);
        assert_eq!(world.publish(room, snapshot)["accepted"], true);
    }
    world.wait(1);
}

fn change(world: &World, room: &Room, consumer: &Client, members: Value) {
    world.manage(
        "PATCH",
        &format!("tenants/{}/consumers/{}", room.id, consumer.id),
        members,
    );
}

fn state(world: &World, room: &Room, consumer: &Client) -> Value {
    let path = format!("tenants/{}/story-status?story_id=desk", room.id);
    let status = world.manage("GET", &path, json!({}));
    let mut consumers = status["consumers"].as_array().unwrap().iter();
    consumers.find(|it| it["client_id"] == consumer.id).unwrap()["state"].clone()
}

#[test]
fn after_a_change_of_topic_source_or_filter() {
    for later in [4, 25, 60] {
        let world = World::new();
        let room = world.room("desk");
        let producer = format!("tenants/{}/producers/{}", room.id, room.producer.id);
        world.manage("PATCH", &producer, json!({"system_ids": ["desk", "court"]}));
        let named = |name: &str, mut members: Value| {
            members["name"] = json!(name);
            world.consumer(&room, members)
        };
        let sport = json!({"topic_prefixes": [SPORT]});
        let weather = json!({"topic_prefixes": ["som.story.weather"]});
        let by_topic = named("by topic", sport.clone());
        let by_source = named("by source", json!({"sources": ["desk"]}));
        let narrowed = named("narrowed", json!({}));
        let never = named("never", weather.clone());
        let narrowed_before = named("narrowed before", json!({}));
        change(&world, &room, &narrowed_before, weather.clone());

        publish(&world, &room, SPORT, "desk", 2);
        let replayed = named("replayed", sport.clone());
        let replays = format!("tenants/{}/consumers/{}/replays", room.id, replayed.id);
        world.manage("POST", &replays, json!({"latest": true}));
        world.finish_jobs();
        publish(&world, &room, "som.story.news", "court", 2);
        change(&world, &room, &narrowed, weather);
        let newer = named("newer", sport);
        let had_it = [&by_topic, &by_source, &narrowed, &replayed];
        for consumer in had_it {
            assert!(!world.settle_all(&room, consumer, None).is_empty());
        }
        publish(&world, &room, "som.story.news", "court", later);
        // The second call reads the saved index.
        for _ in 0..2 {
            assert_eq!(
                had_it.map(|it| state(&world, &room, it)),
                ["behind"; 4],
                "{later}"
            );
            assert_eq!(
                [&never, &narrowed_before].map(|it| state(&world, &room, it)),
                ["filtered_out"; 2]
            );
            assert_ne!(state(&world, &room, &newer), "behind");
        }
    }
}

#[test]
fn with_too_many_topics_the_page_does_not_know() {
    let world = World::new();
    let room = world.room("desk");
    let sport = world.consumer(&room, json!({"name": "sport", "topic_prefixes": [SPORT]}));
    for number in 0..20 {
        publish(&world, &room, &format!("som.story.news.part{number}"), "desk", 2);
    }
    assert_eq!(state(&world, &room, &sport), "filtered_out");
    publish(&world, &room, SPORT, "desk", 1);
    publish(&world, &room, "som.story.news.part0", "desk", 25);
    assert_eq!(state(&world, &room, &sport), "not_known");
}

#[test]
fn the_list_marks_a_story_that_has_left_a_consumer_and_no_other() {
    for (first_topic, is_behind) in [(SPORT, true), ("som.story.local", false)] {
        let world = World::new();
        let (room, cookie) = (world.room("desk"), world.sign_in(&world.admin));
        let sport = world.consumer(&room, json!({"name": "sport", "topic_prefixes": [SPORT]}));
        world.wait(1);
        for topic in [first_topic, "som.story.news"] {
            let mut snapshot = world.snapshot(&room, "Derby");
            snapshot["topic"] = json!(topic);
            world.publish(&room, snapshot);
        }
        world.settle_all(&room, &sport, None);
        assert_eq!(state(&world, &room, &sport) == "behind", is_behind);
        assert_eq!(
            world
                .get(&cookie, "stories")
                .text_of_list()
                .contains("Consumer behind"),
            is_behind
        );
    }
}
