//! The journal of an outbox's file is its owner's choice, and our own commits are synced.

use storybus_sender::outbox::extension::{Session, Sql};
use storybus_sender::outbox::{Filter, Migrated, Outbox, State};

use crate::relay::Running;
use crate::support::{Caller, Db, Partner, Recorder, message, on_both};

async fn mode(caller: &mut Caller) -> String {
    caller.texts("PRAGMA journal_mode").await.remove(0)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_migration_that_makes_the_table_sets_write_ahead_logging_and_nothing_else_does() {
    let db = Db::sqlite().await;
    let mut caller = db.caller().await;
    assert_eq!(mode(&mut caller).await, "wal");
    db.outbox.close().await;
    caller.run("PRAGMA journal_mode = DELETE").await;
    assert_eq!(mode(&mut caller).await, "delete");

    // A reader of the program's own, for as long as it likes.
    caller.run("BEGIN").await;
    assert_eq!(caller.int("SELECT count(*) FROM sender_log").await, 0);
    let outbox = Outbox::open(&db.address).expect("an address");
    assert_eq!(outbox.migrate().await, Ok(Migrated::UpToDate));
    assert_eq!(outbox.probe().await, Ok(()));
    assert_eq!(outbox.list(&Filter::default(), 10).await, Ok(Vec::new()));
    caller.run("ROLLBACK").await;

    outbox.enqueue(&message("a")).await.expect("enqueued");
    let (partner, recorder) = (Partner::new(), Recorder::new());
    let relay = Running::start(db.relay_on(&outbox, &partner, &recorder));
    recorder.ended(1).await;
    relay.stop().await;
    outbox.close().await;
    assert_eq!(db.state("a").await, State::Delivered);
    assert_eq!(mode(&mut caller).await, "delete");
}

#[tokio::test]
async fn a_commit_asks_macos_to_flush_the_drive() {
    let db = Db::sqlite().await;
    let mut session = Session::open(&db.outbox).await.expect("connected");
    let rows = session.conn().rows(&Sql::new("PRAGMA fullfsync"), &[]).await;
    assert_eq!(rows.expect("a row")[0].int(0).expect("a number"), 1);
}

/// Triggers that note how the connection which writes a message syncs its commits.
const NOTE_SYNC_ON_SQLITE: &str = "
    CREATE TABLE syncs (mode TEXT);
    CREATE TRIGGER on_insert AFTER INSERT ON sender_log
        BEGIN INSERT INTO syncs SELECT 'insert ' || synchronous FROM pragma_synchronous; END;
    CREATE TRIGGER on_update AFTER UPDATE ON sender_log
        BEGIN INSERT INTO syncs SELECT 'update ' || synchronous FROM pragma_synchronous; END";
/// An application may turn the sync off for its database. A lost claim would repeat a message.
const NOTE_SYNC_ON_POSTGRES: &str = "
    CREATE TABLE syncs (mode TEXT);
    CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql
        AS $$ BEGIN INSERT INTO syncs VALUES (current_setting('synchronous_commit')); RETURN NULL; END $$;
    CREATE TRIGGER on_update AFTER UPDATE ON sender_log FOR EACH ROW EXECUTE FUNCTION note();
    DO $$ BEGIN EXECUTE format('ALTER DATABASE %I SET synchronous_commit = off', current_database()); END $$";

on_both! {
    async fn a_claim_and_its_result_are_synced(db) {
        // 2 is FULL. With NORMAL, a power cut can undo a commit in the write-ahead log.
        let (triggers, expected) = match db.is_postgres() {
            true => (NOTE_SYNC_ON_POSTGRES, &["on"][..]),
            false => (NOTE_SYNC_ON_SQLITE, &["insert 2", "update 2"][..]),
        };
        let mut caller = db.caller().await;
        caller.run(triggers).await;
        db.enqueue(&message("a")).await;
        let (partner, recorder) = (Partner::new(), Recorder::new());
        let relay = Running::start(db.relay(&partner, &recorder));
        recorder.ended(1).await;
        relay.stop().await;
        assert_eq!(caller.texts("SELECT DISTINCT mode FROM syncs ORDER BY mode").await, expected);
    }
}
