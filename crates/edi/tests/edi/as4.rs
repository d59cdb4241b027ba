//! AS4 between a relay and the receiver's library, with the outbox's clock moved by the test.

use std::time::Duration;

use bytes::Bytes;
use http::Response;
use storybus_edi::receiver::Recognition;
use storybus_edi::rule;
use storybus_sender::Key;
use storybus_sender::outbox::{Confirmed, RowChanges, State};

use crate::fixture::Fixture;
use crate::support::{Database, INVOICE, Request, acme, damaged, on_both};

pub(crate) const AS4: (&str, &str) = (
    "as4",
    "service = 'urn:billing'\naction = '<invoice>'\nproperties.finalRecipient = 'A & B'",
);

on_both!(a_lost_receipt_repeats_the_request_and_the_receipt, |database| {
    let fixture = Fixture::with(database, AS4).await;
    let mut first = fixture.send("a", INVOICE).await;
    let lost = fixture.receipt(&first).await;
    first.answer(&Response::default()).await;

    let rule = Some(rule::AS4_RECEIPT_INVALID);
    fixture
        .until("a", |entry| entry.last.rule.as_deref() == rule)
        .await;
    fixture.database.outbox.advance(Duration::from_hours(2));
    let mut second = Request::accept(&fixture.socket).await;
    assert_eq!((&first.headers, &first.body), (&second.headers, &second.body));
    let message = fixture
        .receiver
        .open(&second.headers, second.body.clone())
        .await
        .unwrap();
    let purpose = message.collaboration.as_ref().unwrap();
    assert_eq!(
        (&*purpose.action, &*message.content_type),
        ("<invoice>", "application/edifact")
    );
    assert_eq!(
        purpose.properties,
        [("finalRecipient".to_owned(), "A & B".to_owned())]
    );
    let (arrival, reply) = fixture.inbox.recognise(&message, "other").await.unwrap();
    assert!(matches!(arrival, Recognition::Repeated { .. }));
    assert_eq!(reply.response().body(), lost.body());

    second.answer(&reply.response()).await;
    let entry = fixture.until("a", |entry| entry.state == State::Delivered).await;
    let history = fixture.database.store.history(entry.id).await.unwrap().unwrap();
    let evidence: Vec<_> = history
        .evidence
        .iter()
        .map(|it| (&*it.kind, it.is_acknowledgment()))
        .collect();
    assert_eq!(evidence, [("request", false), ("signal", false)]);
});

/// Our receiver's signed error for a copy of the request whose cipher text was changed in transit.
async fn error_for_a_damaged_copy(fixture: &Fixture, request: &Request) -> Response<Bytes> {
    let mut body = request.body.to_vec();
    let in_cipher_text = body.len() - 100;
    body[in_cipher_text] ^= 1;
    let rejected = fixture
        .receiver
        .open(&request.headers, body.into())
        .await
        .unwrap_err();
    assert!(rejected.reason.contains("EBMS:0102"), "{rejected}");
    rejected.reply.response()
}

on_both!(only_an_operator_gets_a_new_id_after_a_signed_error, |database| {
    let fixture = Fixture::with(database, AS4).await;
    let mut first = fixture.send("a", INVOICE).await;
    let error = error_for_a_damaged_copy(&fixture, &first).await;
    first.answer(&error).await;
    let mut second = Request::accept(&fixture.socket).await;
    assert_eq!(first.body, second.body);
    second.answer(&error).await;
    let parked = fixture.until("a", |entry| entry.state == State::Parked).await;
    assert_eq!(parked.last.rule.as_deref(), Some(rule::AS4_ERROR_SIGNAL));

    let (changes, key) = (RowChanges(&fixture.database.outbox), Key::new("a").unwrap());
    let refusal = changes.resend(&acme(), &key, None).await.unwrap_err();
    assert!(refusal.needs_confirmation(), "{refusal}");
    changes.resend(&acme(), &key, Some(Confirmed)).await.unwrap();
    let third = Request::accept(&fixture.socket).await;
    let message = fixture.receiver.open(&third.headers, third.body).await.unwrap();
    assert!(message.wire_id().starts_with("a-r2@acme.hub."), "{message:?}");
});

#[tokio::test]
async fn a_damaged_message_is_rejected_or_is_the_original() {
    let fixture = Fixture::with(Database::new(None).await, AS4).await;
    let request = fixture.send("a", INVOICE).await;
    let open = async |body: Bytes| {
        let message = fixture.receiver.open(&request.headers, body).await.ok()?;
        Some((
            message.wire_id().to_owned(),
            message.payload,
            message.content_type,
            message.collaboration,
        ))
    };
    let original = open(request.body.clone()).await.unwrap();
    let mut rejected = 0;
    for body in damaged(&request.body, 300) {
        match open(body.into()).await {
            Some(opened) => assert_eq!(opened, original),
            None => rejected += 1,
        }
    }
    // The tokens are not signed, so damage there changes nothing.
    assert!((150..300).contains(&rejected), "{rejected}");
}
