//! A relay on an outbox of an earlier release, which lacks tables that a relay needs.

use storybus_sender::outbox::{Outbox, OutboxError, State};
use storybus_sender::relay::{Fate, Sent};

use crate::rights::as_role;
use crate::support::{Db, Partner, Recorder, message, on_both};

const EARLIER: [&str; 3] = [
    "DROP TABLE sender_evidence; DROP TABLE sender_database",
    "DROP TABLE sender_buses; DROP TABLE sender_story_epochs",
    "DROP TABLE sender_identity",
];

/// Enqueues a message as the owner, and sends it through `outbox`.
async fn send(db: &Db, outbox: &Outbox, key: &str) -> Result<Vec<Sent>, OutboxError> {
    let id = db.enqueue(&message(key)).await;
    let relay = db.relay_on(outbox, &Partner::new(), &Recorder::new());
    db.while_time_passes(relay.send(&[id], std::future::pending()))
        .await
}

on_both! {
    async fn it_creates_them_if_its_role_may(db) {
        for (number, earlier) in EARLIER.into_iter().enumerate() {
            db.caller().await.run(earlier).await;
            let sent = send(&db, &db.outbox, &number.to_string()).await.expect("a send");
            assert_eq!(sent[0].fate, Fate::Delivered, "{earlier}");
            assert_eq!(db.outbox.missing_parts().await, Ok(Vec::new()), "{earlier}");
        }
    }
}

#[tokio::test]
async fn otherwise_it_sends_nothing_and_names_the_command() {
    let db = Db::postgres().await;
    let role = format!("incomplete_{}", std::process::id());
    let outbox = as_role(&db, &role).await;
    let mut owner = db.caller().await;
    let grant = format!("GRANT ALL ON ALL TABLES IN SCHEMA public TO {role}");
    owner
        .run(&format!("REVOKE CREATE ON SCHEMA public FROM PUBLIC; {grant}"))
        .await;
    let revoke = format!("REVOKE INSERT ON sender_buses FROM {role}");
    for (number, earlier) in EARLIER.into_iter().chain([&*revoke]).enumerate() {
        let key = number.to_string();
        owner.run(earlier).await;
        let error = send(&db, &outbox, &key).await.unwrap_err();
        assert!(
            matches!(error, OutboxError::Incomplete { .. }),
            "{earlier}: {error}"
        );
        assert!(error.to_string().contains("storybus outbox migrate"), "{error}");
        assert_eq!(db.show(&key).await.attempts, 0);
        db.outbox.migrate().await.unwrap();
        owner.run(&grant).await;
        send(&db, &outbox, &key).await.unwrap();
        assert_eq!(db.state(&key).await, State::Delivered);
    }
    // A relay does not need what only orders new rows.
    owner.run("DROP TRIGGER sender_log_correlate ON sender_log").await;
    assert_eq!(send(&db, &outbox, "last").await.unwrap()[0].fate, Fate::Delivered);
    outbox.close().await;
    owner
        .run(&format!("DROP OWNED BY {role}; DROP ROLE {role}"))
        .await;
}
