//! Our side of a run: the outbox, its relay and its operator.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use sqlx::{AssertSqlSafe, Connection as _, SqliteConnection};
use storybus_edi::receiver::Inbox;
use storybus_edi::{EdiTransport, Receipts};
use storybus_sender::outbox::{Confirmed, RowChanges};
use storybus_sender::ports::Clock as _;
use storybus_sender::relay::{Policy, Rounds};
use storybus_sender::transport::Transport;
use storybus_sender::{Key, Relay};
use tokio::net::TcpListener;
use tokio::sync::Mutex;
use tokio::task::JoinSet;

use super::clock::{IdleClock, InstantTransport, POLL};
use super::gateway::Gateway;
use super::parties;
use super::scenario::{Dice, Protocol, Scenario, Settings};
use crate::support::{Database, acme, edifact};

/// The relay's own limit on requests at once.
pub(super) const CONCURRENCY: u32 = 12;

pub(super) struct Hub {
    pub(super) gateway: Arc<Mutex<Gateway>>,
    pub(super) clock: Arc<IdleClock>,
    /// The documents that the script has resent.
    pub(super) resent: BTreeSet<u32>,
    scenario: Scenario,
    settings: Settings,
    url: String,
    dice: Arc<Dice>,
    sql: Mutex<SqliteConnection>,
    _server: JoinSet<()>,
    database: Database,
}

impl Hub {
    /// With the backlog in its outbox.
    pub(super) async fn new(scenario: &Scenario) -> Self {
        let database = Database::new(None).await;
        let directory = database.directory.path();
        parties::write_keys(directory);
        let clock = IdleClock::new(database.outbox.clone());
        let inbox = Inbox::open(&directory.join("inbox.db")).await.unwrap();
        let receiver = parties::receiver(scenario.protocol, directory, true);
        let gateway = Gateway::new(scenario.clone(), clock.clone(), receiver, inbox);
        let gateway = Arc::new(Mutex::new(gateway));
        let socket = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}/", socket.local_addr().unwrap());
        let mut server = JoinSet::new();
        server.spawn(Gateway::serve(gateway.clone(), socket));
        let sql = SqliteConnection::connect(&database.url).await.unwrap();
        let hub = Self {
            gateway,
            clock,
            resent: BTreeSet::new(),
            scenario: scenario.clone(),
            settings: scenario.settings.clone(),
            url,
            dice: Arc::new(Dice::new(scenario.seed)),
            sql: Mutex::new(sql),
            _server: server,
            database,
        };
        hub.enqueue(1, scenario.backlog).await;
        hub
    }

    /// The documents with the numbers from `first` to `last`.
    pub(super) async fn enqueue(&self, first: u32, last: u32) {
        let insert = "WITH RECURSIVE numbers (n) AS (SELECT $1 UNION ALL SELECT n + 1 FROM numbers WHERE n < $2)
            INSERT INTO sender_log (target, key, payload) SELECT 'acme', n, replace($3, '777', n) FROM numbers";
        let invoice = edifact(("hub", "acme"), 777, "INVOIC", "BGM+380+INV-777");
        let insert = sqlx::query(insert).bind(first).bind(last).bind(invoice);
        insert.execute(&mut *self.sql.lock().await).await.unwrap();
    }

    /// The first column of a statement's result.
    pub(super) async fn numbers(&self, statement: &str) -> BTreeSet<u32> {
        let query = sqlx::query_scalar(AssertSqlSafe(statement.to_owned()));
        let rows: Vec<u32> = query.fetch_all(&mut *self.sql.lock().await).await.unwrap();
        rows.into_iter().collect()
    }

    pub(super) async fn number(&self, statement: &str) -> u32 {
        self.numbers(statement).await.pop_first().unwrap()
    }

    pub(super) async fn documents(&self, state: &str) -> BTreeSet<u32> {
        self.numbers(&format!("SELECT id FROM sender_log WHERE state = '{state}'"))
            .await
    }

    async fn transport(&self, policy: &Policy) -> Box<dyn Transport> {
        let clock = self.clock.clone();
        if self.scenario.protocol == Protocol::Rest {
            let transport = parties::rest_transport(&self.scenario, &self.settings, &self.url, clock);
            return Box::new(transport);
        }
        let directory = self.database.directory.path();
        let partner = parties::edi_partner(&self.scenario, &self.settings, &self.url, directory, clock);
        let store = self.database.store.clone();
        let receipts = Receipts::new(store.clone(), std::slice::from_ref(&partner), policy.clone());
        self.gateway.lock().await.receipts = Some(receipts);
        Box::new(EdiTransport::new(partner, store))
    }

    /// Starts a relay, and stops it at this time, or earlier if `is_over` says so.
    pub(super) async fn relay_until(&self, end: Duration, is_over: impl Fn() -> bool + Send + Sync) {
        let policy = Policy {
            rounds: Rounds::For {
                span: self.scenario.patience,
                pause: Duration::from_mins(1),
            },
            ..Policy::default()
        };
        let transport = InstantTransport {
            inner: self.transport(&policy).await,
            clock: self.clock.clone(),
        };
        let relay = Relay::new(
            self.database.outbox.clone(),
            self.clock.clone(),
            self.dice.clone(),
        )
        .transport(acme(), Arc::new(transport))
        .observer(self.clock.clone())
        .policy(policy)
        .concurrency(CONCURRENCY as usize)
        .poll(POLL);
        // The relay polls this between its steps, so it needs no waker.
        let stop = std::future::poll_fn(|_| match self.clock.elapsed() >= end || is_over() {
            true => std::task::Poll::Ready(()),
            false => std::task::Poll::Pending,
        });
        relay.run(stop).await.unwrap();
    }

    pub(super) async fn change_settings(&mut self) {
        self.settings.extend(&self.scenario.changes);
        if self.scenario.loses_old_key() {
            let receiver = parties::receiver(self.scenario.protocol, self.database.directory.path(), false);
            self.gateway.lock().await.receiver = receiver;
        }
    }

    /// As `outbox resend --all-parked --yes` does.
    pub(super) async fn resend_parked(&mut self) {
        for number in self.documents("parked").await {
            let key = Key::new(number.to_string()).unwrap();
            let outbox = &self.database.outbox;
            RowChanges(outbox)
                .resend(&acme(), &key, Some(Confirmed))
                .await
                .unwrap();
            self.resent.insert(number);
        }
    }
}
