//! A takedown: who is told, and what goes with the story.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use serde_json::{Value, json};
use storybus_core::Bus;
use storybus_core::domain::webhook::{Reply, Request};
use storybus_core::ops::jobs::Stepped;
use storybus_core::ports::Endpoints;
use storybus_testkit::clock::START;
use storybus_testkit::executor::run;

use crate::pushes::{Quoting, pushed_room};
use crate::world::{Room, World};

fn erase(world: &World, room: &Room, story: &str) -> Value {
    let job = world.manage(
        "DELETE",
        &format!("tenants/{}/stories/{story}", room.id),
        json!({}),
    );
    world.finish_jobs();
    world.manage(
        "GET",
        &format!("tenants/{}/jobs/{}", room.id, job["job_id"].as_str().unwrap()),
        json!({}),
    )
}

#[test]
fn every_consumer_that_may_have_the_story_gets_one_valid_kill() {
    let world = World::new();
    let room = world.room("desk");
    let change =
        |id: &str, members| world.manage("PATCH", &format!("tenants/{}/consumers/{id}", room.id), members);
    let former = world.consumer(&room, json!({"name": "former"}));
    let by_source = world.consumer(&room, json!({"name": "by source", "sources": ["desk"]}));
    let untold = [
        json!({"name": "links", "message_types": ["link.*"]}),
        json!({"name": "sport", "sources": ["sport"]}),
    ]
    .map(|members| world.consumer(&room, members));
    let mut mistyped = world.snapshot(&room, "Witness");
    mistyped["payload"]["sequence_number"] = json!(999);
    world.publish(&room, mistyped);
    world.manage(
        "POST",
        &format!("tenants/{}/stories/desk/reset", room.id),
        json!({}),
    );
    world.publish(&room, world.snapshot(&room, "Witness named"));
    world.wait(1);
    change(&former.id, json!({"message_types": ["link.*"]}));
    change(&by_source.id, json!({"paused": true}));
    let later: Vec<_> = (0..20)
        .map(|n| world.consumer(&room, json!({"name": format!("later {n}")})))
        .collect();
    let cookie = world.sign_in(&world.admin);
    world
        .get(&cookie, "story-erase?id=desk")
        .says("“Witness named” has 2 messages");

    let job = erase(&world, &room, "desk");
    assert_eq!(job["told"].as_array().unwrap().len(), 23);
    world
        .get(&cookie, &format!("job?id={}", job["job_id"].as_str().unwrap()))
        .says("by source")
        .says("snapshot 1000");

    change(&by_source.id, json!({"paused": false}));
    let elsewhere = world.room("storybus");
    for consumer in [&room.consumer, &former, &by_source, &later[0]] {
        let [kill] = &world.settle_all(&room, consumer, None)[..] else {
            panic!("not exactly one message")
        };
        assert_eq!(
            ["story_id", "story_type", "sequence_number"].map(|name| kill["payload"][name].clone()),
            [json!("desk"), json!("KILLED"), json!(1000)]
        );
        assert!(!kill.to_string().contains("Witness"));
        let checked = world.call(
            &elsewhere.producer,
            "POST",
            &format!("tenants/{}/validate", elsewhere.id),
            kill.clone(),
        );
        assert_eq!(checked["accepted"], true, "{checked}");
    }
    assert!(
        untold
            .iter()
            .all(|consumer| world.settle_all(&room, consumer, None).is_empty())
    );
}

#[test]
fn answers_go_with_their_story_and_others_stay() {
    let world = World::new();
    let room = pushed_room(&world);
    let mut other = world.snapshot(&room, "Ferry");
    other["payload"]["story_id"] = json!("ferry");
    other["correlation_id"] = other["message_id"].clone();
    world.publish(&room, other);
    world.publish(&room, world.snapshot(&room, "Witness"));
    let attempts = || {
        world
            .manage(
                "GET",
                &format!("tenants/{}/consumers/{}/push-attempts", room.id, room.consumer.id),
                json!({}),
            )
            .to_string()
    };
    world.push(&room, &room.consumer.id);
    assert!(attempts().contains("Witness"));

    erase(&world, &room, "news");
    assert!(!attempts().contains("Witness") && attempts().contains("Ferry"));
    world.push(&room, &room.consumer.id);
    let left = attempts();
    assert!(
        left.contains("657261736564") && !left.contains("Witness") && !left.contains("Erased"),
        "{left}"
    );
}

#[test]
fn the_answers_of_a_dozen_endpoints_all_go() {
    let world = World::new();
    let room = world.room("news");
    let members = |n| json!({"name": format!("site {n}"), "push_url": "https://cms.example/hook"});
    let sites: Vec<_> = (0..12).map(|n| world.consumer(&room, members(n))).collect();
    world.publish(&room, world.snapshot(&room, "Witness"));
    let quoting = || {
        let paths = sites
            .iter()
            .map(|site| format!("tenants/{}/consumers/{}/push-attempts", room.id, site.id));
        let attempts = paths.map(|path| world.manage("GET", &path, json!({})).to_string());
        attempts.filter(|text| text.contains("Witness")).count()
    };
    for site in &sites {
        world.push(&room, &site.id);
    }
    assert_eq!(quoting(), 12);
    erase(&world, &room, "news");
    assert_eq!(quoting(), 0);
}

#[test]
fn a_replay_between_any_two_steps_of_an_erasure_does_not_undo_the_kill() {
    for steps_before_replay in 0..8 {
        let world = World::new();
        let room = world.room("desk");
        world.publish(&room, world.snapshot(&room, "Witness"));
        world.wait(1);
        let replays = format!("tenants/{}/consumers/{}/replays", room.id, room.consumer.id);
        let period =
            json!({"from": START.to_rfc3339(), "to": START.plus(Duration::from_secs(1)).to_rfc3339()});
        let replay = world.manage("POST", &replays, period);
        let erasure = world.manage("DELETE", &format!("tenants/{}/stories/desk", room.id), json!({}));
        let step = |job: &Value| {
            let id = job["job_id"].as_str().unwrap().parse().unwrap();
            run(world.api.bus().job_step(&id)).unwrap()
        };
        for _ in 0..steps_before_replay {
            step(&erasure);
        }
        while step(&replay) == Stepped::Goes {}
        let mut received = world.settle_all(&room, &room.consumer, None);
        world.finish_jobs();
        received.extend(world.settle_all(&room, &room.consumer, None));
        let last = received.last().unwrap();
        assert_eq!(
            last["payload"]["story_type"], "KILLED",
            "after {steps_before_replay} steps"
        );
    }
}

#[test]
fn a_kill_can_be_redriven_and_sent_again_and_its_number_never_falls() {
    let world = World::new();
    let room = world.room("desk");
    let post = |path: &str, body| world.manage("POST", &format!("tenants/{}/{path}", room.id), body);
    world.consumer(&room, json!({"name": "sport", "sources": ["sport"]}));
    let [first, second] = ["first", "second"].map(|headline| world.snapshot(&room, headline));
    world.publish(&room, second);
    erase(&world, &room, "desk");
    let kill = world.settle_all(&room, &room.consumer, Some("no"));
    post(
        &format!("consumers/{}/redrives", room.consumer.id),
        json!({"skip_outdated": true}),
    );
    world.finish_jobs();
    assert_eq!(world.settle_all(&room, &room.consumer, None), kill);

    world.wait(1);
    assert_eq!(erase(&world, &room, "desk")["told"], json!([room.consumer.id]));
    assert_eq!(
        world.settle_all(&room, &room.consumer, None)[0]["payload"]["sequence_number"],
        4
    );

    post("stories/desk/reset", json!({}));
    world.publish(&room, first);
    erase(&world, &room, "desk");
    assert_eq!(
        world.settle_all(&room, &room.consumer, None)[0]["payload"]["sequence_number"],
        5
    );
}

#[test]
fn a_consumer_that_catches_up_gets_the_kill_if_it_may_have_the_story() {
    let world = World::new();
    let room = world.room("desk");
    let path = |id: &str, verb: &str| format!("tenants/{}/consumers/{id}{verb}", room.id);
    let consumer = |members| world.consumer(&room, members);
    let had_it = [
        consumer(json!({"name": "by source", "sources": ["desk"]})),
        consumer(json!({"name": "by topic", "topic_prefixes": ["som.court"]})),
        consumer(json!({"name": "by an earlier topic", "topic_prefixes": ["som.story"]})),
        consumer(json!({"name": "by a former filter"})),
    ];
    let sport = consumer(json!({"name": "sport", "topic_prefixes": ["som.sport"]}));
    world.publish(&room, world.snapshot(&room, "Witness"));
    let mut moved = world.snapshot(&room, "Witness named");
    moved["topic"] = json!("som.court.Witness");
    world.publish(&room, moved);
    world.wait(1);
    world.manage("PATCH", &path(&had_it[3].id, ""), json!({"sources": ["sport"]}));
    world.wait(1);
    erase(&world, &room, "desk");
    world.wait(1);
    let later = consumer(json!({"name": "later", "topic_prefixes": ["som.cou"]}));
    let cookie = world.sign_in(&world.admin);

    for (client, kills) in had_it
        .iter()
        .chain([&later])
        .map(|it| (it, 1))
        .chain([(&sport, 0)])
    {
        world.manage("POST", &path(&client.id, "/purge"), json!({}));
        world.wait(1);
        let preview = world.manage(
            "POST",
            &path(&client.id, "/replay-previews"),
            json!({"latest": true}),
        );
        assert_eq!(preview["count"], kills, "{preview}");
        world.manage("POST", &path(&client.id, "/replays"), json!({"latest": true}));
        world.finish_jobs();
        let got = world.settle_all(&room, client, None);
        assert_eq!(got.len(), kills);
        assert!(
            got.iter()
                .all(|it| it["payload"]["story_type"] == "KILLED" && !it.to_string().contains("Witness"))
        );
    }
    world.wait(3600);
    world
        .get(&cookie, "story?id=desk")
        .says("Current: by a former filter, by an earlier topic, by source, by topic, later.")
        .says("Filtered out: sport.");
    for route in [
        "stories/desk",
        "stories/desk/snapshot",
        "story-history?story_id=desk",
    ] {
        let answer = world.manage("GET", &format!("tenants/{}/{route}", room.id), json!({}));
        assert_eq!(answer["violations"][0]["rule"], "story.not_found", "{route}");
    }
    assert!(!world.get(&cookie, "stories").html.contains("Erased"));
}

#[test]
fn the_job_and_the_story_show_who_has_acknowledged_the_kill() {
    let world = World::new();
    let room = world.room("desk");
    let [site, _, purged, former] =
        ["site", "idle", "purged", "former"].map(|name| world.consumer(&room, json!({"name": name})));
    let path = |id: &str, verb: &str| format!("tenants/{}/consumers/{id}{verb}", room.id);
    world.publish(&room, world.snapshot(&room, "Witness"));
    world.wait(1);
    world.manage(
        "PATCH",
        &path(&former.id, ""),
        json!({"message_types": ["link.*"]}),
    );
    world.wait(1);
    let job = erase(&world, &room, "desk");
    world.wait(1);
    world.consumer(&room, json!({"name": "newcomer"}));
    world.settle_all(&room, &room.consumer, None);
    world.settle_all(&room, &site, Some("unknown system"));
    world.manage("POST", &path(&purged.id, "/purge"), json!({}));
    let cookie = world.sign_in(&world.admin);
    let pages = [
        format!("job?id={}", job["job_id"].as_str().unwrap()),
        "story?id=desk".to_owned(),
    ];
    for page in &pages {
        let page = world.get(&cookie, page);
        page.says("Behind: former, idle, site. The kill is not acknowledged")
            .says("Not known: purged.")
            .says("Current: desk.");
        assert!(!page.html.contains("Witness") && !page.html.contains("newcomer"));
    }

    world.manage("POST", &path(&site.id, "/redrives"), json!({}));
    world.finish_jobs();
    for client in [&site, &former] {
        world.settle_all(&room, client, None);
    }
    world.wait(3600);
    for page in &pages {
        world
            .get(&cookie, page)
            .says("Behind: idle.")
            .says("Current: desk, former, site.");
    }

    assert!(!world.get(&cookie, &pages[0]).html.contains("was reset"));
    world.manage(
        "POST",
        &format!("tenants/{}/stories/desk/reset", room.id),
        json!({}),
    );
    world
        .get(&cookie, &pages[0])
        .says("The story was reset after this erasure");
}

/// Answers only when all jobs are done.
struct SlowEndpoint(Bus);

#[async_trait]
impl Endpoints for SlowEndpoint {
    async fn post(&self, request: Request<'_>, timeout: Duration) -> Reply {
        for job in self.0.jobs_unfinished().await.unwrap() {
            while self.0.job_step(&job).await.unwrap() == Stepped::Goes {}
        }
        Quoting.post(request, timeout).await
    }
}

#[test]
fn an_answer_that_comes_after_the_erasure_is_not_stored() {
    let world = World::new();
    let room = pushed_room(&world);
    world.publish(&room, world.snapshot(&room, "Witness"));
    world.manage("DELETE", &format!("tenants/{}/stories/news", room.id), json!({}));
    world.push_to(
        &room,
        &room.consumer.id,
        Arc::new(SlowEndpoint(world.api.bus().clone())),
    );
    let page = world.get(&world.sign_in(&world.admin), &room.page("push-attempts"));
    assert!(!page.says("HTTP 500").html.contains("Witness"));
}
