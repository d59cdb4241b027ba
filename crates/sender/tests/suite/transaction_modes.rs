//! The inbox, the outbox and a save in each transaction mode of sqlx. A second connection counts what is
//! committed.

use serde_json::{Value, json};
use sqlx::Connection as _;
use storybus_sender::inbox::InboxOutcome::{Duplicate, Handled};
use storybus_sender::outbox::Conn;
use storybus_sender::{Inbox, StoryOutbox, enqueue};

use crate::support::{Caller, Db, message, on_both, target};

const EVENT: &str = r#"{"message_id": "0199a1c4-7a2e-7b31-8c55-000000000001", "message_type": "acme.note"}"#;
const SQLITE_MODES: [&str; 3] = ["BEGIN", "BEGIN IMMEDIATE", "BEGIN EXCLUSIVE"];
const POSTGRES_MODES: [&str; 3] = [
    "BEGIN",
    "BEGIN ISOLATION LEVEL REPEATABLE READ",
    "BEGIN ISOLATION LEVEL SERIALIZABLE",
];

fn stories() -> StoryOutbox {
    StoryOutbox::new(target(), json!({"system_id": "demo-ncs", "system_type": "ncs"}))
}

async fn enqueue_and_save(mut conn: Conn<'_>, name: &str) {
    let mut cases: Value = serde_json::from_str(include_str!("../cases/stories.json")).expect("JSON");
    cases["state"]["story_id"] = json!(name);
    enqueue(conn.reborrow(), &message(name)).await.expect("enqueued");
    stories().save(conn, &cases["state"]).await.expect("saved");
}

/// The number of ids in the inbox, of messages in the outbox, and of saves.
async fn committed(db: &Db) -> Vec<i64> {
    let mut other = db.caller().await;
    let mut counts = Vec::new();
    for table in [
        "storybus_inbox",
        "sender_log",
        "storybus_stories WHERE sequence_number > 0",
    ] {
        counts.push(other.int(&format!("SELECT count(*) FROM {table}")).await);
    }
    counts
}

macro_rules! check_modes {
    ($db:ident, $conn:ident, $modes:expr) => {{
        let inbox = Inbox::new("default");
        inbox.create_table(&mut $conn).await.expect("the inbox's tables");
        stories()
            .create_table(&mut $conn)
            .await
            .expect("the stories' table");
        for (name, outcome, counts) in [
            ("fails", None, [0, 0, 0]),
            ("retry", Some(Handled), [1, 2, 1]),
            ("again", Some(Duplicate), [1, 2, 1]),
        ] {
            let handled = inbox.handle(&mut $conn, EVENT, async |tx| {
                enqueue_and_save(tx.into(), name).await;
                (name != "fails").then_some(()).ok_or(sqlx::Error::RowNotFound)
            });
            assert_eq!(handled.await.ok(), outcome, "{name}");
            assert_eq!(committed(&$db).await, counts, "{name}");
        }
        for (saves, mode) in (2..).zip($modes) {
            let mut undone = $conn.begin_with(mode).await.expect("a transaction");
            enqueue_and_save((&mut *undone).into(), "rolled-back").await;
            undone.rollback().await.expect("a rollback");

            let mut outer = $conn.begin_with(mode).await.expect("a transaction");
            let refused = inbox.handle(&mut *outer, EVENT, async |_| Ok::<_, sqlx::Error>(()));
            assert!(refused.await.is_err(), "{mode}");
            enqueue_and_save((&mut *outer).into(), &format!("kept-{saves}")).await;
            let mut inner = outer.begin().await.expect("a savepoint");
            enqueue_and_save((&mut *inner).into(), "rolled-back").await;
            inner.rollback().await.expect("a rollback");
            outer.commit().await.expect("a commit");
            assert_eq!(committed(&$db).await, [1, 2 * saves, saves], "{mode}");
        }
    }};
}

on_both! {
    async fn each_call_has_one_effect_or_is_refused(db) {
        match db.caller().await {
            Caller::Sqlite(mut conn) => check_modes!(db, conn, SQLITE_MODES),
            Caller::Postgres(mut conn) => check_modes!(db, conn, POSTGRES_MODES),
        }
    }
}
