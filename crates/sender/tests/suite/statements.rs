//! Statements that share a round trip get the same values, and give the same results, as those that go alone.

use storybus_sender::outbox::extension::{Arg, Session, Sql};
use storybus_sender::outbox::{EnqueueError, Enqueued};

use crate::support::{Db, key, message, on_both, target};

const TEXTS: [&str; 9] = [
    "",
    "O'Brien",
    r"back\slash\",
    r"\'; SELECT 1; --",
    "$1 $2 $$ $a$",
    "\"quoted\" /* open",
    "two\nlines\r\n",
    r"\u0041 \x41 \101",
    "Grüße 👋",
];

async fn values_come_back_unchanged(db: &Db) {
    let select = Sql::new("SELECT $1, $2, $3, '$1' AS \"$2\"");
    let mut session = Session::open(&db.outbox).await.expect("a session");
    let numbers = [i64::MIN, -1, 0, i64::MAX].into_iter().cycle();
    let values = Vec::from_iter(TEXTS.into_iter().zip(numbers));
    let args = values
        .iter()
        .map(|(text, number)| [Arg::Text(text), Arg::Int(*number), Arg::Bytes(text.as_bytes())]);
    let args = Vec::from_iter(args);
    let statements = Vec::from_iter(args.iter().map(|args| (&select, &args[..])));
    let replies = session.conn().batch(&statements).await.expect("replies");
    assert_eq!(replies.len(), values.len());
    for (reply, (text, number)) in replies.iter().zip(values) {
        let row = &reply.rows[0];
        assert_eq!(row.text(0).expect("a text"), text);
        assert_eq!(row.int(1).expect("a number"), number);
        assert_eq!(row.bytes(2).expect("bytes"), text.as_bytes());
        assert_eq!(row.text(3).expect("a text"), "$1");
    }
}

on_both! {
    async fn text_stays_text(db) {
        values_come_back_unchanged(&db).await;
    }

    async fn a_statement_with_a_comment_or_a_dollar_quote_is_refused(db) {
        let mut session = Session::open(&db.outbox).await.expect("a session");
        for (text, refusal) in [
            ("SELECT $1 -- it's $1", Some("a comment")),
            ("SELECT $1 /* $1 */", Some("a comment")),
            ("SELECT $1, $$ $1 $$", Some("a dollar quote")),
            ("SELECT $1, $tag$ $1 $tag$", Some("a dollar quote")),
            (r"SELECT $1, E'\' $1'", Some("an E")),
            (r#"SELECT $1 AS a$b, 'it''s -- /* $$' AS "-- $$", 1 - -1 WHERE 'a' LIKE'a'"#, None),
        ] {
            let result = session.conn().rows(&Sql::new(text), &[Arg::Text("a")]).await;
            if let Some(what) = refusal {
                let error = result.err().expect(text);
                assert!(error.to_string().contains(what), "{error}");
            } else {
                assert_eq!(result.expect(text)[0].text(0).expect("a text"), "a");
            }
        }
    }

    async fn a_batch_of_any_size_keeps_its_order_and_its_bytes(db) {
        let mut messages = Vec::from_iter((0..600).map(|n| message(&format!("m{n}"))));
        for (index, size) in [(3, 0), (4, 700_000), (5, 700_000), (300, 2_000_000)] {
            messages[index].body = (0..=u8::MAX).cycle().take(size).collect();
        }
        messages.push(messages[7].clone());
        let enqueued = db.outbox.enqueue_together(&messages).await.expect("enqueued");
        assert!(enqueued[..600].is_sorted_by(|a, b| a.id() < b.id()));
        assert!(matches!(enqueued[600], Enqueued::Known { id, .. } if id == enqueued[7].id()));
        for index in [0, 3, 4, 5, 6, 255, 256, 300, 599] {
            let stored = db.outbox.payload(&target(), &messages[index].key).await.expect("a payload");
            assert!(stored == messages[index].body, "{index}");
        }
    }

    async fn a_row_that_the_database_refuses_is_named_and_nothing_is_enqueued(db) {
        db.caller().await.run(match db.is_postgres() {
            true => "ALTER TABLE sender_log ADD CHECK (key <> 'bad')",
            false => "CREATE TRIGGER forbid BEFORE INSERT ON sender_log WHEN NEW.key = 'bad' BEGIN SELECT RAISE(ABORT, 'no'); END",
        }).await;
        let refusal = db.outbox.enqueue_together(&["a", "b", "bad", "c"].map(message)).await;
        assert!(matches!(refusal, Err((2, EnqueueError::Outbox(_)))), "{refusal:?}");
        db.enqueue(&message("c")).await;
        let found = db.outbox.show_all(&target(), &[&key("a"), &key("bad"), &key("c")]).await.expect("looked up");
        assert_eq!(Vec::from_iter(found.keys()), ["c"]);
    }
}

#[tokio::test]
async fn the_settings_of_an_old_application_change_no_value() {
    let db = Db::postgres().await;
    let settings = "DO $$ BEGIN
        EXECUTE format('ALTER DATABASE %I SET standard_conforming_strings = off', current_database());
        EXECUTE format('ALTER DATABASE %I SET bytea_output = escape', current_database());
    END $$";
    db.caller().await.run(settings).await;
    values_come_back_unchanged(&db).await;
}
