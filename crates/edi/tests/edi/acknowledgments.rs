//! Which message an acknowledgment is booked on, and how an operator finds a rejection.

use sqlx::Connection as _;
use storybus_sender::outbox::State;
use storybus_sender::{Key, Target};

use crate::fixture::Fixture;
use crate::support::{X12_997, X12_INVOICE, acme, edifact, on_both, x12};

pub(crate) async fn deliver(fixture: &Fixture, key: &str, text: &str) {
    let mut request = fixture.send(key, text).await;
    request.answer(&fixture.receipt(&request).await).await;
    fixture.until(key, |entry| entry.state == State::Delivered).await;
}

pub(crate) async fn booked(fixture: &Fixture, file: &str) -> Vec<String> {
    let results = fixture
        .database
        .store
        .acknowledge(None, file.as_bytes())
        .await
        .unwrap();
    let shown = results
        .into_iter()
        .map(|result| result.map(|it| format!("{} {}", it.key, it.result)));
    shown.map(|it| it.unwrap_or_else(|_| "none".to_owned())).collect()
}

on_both!(an_aperak_is_booked_by_qualifier_and_document_type, |database| {
    let fixture = Fixture::new(database, "").await;
    for (control, key, kind, bgm) in [
        (1, "invoice", "INVOIC", "BGM+380+1001"),
        (2, "second", "INVOIC", "BGM+380+1002"),
        (3, "credit", "INVOIC", "BGM+381+1001"),
        (4, "order", "ORDERS", "BGM+220+1001"),
        (5, "despatch", "DESADV", "BGM+351+2"),
    ] {
        deliver(&fixture, key, &edifact(("hub", "acme"), control, kind, bgm)).await;
    }
    for (segments, expected) in [
        ("BGM+313+A+27'RFF+ON:1001'RFF+IV:1002", &["second rejected"][..]),
        ("BGM+313+A+27'RFF+IV:1001'RFF+AAK:2", &["invoice rejected"]),
        ("BGM+313+A+27'RFF+CD:1001", &["credit rejected"]),
        ("BGM+313+A+27'DOC+381+1001'RFF+IV:1001", &["credit rejected"]),
        ("BGM+313+A+27'RFF+ON:1001", &["order rejected"]),
        ("BGM+313+A+27'RFF+ON:1002", &["none"]),
        ("BGM+313+A+27'RFF+ZZZ:1002", &["second rejected"]),
        ("BGM+313+A+27'RFF+IV:9'RFF+ON:1001", &["none"]),
        ("BGM+313+A+27'RFF+ACE:1'ERC+Z10'RFF+ACW:2", &["invoice rejected"]),
        ("BGM+313+A+27'RFF+ACW:77'RFF+ON:1001", &["order rejected"]),
        // A control number of one message, and the document number of another.
        ("BGM+313+A+27'RFF+ACE:2", &["none"]),
        (
            "BGM+313+A+27'RFF+IV:1001'RFF+IV:1002'RFF+IV:9",
            &["invoice rejected", "second rejected", "none"],
        ),
        (
            "BGM+294+A+9'RFF+IV:1001'RFF+IV:1002'ERC+12'RFF+IV:1002",
            &["invoice received", "second rejected"],
        ),
    ] {
        let aperak = edifact(("acme", "hub"), 9, "APERAK", segments);
        assert_eq!(booked(&fixture, &aperak).await, expected, "{segments}");
    }
});

on_both!(a_rejection_is_listed_until_its_message_is_released, |database| {
    let fixture = Fixture::new(database, "").await;
    deliver(&fixture, "x12", X12_INVOICE).await;
    for (control, key) in [(1, "accepted"), (2, "in-part"), (3, "copy")] {
        deliver(
            &fixture,
            key,
            &edifact(("hub", "acme"), control, "INVOIC", &format!("BGM+380+{key}")),
        )
        .await;
    }
    let contrl = |segments| edifact(("acme", "hub"), 9, "CONTRL", segments);
    let file = [
        contrl("UCI+1+hub+acme+7"),
        contrl("UCI+1+hub+acme+4").replace("UNZ+1", "UNZ+2"),
        contrl("UCI+2+hub+acme+8'UCM+1+INVOIC+4"),
        contrl("UCI+3+hub+acme+4+26"),
        X12_997.to_owned(),
    ];
    assert_eq!(
        booked(&fixture, &file.join("\r\n")).await,
        [
            "accepted accepted",
            "none",
            "in-part messages_rejected",
            "copy duplicate",
            "x12 accepted",
            "x12 rejected"
        ]
    );
    let store = &fixture.database.store;
    let rejected = async || {
        store
            .rejections()
            .await
            .unwrap()
            .into_iter()
            .map(|it| it.key)
            .collect::<Vec<_>>()
    };
    assert_eq!(rejected().await, ["x12", "in-part"]);
    store.release(&acme(), &Key::new("x12").unwrap()).await.unwrap();
    booked(&fixture, X12_997).await;
    assert_eq!(rejected().await, ["in-part"]);
});

on_both!(
    a_rejection_without_a_message_is_listed_until_it_is_released_or_matched,
    |database| {
        let fixture = Fixture::new(database, "").await;
        let store = &fixture.database.store;
        let back = ("acme", "hub");
        let advice = |control, result: &str| {
            x12(
                back,
                control,
                ("AG", "824"),
                &[&format!("BGN*11*1*20261006~{result}")],
            )
        };
        let early = edifact(back, 5, "CONTRL", "UCI+1+hub+acme+4");
        let file = [
            advice(1, "OTI*TR*PO*ORDER-2*******810"),
            // An acceptance needs no person.
            advice(2, "OTI*TA*IV*INV-9"),
            x12(back, 3, ("FA", "997"), &["AK1*IN*77~AK9*R*1*1*0"]),
            edifact(back, 4, "APERAK", "BGM+313+A+27'RFF+IV:9"),
            early.clone(),
        ]
        .concat();
        let kinds = async || {
            let all = store.unmatched_rejections().await.unwrap();
            let mut kinds: Vec<_> = all.into_iter().map(|it| it.kind).collect();
            kinds.sort();
            kinds
        };
        store.acknowledge(Some(&acme()), file.as_bytes()).await.unwrap();
        booked(&fixture, &file).await;
        assert_eq!(kinds().await, ["824", "997", "APERAK", "CONTRL"]);
        let all = store.unmatched_rejections().await.unwrap();
        assert!(
            all.iter()
                .any(|it| it.target == "acme" && it.detail.contains("names only PO ORDER-2")),
            "{all:?}"
        );
        deliver(
            &fixture,
            "late",
            &edifact(("hub", "acme"), 1, "INVOIC", "BGM+380+1"),
        )
        .await;
        assert_eq!(booked(&fixture, &early).await, ["late rejected"]);
        assert_eq!(kinds().await, ["824", "997", "APERAK"]);
        assert_eq!(
            store.release_unmatched(&Target::new("other").unwrap()).await,
            Ok(0)
        );
        assert_eq!(store.release_unmatched(&acme()).await, Ok(3));
        booked(&fixture, &file).await;
        assert!(kinds().await.is_empty());
    }
);

on_both!(
    tables_without_the_latest_index_work_and_get_it,
    |database, Connection| {
        let mut conn = Connection::connect(&database.url).await.unwrap();
        sqlx::raw_sql("DROP INDEX edi_evidence_rejected; DROP INDEX edi_references_recipient")
            .execute(&mut conn)
            .await
            .unwrap();
        let store = &database.store;
        assert_eq!(store.rejections().await, Ok(Vec::new()));
        assert_eq!(
            (store.migrate().await, store.migrate().await),
            (Ok(true), Ok(false))
        );
    }
);
