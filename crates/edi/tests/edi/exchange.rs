//! AS2 between a relay and the receiver's library, with the outbox's clock moved by the test.

use std::time::Duration;

use bytes::Bytes;
use http::{Response, StatusCode};
use sqlx::Connection as _;
use storybus_edi::receiver::{Inbox, Recognition};
use storybus_edi::{Wait, now, rule};
use storybus_sender::Key;
use storybus_sender::outbox::{Entry, RowChanges, State};
use storybus_sender::ports::SystemClock;
use tokio::net::TcpListener;

use crate::fixture::Fixture;
use crate::support::{
    APERAK, CONTRL, Database, INVOICE, Request, X12_997, X12_INVOICE, acme, damaged, on_both,
};

/// No test posts to it: they hand MDNs to `Receipts`.
const ASYNC: &str = "receipt = { url = 'https://hub.example/mdn', within = '6h' }";

on_both!(
    an_overdue_receipt_repeats_the_request_then_parks_and_still_counts,
    |database| {
        let fixture = Fixture::new(database, ASYNC).await;
        let outbox = &fixture.database.outbox;
        let mut first = fixture.send("a", INVOICE).await;
        first.answer(&Response::default()).await;
        let entry = fixture.until("a", Entry::awaits_receipt).await;
        assert!(entry.due_at.unwrap() - entry.enqueued_at >= 6 * 3_600_000);
        assert_eq!(fixture.overdue_in(5).await, [(Wait::Receipt, 1, 0)]);
        assert_eq!(fixture.overdue_in(7).await, [(Wait::Receipt, 1, 1)]);

        outbox.advance(Duration::from_hours(7));
        let mut second = Request::accept(&fixture.socket).await;
        assert_eq!((&first.headers, &first.body), (&second.headers, &second.body));
        second.answer(&Response::default()).await;
        fixture.until("a", Entry::awaits_receipt).await;
        outbox.advance(Duration::from_hours(7));
        let parked = fixture.until("a", |entry| entry.state == State::Parked).await;
        assert_eq!(parked.last.rule.as_deref(), Some(rule::RECEIPT_OVERDUE));

        let mdn = fixture.receipt(&first).await;
        for state in [Some(State::Delivered), None] {
            assert_eq!(
                fixture
                    .receipts
                    .posted(mdn.headers(), mdn.body())
                    .await
                    .unwrap()
                    .state,
                state
            );
        }
        outbox.advance(Duration::from_hours(8 * 24));
        assert_eq!(outbox.purge(Duration::ZERO).await, Ok(1));
        assert!(fixture.database.store.history(entry.id).await.unwrap().is_none());
    }
);

on_both!(acknowledgments_end_the_warning_and_change_no_state, |database| {
    let fixture = Fixture::new(database, "").await;
    for (key, text) in [("a", INVOICE), ("b", X12_INVOICE)] {
        let mut request = fixture.send(key, text).await;
        request.answer(&fixture.receipt(&request).await).await;
        fixture.until(key, |entry| entry.state == State::Delivered).await;
    }
    assert_eq!(fixture.overdue_in(25).await, [(Wait::Acknowledgment, 2, 2)]);
    let store = &fixture.database.store;
    let of_a_stranger = CONTRL.replace("ACME", "OTHER");
    assert!(store.acknowledge(None, of_a_stranger.as_bytes()).await.unwrap()[0].is_err());
    for text in [CONTRL, CONTRL, APERAK, &X12_997.replace("IN*31", "IN*0031")] {
        assert!(
            store
                .acknowledge(None, text.as_bytes())
                .await
                .unwrap()
                .iter()
                .all(Result::is_ok)
        );
    }
    assert_eq!(fixture.overdue_in(25).await, []);
    for (key, expected) in [
        ("a", ["APERAK rejected", "CONTRL accepted"]),
        ("b", ["997 rejected", "TA1 accepted"]),
    ] {
        let entry = fixture.until(key, |entry| entry.state == State::Delivered).await;
        let evidence = store.history(entry.id).await.unwrap().unwrap().evidence;
        let acknowledgments = evidence.iter().filter(|it| it.is_acknowledgment());
        let mut shown: Vec<_> = acknowledgments
            .map(|it| format!("{} {}", it.kind, it.result))
            .collect();
        shown.sort();
        assert_eq!(shown, expected);
        assert_eq!(entry.attempts, 1);
    }
});

on_both!(
    an_application_deduplicates_in_its_own_transaction,
    |database, Connection| {
        let mut conn = Connection::connect(&database.url).await.unwrap();
        let schema = storybus_edi::receiver::SCHEMA;
        sqlx::raw_sql(schema).execute(&mut conn).await.unwrap();
        let fixture = Fixture::new(database, "compress = true").await;
        let (request, other) = (
            fixture.send("a", INVOICE).await,
            fixture.send("b", X12_INVOICE).await,
        );
        let mut receive = async |body: &Bytes, commits| {
            let message = fixture
                .receiver
                .open(&request.headers, body.clone())
                .await
                .unwrap();
            let mut transaction = conn.begin().await.unwrap();
            let (arrival, reply) = message.recognise(&mut *transaction, "row 1").await.unwrap();
            match commits {
                true => transaction.commit().await.unwrap(),
                false => transaction.rollback().await.unwrap(),
            }
            let (head, body) = reply.response().into_parts();
            (arrival, (head.headers, body))
        };
        assert_eq!(receive(&request.body, false).await.0, Recognition::New);
        let (arrival, mdn) = receive(&request.body, true).await;
        assert_eq!(arrival, Recognition::New);
        assert_eq!(receive(&other.body, true).await.0, Recognition::Conflict);
        assert_eq!(
            receive(&request.body, true).await,
            (
                Recognition::Repeated {
                    location: "row 1".into()
                },
                mdn
            )
        );
    }
);

#[tokio::test]
async fn a_damaged_message_is_rejected_or_has_the_original_payload() {
    for as2 in ["compress = true", "encrypt = 'none'"] {
        let fixture = Fixture::new(
            Database::new(None).await,
            &format!("{as2}\nsigned_receipt = false"),
        )
        .await;
        let request = fixture.send("a", INVOICE).await;
        let nested = b"\x30\x80".repeat(100_000);
        for body in damaged(&request.body, 300)
            .into_iter()
            .chain([nested, Vec::new()])
        {
            match fixture.receiver.open(&request.headers, body.into()).await {
                Ok(message) => assert_eq!(message.payload, INVOICE),
                Err(rejected) => assert!(rejected.reason.contains("of hub"), "{rejected}"),
            }
        }
    }
}

#[tokio::test]
async fn bad_padding_under_a_valid_signature_is_not_revealed() {
    let fixture = Fixture::new(Database::new(None).await, "").await;
    let request = fixture.send("a", INVOICE).await;
    let message = fixture
        .receiver
        .open(&request.headers, with_extra_block(&request.body).into())
        .await;
    assert_eq!(message.unwrap().payload, INVOICE);
}

/// Appends a block to the cipher text, and corrects the five lengths that reach to its end.
fn with_extra_block(der: &[u8]) -> Vec<u8> {
    let mut longer = [der, &[7; 16]].concat();
    for at in 0..der.len() - 3 {
        let rest = u16::try_from(der.len() - at - 3).unwrap();
        if der[at] == 0x82 && der[at + 1..at + 3] == rest.to_be_bytes() {
            longer[at + 1..at + 3].copy_from_slice(&(rest + 16).to_be_bytes());
        }
    }
    longer
}

#[tokio::test]
async fn no_forged_mdn_decides_and_few_are_stored() {
    let fixture = Fixture::new(Database::new(None).await, ASYNC).await;
    let mut request = fixture.send("a", INVOICE).await;
    request.answer(&Response::default()).await;
    let mdn = fixture.receipt(&fixture.send("bbbb", X12_INVOICE).await).await;
    let forged = str::from_utf8(mdn.body()).unwrap().replace("<bbbb@", "<a@");
    for body in damaged(forged.as_bytes(), 300) {
        assert!(fixture.receipts.posted(mdn.headers(), &body).await.is_err());
    }
    let entry = fixture.until("a", Entry::awaits_receipt).await;
    let stored = fixture
        .database
        .store
        .history(entry.id)
        .await
        .unwrap()
        .unwrap()
        .evidence
        .len();
    assert!((2..=5).contains(&stored), "{stored}");
}

#[tokio::test]
async fn different_keys_have_different_message_ids() {
    let fixture = Fixture::new(Database::new(None).await, "domain = 'hub.example'").await;
    let ids = [
        ("a-r2", "a=2Dr2"),
        ("a=2Dr2", "a=3D2Dr2"),
        (".<a..b>@.", "=2E=3Ca.=2Eb=3E=40=2E"),
    ];
    let mut open = Vec::new();
    for (number, (key, id)) in ids.into_iter().enumerate() {
        open.push(
            fixture
                .send(key, &INVOICE.replace("HUB", &format!("HUB{number}")))
                .await,
        );
        assert_eq!(open[number].headers["message-id"], format!("<{id}@hub.example>"));
    }
    let takes = |key: String| fixture.acme.message(Key::new(key).ok(), INVOICE.into()).is_ok();
    let room = 245 - "hub.example".len();
    assert!(takes("k".repeat(room)) && !takes("k".repeat(room + 1)) && !takes("/".repeat(100)));
}

/// Counts only with `signed_receipt = false`.
fn unsigned_mdn(request: &Request, disposition: &str) -> Response<Bytes> {
    let id = request.headers["message-id"].to_str().unwrap();
    let body = format!(
        "--r\r\nContent-Type: message/disposition-notification\r\n\r\nOriginal-Message-ID: {id}\r\n\
         Disposition: automatic-action/MDN-sent-automatically; {disposition}\r\n\r\n\r\n--r--\r\n"
    );
    Response::builder()
        .header("content-type", "multipart/report; boundary=r")
        .body(Bytes::from(body))
        .unwrap()
}

#[tokio::test]
async fn a_duplicate_after_an_http_rejection_is_no_delivery() {
    let fixture = Fixture::new(Database::new(None).await, "signed_receipt = false").await;
    let mut rejection = Response::new(Bytes::new());
    *rejection.status_mut() = StatusCode::UNPROCESSABLE_ENTITY;
    let mut first = fixture.send("a", INVOICE).await;
    first.answer(&rejection).await;
    fixture.until("a", |entry| entry.state == State::Parked).await;

    let key = Key::new("a").unwrap();
    RowChanges(&fixture.database.outbox)
        .resend(&acme(), &key, None)
        .await
        .unwrap();
    let mut second = Request::accept(&fixture.socket).await;
    second
        .answer(&unsigned_mdn(&first, "processed/warning: duplicate-document"))
        .await;
    let entry = fixture.until("a", |entry| entry.state != State::Pending).await;
    assert_eq!(
        (entry.state, entry.last.rule.as_deref()),
        (State::Parked, Some(rule::ID_TAKEN))
    );
}

#[tokio::test]
async fn an_error_after_a_delivery_has_its_own_result() {
    let as2 = format!("{ASYNC}\nsigned_receipt = false");
    let fixture = Fixture::new(Database::new(None).await, &as2).await;
    let mut first = fixture.send("a", INVOICE).await;
    first.answer(&Response::default()).await;
    fixture.until("a", Entry::awaits_receipt).await;
    fixture.database.outbox.advance(Duration::from_hours(7));
    let mut second = Request::accept(&fixture.socket).await;
    second.answer(&Response::default()).await;
    fixture.until("a", Entry::awaits_receipt).await;

    for (disposition, expected) in [
        (
            "processed/warning: duplicate-document",
            ("duplicate", Some(State::Delivered)),
        ),
        (
            "processed/error: unexpected-processing-error",
            (rule::CONTRADICTED, None),
        ),
        ("processed/warning: duplicate-document", ("superseded", None)),
    ] {
        let mdn = unsigned_mdn(&first, disposition);
        let applied = fixture.receipts.posted(mdn.headers(), mdn.body()).await.unwrap();
        assert_eq!((applied.result, applied.state), expected);
    }
}

#[tokio::test]
async fn an_asynchronous_mdn_is_due_only_after_its_message_is_processed() {
    let as2 = format!("{ASYNC}\npartner_receipt_urls = ['https://hub.example/']");
    let fixture = Fixture::new(Database::new(None).await, &as2).await;
    let request = fixture.send("a", INVOICE).await;
    let (inbox, receiver) = (&fixture.inbox, &fixture.receiver);
    let hub = receiver.partner(&request.headers).unwrap();
    let (start, day) = (now(&SystemClock), Duration::from_hours(24));
    let due = async || {
        inbox
            .unposted(hub, start.minus(day)..start.plus(day))
            .await
            .unwrap()
            .len()
    };

    let message = receiver
        .open(&request.headers, request.body.clone())
        .await
        .unwrap();
    inbox.recognise(&message, "file").await.unwrap();
    assert_eq!(due().await, 0);
    // The first request failed after its commit, and the partner repeats it.
    let (_, reply) = inbox.recognise(&message, "other").await.unwrap();
    inbox.processed(&reply).await.unwrap();
    assert_eq!(due().await, 1);
    inbox.posted(&reply).await.unwrap();
    assert_eq!(due().await, 0);
}

#[tokio::test]
async fn an_mdn_is_posted_only_to_a_configured_origin() {
    let as2 = format!("{ASYNC}\npartner_receipt_urls = ['https://hub.example/']");
    let fixture = Fixture::new(Database::new(None).await, &as2).await;
    let mut request = fixture.send("a", INVOICE).await;
    for (number, (url, is_allowed)) in [
        ("https://HUB.example:443/other", true),
        ("http://hub.example/mdn", false),
        ("http://hub.example:443/mdn", false),
        ("https://hub.example:8443/mdn", false),
        ("https://hub.example.net.example/mdn", false),
        ("https://www.hub.example/mdn", false),
        ("https://hub.example@other.example/mdn", false),
    ]
    .into_iter()
    .enumerate()
    {
        request
            .headers
            .insert("receipt-delivery-option", url.parse().unwrap());
        let message = fixture
            .receiver
            .open(&request.headers, request.body.clone())
            .await
            .unwrap();
        // In a new inbox, because a repetition gets the first answer. The test posts no MDN.
        let file = fixture.database.directory.path().join(format!("{number}.db"));
        let (_, reply) = Inbox::open(&file)
            .await
            .unwrap()
            .recognise(&message, "file")
            .await
            .unwrap();
        assert_eq!(reply.is_asynchronous(), is_allowed, "{url}");
    }
}

#[tokio::test]
async fn the_partners_credentials_do_not_go_to_another_port_of_its_host() {
    let other = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/", other.local_addr().unwrap());
    let as2 = format!("receipt = {{ url = '{url}', within = '6h' }}\npartner_receipt_urls = ['{url}']");
    let general = "headers.X-Api-Key = 'for-the-partner'";
    let fixture = Fixture::without_checks(Database::new(None).await, ("as2", &as2), general).await;
    let request = fixture.send("a", INVOICE).await;
    assert_eq!(request.headers["x-api-key"], "for-the-partner");
    let message = fixture
        .receiver
        .open(&request.headers, request.body.clone())
        .await
        .unwrap();
    let (_, reply) = fixture.inbox.recognise(&message, "file").await.unwrap();
    tokio::spawn(async move { reply.post().await });
    assert_eq!(Request::accept(&other).await.headers.get("x-api-key"), None);
}

#[tokio::test]
async fn the_record_behind_a_receipt_is_synced() {
    let fixture = Fixture::new(Database::new(None).await, "").await;
    let file = fixture.database.directory.path().join("inbox.db");
    let mut conn = sqlx::SqliteConnection::connect(file.to_str().unwrap())
        .await
        .unwrap();
    let note = "CREATE TABLE syncs (mode INTEGER); CREATE TRIGGER note AFTER INSERT ON edi_inbox
        BEGIN INSERT INTO syncs SELECT synchronous FROM pragma_synchronous; END";
    sqlx::raw_sql(note).execute(&mut conn).await.unwrap();
    fixture.receipt(&fixture.send("a", INVOICE).await).await;
    let modes = sqlx::query_scalar::<_, i64>("SELECT mode FROM syncs").fetch_all(&mut conn);
    // 2 is FULL. With NORMAL, a power cut can undo a commit in the write-ahead log.
    assert_eq!(modes.await.unwrap(), [2]);
}

#[tokio::test]
async fn a_rejection_by_a_gateway_does_not_erase_an_earlier_doubt() {
    let as4 = "service = 'urn:example:billing'\naction = 'invoice'";
    for table in [("as2", ""), ("as4", as4)] {
        let fixture = Fixture::with(Database::new(None).await, table).await;
        drop(fixture.send("a", INVOICE).await);
        let doubtful = fixture.until("a", |entry| entry.last.outcome.is_some()).await;
        assert!(doubtful.unsure_since.is_some());
        fixture.database.outbox.advance(Duration::from_hours(2));
        let mut rejection = Response::default();
        *rejection.status_mut() = StatusCode::PAYLOAD_TOO_LARGE;
        Request::accept(&fixture.socket).await.answer(&rejection).await;
        let entry = fixture.until("a", |entry| entry.last.status == Some(413)).await;
        assert_eq!(entry.unsure_since, doubtful.unsure_since, "{table:?}");
    }
}
