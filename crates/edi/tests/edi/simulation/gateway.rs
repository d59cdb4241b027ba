//! The partner behind its gateway, and what both have seen.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::Response;
use storybus_edi::Receipts;
use storybus_edi::receiver::{Inbox, Receiver};
use storybus_sender::ports::Clock as _;
use tokio::net::TcpListener;
use tokio::sync::Mutex;

use super::clock::IdleClock;
use super::scenario::{Dice, Failure, HeadHandling, Protocol, Scenario};
use crate::support::Request;

/// The size of the gateway's error page.
pub(super) const PAGE: usize = 6_000;

#[derive(Debug)]
pub(super) struct Booking {
    pub(super) id: String,
    pub(super) at: Duration,
}

#[derive(Debug, Default)]
pub(super) struct Books {
    /// By document.
    pub(super) bookings: BTreeMap<u32, Vec<Booking>>,
    /// The documents with a request that failed, apart from the rate limit.
    pub(super) failed: BTreeSet<u32>,
    /// Those that the partner itself has answered with an error.
    pub(super) rejected: BTreeSet<u32>,
    /// The ids that came with different bodies.
    pub(super) changed: BTreeSet<String>,
    /// Probes included.
    pub(super) requests_in_outage: u32,
    /// Requests that came before the time that a 429 had asked for, and were not already under way.
    pub(super) early_requests: u32,
}

pub(super) struct Gateway {
    pub(super) books: Books,
    pub(super) receiver: Receiver,
    /// Where asynchronous MDNs go.
    pub(super) receipts: Option<Receipts>,
    scenario: Scenario,
    clock: Arc<IdleClock>,
    inbox: Inbox,
    bodies: BTreeMap<String, Bytes>,
    attempts: BTreeMap<u32, u64>,
    posts: u32,
    period_ends: Duration,
    requests_in_period: u32,
    limited_at: Option<Duration>,
}

fn response(status: u16, retry_after: Option<u64>, body: impl Into<Bytes>) -> Response<Bytes> {
    let mut response = Response::builder().status(status);
    if let Some(seconds) = retry_after {
        response = response.header("retry-after", seconds);
    }
    response.body(body.into()).unwrap()
}

fn error_page(failure: Failure) -> Option<Response<Bytes>> {
    match failure {
        Failure::Status(status) => Some(response(status, None, vec![b'x'; PAGE])),
        Failure::Maintenance => Some(response(503, Some(5), vec![b'x'; PAGE])),
        Failure::Cut => None,
    }
}

/// What the partner recognises a repetition by. It begins with the number of the document.
fn message_id(request: &Request) -> String {
    let mut headers = ["message-id", "idempotency-key", "request-key"].into_iter();
    let id = match headers.find_map(|name| request.headers.get(name)) {
        Some(value) => value.to_str().unwrap().to_owned(),
        None => {
            let text = String::from_utf8_lossy(&request.body);
            text.split("MessageId>").nth(1).unwrap().to_owned()
        }
    };
    id.trim_start_matches(['<', '"']).to_owned()
}

impl Gateway {
    pub(super) fn new(scenario: Scenario, clock: Arc<IdleClock>, receiver: Receiver, inbox: Inbox) -> Self {
        Self {
            books: Books::default(),
            receiver,
            receipts: None,
            scenario,
            clock,
            inbox,
            bodies: BTreeMap::new(),
            attempts: BTreeMap::new(),
            posts: 0,
            period_ends: Duration::ZERO,
            requests_in_period: 0,
            limited_at: None,
        }
    }

    pub(super) async fn serve(gateway: Arc<Mutex<Self>>, socket: TcpListener) {
        loop {
            let mut request = Request::read(socket.accept().await.unwrap().0).await;
            if let Some(mut response) = gateway.lock().await.respond(&request).await {
                if request.method == "HEAD" {
                    response.body_mut().clear();
                }
                request.answer(&response).await;
            }
        }
    }

    /// `None` cuts the connection.
    async fn respond(&mut self, request: &Request) -> Option<Response<Bytes>> {
        let has_faults = self.clock.elapsed() < self.scenario.faults_end;
        let outage = self.scenario.outage;
        let outage = outage.filter(|it| has_faults && self.posts >= it.after_requests);
        self.books.requests_in_outage += u32::from(outage.is_some());
        if let Some(limited) = self.limit_rate() {
            return Some(limited);
        }
        if request.method == "HEAD" {
            return match (self.scenario.head, outage) {
                (HeadHandling::Cut, _) => None,
                (HeadHandling::FailedByGateway, _) => error_page(Failure::Status(502)),
                (HeadHandling::Forwarded, Some(outage)) => error_page(outage.failure),
                _ => Some(response(405, None, "")),
            };
        }
        self.posts += 1;
        let id = message_id(request);
        let digits = id.split(|char: char| !char.is_ascii_digit()).next();
        let number: u32 = digits.unwrap().parse().unwrap();
        if *self.bodies.entry(id.clone()).or_insert(request.body.clone()) != request.body {
            self.books.changed.insert(id.clone());
        }
        // The choices depend on the document and its attempt, and not on the order of the requests.
        let attempt = self.attempts.entry(number).or_default();
        *attempt += 1;
        let dice = Dice::new(self.scenario.seed << 32 | u64::from(number) << 16 | *attempt);
        let flakiness = self.scenario.flakiness;
        let flakiness = flakiness.filter(|_| has_faults && (number % 4 == 2 || dice.one_in(4)));
        let (failure, forwards) = match (outage, flakiness) {
            (Some(outage), _) => (outage.failure, outage.forwards),
            (None, Some(flakiness)) => (flakiness.failure, dice.one_in(2)),
            (None, None) => return self.process(request, id, number).await,
        };
        self.books.failed.insert(number);
        if forwards {
            self.process(request, id, number).await;
        }
        error_page(failure)
    }

    fn limit_rate(&mut self) -> Option<Response<Bytes>> {
        let limit = self.scenario.rate_limit?;
        let now = self.clock.elapsed();
        if now >= self.period_ends {
            self.period_ends = now + limit.period;
            self.requests_in_period = 0;
            self.limited_at = None;
        }
        self.requests_in_period += 1;
        if self.requests_in_period <= limit.requests {
            return None;
        }
        let is_early = limit.has_retry_after && now > *self.limited_at.get_or_insert(now);
        self.books.early_requests += u32::from(is_early);
        let seconds = (self.period_ends - now).as_secs() + 1;
        let retry_after = limit.has_retry_after.then_some(seconds);
        Some(response(429, retry_after, vec![b'r'; PAGE]))
    }

    /// What the partner does with a request that reaches it.
    async fn process(&mut self, request: &Request, id: String, number: u32) -> Option<Response<Bytes>> {
        if let Some(bad) = self
            .scenario
            .bad
            .as_ref()
            .filter(|_| self.scenario.is_bad(number))
        {
            self.books.failed.insert(number);
            return error_page(bad.failure);
        }
        if self.scenario.protocol == Protocol::Rest {
            self.book(id, number);
            return Some(response(201, None, "{}"));
        }
        let mut answer = match self.receiver.open(&request.headers, request.body.clone()).await {
            Ok(message) => {
                self.book(id, number);
                self.inbox.recognise(&message, "").await.unwrap().1.response()
            }
            Err(rejected) => {
                self.books.failed.insert(number);
                self.books.rejected.insert(number);
                rejected.reply.response()
            }
        };
        // The receiver does not know the hub's address for MDNs, so it has put each into its answer.
        if request.headers.contains_key("receipt-delivery-option") {
            let receipts = self.receipts.as_ref().unwrap();
            // An MDN that does not count is an error here, and the hub has stored it.
            let _ = receipts.posted(answer.headers(), answer.body()).await;
            answer = response(200, None, "");
        }
        Some(answer)
    }

    fn book(&mut self, id: String, number: u32) {
        let now = self.clock.elapsed();
        let scenario = &self.scenario;
        let is_remembered =
            |it: &Booking| it.id == id && !(scenario.forgets && now > it.at + scenario.memory);
        let bookings = self.books.bookings.entry(number).or_default();
        if !scenario.dedupes || !bookings.iter().any(is_remembered) {
            bookings.push(Booking { id, at: now });
        }
    }
}
