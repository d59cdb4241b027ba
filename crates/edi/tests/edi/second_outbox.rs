//! A second PostgreSQL outbox has no EDI tables, and finds those of the first on its `search_path`.

use std::task::{Context, Waker};

use sqlx::{Connection as _, PgConnection};
use storybus_edi::{Checks, Error, Store, rule};
use storybus_sender::outbox::State;
use storybus_sender::{Key, Outbox};

use crate::as4::AS4;
use crate::fixture::Fixture;
use crate::support::{Database, INVOICE, Request, acme};

async fn confirm(fixture: &Fixture, key: &str, mut request: Request) {
    let receipt = fixture.receipt(&request).await;
    request.answer(&receipt).await;
    fixture.until(key, |it| it.state == State::Delivered).await;
}

#[tokio::test]
async fn its_messages_wait_until_it_has_tables_of_its_own() {
    // The first one's EDI tables lie next to it, or in a schema of their own.
    for (protocol, schema) in [(("as2", ""), "public"), (AS4, "apart")] {
        let url = storybus_testpg::database().await;
        let on_path = |path: &str| format!("{url}&options=-c%20search_path%3D{path}");
        let mut owner = PgConnection::connect(&url).await.unwrap();
        sqlx::raw_sql("CREATE SCHEMA radio; CREATE SCHEMA apart")
            .execute(&mut owner)
            .await
            .unwrap();
        Outbox::open(&url).unwrap().migrate().await.unwrap();
        let first = Database::new(Some(on_path(&format!("{schema},public")))).await;
        let first = Fixture::with(first, protocol).await;
        confirm(&first, "tv", first.send("tv", INVOICE).await).await;

        let url = on_path("radio,apart,public");
        // Until `radio` has an outbox, that path leads to the first one.
        assert_eq!(Store::new(Outbox::open(&url).unwrap()).migrate().await, Ok(false));
        Outbox::open(&on_path("radio")).unwrap().migrate().await.unwrap();
        let outbox = Outbox::open(&url).unwrap();
        let store = Store::new(outbox.clone());
        let database = || Database {
            url: url.clone(),
            outbox: outbox.clone(),
            store: store.clone(),
            directory: tempfile::tempdir().unwrap(),
        };
        let second = Fixture::with(database(), protocol).await;
        let message = second
            .acme
            .message(Key::new("radio").ok(), INVOICE.into())
            .unwrap();
        outbox.enqueue(&message).await.unwrap();
        let entry = second.until("radio", |it| it.last.detail.is_some()).await;
        assert_eq!(
            (entry.state, entry.last.rule.as_deref()),
            (State::Pending, Some(rule::NO_TABLES))
        );
        assert!(
            second
                .socket
                .poll_accept(&mut Context::from_waker(Waker::noop()))
                .is_pending()
        );

        let mut program = PgConnection::connect(&url).await.unwrap();
        let mut transaction = program.begin().await.unwrap();
        let checks = Checks::default();
        let uses = [
            storybus_edi::next_number(&mut *transaction, &acme(), 1)
                .await
                .err(),
            storybus_edi::enqueue(&mut *transaction, &checks, &message)
                .await
                .err(),
            store.next_number(&acme(), 1).await.err(),
            store.rejections().await.err(),
            store.unmatched_rejections().await.err(),
        ];
        assert_eq!(uses, [const { Some(Error::NoTables) }; 5]);
        transaction.commit().await.unwrap();

        assert_eq!(store.migrate().await, Ok(true));
        confirm(&second, "radio", Request::accept(&second.socket).await).await;
    }
}
