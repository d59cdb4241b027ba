//! Every route and every page with every kind of client: who gets in, and what they see.

use serde_json::{Value, json};
use storybus_protocol::rights::{ControlQueue, EraseStory, ReadMessage, ViewWorkspace};
use storybus_testkit::executor::run;

use crate::access::{ROLES, all_pages};
use crate::world::World;

/// The pages that each role adds, in a workspace.
const PAGES: [&str; 4] = [
    "stories story activity rule message search consumers consumer dead-letters push-attempts producers producer jobs job",
    "compare message-download dead-letters-download try snapshot-download",
    "pause resume purge dead-letters-delete redrive replay job-cancel story-reset story-handover push-retry push-dead-letter push-test \
     resend dead-letter story-dismiss-refusals dismiss-takedowns push-retry-all",
    "consumer-form consumer-delete consumer-secret-new consumer-secret-delete workspace-form \
     producer-form producer-delete producer-secret-new producer-secret-delete \
     push-secrets push-secret-new push-secret-delete story-erase restore-close enable",
];
const OF_THE_BUS: &str = "workspace-new workspace-delete operators operator operator-form operator-delete \
                          operator-secret-new operator-secret-delete sign-out-everyone restore-resume";
/// A consumer's pages, and those that it has only with its own id.
const OF_CONSUMERS: &str = "overview zone sign-out jobs job job-cancel message message-download search";
const OF_ITSELF: &str = "consumer dead-letters dead-letters-download redrive replay push-attempts push-retry push-dead-letter push-test \
                         resend dead-letter";
const OF_PRODUCERS: &str = "overview zone sign-out activity rule message message-download search try";

fn has(list: &str, page: &str) -> bool {
    list.split(' ').any(|name| name == page)
}

#[derive(Debug, Clone, Copy, PartialEq)]
enum ClientKind {
    Operator {
        rank: usize,
        here: bool,
        everywhere: bool,
    },
    Producer,
    OtherProducer,
    Consumer,
    OtherConsumer,
    OfOtherWorkspace,
}

impl ClientKind {
    fn may_open(self, page: &str) -> bool {
        match self {
            _ if has("overview zone sign-out", page) => true,
            Self::Operator {
                rank,
                here,
                everywhere,
            } => match page {
                "workspaces" => true,
                "audit" => rank == 3,
                _ if has(OF_THE_BUS, page) => rank == 3 && everywhere,
                _ => here && rank >= PAGES.iter().position(|list| has(list, page)).expect(page),
            },
            Self::Producer | Self::OtherProducer => has(OF_PRODUCERS, page),
            Self::Consumer => has(OF_CONSUMERS, page) || has(OF_ITSELF, page),
            Self::OtherConsumer => has(OF_CONSUMERS, page),
            Self::OfOtherWorkspace => false,
        }
    }

    fn may_call(self, path: &str, operation: &Value) -> bool {
        match (self, path.starts_with("/admin")) {
            (
                Self::Operator {
                    rank,
                    here,
                    everywhere,
                },
                true,
            ) => match ROLES.iter().position(|role| operation["x-role"] == *role) {
                Some(needed) => rank >= needed && (here || !path.contains("{tenant}")),
                None => rank == 3 && everywhere,
            },
            (_, true) => false,
            // Others get `404`, as for an unknown story.
            _ if path.ends_with("/snapshot") => true,
            _ if path.contains("{consumer}") => self == Self::Consumer,
            _ => matches!(self, Self::Producer | Self::OtherProducer),
        }
    }

    fn may_see(self) -> &'static [&'static str] {
        match self {
            Self::Operator { here: true, rank, .. } => &MARKS[..[1, 3, 3, 5][rank]],
            Self::Producer => &["HEADLINE"],
            Self::Consumer => &MARKS[..3],
            _ => &[],
        }
    }
}

/// A reason, content, an endpoint's answer, its URL's key, its signing secret, and its header.
const MARKS: [&str; 6] = [
    "REASON",
    "HEADLINE",
    "cannot store",
    "URLKEY",
    "whsec_",
    "HEADERVALUE",
];

#[test]
fn every_client_gets_exactly_its_routes_pages_and_texts() {
    let world = World::new();
    let (room, other) = (world.room("own"), world.room("other"));
    let create = |kind, members| world.create(&format!("tenants/{}/{kind}", room.id), members);
    let mut clients = vec![
        (ClientKind::Producer, room.producer.clone()),
        (ClientKind::Consumer, room.consumer.clone()),
        (
            ClientKind::OtherProducer,
            create(
                "producers",
                json!({"name": "p", "system_ids": [], "message_types": []}),
            ),
        ),
        (
            ClientKind::OtherConsumer,
            create("consumers", json!({"name": "c", "message_types": ["link.*"]})),
        ),
        (ClientKind::OfOtherWorkspace, other.producer.clone()),
        (ClientKind::OfOtherWorkspace, other.consumer.clone()),
    ];
    for (rank, role) in ROLES.into_iter().enumerate() {
        for tenants in [vec![], vec![&room.id], vec![&other.id]] {
            let kind = ClientKind::Operator {
                rank,
                here: tenants != [&other.id],
                everywhere: tenants.is_empty(),
            };
            clients.push((
                kind,
                world.create(
                    "operators",
                    json!({"name": role, "role": role, "tenants": tenants}),
                ),
            ));
        }
    }
    let message = world.dead_letter(&room, "HEADLINE", "REASON");
    let endpoint = json!({"push_url": "https://cms.example/URLKEY", "push_headers": ["X-Key: HEADERVALUE"]});
    world.manage(
        "PATCH",
        &format!("tenants/{}/consumers/{}", room.id, room.consumer.id),
        endpoint,
    );
    let pushed = world.publish(&room, world.snapshot(&room, "HEADLINE 2"));
    let pushed = pushed["message_id"].as_str().unwrap();
    world.push(&room, &room.consumer.id);
    let document: Value = serde_json::from_str(&world.send("GET", "/v1/openapi.json", &[], "").html).unwrap();
    let mut paths = document["paths"].as_object().unwrap().clone();
    paths.retain(|path, _| {
        (path.starts_with("/admin") || path.starts_with("/tenants")) && !path.contains("/iam/")
    });
    assert!(paths.len() > 60);

    for (kind, client) in clients {
        let (cookie, mut seen) = (world.sign_in(&client), String::new());
        for page in all_pages() {
            assert!(
                world.get("", page).header("location").starts_with("sign-in"),
                "{page}"
            );
            let id = match page.split('-').next().unwrap() {
                "story" | "snapshot" => "own",
                "message" => &message,
                _ => &room.consumer.id,
            };
            let address = format!(
                "{page}?w={}&id={id}&m={pushed}&old={message}&new={pushed}",
                room.id
            );
            let answer = world.get(&cookie, &address);
            assert_eq!(answer.status != 403, kind.may_open(page), "{kind:?}: {page}");
            assert!(
                kind.may_open(page) || world.post(&cookie, &address, &[]).status == 403,
                "{kind:?}: {page}"
            );
            seen += &answer.html;
        }
        let bearer = format!(
            "Bearer {}",
            world.token(&client)["access_token"].as_str().unwrap()
        );
        for (template, operations) in &paths {
            for (method, operation) in operations.as_object().unwrap() {
                let (method, is_allowed) = (method.to_uppercase(), kind.may_call(template, operation));
                let mut path = template.replace("{tenant}", &room.id);
                // A permitted deletion gets ids that do not exist.
                if method != "DELETE" || !is_allowed || kind == ClientKind::Consumer {
                    path = path
                        .replace("{consumer}", &room.consumer.id)
                        .replace("{message}", pushed)
                        .replace("{story}", "own");
                }
                let path = format!("/v1{}?story_id=own&since={message}", path.replace(['{', '}'], ""));
                let answer = world.send(&method, &path, &[("authorization", &bearer)], "{");
                assert_eq!(answer.status != 403, is_allowed, "{kind:?}: {method} {template}");
                seen += &answer.html;
            }
        }
        assert_eq!(
            Vec::from_iter(MARKS.into_iter().filter(|mark| seen.contains(mark))),
            kind.may_see(),
            "{kind:?}"
        );
        world.wait(1);
    }
}

#[test]
fn the_core_refuses_what_a_front_forgot_to_check() {
    let world = World::new();
    let room = world.room("own");
    world.dead_letter(&room, "HEADLINE", "no");
    let token = world.token(&world.create("operators", json!({"name": "v", "role": "viewer"})));
    let (viewer, _) = run(world.api.bus().as_operator(token["access_token"].as_str())).unwrap();
    for refusal in [
        run(viewer.workspace(&room.id, ReadMessage)).err(),
        run(viewer.workspace(&room.id, EraseStory)).err(),
        run(viewer.queue(&room.id, &room.consumer.id, ControlQueue)).err(),
    ] {
        assert!(refusal.unwrap().rules().eq(["operator.not_registered"]));
    }
    let inspector = storybus_inspect::Inspector::new(run(viewer.workspace(&room.id, ViewWorkspace)).unwrap());
    let story = run(inspector.story_in_full("own", None)).unwrap();
    assert!(!format!("{story:?}").contains("HEADLINE"));
}
