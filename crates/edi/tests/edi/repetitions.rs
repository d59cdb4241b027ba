//! Interchanges that reach the receiver again under another id.

use sqlx::Connection as _;
use storybus_edi::receiver::{self, Recognition};
use storybus_sender::{Key, Message};

use crate::fixture::Fixture;
use crate::support::{Database, INVOICE, Request, X12_INVOICE, acme, on_both};

const AS4: (&str, &str) = ("as4", "service = 'urn:example:billing'\naction = 'invoice'");

/// Sends any text under a new id, and returns it as the receiver has opened it.
async fn opened(fixture: &Fixture, key: &str, text: &str) -> (receiver::Incoming, Request) {
    let message = Message {
        target: acme(),
        key: Key::new(key).unwrap(),
        group: None,
        body: text.into(),
        content_type: None,
    };
    fixture.database.outbox.enqueue(&message).await.unwrap();
    let request = Request::accept(&fixture.socket).await;
    (
        fixture
            .receiver
            .open(&request.headers, request.body.clone())
            .await
            .unwrap(),
        request,
    )
}

fn word(arrival: Recognition) -> String {
    match arrival {
        Recognition::New => "new".to_owned(),
        Recognition::Repeated { location } => format!("as {location}"),
        Recognition::Held { .. } => "held".to_owned(),
        Recognition::Conflict => "conflict".to_owned(),
    }
}

macro_rules! recognises {
    ($test:ident, $table:expr) => {
        on_both!($test, |database, Connection| {
            let mut conn = Connection::connect(&database.url).await.unwrap();
            sqlx::raw_sql(receiver::SCHEMA)
                .execute(&mut conn)
                .await
                .unwrap();
            let fixture = Fixture::without_checks(database, $table, "").await;
            let (other, invalid) = (
                INVOICE.replace("4711", "4712"),
                INVOICE.replace("UNT+6", "UNT+5"),
            );
            let mut open = Vec::new();
            for (key, text, expected) in [
                ("first", INVOICE, "new"),
                ("again", INVOICE, "as first"),
                (
                    "rewrapped",
                    &INVOICE.replace('\n', "").replace("Thank", "Th\r\nank"),
                    "as first",
                ),
                ("changed", &INVOICE.replace("119", "991"), "held"),
                (
                    "changed-again",
                    &INVOICE.replace("119", "991"),
                    "as changed",
                ),
                ("other-sender", &INVOICE.replace("HUB", "SHOP"), "new"),
                ("x12", X12_INVOICE, "new"),
                ("both", &[X12_INVOICE, INVOICE].concat(), "as first"),
                ("in-part", &[INVOICE, &other].concat(), "held"),
                ("twice", &INVOICE.replace("4711", "4713").repeat(2), "held"),
                ("invalid", &invalid, "new"),
                ("invalid-again", &invalid, "as invalid"),
                ("xml", "<Ping/>", "new"),
                ("xml-again", "<Ping/>", "held"),
            ] {
                let (message, request) = opened(&fixture, key, text).await;
                let mut transaction = conn.begin().await.unwrap();
                let (arrival, reply) = message.recognise(&mut *transaction, key).await.unwrap();
                transaction.commit().await.unwrap();
                assert_eq!(word(arrival), expected, "{key}");
                // The receipt is about this id, and not the first one's.
                assert!(String::from_utf8_lossy(reply.response().body()).contains(message.wire_id()));
                open.push(request);
            }
        });
    };
}
recognises!(as2_is_recognised_by_its_content, ("as2", ""));
recognises!(as4_is_recognised_by_its_content, AS4);

on_both!(
    what_an_earlier_release_has_received_is_recognised,
    |database, Connection| {
        let mut conn = Connection::connect(&database.url).await.unwrap();
        sqlx::raw_sql(receiver::SCHEMA).execute(&mut conn).await.unwrap();
        let fixture = Fixture::without_checks(database, ("as2", ""), "").await;
        let (first, _request) = opened(&fixture, "first", INVOICE).await;
        first.recognise(&mut conn, "first").await.unwrap();
        let earlier = "DROP TABLE edi_inbox_interchanges; DROP INDEX edi_inbox_payload";
        for script in [earlier, receiver::SCHEMA] {
            sqlx::raw_sql(script).execute(&mut conn).await.unwrap();
        }
        let (again, _request) = opened(&fixture, "again", INVOICE).await;
        assert_eq!(
            word(again.recognise(&mut conn, "again").await.unwrap().0),
            "as first"
        );
    }
);

#[tokio::test]
async fn a_partner_may_reuse_its_control_numbers_if_the_settings_say_so() {
    let settings = "reuses_control_numbers = true";
    let fixture = Fixture::without_checks(Database::new(None).await, ("as2", ""), settings).await;
    let mut open = Vec::new();
    for (key, amount, expected) in [("a", "1", "new"), ("b", "2", "new"), ("c", "2", "as b")] {
        let (message, request) = opened(&fixture, key, &INVOICE.replace("119", amount)).await;
        assert_eq!(
            word(fixture.inbox.recognise(&message, key).await.unwrap().0),
            expected
        );
        open.push(request);
    }
}

#[tokio::test]
async fn the_first_1000_interchanges_of_a_file_are_recognised_singly() {
    let fixture = Fixture::without_checks(Database::new(None).await, ("as2", ""), "").await;
    let invoice = |control: u32| INVOICE.replace("4711", &control.to_string());
    let mut open = Vec::new();
    for (key, text, expected) in [
        ("file", (1..=1002).map(invoice).collect::<String>(), "new"),
        ("inside", invoice(1000), "as file"),
        ("outside", invoice(1001), "new"),
        ("longer", (1..=1003).map(invoice).collect(), "held"),
    ] {
        let (message, request) = opened(&fixture, key, &text).await;
        let (arrival, _) = fixture.inbox.recognise(&message, key).await.unwrap();
        assert_eq!(word(arrival), expected, "{key}");
        open.push(request);
    }
}
