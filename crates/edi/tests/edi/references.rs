//! Control numbers and reserved references in an application's transaction.

use std::time::Duration;

use sqlx::Connection as _;
use storybus_edi::{Checks, enqueue, next_number};
use storybus_sender::Message;
use storybus_sender::outbox::{Enqueued, Filter, RowChanges};

use crate::support::{INVOICE, X12_INVOICE, acme, edifact, on_both};

fn message(text: &str) -> Message {
    Checks::default().message(acme(), None, text.into()).unwrap()
}

on_both!(
    numbers_rise_and_a_rollback_leaves_no_gap,
    |database, Connection| {
        let mut conn = Connection::connect(&database.url).await.unwrap();
        // sqlx does not know of this transaction.
        sqlx::raw_sql("BEGIN").execute(&mut conn).await.unwrap();
        assert_eq!(next_number(&mut conn, &acme(), 1).await, Ok(1));
        enqueue(&mut conn, &Checks::default(), &message(INVOICE))
            .await
            .unwrap();
        sqlx::raw_sql("ROLLBACK").execute(&mut conn).await.unwrap();
        assert_eq!(database.outbox.list(&Filter::default(), 9).await, Ok(Vec::new()));
        for (at_least, expected) in [(1, 1), (1, 2), (500, 500), (500, 501), (999_999_999, 999_999_999)] {
            assert_eq!(database.store.next_number(&acme(), at_least).await, Ok(expected));
        }
        assert!(database.store.next_number(&acme(), 1).await.is_err());
    }
);

on_both!(
    a_reused_reference_is_refused_and_the_transaction_goes_on,
    |database, Connection| {
        let mut conn = Connection::connect(&database.url).await.unwrap();
        let mut transaction = conn.begin().await.unwrap();
        let mut add = async |text: &str| enqueue(&mut *transaction, &Checks::default(), &message(text)).await;
        assert!(matches!(add(INVOICE).await, Ok(Enqueued::New { .. })));
        assert!(matches!(add(INVOICE).await, Ok(Enqueued::Known { .. })));
        let rebuilt = INVOICE.replace("4711", "4712");
        assert_eq!(
            add(&rebuilt).await.unwrap_err().to_string(),
            "the message 4712 for acme has BGM.1004 INV-1042, but the message 4711 has used it (edi.reference_reused)"
        );
        // A credit note and another supplier have numbers of their own.
        add(&rebuilt.replace("BGM+380", "BGM+381")).await.unwrap();
        add(&INVOICE.replace("4711", "4713").replace("HUB", "OTHER"))
            .await
            .unwrap();
        transaction.commit().await.unwrap();
        assert_eq!(
            database.outbox.list(&Filter::default(), 9).await.unwrap().len(),
            3
        );
    }
);

on_both!(references_outlive_a_purge_until_they_are_released, |database| {
    let (store, checks, mut messages) = (&database.store, Checks::default(), [message(INVOICE)]);
    let key = &messages[0].key.clone();
    store.enqueue_together(&checks, &mut messages).await.unwrap();
    assert_eq!(store.release(&acme(), key).await, Ok(0), "it is still pending");
    RowChanges(&database.outbox).drop(&acme(), key).await.unwrap();
    database.outbox.advance(Duration::from_hours(8 * 24));
    assert_eq!(database.outbox.purge(Duration::ZERO).await, Ok(1));
    let (_, error) = store.enqueue_together(&checks, &mut messages).await.unwrap_err();
    assert!(error.to_string().contains("which was purged"), "{error}");
    assert_eq!(store.release(&acme(), key).await, Ok(2));
    store.enqueue_together(&checks, &mut messages).await.unwrap();
});

on_both!(
    a_marked_correction_may_have_the_number_of_its_original_once,
    |database| {
        let is_new = async |text: String| {
            database
                .store
                .enqueue_together(&Checks::default(), &mut [message(&text)])
                .await
                .is_ok()
        };
        let orders = [
            ("9'DTM+137:1'CNT+7:10", true),
            ("5'DTM+137:2'CNT+7:12", true),
            ("5'DTM+137:3'CNT+7:12", false),
            ("5'DTM+137:4'CNT+7:13", true),
            ("4'DTM+137:5'CNT+7:13", true),
            ("1", true),
            ("1", false),
            // An original, a duplicate, a copy and a retransmission.
            ("9'CNT+7:14", false),
            ("7'CNT+7:14", false),
            ("31'CNT+7:14", false),
            ("35'CNT+7:14", false),
        ];
        for (control, (rest, expected)) in (1..).zip(orders) {
            let text = edifact(
                ("hub", "acme"),
                control,
                "IFTMIN",
                &format!("BGM+610+SHIP-1+{rest}"),
            );
            assert_eq!(is_new(text).await, expected, "{control}: {rest}");
        }
        let invoices = [
            ("DR*00", 1, true),
            ("DR*00", 2, false),
            ("DI*07", 2, false),
            ("DR*05", 2, true),
            ("DR*05", 2, false),
            ("DR*01", 2, true),
            ("CO", 3, true),
            ("CR", 4, true),
            ("CR", 5, false),
        ];
        for (control, (codes, cents, expected)) in (100..).zip(invoices) {
            let (head, _) = X12_INVOICE.split_once("GS*").unwrap();
            let text = format!(
                "{}GS*IN*HUB*ACME*20261005*0930*{control}*X*004010~ST*810*0001~BIG*20261005*INV-1*****{codes}~\
             TDS*{cents}~SE*4*0001~GE*1*{control}~IEA*1*{control}~",
                head.replace("905", &control.to_string())
            );
            assert_eq!(is_new(text).await, expected, "{control}: {codes}");
        }
    }
);
