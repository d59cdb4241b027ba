//! The table `storybus_saves`. The tests write the bus's answers into `sender_log` themselves; `tests/mysql` has a real bus.

use std::sync::Arc;
use std::time::Duration;

use proptest::prelude::*;
use proptest::strategy::ValueTree as _;
use proptest::test_runner::TestRunner;
use serde_json::{Value, json};
use storybus_sender::outbox::{CopiedSave, Migrated, Outbox, State};
use storybus_sender::ports::SystemRandom;
use storybus_sender::stories::saves::{SaveWorker, is_message_of_save};
use storybus_sender::{StoryOutbox, Target};

use crate::rights::as_role;
use crate::support::{Caller, Db, Partner, on_both, target};

const SYSTEM: &str = r#"{"system_id": "demo-ncs", "system_type": "ncs"}"#;
const NOT_INCREASING: &str = "sequence_number.not_increasing";
const DAY: Duration = Duration::from_hours(24);

fn state(story: &str, headline: &str) -> Value {
    json!({"story_id": story, "slug": "S", "headline": headline, "story_type": "PLANNED"})
}

fn with(mut state: Value, name: &str, value: Value) -> Value {
    state[name] = value;
    state
}

fn kill(story: &str, headline: &str) -> Value {
    with(state(story, headline), "story_type", json!("KILLED"))
}

fn insert(story: &str, payload: impl std::fmt::Display) -> String {
    format!(
        "INSERT INTO storybus_saves (story_id, originating_system, payload) VALUES ('{story}', '{SYSTEM}', '{payload}');"
    )
}

/// A program and a worker on one database.
struct SaveFixture {
    program: Caller,
    worker: SaveWorker,
    is_postgres: bool,
}

impl SaveFixture {
    async fn new(db: &Db, outbox: &Outbox) -> Self {
        let (clock, random) = (Arc::new(db.clock.clone()), Arc::new(SystemRandom));
        Self {
            program: db.caller().await,
            worker: SaveWorker::new(outbox.clone(), target(), Partner::new(), clock, random),
            is_postgres: db.is_postgres(),
        }
    }

    async fn save(&mut self, state: &Value) {
        let story = state["story_id"].as_str().expect("an id");
        self.program.run(&insert(story, state)).await;
    }

    /// Returns how many messages it has enqueued.
    async fn catch_up(&mut self) -> usize {
        let mut enqueued = 0;
        loop {
            let step = self.worker.step().await.expect("a step");
            enqueued += step.enqueued;
            if !step.has_more {
                return enqueued;
            }
        }
    }

    async fn answer(&mut self, state: State, status: u16, rule: &str) {
        let turn = if state == State::Parked { "'first'" } else { "NULL" };
        let update = format!(
            "UPDATE sender_log SET state = '{state}', turn = {turn}, last_status = {status}, last_rule = NULLIF('{rule}', '')
             WHERE target = 'bus' AND state IN ('pending', 'parked')"
        );
        self.program.run(&update).await;
    }

    async fn deliver_all(&mut self) {
        self.catch_up().await;
        loop {
            self.answer(State::Delivered, 202, "").await;
            if self.catch_up().await == 0 {
                return;
            }
        }
    }

    async fn results(&mut self) -> Vec<String> {
        let select = "SELECT state || COALESCE(' ' || last_rule, '') FROM storybus_saves ORDER BY id";
        self.program.texts(select).await
    }

    /// The payloads of a target's messages, without their times.
    async fn payloads(&mut self, target: &str) -> Vec<Value> {
        let text = if self.is_postgres {
            "convert_from(payload, 'UTF8')"
        } else {
            "CAST(payload AS TEXT)"
        };
        let select = format!("SELECT {text} FROM sender_log WHERE target = '{target}' ORDER BY id");
        let payload = |text: String| {
            let envelope: Value = serde_json::from_str(&text).expect("JSON");
            with(envelope["payload"].clone(), "updated_at", Value::Null)
        };
        self.program
            .texts(&select)
            .await
            .into_iter()
            .map(payload)
            .collect()
    }

    async fn headlines(&mut self) -> Vec<String> {
        let line = |it: Value| format!("{} {}", it["story_type"], it["headline"]).replace('"', "");
        self.payloads("bus").await.into_iter().map(line).collect()
    }
}

on_both! {
    async fn an_invalid_row_fails_alone_and_names_its_rule(db) {
        let mut it = SaveFixture::new(&db, &db.outbox).await;
        let valid = state("a", "First");
        let rows = [
            (valid.to_string(), "delivered"),
            ("{\"secret\": ".to_owned(), "not_enqueued save.invalid_row"),
            ("[]".to_owned(), "not_enqueued save.invalid_row"),
            (kill("b", "Of another story").to_string(), "not_enqueued save.invalid_row"),
            (state("a", &"x".repeat(250_000)).to_string(), "not_enqueued message.too_large"),
            (with(valid.clone(), "headline", json!(7)).to_string(), "not_enqueued story-context.type"),
            (format!("\u{feff}{valid}"), "unchanged"),
            (with(valid.clone(), "story_id", Value::Null).to_string(), "unchanged"),
            (with(state("a", "Second"), "extensions", json!([])).to_string(), "delivered"),
        ];
        for (payload, _) in &rows {
            it.program.run(&insert("a", payload)).await;
        }
        it.deliver_all().await;
        assert_eq!(it.results().await, rows.map(|(_, result)| result));
        assert_eq!(it.headlines().await, ["PLANNED First", "PLANNED Second"]);
        assert_eq!(it.payloads("bus").await[1]["extensions"], json!({}));
        let with_text = "SELECT count(*) FROM storybus_saves WHERE payload IS NOT NULL OR last_detail LIKE '%secret%'";
        assert_eq!(it.program.int(with_text).await, 0);
    }

    async fn a_kill_that_cannot_be_built_ends_the_last_snapshot(db) {
        let mut it = SaveFixture::new(&db, &db.outbox).await;
        let deep = format!("{}{}", "[".repeat(200), "]".repeat(200));
        let asset = |kind| json!([{"asset_id": "1", "asset_type": kind, "status": "READY"}]);
        let kills = [
            (SYSTEM, br#"{"story_type": "KILLED"}"#.to_vec()),
            (SYSTEM, b"{\"story_type\": \"KILLED\", \"slug\": \"S\", \"headline\": \"K\xf6ln\"}".to_vec()),
            (SYSTEM, format!(r#"{{"story_type": "KILLED", "extensions": {deep}}}"#).into_bytes()),
            (SYSTEM, with(kill("3", "New"), "assets", asset("VIDEO")).to_string().into_bytes()),
            ("ncs", kill("4", "New").to_string().into_bytes()),
        ];
        for (story, (system, payload)) in kills.into_iter().enumerate() {
            let story = story.to_string();
            it.save(&with(state(&story, "Live"), "assets", asset("STILL"))).await;
            let copied = CopiedSave {
                save_key: story.clone(),
                target: "bus".into(),
                story_id: story.into(),
                message_type: "story.context".into(),
                originating_system: system.into(),
                created_at: it.program.int("SELECT max(created_at) FROM storybus_saves").await,
                payload: Some(payload),
                ..CopiedSave::default()
            };
            db.outbox.copy_saves(&[copied.clone(), copied]).await.expect("copied");
        }
        it.deliver_all().await;
        assert_eq!(it.results().await, ["delivered", "delivered save.ended_last_snapshot"].repeat(5));
        assert_eq!(it.headlines().await[5..], ["KILLED Live"; 5]);
    }

    async fn a_kill_with_an_invalid_system_keeps_its_own_system_id(db) {
        let mut it = SaveFixture::new(&db, &db.outbox).await;
        it.program.run(&insert("a", state("a", "Live")).replace("demo-ncs", "legal")).await;
        it.program.run(&insert("a", kill("a", "Gone")).replace(r#""ncs""#, r#""cms""#)).await;
        it.deliver_all().await;
        assert_eq!(it.headlines().await, ["PLANNED Live", "KILLED Live"]);
        let [last] = &it.program.texts("SELECT snapshot FROM sender_stories").await[..] else {
            unreachable!("one story");
        };
        let last: Value = serde_json::from_str(last).expect("JSON");
        assert_eq!(last["originating_system"]["system_id"], "demo-ncs");
    }

    async fn after_a_400_only_a_kill_is_built_again(db) {
        let mut it = SaveFixture::new(&db, &db.outbox).await;
        it.save(&state("a", "Live")).await;
        it.deliver_all().await;
        for state in [state("a", "Edit"), kill("a", "Gone")] {
            it.save(&state).await;
            it.catch_up().await;
            it.answer(State::Refused, 400, "story-context.type").await;
        }
        it.deliver_all().await;
        let expected = ["delivered", "refused story-context.type", "delivered save.ended_last_snapshot"];
        assert_eq!(it.results().await, expected);
        assert_eq!(it.headlines().await, ["PLANNED Live", "PLANNED Edit", "KILLED Live"]);
    }

    async fn an_overtaken_save_is_built_again_three_times_and_counts_as_refused_only_then(db) {
        let mut it = SaveFixture::new(&db, &db.outbox).await;
        it.save(&state("a", "Overtaken")).await;
        let failures = async || {
            let counts = db.outbox.stats().await.expect("stats").counts.into_iter();
            counts.filter(|it| it.state != State::Pending).count()
        };
        // The relay parks a refused message that is in doubt.
        for state in [State::Refused, State::Parked, State::Refused, State::Refused] {
            assert_eq!(it.catch_up().await, 1);
            it.answer(state, 409, NOT_INCREASING).await;
            assert_eq!(failures().await, 0);
            assert_eq!(it.catch_up().await, 0, "it waits for the bus's snapshot");
            db.advance(Duration::from_secs(9));
        }
        assert_eq!(it.results().await, [format!("refused {NOT_INCREASING}")]);
        assert_eq!(failures().await, 1);
    }

    async fn a_parked_save_holds_only_its_own_story(db) {
        let mut it = SaveFixture::new(&db, &db.outbox).await;
        it.save(&state("a", "First")).await;
        it.catch_up().await;
        it.answer(State::Parked, 503, "bus.unavailable").await;
        let waiting = (0..600).map(|number| insert("a", state("a", &number.to_string())));
        let others = (0..300).map(|number| insert(&format!("b{number}"), state(&format!("b{number}"), "Other")));
        it.program.run(&format!("BEGIN; {} COMMIT", String::from_iter(waiting.chain(others)))).await;
        assert_eq!(it.catch_up().await, 300);
        assert_eq!(it.results().await[..2], ["parked bus.unavailable", "new"]);
        let keys = it.program.texts("SELECT key FROM sender_log").await;
        assert!(keys.iter().all(|key| is_message_of_save(key)));
        assert!(!is_message_of_save("0199b3d0-7a2e-7b31-8c55-4d2f9e6a1b07"));
    }

    async fn a_late_commit_counts_unless_it_is_a_week_old_and_finished_rows_are_deleted(db) {
        let mut it = SaveFixture::new(&db, &db.outbox).await;
        it.save(&state("a", "First")).await;
        it.deliver_all().await;
        let kept = "SELECT count(*) FROM storybus_saves";
        for (days, state) in [(8, state("a", "Restored")), (6, state("a", "Late")), (9, kill("a", "Late"))] {
            it.save(&state).await;
            let back = days * DAY.as_millis();
            it.program.run(&format!("UPDATE storybus_saves SET created_at = created_at - {back} WHERE state = 'new'")).await;
            assert!(db.outbox.stats().await.expect("stats").oldest_pending_ms >= u64::try_from(back).ok());
            it.deliver_all().await;
        }
        assert_eq!(it.headlines().await, ["PLANNED First", "PLANNED Late", "KILLED Late"]);
        it.save(&state("b", "Waiting")).await;
        for (days, rows) in [(6, 5), (2, 1)] {
            db.advance(DAY * days);
            db.outbox.purge_saves().await.expect("purged");
            assert_eq!(it.program.int(kept).await, rows);
        }
    }
}

#[tokio::test]
async fn an_upgrade_lets_a_role_that_enqueues_save_too() {
    let db = Db::postgres().await;
    let role = format!("saving_{}", std::process::id());
    let outbox = as_role(&db, &role).await;
    let mut owner = db.caller().await;
    let earlier =
        format!("DROP TABLE storybus_saves, sender_stories; GRANT INSERT, SELECT ON sender_log TO {role}");
    owner.run(&earlier).await;
    assert_eq!(db.outbox.has_save_tables().await, Ok(false));
    assert!(db.outbox.stats().await.unwrap().saves.is_empty());
    assert_eq!(db.outbox.migrate().await, Ok(Migrated::Updated));
    let save = insert("a", state("a", "First"));
    owner.run(&format!("SET ROLE {role}; {save} RESET ROLE")).await;
    assert_eq!(outbox.has_save_tables().await, Ok(false), "it may not build them");
    assert_eq!(db.outbox.stats().await.unwrap().saves[0].count, 1);
    outbox.close().await;
    owner
        .run(&format!("DROP OWNED BY {role}; DROP ROLE {role}"))
        .await;
}

/// States from few values, so that members and entries come, change, go and return. Some are invalid.
fn any_state() -> impl Strategy<Value = Value> {
    let pick = |values: Value| prop::sample::select(values.as_array().cloned().unwrap_or_default());
    let list = |entries: Value| prop::collection::vec(pick(entries), 0..4).prop_map(Value::from);
    let lifecycle = |phase| json!({"phase": phase, "phase_entered_at": "2026-10-05T07:10:00Z"});
    let asset = |id, kind, status| json!({"asset_id": id, "asset_type": kind, "status": status});
    let gate = |id, status| json!({"gate_id": id, "gate_type": "LEGAL", "status": status});
    let tag = json!({"scheme": "newsroom", "value": "sport"});
    let assets = json!([
        asset("a", "STILL", "READY"),
        asset("a", "STILL", "INVALIDATED"),
        asset("b", "STILL", "READY"),
        asset("b", "STILL", "IN_PRODUCTION"),
        asset("c", "VIDEO", "READY"),
        asset("d", "VIDEO", "READY"),
    ]);
    let gates = json!([gate("1", "PENDING"), gate("1", "APPROVED"), gate("2", "PENDING")]);
    let story_type = prop_oneof![
        12 => pick(json!(["PLANNED", "ACTIVE", "ACTIVE"])),
        1 => pick(json!(["KILLED", "SPIKED", "ARCHIVED"])),
    ];
    let members = (
        story_type,
        pick(json!(["One", "Two"])),
        pick(json!([lifecycle("DEVELOPING"), lifecycle("PUBLISHED")])),
        prop::option::of(list(assets)),
        prop::option::of(list(gates)),
        pick(json!([null, null, [], [tag], [tag], [tag], [tag, tag]])),
        pick(
            json!([null, {}, {"com.example.a": {"x": 1}}, {"com.example.a": {"y": 0.1}, "com.example.b": 2}]),
        ),
    );
    members.prop_map(
        |(story_type, headline, lifecycle, assets, gates, tags, extensions)| {
            json!({"slug": "S", "story_type": story_type, "headline": headline, "lifecycle": lifecycle,
            "assets": assets, "editorial_gates": gates, "tags": tags, "extensions": extensions})
        },
    )
}

#[tokio::test]
async fn the_table_equals_save_while_no_other_system_writes() {
    let db = Db::sqlite().await;
    let mut it = SaveFixture::new(&db, &db.outbox).await;
    let library = StoryOutbox::new(
        Target::new("library").unwrap(),
        serde_json::from_str(SYSTEM).unwrap(),
    );
    library.create_table(it.program.conn()).await.unwrap();
    let mut runner = TestRunner::deterministic();
    let stories = std::env::var("STORYBUS_SEEDS").map_or(100, |it| it.parse().unwrap());
    it.program.begin().await;
    for story in 0..stories {
        let history = prop::collection::vec((any_state(), 1..3), 1..9)
            .new_tree(&mut runner)
            .unwrap();
        for (state, repeats) in history.current() {
            let state = with(state, "story_id", json!(story.to_string()));
            for _ in 0..repeats {
                let is_saved = library.save(it.program.conn(), &state).await.is_ok();
                // For an invalid takedown, the two differ on purpose.
                if is_saved || !["KILLED", "SPIKED"].contains(&state["story_type"].as_str().unwrap()) {
                    it.save(&state).await;
                }
            }
        }
    }
    it.program.run("COMMIT").await;
    it.deliver_all().await;
    let (mut built, mut saved) = (it.payloads("bus").await, it.payloads("library").await);
    for payloads in [&mut built, &mut saved] {
        payloads.sort_by_key(|it| it["story_id"].to_string());
    }
    assert!(saved.len() > stories, "most states are valid");
    for (built, saved) in built.iter().zip(&saved) {
        assert_eq!(built, saved);
    }
    assert_eq!(built.len(), saved.len());
}
