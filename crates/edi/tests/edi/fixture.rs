//! A running relay, the receiver's library as its partner, and a socket between them.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::Response;
use storybus_edi::receiver::{Inbox, Receiver};
use storybus_edi::{EdiTransport, Partner, Receipts, Wait, now};
use storybus_sender::outbox::Entry;
use storybus_sender::ports::{Clock as _, SystemClock, SystemRandom};
use storybus_sender::relay::Policy;
use storybus_sender::{Key, Relay};
use tokio::net::TcpListener;

use crate::support::{Database, PATIENCE, Request, acme, partner};

pub(crate) struct Fixture {
    pub(crate) database: Database,
    pub(crate) socket: TcpListener,
    pub(crate) acme: Arc<Partner>,
    pub(crate) receipts: Receipts,
    pub(crate) receiver: Receiver,
    pub(crate) inbox: Inbox,
}

impl Fixture {
    pub(crate) async fn new(database: Database, as2: &str) -> Self {
        Self::with(database, ("as2", as2)).await
    }

    /// `table` is the name of the protocol's table and its further settings.
    pub(crate) async fn with(database: Database, table: (&str, &str)) -> Self {
        Self::without_checks(database, table, "edi.ack.within = '24h'").await
    }

    /// The partners have a table `edi` only if their `general` settings have one.
    pub(crate) async fn without_checks(database: Database, table: (&str, &str), general: &str) -> Self {
        let socket = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (url, directory) = (
            format!("http://{}/", socket.local_addr().unwrap()),
            database.directory.path(),
        );
        let [acme, hub] =
            [("hub", "acme"), ("acme", "hub")].map(|names| partner(directory, names, &url, general, table));
        let transport = EdiTransport::new(acme.clone(), database.store.clone());
        let relay = Relay::new(
            database.outbox.clone(),
            Arc::new(SystemClock),
            Arc::new(SystemRandom),
        )
        .transport(acme.target().clone(), Arc::new(transport));
        tokio::spawn(async move { relay.run(std::future::pending()).await });
        Self {
            receipts: Receipts::new(
                database.store.clone(),
                std::slice::from_ref(&acme),
                Policy::default(),
            ),
            receiver: Receiver::new(&[hub]).unwrap(),
            inbox: Inbox::open(&directory.join("inbox.db")).await.unwrap(),
            database,
            socket,
            acme,
        }
    }

    pub(crate) async fn send(&self, key: &str, text: &str) -> Request {
        let message = self.acme.message(Key::new(key).ok(), text.into()).unwrap();
        self.database.outbox.enqueue(&message).await.unwrap();
        Request::accept(&self.socket).await
    }

    pub(crate) async fn receipt(&self, request: &Request) -> Response<Bytes> {
        let message = self
            .receiver
            .open(&request.headers, request.body.clone())
            .await
            .unwrap();
        self.inbox.recognise(&message, "").await.unwrap().1.response()
    }

    pub(crate) async fn until(&self, key: &str, holds: impl Fn(&Entry) -> bool) -> Entry {
        let end = SystemClock.elapsed() + PATIENCE;
        loop {
            let entry = self
                .database
                .outbox
                .show(&acme(), &Key::new(key).unwrap())
                .await
                .unwrap();
            if holds(&entry) && !entry.under_way {
                return entry;
            }
            assert!(SystemClock.elapsed() < end, "{entry:?}");
            SystemClock.sleep(Duration::from_millis(10)).await;
        }
    }

    pub(crate) async fn overdue_in(&self, hours: u64) -> Vec<(Wait, i64, i64)> {
        let counts = self
            .database
            .store
            .overdue(now(&SystemClock).plus(Duration::from_hours(hours)))
            .await;
        counts
            .unwrap()
            .iter()
            .map(|it| (it.wait, it.waiting, it.overdue))
            .collect()
    }
}
