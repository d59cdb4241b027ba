//! No transaction writes more large messages than it can within its time limit, and all of them are reached.

use std::time::Duration;

use storybus_sender::outbox::MEMORY;

use crate::support::{Db, Partner, Recorder};

/// Seven messages of 8 MiB. The table `written` has a row for each one that a statement has updated or deleted.
async fn backlog(state: &str) -> Db {
    let db = Db::sqlite().await;
    // The time is the same within one statement, and differs between two that write 32 MiB.
    let note = "BEGIN INSERT INTO written VALUES (julianday('now')); END";
    let script = format!(
        "WITH RECURSIVE s(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM s WHERE n < 7)
         INSERT INTO sender_log (target, key, state, finished_at, payload) SELECT 'bus', n, '{state}', 0, zeroblob(8 << 20) FROM s;
         CREATE TABLE written (at REAL);
         CREATE TRIGGER updated AFTER UPDATE ON sender_log WHEN NEW.turn <> OLD.turn OR NEW.last_rule = 'sender.database_changed' {note};
         CREATE TRIGGER deleted AFTER DELETE ON sender_log {note};"
    );
    db.caller().await.run(&script).await;
    db
}

async fn rows_of_largest_statement(db: &Db) -> i64 {
    let select = "SELECT count(*) FROM written GROUP BY at ORDER BY 1 DESC";
    db.caller().await.int(select).await
}

#[tokio::test]
async fn a_purge_deletes_them_in_parts() {
    let db = backlog("delivered").await;
    assert_eq!(db.outbox.purge(MEMORY).await, Ok(7));
    assert_eq!(rows_of_largest_statement(&db).await, 4);
}

#[tokio::test]
async fn a_restore_puts_them_in_doubt_in_parts() {
    let db = backlog("pending").await;
    assert_eq!(db.outbox.mark_restored().await, Ok(7));
    assert_eq!(rows_of_largest_statement(&db).await, 4);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_relay_places_them_in_parts() {
    let db = backlog("pending").await;
    let (partner, recorder) = (Partner::new(), Recorder::new());
    let relay = db.relay(&partner, &recorder).until_empty();
    // `while_time_passes` needs the write lock, which these rows keep for too long on a busy machine.
    #[expect(clippy::disallowed_methods, reason = "real time drives the fake clock")]
    let time_passes = async {
        loop {
            tokio::time::sleep(Duration::from_millis(5)).await;
            db.clock.advance(Duration::from_millis(1));
        }
    };
    relay.run(time_passes).await.unwrap();
    let delivered = "SELECT count(*) FROM sender_log WHERE state = 'delivered'";
    assert_eq!(db.caller().await.int(delivered).await, 7);
    assert_eq!(rows_of_largest_statement(&db).await, 4);
}
