//! A form writes what it shows, and says what is lost with it.

use serde_json::json;
use storybus_protocol::rights::{ControlQueue, ViewQueue};

use crate::pushes::pushed_room;
use crate::world::World;

#[test]
fn the_button_that_publishes_sends_the_text_of_the_box() {
    let world = World::new();
    let room = world.room("desk");
    let cookie = world.sign_in(&room.producer);
    let draft = world.snapshot(&room, "Two dead").to_string();
    let checked = world.send(
        "POST",
        "/console/try",
        &[
            ("cookie", &cookie),
            ("sec-fetch-site", "same-origin"),
            ("content-type", "text/plain"),
        ],
        &format!("message={draft}"),
    );
    let editor = checked
        .html
        .split("<form")
        .find(|form| form.contains("<textarea"))
        .unwrap();
    assert!(
        editor.split("</form>").next().unwrap().contains("publish=yes"),
        "{editor}"
    );
    assert_eq!(checked.html.matches("name=\"message\"").count(), 1);
}

#[test]
fn two_edits_of_a_header_conflict_without_showing_its_value() {
    let world = World::new();
    let (room, cookie) = (pushed_room(&world), world.sign_in(&world.admin));
    let path = format!("tenants/{}/consumers/{}", room.id, room.consumer.id);
    world.manage("PATCH", &path, json!({"push_headers": ["Authorization: first"]}));
    let [ann, bob, cy] = [(); 3].map(|()| world.get(&cookie, &room.page("consumer-form")));
    assert_eq!(
        world
            .submit(&cookie, &ann, &[("push_headers", "Authorization: from-ann")])
            .status,
        303
    );
    let asked = world.submit(&cookie, &bob, &[("push_headers", "Authorization: from-bob")]);
    assert!(
        !asked
            .says("someone changed it while this form was open")
            .html
            .contains("from-ann")
    );
    assert_eq!(world.submit(&cookie, &cy, &[("max_receives", "9")]).status, 303);
    assert_eq!(world.submit(&cookie, &asked, &[]).status, 303);
}

#[test]
fn a_change_that_is_based_on_an_overtaken_version_is_refused() {
    use storybus_core::ops::admin::{ConsumerMembers, changed_meanwhile};
    use storybus_testkit::executor::run;

    let world = World::new();
    let room = world.room("desk");
    let host = world.api.bus().as_host();
    let seen = host.based_on(
        run(host.queue(&room.id, &room.consumer.id, ViewQueue))
            .unwrap()
            .consumer()
            .version,
    );
    let save = |number| {
        let members = ConsumerMembers {
            max_receives: Some(Some(number)),
            ..Default::default()
        };
        run(run(seen.queue(&room.id, &room.consumer.id, ControlQueue))
            .unwrap()
            .consumer_update(&members))
        .map(drop)
    };
    assert_eq!([save(7), save(8)], [Ok(()), Err(changed_meanwhile())]);
}

#[test]
fn a_burst_needs_a_rate_and_an_emptied_rate_takes_its_burst_along() {
    let world = World::new();
    let (room, cookie) = (world.room("desk"), world.sign_in(&world.admin));
    let save = |typed: &[(&str, &str)]| {
        let form = world.get(
            &cookie,
            &format!("producer-form?w={}&id={}", room.id, room.producer.id),
        );
        world.submit(&cookie, &form, typed)
    };
    save(&[("burst", "50")]).says("Largest burst: it is part of a rate limit");
    assert_eq!(save(&[("burst", "50"), ("per_second", "5")]).status, 303);
    assert_eq!(save(&[("per_second", "")]).status, 303);
}

#[test]
fn emptying_the_endpoint_needs_a_confirmation_and_changing_it_does_not() {
    let world = World::new();
    let (room, cookie) = (pushed_room(&world), world.sign_in(&world.admin));
    let save = |typed: &[(&str, &str)]| {
        world.submit(&cookie, &world.get(&cookie, &room.page("consumer-form")), typed)
    };
    let stored = || {
        world.manage(
            "GET",
            &format!("tenants/{}/consumers/{}", room.id, room.consumer.id),
            json!({}),
        )["push_url"]
            .take()
    };
    assert_eq!(save(&[("push_url", "https://cms.example/other")]).status, 303);
    save(&[("push_url", "")]).says("deletes its signing secrets and headers");
    assert_eq!(stored(), "https://cms.example/other");
    assert_eq!(save(&[("push_url", ""), ("remove_push", "on")]).status, 303);
    assert!(stored().is_null());
}

#[test]
fn deletions_name_their_consequences() {
    let world = World::new();
    let (room, cookie) = (world.room("desk"), world.sign_in(&world.admin));
    world.dead_letter(&room, "Fire", "no");
    world.publish(&room, world.snapshot(&room, "Fire"));
    world
        .get(&cookie, &room.page("consumer-delete"))
        .says("with 1 message and 1 dead letter");
    world
        .get(&cookie, &room.page("workspace-delete"))
        .says("deleted for good");
    let producer = format!("producer-delete?w={}&id={}", room.id, room.producer.id);
    assert!(!world.get(&cookie, &producer).text().contains("hand over"));
    world.manage(
        "PATCH",
        &format!("tenants/{}", room.id),
        json!({"enforce_story_owner": true}),
    );
    world.get(&cookie, &producer).says("hand over its stories");
}

#[test]
fn a_purge_warns_of_a_job_and_leads_to_its_replay() {
    let world = World::new();
    let (room, cookie) = (world.room("desk"), world.sign_in(&world.admin));
    world.publish(&room, world.snapshot(&room, "Fire"));
    world.wait(600);
    assert!(
        !world
            .get(&cookie, &room.page("purge"))
            .text()
            .contains("has not finished")
    );
    let job = world.manage(
        "POST",
        &format!("tenants/{}/consumers/{}/replays", room.id, room.consumer.id),
        json!({"latest": true}),
    );
    let form = world.get(&cookie, &room.page("purge"));
    form.says(&format!(
        "The job {} has not finished",
        job["job_id"].as_str().unwrap()
    ));
    let result = world.get(&cookie, world.submit(&cookie, &form, &[]).header("location"));
    world
        .get(
            &cookie,
            &(result.link("Replay the purged snapshots") + "&preview=yes"),
        )
        .says("To deliver 1 message");
}

#[test]
fn small_forms_say_what_they_do() {
    let world = World::new();
    let (room, cookie) = (world.room("desk"), world.sign_in(&world.admin));
    for headline in ["Outdated", "Current"] {
        world.dead_letter(&room, headline, "no");
    }
    let letters = world.get(&cookie, &room.page("dead-letters"));
    let form = world.get(&cookie, &letters.link("Redrive all"));
    let job = world.submit(&cookie, form.says("Redrive 1 message"), &[]);
    world.finish_jobs();
    assert_eq!(world.settle_all(&room, &room.consumer, None).len(), 1);

    let replay = |name: &str| {
        world.get(
            &cookie,
            &format!(
                "{}&preview=yes&from=2026-09-11T00:00&message_types={name}",
                room.page("replay")
            ),
        )
    };
    replay("story.contxt")
        .says("it has story.context")
        .says("Check the message types");
    replay("link.*").says("Check your choice of types");

    let path = format!("tenants/{}/consumers/{}", room.id, room.consumer.id);
    world.manage("PATCH", &path, json!({"disabled": true}));
    let form = world.get(&cookie, &world.get(&cookie, "overview").link("Enable"));
    world.submit(&cookie, form.says("Enable desk?"), &[]);
    assert_eq!(world.manage("GET", &path, json!({}))["disabled"], false);

    let has_link = || {
        world
            .get(&cookie, job.header("location"))
            .links()
            .any(|(link, _)| link.contains(&room.consumer.id))
    };
    assert!(has_link());
    world.manage("DELETE", &path, json!({}));
    assert!(!has_link());
}

#[test]
fn a_refusal_is_marked_at_its_member_and_admits_further_violations() {
    let world = World::new();
    let room = world.room("desk");
    let cookie = world.sign_in(&room.producer);
    let mut kill = world.snapshot(&room, "Fire");
    kill["payload"]["lifecycle"] = json!({"phase": "BREAKING", "phase_entered_at": "2026-09-11T10:00:00Z"});
    let page = world.post(&cookie, "try", &[("message", &format!("{kill:#}"))]);
    let marked = page.html.split("class=\"marked bad\"").nth(1).unwrap();
    assert!(
        marked.split("</code>").next().unwrap().contains("lifecycle"),
        "{marked}"
    );
    for (count, has_more) in [(3, false), (8, true)] {
        let mut message = world.snapshot(&room, "Fire");
        message["payload"]["tags"] = json!(Vec::from_iter(0..count));
        world.publish(&room, message);
        assert_eq!(
            world
                .get(&cookie, "activity")
                .text()
                .contains("It had more violations"),
            has_more
        );
    }
}

#[test]
fn a_burst_of_one_second_follows_the_rate_and_another_stays() {
    let world = World::new();
    let (room, cookie) = (world.room("desk"), world.sign_in(&world.admin));
    let save = |typed: &[(&str, &str)]| {
        let form = format!("producer-form?w={}&id={}", room.id, room.producer.id);
        let saved = world.submit(&cookie, &world.get(&cookie, &form), typed);
        world.get(&cookie, saved.header("location"))
    };
    save(&[("per_second", "2")]);
    save(&[("per_second", "500")]).says("500 a second, bursts of 500");
    save(&[("burst", "900")]);
    save(&[("per_second", "600")]).says("600 a second, bursts of 900");
}

#[test]
fn the_question_about_a_long_list_names_the_entries_that_differ() {
    let world = World::new();
    let (room, cookie) = (world.room("desk"), world.sign_in(&world.admin));
    let path = format!("tenants/{}/consumers/{}", room.id, room.consumer.id);
    let with = |last: &str| {
        Vec::from_iter(
            (0..20)
                .map(|n| format!("newsroom-system-{n}"))
                .chain([last.to_owned()]),
        )
    };
    world.manage("PATCH", &path, json!({"sources": with("old")}));
    let form = world.get(&cookie, &room.page("consumer-form"));
    world.manage("PATCH", &path, json!({"sources": with("theirs")}));
    let asked = world.submit(&cookie, &form, &[("sources", &with("mine").join("\n"))]);
    asked.says("It now has “theirs”, which you would remove. It lacks “mine”, which you would add.");
    assert!(asked.html.contains("name=\"sources\" rows=\"12\""));
}

#[test]
fn workspaces_with_one_name_have_their_ids_beside_it() {
    let world = World::new();
    let ids = ["News", "News", "Sport"]
        .map(|name| world.manage("POST", "tenants", json!({"name": name}))["tenant"].take());
    let form = world.get(&world.sign_in(&world.admin), "operator-form");
    for id in &ids[..2] {
        form.says(&format!("News ({})", id.as_str().unwrap()));
    }
    assert!(!form.says("Sport").text().contains("Sport ("));
}

#[test]
fn a_form_takes_secrets_once_and_keeps_them_through_other_edits() {
    const SIGNING: &str = "whsec_MDEyMzQ1Njc4OTAxMjM0NTY3ODkwMTIzNDU2Nzg5MDE=";
    let world = World::new();
    let (room, cookie) = (pushed_room(&world), world.sign_in(&world.admin));
    let workspace = format!("tenants/{}", room.id);
    let consumer = format!("{workspace}/consumers/{}", room.consumer.id);
    let forms = [
        (room.page("consumer-form"), consumer.clone()),
        (
            format!("producer-form?w={}&id={}", room.id, room.producer.id),
            format!("{workspace}/producers/{}", room.producer.id),
        ),
        (format!("workspace-form?w={}", room.id), workspace),
    ];
    let save = |page: &str, edits: &[(&str, &str)]| world.submit(&cookie, &world.get(&cookie, page), edits);
    let stored = |path: &str| world.manage("PATCH", path, json!({}));
    for (page, path) in &forms {
        let edits = [
            ("notice_url", "https://chat.example/KEY"),
            ("notice_secret", SIGNING),
        ];
        assert_eq!(save(page, &edits).status, 303);
        let (mut expected, html) = (stored(path), world.get(&cookie, page).html);
        assert!(
            html.contains("\"https://chat.example\"") && !html.contains("KEY") && !html.contains(SIGNING)
        );
        assert_eq!(save(page, &[("notice_format", "teams")]).status, 303);
        expected["notice_format"] = json!("teams");
        assert_eq!(stored(path), expected);
        assert_eq!(save(page, &[("notice_url", "")]).status, 303);
        assert_eq!(stored(path).get("notice_url"), None);
    }

    let page = &forms[0].0;
    save(page, &[("client_id", "bus")]).says("OAuth 2 token URL: is needed");
    let credentials = [
        ("token_url", "https://login.example/token"),
        ("client_id", "bus"),
        ("client_secret", "hush-hush"),
        ("parameters", "audience=a=b"),
    ];
    assert_eq!(save(page, &credentials).status, 303);
    let mut expected = stored(&consumer);
    assert_eq!(expected["push_oauth2"]["parameters"], json!({"audience": "a=b"}));
    assert!(!world.get(&cookie, page).html.contains("hush-hush"));
    assert_eq!(save(page, &[("scope", "stories")]).status, 303);
    expected["push_oauth2"]["scope"] = json!("stories");
    assert_eq!(stored(&consumer), expected);
    save(page, &[("push_url", "https://other.example/")]).says("OAuth 2 client secret: is needed");
    assert_eq!(save(page, &[("token_url", "")]).status, 303);
    assert_eq!(stored(&consumer).get("push_oauth2"), None);
}
