//! Which acknowledgment frees a document's number, and when a correction may leave.

use storybus_edi::{Checks, Error, rule};
use storybus_sender::Key;
use storybus_sender::outbox::{AWAITING_ORIGINAL, ArrivalStatus, RowChanges, State};

use crate::acknowledgments::{booked, deliver};
use crate::fixture::Fixture;
use crate::support::{Database, Request, acme, edifact, on_both, x12};

const OUT: (&str, &str) = ("hub", "acme");
const BACK: (&str, &str) = ("acme", "hub");
const INVOICES: (&str, &str) = ("IN", "810");

async fn arrivals(fixture: &Fixture, key: &str) -> Vec<ArrivalStatus> {
    let entry = fixture.until(key, |_| true).await;
    let report = fixture.database.store.arrival(&entry).await.unwrap();
    report.documents.iter().map(|it| it.arrival).collect()
}

/// Whether the numbers of an interchange were free.
async fn is_enqueued(database: &Database, text: &str) -> bool {
    let checks = Checks::default();
    let message = checks.message(acme(), None, text.into()).unwrap();
    match database.store.enqueue_together(&checks, &mut [message]).await {
        Ok(_) => true,
        Err((_, error)) => {
            let is_reused = matches!(&error, Error::Refused { rule, .. } if *rule == rule::REFERENCE_REUSED);
            assert!(is_reused, "{error}");
            false
        }
    }
}

#[tokio::test]
async fn an_824_decides_for_the_invoice_that_it_names() {
    use ArrivalStatus::{Accepted, MayHaveArrived, Rejected};
    let fixture = Fixture::new(Database::new(None).await, "").await;
    // `@A` and `@B` are the numbers of two invoices, `@G` that of their group.
    for (control, (advice, expected)) in (1..).zip([
        ("OTI*TR*IV*@A~TED*010*TOTAL OUT OF BALANCE", [Rejected, Accepted]),
        ("OTI*TR*TN*@B*****@G*0002*810~TED*024*0300F", [Accepted, Rejected]),
        ("OTI*TR*TN*NA*****@G*2*810", [Accepted, Rejected]),
        ("OTI*TR*PO*@B*******810~REF*IV*@A", [Rejected, Accepted]),
        (
            "OTI*TR*IV*@A~OTI*IR*BP*4711~TED*007~OTI*TE*IV*@B",
            [Rejected, Accepted],
        ),
        ("OTI*GR*TN*NA*****@G**810", [Rejected, Rejected]),
        ("OTI*TE*IV*@A~TED*024*WARNING", [Accepted, Accepted]),
        ("OTI*TA*IV*@A~OTI*IR*BP*4711", [Accepted, Accepted]),
        ("OTI*TH*IV*@A", [Accepted, Accepted]),
        ("OTI*TR*PO*@A*******810", [Accepted, Accepted]),
        ("OTI*TR*TN*@A*****@G*0001*856", [Accepted, Accepted]),
        ("OTI*TR*IV*@A~TED*006", [MayHaveArrived, Accepted]),
        (
            "OTI*TR*IV*@A~TED*024~NTE*GEN*Already paid",
            [MayHaveArrived, Accepted],
        ),
        ("OTI*TP*IV*@A", [MayHaveArrived, Accepted]),
        ("OTI*IR*IV*@A", [MayHaveArrived, Accepted]),
        ("OTI*TR*TN*@A", [MayHaveArrived, Accepted]),
        ("OTI*TR*IV*OTHER*****@G*0001*810", [MayHaveArrived, Accepted]),
        ("OTI*TR*TN*NA*****@G**810", [MayHaveArrived, MayHaveArrived]),
        ("OTI*TR*IV*@A~OTI*TA*IV*@A", [MayHaveArrived, Accepted]),
        // Another system's document, with an equal group number.
        ("OTI*TR*SI*SHIP-9*****@G*0001", [MayHaveArrived, Accepted]),
        ("OTI*TR*TN*SHIP-9*****@G*0001", [MayHaveArrived, Accepted]),
        ("OTI*TR*TN*OTHER*****@G*0001*810", [MayHaveArrived, Accepted]),
        ("OTI*TR*PO*OTHER*****@G*0001*810", [MayHaveArrived, Accepted]),
        ("OTI*TR*TN*NA*****@G*0001", [MayHaveArrived, Accepted]),
        ("OTI*GR*TN*NA*****@G", [MayHaveArrived, MayHaveArrived]),
        // Ours, by its order or by its control number.
        ("OTI*TR*PO*ORDER-7*****@G*0001*810", [Rejected, Accepted]),
        ("OTI*TR*TN*0002*****@G*0002*810", [Accepted, Rejected]),
        // The results that follow one for the group.
        (
            "OTI*GP*TN*NA*****@G**810~OTI*TR*IV*@A~OTI*TA*IV*@B",
            [Rejected, Accepted],
        ),
        (
            "OTI*GP*TN*NA*****@G~OTI*TE*IV*@A~OTI*TR*IV*@B",
            [Accepted, Rejected],
        ),
        (
            "OTI*TA*IV*@A~OTI*TR*IV*@B~OTI*GP*TN*NA*****@G**810",
            [Accepted, Rejected],
        ),
        (
            "OTI*GP*TN*NA*****@G**810~OTI*TR*TN*NA******0001~OTI*TA*TN*NA******0002",
            [Rejected, Accepted],
        ),
        (
            "OTI*GP*TN*NA*****@G**810~OTI*TR*IV*@A",
            [Rejected, MayHaveArrived],
        ),
        ("OTI*GP*TN*NA*****@G**810", [MayHaveArrived, MayHaveArrived]),
        ("OTI*GE*TN*NA*****@G**810~OTI*TR*IV*@B", [Accepted, Rejected]),
        (
            "OTI*GR*TN*NA*****@G**810~OTI*TA*IV*@B",
            [Rejected, MayHaveArrived],
        ),
    ]) {
        let key = control.to_string();
        let sets = [
            format!("BIG*20261005*A{key}**ORDER-7"),
            format!("BIG*20261005*B{key}"),
        ];
        deliver(
            &fixture,
            &key,
            &x12(OUT, control, INVOICES, &[&sets[0], &sets[1]]),
        )
        .await;
        let accepted = format!("AK1*IN*{key}~AK9*A*2*2*2");
        booked(&fixture, &x12(BACK, control, ("FA", "997"), &[&accepted])).await;
        let body = format!("BGN*11*1*20261006~{advice}")
            .replace("@A", &format!("A{key}"))
            .replace("@B", &format!("B{key}"))
            .replace("@G", &key);
        booked(&fixture, &x12(BACK, control, ("AG", "824"), &[&body])).await;
        assert_eq!(arrivals(&fixture, &key).await, expected, "{advice}");
    }
    let again = |control, number| x12(OUT, control, INVOICES, &[&format!("BIG*20261007*{number}")]);
    for (control, number, is_free) in [
        (101, "B1", false),
        (102, "A12", false),
        (103, "A1", true),
        (104, "A20", false),
        (105, "A28", true),
        (106, "B28", false),
    ] {
        assert_eq!(
            is_enqueued(&fixture.database, &again(control, number)).await,
            is_free,
            "{number}"
        );
    }
}

#[tokio::test]
async fn a_partly_accepted_group_without_a_rejected_invoice_can_be_confirmed() {
    let fixture = Fixture::new(Database::new(None).await, "").await;
    deliver(
        &fixture,
        "1",
        &x12(OUT, 1, INVOICES, &["BIG*20261005*A", "BIG*20261005*B"]),
    )
    .await;
    let advice = "BGN*11*1*20261006~OTI*GP*TN*NA*****1**810~OTI*TE*IV*A~OTI*TA*IV*B";
    booked(&fixture, &x12(BACK, 1, ("AG", "824"), &[advice])).await;
    let store = &fixture.database.store;
    for was_open in [true, false] {
        assert_eq!(store.rejections().await.unwrap().len(), usize::from(was_open));
        let key = Key::new("1").unwrap();
        assert_eq!(store.confirm_documents(&acme(), &key, None).await, Ok(was_open));
    }
}

#[tokio::test]
async fn only_a_clear_aperak_rejects() {
    use ArrivalStatus::{Accepted, MayHaveArrived, Rejected};
    let fixture = Fixture::new(Database::new(None).await, "").await;
    for (control, (header, error, expected)) in (1..).zip([
        ("7+A+9+AP", "ERC+000", Accepted),
        ("313+A+9+AP", "ERC+W12", Accepted),
        ("7+A+9+CA", "ERC+W12", Accepted),
        ("7+A+9", "ERC+0", Accepted),
        ("294+A+9", "ERC+100", MayHaveArrived),
        ("313+A+9", "ERC+000", MayHaveArrived),
        ("7+A+27+AP", "ERC+12", MayHaveArrived),
        ("7+A+29+RE", "ERC+12", MayHaveArrived),
        ("7+A+9+RE", "ERC+12", Rejected),
        ("7+A+6+RE", "ERC+12", Rejected),
        ("7+A+27", "ERC+12", Rejected),
        ("313+A+9", "ERC+12", Rejected),
    ]) {
        let key = control.to_string();
        deliver(
            &fixture,
            &key,
            &edifact(OUT, control, "INVOIC", &format!("BGM+380+I{key}+9")),
        )
        .await;
        let aperak = format!("BGM+{header}'RFF+IV:I{key}'{error}");
        booked(&fixture, &edifact(BACK, control, "APERAK", &aperak)).await;
        assert_eq!(arrivals(&fixture, &key).await, [expected], "{aperak}");
    }
    deliver(&fixture, "x12", &x12(OUT, 20, INVOICES, &["BIG*20261005*X"])).await;
    booked(
        &fixture,
        &x12(BACK, 20, ("FA", "997"), &["AK1*IN*20~AK9*?*1*1*0"]),
    )
    .await;
    assert_eq!(arrivals(&fixture, "x12").await, [MayHaveArrived]);
}

on_both!(
    a_rebuilt_document_is_refused_and_a_further_correction_is_not,
    |database| {
        for (control, (kind, set, is_new)) in (1..).zip([
            ("810", "BIG*20261005*A*****CO~TDS*100", true),
            ("810", "BIG*20261006*A*****CO~TDS*100", false),
            ("810", "BIG*20261006*A*****CO~DTM*097*20261006~TDS*100", false),
            ("810", "BIG*20261006*A*****CO~TDS*200", true),
            ("810", "BIG*20261006*A*****CO~DTM*011*20261006~TDS*100", true),
            ("810", "BIG*20261006*A~TDS*100", false),
            // A credit memo does not stand for the invoice.
            ("810", "BIG*20261005*B*****CR~TDS*100", true),
            ("810", "BIG*20261005*B~TDS*100", true),
            ("210", "B3**C*S*PP**20261005*100*BD", true),
            ("210", "B3**C*S*PP**20261006*100*BD", false),
            ("210", "B3**C*S*PP**20261006*200*BD", true),
            ("210", "B3**C*S*PP**20261006*200", false),
        ]) {
            let text = x12(OUT, control, ("IN", kind), &[set]);
            assert_eq!(is_enqueued(&database, &text).await, is_new, "{set}");
        }
        for (control, (segments, is_new)) in (20..).zip([
            ("BGM+380+D+5'DTM+3:20261005:102", true),
            ("BGM+380+D+5'DTM+3:20261006:102", false),
            ("BGM+380+D+9", false),
            ("BGM+381+D+9", true),
        ]) {
            let text = edifact(OUT, control, "INVOIC", segments);
            assert_eq!(is_enqueued(&database, &text).await, is_new, "{segments}");
        }
    }
);

async fn waits_for(fixture: &Fixture, key: &str, original: &str) {
    let entry = fixture
        .until(key, |it| {
            it.last.detail.as_deref() == Some(original) && it.waiting
        })
        .await;
    assert_eq!(entry.last.rule.as_deref(), Some(AWAITING_ORIGINAL));
    assert_eq!((entry.arrival(), entry.due_at), (ArrivalStatus::NotArrived, None));
    let shown = fixture.database.store.awaited_original(&entry).await;
    assert_eq!(shown, Ok(Some(original.to_owned())));
}

async fn arrives(fixture: &Fixture, key: &str) {
    let mut request = Request::accept(&fixture.socket).await;
    assert_eq!(request.headers["subject"], key);
    request.answer(&fixture.receipt(&request).await).await;
    fixture.until(key, |it| it.state == State::Delivered).await;
}

async fn corrections_follow_their_original(fixture: Fixture) {
    let outbox = &fixture.database.outbox;
    let enqueue = async |key: &str, control, bgm: &str| {
        let text = edifact(OUT, control, "IFTMIN", bgm);
        let message = fixture.acme.message(Key::new(key).ok(), text.into()).unwrap();
        outbox.enqueue(&message).await.unwrap();
    };
    let mut order = fixture
        .send("order", &edifact(OUT, 1, "IFTMIN", "BGM+610+S-1+9"))
        .await;
    enqueue("change", 2, "BGM+610+S-1+4").await;
    enqueue("cancellation", 3, "BGM+610+S-1+1").await;
    enqueue("by-reference", 4, "BGM+610+S-9+5'RFF+ACW:S-1").await;
    waits_for(&fixture, "change", "order").await;
    waits_for(&fixture, "cancellation", "change").await;
    waits_for(&fixture, "by-reference", "cancellation").await;
    let refusal = http::Response::builder().status(400).body(bytes::Bytes::new());
    order.answer(&refusal.unwrap()).await;
    fixture.until("order", |it| it.state == State::Parked).await;
    // Neither the correction of another document waits, nor an original that quotes this one.
    for (key, control, bgm) in [
        ("other", 5, "BGM+610+S-2+1"),
        ("quote", 6, "BGM+610+S-3+9'RFF+ACW:S-1"),
    ] {
        enqueue(key, control, bgm).await;
        arrives(&fixture, key).await;
    }
    let order = Key::new("order").unwrap();
    RowChanges(outbox).confirm(&acme(), &order, None).await.unwrap();
    for key in ["change", "cancellation", "by-reference"] {
        arrives(&fixture, key).await;
    }
}

on_both!(a_correction_waits_for_its_original, |database| {
    corrections_follow_their_original(Fixture::new(database, "").await).await;
});

#[tokio::test]
async fn it_waits_also_if_the_partner_has_no_table_edi() {
    let fixture = Fixture::without_checks(Database::new(None).await, ("as2", ""), "").await;
    corrections_follow_their_original(fixture).await;
}
