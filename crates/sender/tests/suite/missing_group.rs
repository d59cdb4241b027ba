//! A row for the bus that was inserted without its order group.

use crate::support::{Db, on_both};

const STORY: &str = "0199A1C4-7A2E-7B31-8C55-4D2F9E6A1B08";

/// The group that the row has afterwards.
async fn insert(db: &Db, target: &str, group: &str, payload: &[u8]) -> String {
    let hex = String::from_iter(payload.iter().map(|byte| format!("{byte:02x}")));
    let bytes = match db.is_postgres() {
        true => format!("decode('{hex}', 'hex')"),
        false => format!("x'{hex}'"),
    };
    let mut caller = db.caller().await;
    let row = format!("'{target}', 'k', {group}, {bytes}");
    let insert = format!(
        "DELETE FROM sender_log; INSERT INTO sender_log (target, key, order_group, payload) VALUES ({row})"
    );
    caller.run(&insert).await;
    assert!(
        caller
            .try_run("UPDATE sender_log SET order_group = 'other'")
            .await
            .is_err()
    );
    caller
        .texts("SELECT COALESCE(order_group, 'none') FROM sender_log")
        .await
        .remove(0)
}

fn envelope() -> Vec<u8> {
    let payload =
        r#"{"correlation_id": "0199a1c4-7a2e-7b31-8c55-000000000000", "text": "\u0000 \\u \ud83d\ude00"}"#;
    format!(r#"{{"payload": {payload}, "correlation_id" : "{STORY}"}}"#).into_bytes()
}

on_both! {
    async fn it_gets_the_correlation_id_of_its_envelope(db) {
        assert_eq!(insert(&db, "bus", "NULL", &envelope()).await, STORY.to_lowercase());
    }

    async fn other_rows_stay_as_they_were_inserted(db) {
        assert_eq!(insert(&db, "bus", "'own'", &envelope()).await, "own");
        assert_eq!(insert(&db, "acme", "NULL", &envelope()).await, "none");
        for payload in [&b"\xff\0"[..], b"{", b"[1]", b"", br#"{"correlation_id": "a b"}"#, br#"{"correlation_id": 7}"#] {
            assert_eq!(insert(&db, "bus", "NULL", payload).await, "none");
        }
    }

    async fn a_migration_gives_an_earlier_outbox_that_rule(db) {
        let table = if db.is_postgres() { " ON sender_log" } else { "" };
        db.caller().await.run(&format!("DROP TRIGGER sender_log_correlate{table}")).await;
        assert_eq!(insert(&db, "bus", "NULL", &envelope()).await, "none");
        db.outbox.migrate().await.expect("a migration");
        assert_eq!(insert(&db, "bus", "NULL", &envelope()).await, STORY.to_lowercase());
    }
}
