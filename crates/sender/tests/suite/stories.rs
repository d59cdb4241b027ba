//! Saves stories. The scenarios also test the libraries for Python and TypeScript.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use serde_json::{Value, json};
use storybus_protocol::time::Millis;
use storybus_sender::envelope::{Built, Draft};
use storybus_sender::ports::{Clock as _, SystemClock, SystemRandom};
use storybus_sender::stories::{ProblemKind, SaveError, SaveOptions, snapshot_from_state, validate};
use storybus_sender::{StoryOutbox, Target};
use tracing::instrument::WithSubscriber as _;

use crate::support::{Caller, Db, on_both, target};

fn cases() -> Value {
    serde_json::from_str(include_str!("../cases/stories.json")).expect("JSON")
}

fn system() -> Value {
    json!({"system_id": "demo-ncs", "system_type": "ncs"})
}

fn merged(base: &Value, members: &Value) -> Value {
    let mut merged = base.clone();
    for (name, value) in members.as_object().into_iter().flatten() {
        merged[name] = value.clone();
    }
    merged
}

fn parsed(envelope: &[u8]) -> Value {
    serde_json::from_slice(envelope).expect("JSON")
}

#[expect(dead_code, reason = "the example's main")]
#[path = "../../examples/shared_story.rs"]
mod shared_story;

#[derive(Clone, Default)]
struct Log(Arc<Mutex<Vec<u8>>>);

impl std::io::Write for Log {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        self.0.lock().expect("the log").write(bytes)
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}

/// The result of the work, and the warnings of the story outbox.
async fn with_warnings<T>(work: impl Future<Output = T>) -> (T, Vec<String>) {
    let log = Log::default();
    let writer = log.clone();
    let subscriber = tracing_subscriber::fmt()
        .with_writer(move || writer.clone())
        .finish();
    let result = work.with_subscriber(subscriber).await;
    let text = String::from_utf8(log.0.lock().expect("the log").clone()).expect("text");
    let own = text.lines().filter(|it| it.contains("storybus_sender::stories"));
    (result, own.map(str::to_owned).collect())
}

struct Scenario<'a> {
    db: &'a Db,
    cases: &'a Value,
    caller: Caller,
    stories: StoryOutbox,
    /// Scenarios share a database, so each has its own.
    target: Target,
}

impl Scenario<'_> {
    async fn count(&mut self, table: &str, condition: &str) -> i64 {
        let target = &self.target;
        let sql = format!("SELECT count(*) FROM {table} WHERE target = '{target}' AND {condition}");
        self.caller.int(&sql).await
    }

    /// Returns the message that the step has enqueued.
    async fn call(&mut self, step: &Value) -> Result<Option<Built>, SaveError> {
        let state = &self.cases["state"];
        let parked = format!(
            "SELECT key FROM sender_log WHERE target = '{}' AND state = 'parked'",
            self.target
        );
        let holder = self
            .caller
            .texts(&parked)
            .await
            .pop()
            .filter(|_| step["held"] == true);
        let mut stories = self.stories.clone();
        if step["validate"] != true {
            stories = stories.without_validation();
        }
        let conn = self.caller.conn();
        if let Some(members) = step.get("save") {
            let option = |name| step["options"][name].as_str().map(str::to_owned);
            let mut options = SaveOptions::default();
            options.topic = option("topic");
            options.correlation_id = option("correlation_id");
            return stories.save_with(conn, &merged(state, members), options).await;
        } else if let Some(kind) = step["event"].as_str() {
            let event = Draft::new(kind).payload(step.get("with").unwrap_or(&json!({})));
            return stories.enqueue_event(conn, "harbour", event).await.map(Some);
        } else if let Some(members) = step.get("adopt") {
            let mut envelope = self.cases["adopted"].clone();
            envelope["payload"] = merged(&merged(&envelope["payload"], state), members);
            envelope["som_version"] = step
                .get("som_version")
                .unwrap_or(&envelope["som_version"])
                .clone();
            let is_adopted = self.stories.adopt(conn, envelope.to_string().as_bytes()).await?;
            assert_eq!(is_adopted, step["gives"], "{step}");
        } else if let Some(is_known) = step.get("forget") {
            assert_eq!(self.stories.forget(conn, "harbour").await?, *is_known, "{step}");
        } else if let Some(expected) = step.get("status") {
            let found = self
                .stories
                .status(conn, "harbour")
                .await?
                .map_or(json!([null, null, null]), |it| {
                    assert_eq!(it.detail.is_some(), it.rule.is_some() || holder.is_some());
                    assert_eq!(it.held_by, holder);
                    if let Some(key) = &holder {
                        assert_eq!(
                            it.detail,
                            Some(format!("it waits for the parked message {key}: why"))
                        );
                    }
                    json!([
                        it.state.to_string(),
                        parsed(&it.snapshot)["payload"]["sequence_number"],
                        it.rule
                    ])
                });
            assert_eq!(found, json!([expected, step["number"], step["rule"]]), "{step}");
        } else if let Some(expected) = step.get("problems") {
            let problems = stories.problems(conn).await?.into_iter().map(|it| {
                let kind = if it.kind == ProblemKind::Save {
                    "save"
                } else {
                    "event"
                };
                json!([it.story_id, kind, it.state, it.rule])
            });
            assert_eq!(problems.collect::<Value>(), *expected);
        } else if let Some(rows) = step.get("rows") {
            assert_eq!(
                self.count("storybus_stories", "snapshot IS NOT NULL").await,
                *rows
            );
        } else {
            for outcome in step["outbox"].as_array().expect("a known step") {
                let set = self.cases["outcomes"][outcome.as_str().expect("a name")]
                    .as_str()
                    .expect("SQL");
                let turn = if outcome == "parked and holding" {
                    "'first'"
                } else {
                    "NULL"
                };
                let settle = format!(
                    "UPDATE sender_log SET {set}, turn = {turn}, finished_at = 1, last_detail = 'why'
                     WHERE id = (SELECT min(id) FROM sender_log WHERE target = '{}' AND state = 'pending')",
                    self.target
                );
                self.caller.run(&settle).await;
            }
        }
        Ok(None)
    }

    async fn step(&mut self, step: &Value) {
        if step.get("purge").is_some() {
            self.db.outbox.purge(Duration::ZERO).await.expect("purged");
            assert_eq!(self.count("sender_log", "1 = 1").await, 0);
            return;
        }
        let before = self.count("sender_log", "1 = 1").await;
        self.caller.begin().await;
        let (result, warnings) = with_warnings(self.call(step)).await;
        match step["warns"].as_str() {
            Some(text) => assert!(
                warnings.len() == 1 && warnings[0].contains(text),
                "{step}: {warnings:?}"
            ),
            None => assert!(warnings.is_empty(), "{step}: {warnings:?}"),
        }
        let enqueued = self.count("sender_log", "1 = 1").await - before;
        assert_eq!(enqueued, i64::from(matches!(result, Ok(Some(_)))), "{step}");
        self.caller
            .run(if step["rollback"] == true {
                "ROLLBACK"
            } else {
                "COMMIT"
            })
            .await;
        match result {
            Ok(None) => {
                let is_expected = step.get("save").is_none() || step.get("number").is_none();
                assert!(is_expected && step.get("raises").is_none(), "{step}");
            }
            Ok(Some(built)) => {
                let mut envelope = parsed(&built.bytes);
                assert_eq!(merged(&envelope, &step["envelope"]), envelope, "{step}");
                assert_eq!(envelope["originating_system"], system());
                if step.get("save").is_some() {
                    let mut expected =
                        merged(&self.cases["state"], step.get("payload").unwrap_or(&step["save"]));
                    expected["sequence_number"] = step["number"].clone();
                    envelope["payload"]
                        .as_object_mut()
                        .expect("members")
                        .remove("updated_at")
                        .expect("a time");
                    // Reading can round a fraction.
                    assert_eq!(
                        envelope["payload"],
                        parsed(expected.to_string().as_bytes()),
                        "{step}"
                    );
                }
                assert!(step.get("raises").is_none(), "{step}");
            }
            Err(error) => {
                let rule = match &error {
                    SaveError::Conflict { rule, .. } => *rule,
                    SaveError::Violation { rule, path, .. } => {
                        assert_eq!(*path, step["path"], "{step}");
                        rule
                    }
                    SaveError::Invalid(_) => "invalid",
                    _ => "another error",
                };
                assert_eq!(rule, step["raises"], "{step}: {error}");
                assert!(
                    error.to_string().contains(step["says"].as_str().expect("a text")),
                    "{error}"
                );
            }
        }
    }
}

on_both! {
    async fn the_scenarios_hold(db) {
        let cases = cases();
        let mut caller = db.caller().await;
        for (number, steps) in cases["scenarios"].as_object().expect("scenarios").values().enumerate() {
            let target = Target::new(format!("bus-{number}")).expect("a target");
            let stories = StoryOutbox::new(target.clone(), system());
            stories.create_table(caller.conn()).await.expect("created");
            let mut scenario = Scenario { db: &db, cases: &cases, caller, stories, target };
            for step in steps.as_array().expect("steps") {
                scenario.step(step).await;
            }
            caller = scenario.caller;
        }
    }

    async fn a_save_needs_its_table_and_a_transaction(db) {
        let stories = StoryOutbox::new(target(), system());
        let state = &cases()["state"];
        let mut caller = db.caller().await;
        caller.begin().await;
        assert!(matches!(stories.save(caller.conn(), state).await, Err(SaveError::NoTable(_))));
        caller.run("ROLLBACK").await;
        caller.run(include_str!("../../../../docs/examples/sql/stories.sql")).await;
        assert_eq!(stories.save(caller.conn(), state).await, Err(SaveError::NoTransaction));
        assert_eq!(stories.status(caller.conn(), "harbour").await, Ok(None));
        caller.begin().await;
        assert!(stories.save(caller.conn(), state).await.expect("saved").is_some());
        assert!(stories.status(caller.conn(), "harbour").await.expect("read").is_some());
        caller.run("ROLLBACK").await;
        assert_eq!(caller.int("SELECT count(*) FROM storybus_stories").await, 0);
    }

    async fn the_example_keeps_the_parts_of_another_system(db) {
        let cases = cases();
        let stories = StoryOutbox::new(target(), system());
        let asset = |id| json!({"asset_id": id, "asset_type": "STILL", "status": "READY"});
        let theirs = json!({
            "editorial_gates": [{"gate_id": "legal-1", "gate_type": "LEGAL", "status": "PENDING"}],
            "priority": {"level": "HIGH"},
            "assets": [asset("photo-1"), asset("ncs-1")],
        });
        let mut snapshot = cases["adopted"].clone();
        snapshot["payload"] = merged(&merged(&snapshot["payload"], &cases["state"]), &theirs);
        snapshot["payload"]["sequence_number"] = json!(7);
        let own = merged(&cases["state"], &json!({"headline": "New", "assets": [asset("ncs-1"), asset("ncs-2")]}));
        let mut caller = db.caller().await;
        stories.create_table(caller.conn()).await.expect("created");
        caller.begin().await;
        let snapshot = snapshot.to_string();
        let saving = shared_story::save_shared(&stories, caller.conn(), Some(snapshot.as_bytes()), own);
        let (saved, warnings) = with_warnings(saving).await;
        let payload = &parsed(&saved.expect("saved").expect("changed").bytes)["payload"];
        let expected = json!({"headline": "New", "assets": [asset("photo-1"), asset("ncs-1"), asset("ncs-2")]});
        assert_eq!(merged(&merged(payload, &theirs), &expected), *payload);
        assert!(warnings.is_empty(), "{warnings:?}");
    }

    async fn concurrent_saves_of_a_new_story_get_a_number_each(db) {
        let stories = StoryOutbox::new(target(), system());
        stories.create_table(db.caller().await.conn()).await.expect("created");
        let mut tasks = tokio::task::JoinSet::new();
        for task in 0..4 {
            let mut caller = db.caller().await;
            let stories = stories.clone();
            tasks.spawn(async move {
                for round in 0..5 {
                    let state = merged(&cases()["state"], &json!({"headline": format!("{task} {round}")}));
                    caller.begin().await;
                    stories.save(caller.conn(), &state).await.expect("saved");
                    caller.run("COMMIT").await;
                }
            });
        }
        tasks.join_all().await;
        let in_order = "SELECT s.snapshot FROM storybus_stories AS s JOIN sender_log AS o ON o.key = s.message_id
            ORDER BY o.id";
        let snapshots = db.caller().await.texts(in_order).await;
        let numbers = snapshots.iter().map(|it| parsed(it.as_bytes())["payload"]["sequence_number"].clone());
        assert_eq!(numbers.collect::<Vec<_>>(), (1..=20).collect::<Vec<_>>());
    }
}

#[test]
fn the_pure_step_keeps_a_time_that_is_ahead_and_refuses_too_much() {
    let cases = cases();
    let step = |last: &Value, members: Value| {
        let last = last.to_string();
        let state = merged(&cases["state"], &members);
        let options = SaveOptions::default();
        snapshot_from_state(
            Some(last.as_bytes()),
            &state,
            &system(),
            &options,
            &SystemClock,
            &SystemRandom,
        )
    };
    for (days, is_kept) in [(1, true), (400, false)] {
        let ahead = SystemClock.since_epoch() + Duration::from_secs(days * 86_400);
        let time = Millis::default().plus(ahead).to_rfc3339();
        let mut last = cases["adopted"].clone();
        last["payload"] = merged(
            &cases["state"],
            &json!({"sequence_number": 1, "updated_at": time}),
        );
        assert_eq!(step(&last, json!({})), Ok(None));
        let next = step(&last, json!({"headline": "New"}))
            .expect("valid")
            .expect("changed");
        assert_eq!(parsed(&next.bytes)["payload"]["updated_at"] == time, is_kept);
        for members in [
            json!({"headline": "x".repeat(240_000)}),
            json!({"story_id": "other"}),
        ] {
            assert!(matches!(step(&last, members), Err(SaveError::Invalid(_))));
        }
    }
}

#[test]
fn validation_refuses_what_a_bus_cannot_read_or_carry() {
    let note = merged(
        &cases()["adopted"],
        &json!({"message_type": "desk.note", "payload": {"a": 0}}),
    );
    let nested = |depth| "[".repeat(depth) + &"]".repeat(depth);
    for (value, expected) in [
        (nested(126), None),
        (nested(127), Some("message.too_deep")),
        (r#"1,"a":2"#.to_owned(), Some("message.duplicate_member")),
        (r#""\ud83d""#.to_owned(), Some("message.not_json")),
        (json!("x".repeat(240_000)).to_string(), Some("message.too_large")),
    ] {
        let text = note.to_string().replace(r#""a":0"#, &format!(r#""a":{value}"#));
        let rule = validate(text.as_bytes()).err().map(|it| it.to_string());
        assert_eq!(
            rule.as_deref().and_then(|it| it.split([' ', ':']).next()),
            expected
        );
    }
}

#[test]
fn the_scenarios_name_every_member_and_type_of_the_schema() {
    let schema = parsed(include_bytes!("../../../som/schemas/story-context.schema.json"));
    let scenarios = cases().to_string();
    let members = schema["properties"].as_object().expect("members").iter();
    let members = members
        .filter(|(_, it)| **it != false)
        .map(|(name, _)| json!(name));
    let types = [
        &schema["properties"]["story_type"]["enum"],
        &schema["$defs"]["asset"]["properties"]["asset_type"]["anyOf"][0]["enum"],
    ];
    for name in members.chain(
        types
            .into_iter()
            .flat_map(|it| it.as_array().expect("names").clone()),
    ) {
        assert!(scenarios.contains(&name.to_string()), "{name}");
    }
}

#[test]
fn an_unreadable_last_message_is_told_from_one_of_another_kind() {
    for (last, reason) in [
        (
            r#"{"payload": {"extensions": {"com.example.size": 1e999}}}"#,
            "such as 1e999",
        ),
        (r#"{"payload": {}}"#, "is no snapshot"),
    ] {
        let options = SaveOptions::default();
        let state = &cases()["state"];
        let next = snapshot_from_state(
            Some(last.as_bytes()),
            state,
            &system(),
            &options,
            &SystemClock,
            &SystemRandom,
        );
        let said = next.map(drop).expect_err("a refusal").to_string();
        assert!(said.contains(reason), "{said}");
    }
}
