//! For any settings and each way to apply them: the dry run predicts the result, a second run changes
//! nothing, and an export builds an equal bus.

use serde_json::{Map, Value};
use storybus_core::ops::admin::{
    ConsumerMembers, Members, OperatorMembers, ProducerMembers, TenantMembers, members_of,
};
use storybus_core::ports::Random as _;
use storybus_testkit::SeededRandom;

use super::hidden_settings::SIGNING_SECRET;
use super::{done, json, save, serve};
use crate::bus::{Bus, Home};

const SEEDS: u64 = 2;
const FILES: usize = 3;
/// The bus posts nothing to the addresses of these files.
const NO_POSTS: [&str; 3] = ["--no-push", "--push-allow", "127.0.0.1"];

#[derive(Debug, Clone, Copy, PartialEq)]
enum Way {
    Apply,
    ApplyFixed,
    Start,
}

struct Generator(SeededRandom, Way);

impl Generator {
    fn below(&self, end: usize) -> usize {
        let mut byte = [0];
        self.0.fill(&mut byte);
        usize::from(byte[0]) % end
    }

    /// An entry with one of the values for each setting. `null` leaves it out.
    fn entry<M: Members>(&self, id: &str, values: &Value) -> Value {
        let mut values = values.clone();
        if !id.starts_with('o') {
            values["notice_url"] = json!([
                null,
                "https://127.0.0.1:1/one",
                "https://127.0.0.1:1/two",
                "https://127.0.0.1:2/one"
            ]);
            values["notice_format"] = json!([null, "json", "teams"]);
            values["notice_secret"] = json!([null, SIGNING_SECRET, SIGNING_SECRET.replace('M', "N")]);
        }
        for setting in members_of(&M::defaults()).keys() {
            assert!(
                values[setting].is_array(),
                "add values for {setting} to this test"
            );
        }
        let pick = |(name, values): (&String, &Value)| {
            (
                name.clone(),
                values[self.below(values.as_array().unwrap().len())].clone(),
            )
        };
        let mut entry: Map<_, _> = values.as_object().unwrap().iter().map(pick).collect();
        entry.retain(|_, value| !value.is_null());
        if !entry.contains_key("notice_url") {
            entry.retain(|name, _| !name.starts_with("notice_"));
        }
        entry.insert("name".into(), format!("{id} \"é\"").into());
        if self.1 != Way::Apply && id.ends_with('1') {
            entry.insert("id".into(), id.into());
        }
        if self.1 != Way::Apply && id == "c1" {
            entry.insert("secret".into(), format!("secret-{}", self.below(2)).into());
        }
        entry.into()
    }

    fn file(&self) -> Value {
        let role = |n: usize| format!("arn:aws:iam::111122223333:role/r{n}");
        // Systems and roles move between the producers.
        let turn = self.below(2);
        let producers = [0, 1].map(|n| {
            self.entry::<ProducerMembers>(&format!("p{n}"), &json!({
                "system_ids": [[], [format!("s{}", n ^ turn)]], "message_types": [[], ["*"], ["story.*", "link.*"]],
                "role_arn": [null, role(n ^ turn)], "rate": [null, {"per_second": 5, "burst": 9}], "disabled": [null, true, false],
            }))
        });
        let consumers = ["c0", "c1"].map(|id| {
            let mut consumer = self.entry::<ConsumerMembers>(id, &json!({
                "push_headers": [null, ["A: 1"], ["A: 2", "B: 1"]], "push_concurrency": [null, 3],
                "push_oauth2": [
                    null, {"token_url": "https://a.example/token", "client_id": "bus", "client_secret": "one"},
                    {"token_url": "https://a.example/token", "client_id": "bus", "client_secret": "two", "parameters": {}},
                    {"token_url": "https://c.example/", "client_id": "bus", "client_secret": "one", "scope": "s", "parameters": {"a": "b"}},
                ],
                "push_trust": [null, include_str!("../../sender/tls/ca.pem")],
                "message_types": [null, ["story.*"]], "topic_prefixes": [null, ["som.story.", "som.link."]], "sources": [null, [], ["s0"]],
                "max_receives": [null, 5, 9], "visibility_seconds": [null, 1], "reader_role_arn": [null, role(7)],
                "self_service": [null, true, false],
                "registrations": [null, [], [{"skill_id": "a", "instance_label": "b", "values": {"c": [1, {"d": "e"}]}}]],
                "push_url": [null, "https://a.example/in?key=1", "https://b.example/"], "paused": [null, true, false], "disabled": [null, true, false],
            }));
            if consumer["push_url"].is_null() {
                let members = consumer.as_object_mut().unwrap();
                members.retain(|name, _| !name.starts_with("push_"));
            }
            consumer
        });
        let mut workspaces = ["w0", "w1"]
            .map(|id| self.entry::<TenantMembers>(id, &json!({
                "strict_message_types": [null, true, false], "snapshot_days": [30, 1, 400], "enforce_story_owner": [null, true, false],
            })));
        (workspaces[0]["producers"], workspaces[1]["consumers"]) = (json!(producers), json!(consumers));
        let [first, second] = [0, 1].map(|n| &workspaces[n]["name"]);
        let operators = ["o0", "o1"].map(|id| {
            self.entry::<OperatorMembers>(
                id,
                &json!({
                    "role": ["reader", "viewer", "admin"], "tenants": [null, [], [first], [second, first]],
                    "role_arn": [null, role(8)], "disabled": [null, true, false],
                }),
            )
        });
        json!({"workspaces": workspaces, "operators": operators})
    }
}

struct Subject {
    way: Way,
    bus: Option<Bus>,
    home: Home,
}

impl Subject {
    /// A new bus. For [`Way::Start`], its first start has the file.
    fn with(way: Way, file: &str) -> Self {
        let mut subject = Self {
            way,
            bus: None,
            home: Home::new(),
        };
        if way != Way::Start {
            subject.bus = Some(serve(
                &subject.home,
                &[
                    &NO_POSTS,
                    &["--allow-fixed-secrets"][..usize::from(way != Way::Apply)],
                ]
                .concat(),
            ));
        }
        subject.apply(file);
        subject
    }

    fn apply(&mut self, file: &str) -> Option<Value> {
        let path = save(&self.home, file);
        if self.way != Way::Start {
            return Some(json(&self.home, &["apply", &path]));
        }
        self.bus.take().map(Bus::stop);
        self.bus = Some(serve(
            &self.home,
            &[NO_POSTS, ["--allow-fixed-secrets", "--definitions", &path]].concat(),
        ));
        None
    }

    fn audit(&self) -> Vec<Value> {
        json(&self.home, &["audit", "--all"])["entries"]
            .as_array()
            .unwrap()
            .clone()
    }
}

/// What a report says will happen to each entry, without the ids that a creation generates.
fn outline(report: &Value) -> Vec<Value> {
    let change = |change: &Value| {
        let settings = change["settings"]
            .as_object()
            .map(|settings| Vec::from_iter(settings.keys()));
        json!([
            change["name"],
            change["action"],
            change["replaces_secret"],
            settings
        ])
    };
    report["changes"].as_array().unwrap().iter().map(change).collect()
}

fn holds(way: Way) {
    for seed in 0..SEEDS {
        let generator = Generator(SeededRandom::new(seed * 3 + way as u64), way);
        let mut subject = Subject::with(way, "{}");
        for _ in 0..FILES {
            let (file, before) = (generator.file().to_string(), subject.audit().len());
            let dry_run = |subject: &Subject| {
                json(
                    &subject.home,
                    &["apply", &save(&subject.home, &file), "--dry-run"],
                )
            };
            let predicted = dry_run(&subject);
            if let Some(report) = subject.apply(&file) {
                assert_eq!(outline(&report), outline(&predicted), "{file}");
            }
            let audit = subject.audit();
            let written = audit[..audit.len() - before].iter().map(|entry| {
                let mut ids = entry["subject"]
                    .as_array()
                    .unwrap()
                    .iter()
                    .filter_map(Value::as_str);
                ids.rfind(|id| !id.starts_with('s')).unwrap()
            });
            assert_eq!(
                predicted["changed"],
                std::collections::HashSet::<_>::from_iter(written).len(),
                "{file}"
            );
            assert_eq!(dry_run(&subject)["changed"], 0, "{file}");
            subject.apply(&file);
            assert_eq!(subject.audit(), audit, "{file}");
        }
        let (plain, with_ids) = (
            done(&subject.home, &["export"]),
            done(&subject.home, &["export", "--ids"]),
        );
        assert_eq!(
            json(
                &subject.home,
                &["apply", &save(&subject.home, &plain), "--dry-run"]
            )["changed"],
            0,
            "{plain}"
        );
        // An export has no secrets.
        let with_values = |file: &str| {
            let secrets = [
                (r#""A""#, r#""A: 1""#),
                (r#""B""#, r#""B: 1""#),
                (r#"127.0.0.1:1""#, r#"127.0.0.1:1/one""#),
                (r#"127.0.0.1:2""#, r#"127.0.0.1:2/one""#),
                ("whsec_…", SIGNING_SECRET),
                ("client_id =", "client_secret = 'one'\nclient_id ="),
            ];
            (secrets.iter()).fold(file.to_owned(), |file, (shown, whole)| file.replace(shown, whole))
        };
        let with_ids = with_values(&with_ids);
        let copy = match (seed % 2, way) {
            (0, _) => Subject::with(way, &with_values(&plain)),
            (_, Way::Apply) => {
                let copy = Subject::with(way, "{}");
                done(
                    &copy.home,
                    &["apply", &save(&copy.home, &with_ids), "--ignore-ids"],
                );
                copy
            }
            _ => Subject::with(way, &with_ids),
        };
        assert_eq!(done(&copy.home, &["export"]), plain);
    }
}

#[test]
fn with_apply() {
    holds(Way::Apply);
}

#[test]
fn with_apply_and_fixed_secrets() {
    holds(Way::ApplyFixed);
}

#[test]
fn at_the_start() {
    holds(Way::Start);
}
