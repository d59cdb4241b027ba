//! What a purge does with the tables of saved stories, wherever they are.

use std::time::Duration;

use serde_json::json;
use storybus_sender::StoryOutbox;
use storybus_sender::outbox::{Database, Outbox, PurgeReport, State, schema};

use crate::rights::as_role;
use crate::support::{Caller, Db, on_both, target};

fn stories() -> StoryOutbox {
    StoryOutbox::new(target(), json!({"system_id": "demo-ncs", "system_type": "ncs"}))
}

/// A program with three pending saves, whose table is in the first schema of its search path.
async fn program(db: &Db, search_path: &str) -> Caller {
    let mut caller = db.caller().await;
    caller.run(&format!("SET search_path = {search_path}")).await;
    stories().create_table(caller.conn()).await.expect("created");
    caller.begin().await;
    for (slug, story_type) in [("A", "PLANNED"), ("B", "PLANNED"), ("B", "KILLED")] {
        let state =
            json!({"story_id": "ferry", "slug": slug, "headline": "Strike", "story_type": story_type});
        stories().save(caller.conn(), &state).await.expect("saved");
    }
    caller.run("COMMIT").await;
    caller
}

async fn refuse_the_kill(caller: &mut Caller) {
    let settle = "UPDATE sender_log SET turn = NULL, finished_at = 1, state =
        CASE WHEN id = (SELECT max(id) FROM sender_log) THEN 'refused' ELSE 'delivered' END";
    caller.run(settle).await;
}

async fn purge(outbox: &Outbox) -> PurgeReport {
    outbox.purge_with_warnings(Duration::ZERO).await.expect("purged")
}

async fn state(caller: &mut Caller) -> State {
    let status = stories().status(caller.conn(), "ferry").await;
    status.expect("read").expect("known").state
}

async fn snapshots(caller: &mut Caller) -> i64 {
    caller.int("SELECT count(snapshot) FROM storybus_stories").await
}

#[tokio::test]
async fn a_refusal_in_another_schema_outlives_the_purge_of_any_role() {
    let db = Db::postgres().await;
    let role = format!("purger_{}", std::process::id());
    let outbox = as_role(&db, &role).await;
    let table = r#""Plan ning".storybus_stories"#;
    db.caller().await.run(r#"CREATE SCHEMA "Plan ning""#).await;
    let mut caller = program(&db, r#""Plan ning", public"#).await;
    refuse_the_kill(&mut caller).await;
    let hide = format!("ALTER TABLE {table} ENABLE ROW LEVEL SECURITY");
    for (change, messages, warning, kept) in [
        (
            format!("GRANT ALL ON ALL TABLES IN SCHEMA public TO {role}"),
            2,
            Some("refused messages"),
            3,
        ),
        (
            format!(r#"GRANT USAGE ON SCHEMA "Plan ning" TO {role}"#),
            0,
            Some("refused messages"),
            3,
        ),
        (
            format!("GRANT SELECT, UPDATE ON {table} TO {role}; {hide}"),
            0,
            Some("refused messages"),
            3,
        ),
        (hide.replace("ENABLE", "DISABLE"), 1, Some("old snapshots"), 3),
        (format!("GRANT DELETE ON {table} TO {role}"), 0, None, 2),
    ] {
        caller.run(&change).await;
        let purged = purge(&outbox).await;
        let subjects = Vec::from_iter(
            purged
                .warnings
                .iter()
                .filter_map(|it| it.split(" are kept").next()),
        );
        assert_eq!(
            (purged.messages, subjects),
            (messages, Vec::from_iter(warning)),
            "{change}"
        );
        assert_eq!(state(&mut caller).await, State::Refused, "{change}");
        assert_eq!(snapshots(&mut caller).await, kept, "{change}");
    }
    outbox.close().await;
    caller
        .run(&format!("DROP OWNED BY {role}; DROP ROLE {role}"))
        .await;
}

#[tokio::test]
async fn a_purge_leaves_the_stories_of_another_outbox_alone() {
    let db = Db::postgres().await;
    let mut owner = db.caller().await;
    owner
        .run("CREATE SCHEMA other; CREATE SCHEMA apart; SET search_path = other")
        .await;
    owner.run(&schema(Database::Postgres)).await;
    let mut neighbours = [program(&db, "other").await, program(&db, "apart, other").await];
    let mut own = program(&db, "public").await;
    refuse_the_kill(&mut own).await;
    let purged = purge(&db.outbox).await;
    assert_eq!((purged.messages, purged.warnings), (3, Vec::new()));
    assert_eq!(
        (state(&mut own).await, snapshots(&mut own).await),
        (State::Refused, 2)
    );
    for caller in &mut neighbours {
        assert_eq!(snapshots(caller).await, 3);
    }
}

#[tokio::test]
async fn a_purge_does_not_wait_for_a_save() {
    let db = Db::postgres().await;
    let mut caller = program(&db, "public").await;
    refuse_the_kill(&mut caller).await;
    caller
        .run("BEGIN; DELETE FROM storybus_stories WHERE sequence_number = 1")
        .await;
    let purged = tokio::time::timeout(crate::support::SOON, purge(&db.outbox)).await;
    assert_eq!(purged.expect("it has not waited").messages, 3);
}

on_both! {
    async fn a_purge_reaches_every_story_and_keeps_what_a_pending_save_may_need(db) {
        let mut caller = db.caller().await;
        stories().create_table(caller.conn()).await.expect("created");
        caller.run(
            "INSERT INTO storybus_stories (target, story_id, sequence_number, message_id, snapshot)
             WITH RECURSIVE numbers(n) AS (SELECT 0 UNION ALL SELECT n + 1 FROM numbers WHERE n < 2999)
             SELECT 'bus', CAST(n / 3 AS TEXT), n % 3, CAST(n AS TEXT), '{}' FROM numbers;
             INSERT INTO sender_log (target, key, payload) VALUES ('bus', '2', 'x')",
        ).await;
        purge(&db.outbox).await;
        assert_eq!(snapshots(&mut caller).await, 1001);
        let kept = "SELECT message_id FROM storybus_stories WHERE story_id = '0' ORDER BY 1";
        assert_eq!(caller.texts(kept).await, ["1", "2"]);
    }
}
