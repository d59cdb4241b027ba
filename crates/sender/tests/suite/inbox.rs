//! Each message has one effect, or none that is acknowledged.

use std::time::Duration;

use serde_json::json;
use sqlx::Connection as _;
use storybus_sender::Inbox;
use storybus_sender::inbox::InboxOutcome::{Duplicate, Handled, Outdated};

use crate::support::{Caller, Db, on_both};

fn snapshot(number: u8) -> String {
    let (id, payload) = (
        format!("0199a1c4-7a2e-7b31-8c55-{number:012}"),
        json!({"story_id": "s'1", "sequence_number": f64::from(number)}),
    );
    json!({"message_id": id, "message_type": "story.context", "payload": payload}).to_string()
}

/// Runs the body with a connection of its own type, in a task as a server would.
macro_rules! connected {
    ($db:ident, |$conn:ident| $body:expr) => {
        match $db.caller().await {
            Caller::Sqlite(mut $conn) => tokio::spawn(async move { $body }),
            Caller::Postgres(mut $conn) => tokio::spawn(async move { $body }),
        }
    };
}

macro_rules! handle {
    ($conn:ident, $envelope:expr, $sql:expr) => {
        Inbox::new("default")
            .handle(&mut $conn, &$envelope, async |tx| {
                sqlx::query($sql).persistent(false).execute(tx).await
            })
            .await
    };
}

const EFFECT: &str = "INSERT INTO effects VALUES (1)";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_role_that_cannot_create_uses_the_tables_of_a_migration() {
    let db = Db::postgres().await;
    let mut caller = db.caller().await;
    caller
        .run(include_str!("../../../../docs/examples/sql/inbox.sql"))
        .await;
    caller.run("REVOKE CREATE ON SCHEMA public FROM PUBLIC").await;
    caller.run("SET ROLE pg_read_all_data").await;
    let Caller::Postgres(mut conn) = caller else {
        unreachable!()
    };
    Inbox::new("default")
        .create_table(&mut conn)
        .await
        .expect("tables that exist");
    sqlx::query("RESET ROLE")
        .execute(&mut conn)
        .await
        .expect("the owner");
    assert_eq!(handle!(conn, snapshot(1), "SELECT 1").ok(), Some(Handled));
}

on_both! {
    async fn a_story_id_of_more_than_256_bytes_has_the_key_that_all_libraries_give_it(db) {
        connected!(db, |conn| {
            Inbox::new("default").create_table(&mut conn).await.expect("tables");
            for (number, end) in [(1, ""), (2, "a")] {
                let envelope = snapshot(number).replace("s'1", &("é".repeat(128) + end));
                assert_eq!(handle!(conn, envelope, "SELECT 1").ok(), Some(Handled));
            }
        }).await.expect("no panic");
        let known = "SELECT count(*) FROM storybus_inbox_stories WHERE story_id LIKE '%é'
            OR story_id = 'sha256:4d00e4d5112aba1cfe05d460e57b96e1a48745ad95395647b765563459240295'";
        assert_eq!(db.caller().await.int(known).await, 2);
    }

    async fn duplicates_and_older_snapshots_have_no_effect_until_a_reset(db) {
        db.caller().await.run("CREATE TABLE effects (n INTEGER)").await;
        connected!(db, |conn| {
            let inbox = Inbox::new("default");
            inbox.create_table(&mut conn).await.expect("tables");
            let shouted = snapshot(2).replace("a1c4", "A1C4");
            for (envelope, outcome) in [(snapshot(2), Handled), (shouted, Duplicate), (snapshot(1), Outdated)] {
                assert_eq!(handle!(conn, envelope, EFFECT).ok(), Some(outcome));
            }
            inbox.reset_story(&mut conn, "s'1").await.expect("a reset");
            assert_eq!(handle!(conn, snapshot(1), EFFECT).ok(), Some(Handled));
            let age = "UPDATE storybus_inbox SET recorded_at = recorded_at - 60000 * CASE WHEN message_id LIKE '%1' THEN 61 ELSE 55 END";
            assert_eq!(handle!(conn, snapshot(3), age).ok(), Some(Handled));
            assert_eq!(Inbox::new("other").purge(&mut conn, Duration::ZERO).await.ok(), Some(0));
            assert_eq!(inbox.purge(&mut conn, Duration::from_secs(3600)).await.ok(), Some(1));
        }).await.expect("no panic");
        assert_eq!(db.caller().await.int("SELECT count(*) FROM effects").await, 2);
    }

    async fn a_reset_is_followed_and_what_came_before_it_stays_outdated(db) {
        connected!(db, |conn| {
            let (inbox, other) = (Inbox::new("default"), Inbox::new("other"));
            inbox.create_table(&mut conn).await.expect("tables");
            let (first, second) = (Some(1_790_000_000_000), Some(1_790_000_000_001));
            for (inbox, number, epoch, outcome) in [
                (&inbox, 200, None, Handled),
                (&inbox, 3, first, Handled),
                (&inbox, 2, first, Outdated),
                (&inbox, 201, None, Outdated),
                (&other, 201, None, Handled),
                (&inbox, 4, first, Handled),
                (&inbox, 1, second, Handled),
                (&inbox, 5, first, Outdated),
            ] {
                let envelope = snapshot(number);
                let handled = inbox.handle_in_epoch(&mut conn, &envelope, epoch, async |_| Ok::<_, sqlx::Error>(()));
                assert_eq!(handled.await.ok(), Some(outcome), "{number}");
            }
            inbox.reset_story(&mut conn, "s'1").await.expect("a reset");
            assert_eq!(handle!(conn, snapshot(6), "SELECT 1").ok(), Some(Handled));
        }).await.expect("no panic");
    }

    async fn what_is_not_committed_is_an_error_and_its_retry_no_duplicate(db) {
        db.caller().await.run("CREATE TABLE effects (n INTEGER)").await;
        let is_postgres = db.is_postgres();
        connected!(db, |conn| {
            let (inbox, envelope) = (Inbox::new("default"), snapshot(1));
            inbox.create_table(&mut conn).await.expect("tables");
            assert!(handle!(conn, envelope, "SELECT * FROM missing").is_err());
            if is_postgres {
                let careless = inbox.handle(&mut conn, &envelope, async |tx| {
                    Ok::<_, sqlx::Error>(sqlx::query("SELECT 1 / 0").persistent(false).execute(tx).await.is_ok())
                });
                assert!(careless.await.is_err());
            }
            let mut open = conn.begin().await.expect("a transaction");
            let nested = inbox.handle(&mut *open, &envelope, async |_| Ok::<_, sqlx::Error>(())).await;
            assert!(nested.expect_err("a refusal").to_string().contains("a transaction is open"));
            drop(open);
            let (began, cancel) = tokio::sync::oneshot::channel();
            tokio::select! {
                _ = cancel => {}
                ended = inbox.handle(&mut conn, &envelope, async move |_| {
                    began.send(()).expect("a receiver");
                    std::future::pending::<Result<(), sqlx::Error>>().await
                }) => unreachable!("{ended:?}"),
            }
            assert_eq!(handle!(conn, envelope, EFFECT).ok(), Some(Handled));
        }).await.expect("no panic");
        assert_eq!(db.caller().await.int("SELECT count(*) FROM effects").await, 1);
    }
}

/// The pool is the program's own. This is the setting that docs/rust.md gives it.
#[tokio::test]
async fn a_pool_that_checks_its_connections_leaves_a_former_primary() {
    let db = Db::postgres().await;
    let pool = sqlx::postgres::PgPoolOptions::new().before_acquire(|conn, _| {
        let is_writable = "SELECT current_setting('transaction_read_only') = 'off'";
        Box::pin(sqlx::query_scalar(is_writable).persistent(false).fetch_one(conn))
    });
    let pool = pool.max_connections(1).connect(&db.url).await.expect("a pool");
    let mut conn = pool.acquire().await.expect("a connection");
    Inbox::new("default")
        .create_table(&mut *conn)
        .await
        .expect("the tables");
    let demote = sqlx::raw_sql("SET default_transaction_read_only = on");
    demote.execute(&mut *conn).await.expect("read-only");
    drop(conn);

    let mut conn = pool.acquire().await.expect("a connection");
    let handler = async |_: &mut sqlx::PgConnection| Ok::<_, sqlx::Error>(());
    let outcome = Inbox::new("default")
        .handle(&mut *conn, &snapshot(1), handler)
        .await;
    assert_eq!(outcome.expect("stored"), Handled);
}
