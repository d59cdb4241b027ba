//! Foreign ids, forged writes, and hostile values in every field.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};
use storybus_api::Api;
use storybus_console::Console;
use storybus_core::{Bus, Settings};

use crate::world::{Page, World};

pub(crate) const ROLES: [&str; 4] = ["viewer", "reader", "operator", "admin"];

/// From the table itself, so that a new page cannot be forgotten here.
pub(crate) fn all_pages() -> Vec<&'static str> {
    let lines = include_str!("../../src/routes.rs").lines();
    let pages: Vec<_> = lines
        .filter_map(|line| Some(line.trim().strip_prefix('"')?.split_once("\" => ")?.0))
        .collect();
    assert!(pages.len() > 40);
    pages
}

#[test]
fn an_id_from_elsewhere_opens_and_changes_nothing() {
    let world = World::new();
    let (own, other) = (world.room("own"), world.room("elsewhere"));
    let message = world.dead_letter(&other, "elsewhere", "elsewhere");
    let job = world.manage(
        "POST",
        &format!("tenants/{}/consumers/{}/redrives", other.id, other.consumer.id),
        json!({}),
    );
    let cookie = world.sign_in(&world.create(
        "operators",
        json!({"name": "desk", "tenants": [own.id], "role": "admin"}),
    ));
    let before = world.audit();
    for page in all_pages().into_iter().filter(|page| *page != "sign-out") {
        for id in [
            &other.consumer.id,
            &other.producer.id,
            &world.admin.id,
            &message,
            job["job_id"].as_str().unwrap(),
        ] {
            let address = format!(
                "{page}?w={}&id={id}&producer={id}&m={message}&old={message}&new={message}&q={id}",
                own.id
            );
            assert!(
                !world.post(&cookie, &address, &[]).html.contains("elsewhere"),
                "{address}"
            );
        }
    }
    assert_eq!(world.audit(), before);
}

#[test]
fn a_producer_sees_nothing_of_another_one_in_its_workspace() {
    let world = World::new();
    let room = world.room("rival");
    let message = world.dead_letter(&room, "scoop", "no");
    world.publish(&room, json!({"message_type": "rival"}));
    let vendor = world.create(
        &format!("tenants/{}/producers", room.id),
        json!({"name": "vendor", "system_ids": [], "message_types": []}),
    );
    let cookie = world.sign_in(&vendor);
    world
        .get(&cookie, &format!("activity?producer={}", room.producer.id))
        .says("Nothing matches");
    world
        .get(&cookie, &format!("try?producer={}", room.producer.id))
        .says("Envelope from vendor");
    assert!(
        !world
            .get(&cookie, "rule?id=envelope.required")
            .text()
            .contains("Latest refusals")
    );
    for page in ["message", "message-download"] {
        assert_eq!(
            world.get(&cookie, &format!("{page}?id={message}")).text(),
            world.get(&cookie, "message?id=none").text()
        );
    }
    let own = world.get(&world.sign_in(&room.producer), &format!("message?id={message}"));
    assert!(!own.says("scoop").html.contains(&room.consumer.id));
}

#[test]
fn no_page_takes_a_write_from_another_site() {
    let world = World::new();
    let (room, cookie) = (world.room("desk"), world.sign_in(&world.admin));
    let before = world.audit();
    for page in all_pages().into_iter().chain(["session"]) {
        for forged in [
            ("sec-fetch-site", "cross-site"),
            ("sec-fetch-site", "same-site"),
            ("origin", "null"),
            ("origin", "http://localhost:81"),
            ("referer", "http://localhost/"),
        ] {
            let answer = world.send(
                "POST",
                &format!("/console/{}", room.page(page)),
                &[("cookie", &cookie), ("host", "localhost"), forged],
                "name=x",
            );
            assert_eq!(answer.says("did not come from the console").status, 403);
        }
    }
    assert_eq!(world.audit(), before);
}

#[test]
fn a_site_whose_name_is_nearly_ours_is_another_site() {
    let mut world = World::new();
    let settings = Settings {
        issuer: Some("https://bus.example/v1/".to_owned()),
        ..Settings::default()
    };
    let bus = Bus::new(world.api.bus().ports().clone(), settings);
    world.api = Api::new(bus.clone()).with(Console::new(bus, None).sign_in());
    for (origin, site, is_ours) in [
        ("https://bus.example", "", true),
        ("https://inner.example", "", true),
        ("https://bus.exam", "", false),
        ("https://bus.example.org", "", false),
        ("https://bus.example:8443", "", false),
        ("http://bus.example", "", false),
        ("https://inner.exam", "", false),
        ("https://inner.example.org", "", false),
        ("https://winner.example", "", false),
        ("https://bus.example", "same-site", false),
        ("https://inner.example", "none", false),
    ] {
        let headers = [
            ("host", "inner.example"),
            ("origin", origin),
            ("sec-fetch-site", site),
        ];
        let answer = world.send("POST", "/console/session", &headers, "name=x");
        let is_refused = answer.html.contains("did not come from the console");
        assert_eq!(is_refused, !is_ours, "{origin} {site}");
    }
}

/// Follows every link from the first page.
fn crawl(world: &World, cookie: &str, first: String) -> BTreeMap<String, Page> {
    let (mut seen, mut waiting) = (BTreeMap::new(), vec![first]);
    while let Some(address) = waiting.pop() {
        seen.entry(address).or_insert_with_key(|address| {
            let page = world.get(cookie, address);
            waiting.extend(page.links().map(|(link, _)| link).filter(|link| !link.is_empty()));
            page
        });
    }
    seen
}

#[test]
fn every_link_works_and_hostile_values_stay_text() {
    const NAME: &str = "\"'></textarea><hostile onload=x>\u{202E}&";
    let world = World::new();
    let (room, other) = (world.room(NAME), world.room("elsewhere"));
    world.dead_letter(&other, "elsewhere", "elsewhere");
    for n in 0..2 {
        world.dead_letter(
            &room,
            &format!("{NAME}\u{1b}confidential{n}"),
            &format!("{NAME}\u{0}"),
        );
    }
    world.publish(&room, json!({"som_version": "1.0.0", "message_id": NAME, "message_type": NAME, NAME: 1, "payload": {"story_id": NAME}}));
    world.manage(
        "POST",
        &format!("tenants/{}/consumers/{}/redrives", room.id, room.consumer.id),
        json!({}),
    );
    // With one signing secret another can be created, and with two one can be deleted.
    let [pushed, _] = [(); 2].map(|()| {
        world.create(
            &format!("tenants/{}/consumers", room.id),
            json!({"name": NAME, "push_url": "https://cms.example/hook"}),
        )
    });
    let secrets = format!("tenants/{}/consumers/{}/push-secrets", room.id, pushed.id);
    world.manage("POST", &secrets, json!({}));
    world.publish(&room, world.snapshot(&room, NAME));
    world.push(&room, &pushed.id);
    assert!(!crate::refusals::send(&world, &room, json!({"desk": "sport"})));
    let mut clients = ROLES
        .map(|role| {
            (
                role,
                world.create(
                    "operators",
                    json!({"name": NAME, "role": role, "tenants": [room.id]}),
                ),
            )
        })
        .to_vec();
    clients.extend([
        ("producer", room.producer.clone()),
        ("consumer", room.consumer.clone()),
        ("admin of all", world.admin.clone()),
    ]);
    crate::restore::note_restore(&world, &room);
    let (before, mut reached) = (world.audit(), BTreeSet::new());

    for (role, client) in clients {
        let first = if role == "consumer" {
            room.page("consumer")
        } else {
            "activity".to_owned()
        };
        for (address, page) in crawl(&world, &world.sign_in(&client), first) {
            let name = address.split('?').next().unwrap();
            reached.insert(name.to_owned());
            assert!(
                page.status < 400 && !name.contains([':', '/']),
                "{role}: {address}: {}",
                page.text()
            );
            assert!(
                page.header("content-security-policy")
                    .contains("frame-ancestors 'none'")
            );
            assert!(
                role != "viewer" || !page.html.contains("confidential"),
                "{address}"
            );
            if page.header("content-type").starts_with("text/html") {
                assert!(
                    role == "admin of all" || !page.html.contains("elsewhere"),
                    "{role}: {address}"
                );
                assert_eq!(
                    (
                        page.html.matches("<h1").count(),
                        page.html.matches("<script").count()
                    ),
                    (1, 1),
                    "{address}"
                );
                assert!(
                    !page.html.contains("<hostile") && !page.html.contains(" style="),
                    "{address}"
                );
                assert!(
                    // A field keeps the system id exactly.
                    matches!(name, "producer-form" | "try")
                        || !page.text().contains(['\u{202E}', '\u{1b}', '\0']),
                    "{address}"
                );
            }
        }
    }
    let unreached: Vec<_> = all_pages()
        .into_iter()
        .filter(|page| !reached.contains(*page))
        .collect();
    assert_eq!(
        unreached,
        [
            "restore-resume",
            "zone",
            "sign-out",
            "search",
            "resume",
            "enable",
            "dismiss-takedowns",
            "push-retry-all"
        ]
    );
    let audit = world.audit();
    let is_change = |entry: &&Value| {
        !["message.download", "dead_letters.download", "session.create"]
            .contains(&entry["action"].as_str().unwrap())
    };
    let [after, before] = [&audit, &before].map(|audit| audit.as_array().unwrap().iter().find(is_change));
    assert_eq!(after, before, "a link has changed something");
    assert!(after.is_some());
}
