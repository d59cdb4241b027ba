//! A migration that waits for a table does not make the application wait.

use storybus_sender::outbox::Migrated;

use crate::support::Db;

const WAITING: &str = "SELECT count(*) FROM pg_locks WHERE NOT granted AND relation = 'sender_log'::regclass
    AND database = (SELECT oid FROM pg_database WHERE datname = current_database())";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_insert_passes_a_migration_that_waits_behind_a_long_reader() {
    let db = Db::postgres().await;
    let mut application = db.caller().await;
    application
        .run("DROP TRIGGER sender_log_truncate ON sender_log")
        .await;
    let mut reader = db.caller().await;
    reader.run("BEGIN; SELECT count(*) FROM sender_log").await;
    let insert = async {
        while application.int(WAITING).await == 0 {}
        // It fails if the migration keeps its place in the queue of the lock.
        application.run("SET lock_timeout = '15s'").await;
        application
            .run("INSERT INTO sender_log (target, key, payload) VALUES ('bus', 'a', 'x')")
            .await;
        reader.run("COMMIT").await;
    };
    let (migrated, ()) = tokio::join!(db.outbox.migrate(), insert);
    assert_eq!(migrated, Ok(Migrated::Updated));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_transaction_that_reads_and_then_inserts_does_not_deadlock_with_a_migration() {
    let db = Db::postgres().await;
    let mut application = db.caller().await;
    let earlier = [
        "DROP TABLE sender_evidence",
        "DROP TRIGGER sender_log_correlate ON sender_log; ALTER TABLE sender_log DROP traceparent",
    ];
    for (key, earlier) in earlier.into_iter().enumerate() {
        application.run(earlier).await;
        application.run("BEGIN; SELECT count(*) FROM sender_log").await;
        let insert =
            format!("INSERT INTO sender_log (target, key, payload) VALUES ('bus', '{key}', 'x'); COMMIT");
        let save = async {
            while application.int(WAITING).await == 0 {}
            application.run(&insert).await;
        };
        let (migrated, ()) = tokio::join!(db.outbox.migrate(), save);
        assert_eq!(migrated, Ok(Migrated::Updated));
    }
}
