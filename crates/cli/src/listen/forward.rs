//! Posts pulled messages to a local program, paced by the state machine of push.
//!
//! A message stays hidden until it is settled, so its attempts do not count as receives.

use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::rc::Rc;
use std::time::Duration;

use anyhow::Context as _;
use futures::future::join_all;
use futures::{TryStreamExt as _, stream};
use storybus_client::ports::{Clock as _, SystemClock};
use storybus_client::{Consumer, Error, Message, message_id_of};
use storybus_core::domain::connection::Consumer as Settings;
use storybus_core::domain::networks::Networks;
use storybus_core::domain::webhook::{
    LONGEST_TIMEOUT, Outcome, Reply, SigningKey, Webhook, rejection_reason,
};
use storybus_core::ops::push::{AT_ONCE, EndpointState, Failures, FinishedAttempt, Limits, Step};
use storybus_core::ports::Endpoints as _;
use storybus_protocol::time::Millis;
use storybus_protocol::trace_context::TraceContext;
use storybus_webhook::HttpEndpoints;
use tokio::sync::Semaphore;

use crate::exit::Failure;
use crate::output::json::plain;
use crate::output::times::now;
use crate::output::{self, refusals};

/// How long a message stays hidden at a time, and how often that time begins again.
const VISIBILITY: Duration = Duration::from_secs(35);
const RENEWAL: Duration = Duration::from_secs(10);
/// How often a waiting message looks whether the program is back.
const LOOK_AGAIN: Duration = Duration::from_millis(250);
/// The most stories in memory. If so many fail, further ones wait.
const MOST_HELD: usize = 256;
/// How long the bus has to take the messages back after Ctrl-C.
const LAST_CALL: Duration = Duration::from_secs(5);

pub(super) struct Forwarder<'a> {
    consumer: Consumer,
    endpoints: HttpEndpoints,
    url: &'a str,
    keys: [SigningKey; 1],
    endpoint: RefCell<EndpointState>,
    requests: Semaphore,
    next_probe_at: Cell<Option<Millis>>,
    /// The messages that are not settled yet, by their receipt handles.
    held: RefCell<HashMap<String, Rc<Message>>>,
}

impl<'a> Forwarder<'a> {
    pub(super) fn new(consumer: Consumer, url: &'a str, key: SigningKey) -> Self {
        Self {
            consumer: (consumer.max(1).visibility(VISIBILITY).patience(Duration::MAX))
                .on_retry(|retry| output::again(retry.reason, retry.pause)),
            endpoints: HttpEndpoints::new(Networks::all())
                .with_trust_setting("the file that SSL_CERT_FILE names"),
            url,
            keys: [key],
            endpoint: RefCell::default(),
            requests: Semaphore::new(AT_ONCE as usize),
            next_probe_at: Cell::default(),
            held: RefCell::default(),
        }
    }

    /// Forwards until something fails.
    pub(super) async fn run(&self) -> Result<u8, Failure> {
        let messages = stream::try_unfold((), |()| async {
            // While all requests run, messages wait in the queue.
            drop(self.requests.acquire().await);
            let mut received = self.consumer.receive().await.map_err(|e| self.failed(e))?;
            Ok(Some((received.pop(), ())))
        });
        let forwarded = messages.try_for_each_concurrent(MOST_HELD, |message| async {
            match message {
                Some(message) => self.hold(Rc::new(message)).await,
                None => Ok(()),
            }
        });
        forwarded.await.map(|()| crate::exit::DONE)
    }

    /// Makes the held messages visible. Otherwise the next start would wait for their timeout.
    pub(super) async fn give_back(&self) {
        let held = self.held.take();
        let returns = join_all(held.values().map(|message| message.nack(Duration::ZERO)));
        let _ = tokio::time::timeout(LAST_CALL, returns).await;
    }

    async fn hold(&self, message: Rc<Message>) -> Result<(), Failure> {
        self.held
            .borrow_mut()
            .insert(message.receipt_handle.clone(), Rc::clone(&message));
        let keep_hidden = async {
            loop {
                SystemClock.sleep(RENEWAL).await;
                if let Err(error) = message.nack(VISIBILITY).await {
                    break error;
                }
            }
        };
        let settled = tokio::select! {
            reason = self.forward(&message) => match reason? {
                Some(reason) => message.reject(&reason).await,
                None => message.ack().await,
            },
            lost = keep_hidden => Err(lost),
        };
        self.held.borrow_mut().remove(&message.receipt_handle);
        match settled {
            // Its visibility timeout is over, so it comes again.
            Ok(()) | Err(Error::Unsettled(_)) => Ok(()),
            Err(error) => Err(self.failed(error)),
        }
    }

    /// Posts a message until the program has it. Returns a reason if it is a dead letter instead.
    async fn forward(&self, message: &Message) -> Result<Option<String>, Failure> {
        let id = message_id_of(message.envelope().as_bytes()).and_then(|id| id.parse().ok());
        let trace = message.traceparent.as_deref();
        let webhook = Webhook {
            message_id: id.context("a message has no message_id; is the URL of the bus right?")?,
            body: message.bytes().to_vec().into(),
            redelivery: message.redelivery.clone(),
            story_epoch: message.story_epoch,
            trace: trace.and_then(|parent| TraceContext::of_headers(parent, message.tracestate.as_deref())),
        };
        let limits = Limits {
            max_rejections: message.max_receives().unwrap_or(Settings::default().max_receives),
            at_once: AT_ONCE as usize,
            lanes: AT_ONCE,
        };
        let mut earlier: Option<Failures> = None;
        loop {
            // Requests take their turns in the order in which they ask.
            let permit = self.requests.acquire().await;
            let step = self
                .endpoint
                .borrow()
                .decide(earlier.as_ref(), limits, now(), &|span| span);
            match step {
                Step::DeadLetter => return Ok(Some(rejection_reason(earlier.unwrap_or_default().status))),
                Step::Send | Step::Retry { probe: None, .. } => {}
                Step::Retry {
                    probe: Some(wait), ..
                } if self.next_probe_at.get() <= Some(now()) => {
                    self.next_probe_at.set(Some(now().plus(wait)));
                }
                Step::Retry { .. } | Step::Wait(_) => {
                    drop(permit);
                    SystemClock.sleep(LOOK_AGAIN).await;
                    continue;
                }
            }
            let attempt = self.post(&webhook, &message.message_type).await?;
            earlier = self
                .endpoint
                .borrow_mut()
                .note(&attempt, earlier.as_ref(), limits, &|span| span);
            if earlier.is_none() {
                return Ok(None);
            }
        }
    }

    async fn post(&self, webhook: &Webhook, message_type: &str) -> Result<FinishedAttempt, Failure> {
        let began = now();
        let reply = self
            .endpoints
            .post(webhook.signed(self.url, &self.keys, began), LONGEST_TIMEOUT)
            .await;
        let result = match &reply {
            Reply::Answered { status, .. } => status.to_string(),
            Reply::Silent(why) => plain(why),
        };
        output::text(&format!("{}  {message_type}  {result}\n", webhook.message_id))?;
        if reply.outcome() == Outcome::Gone {
            return Err(anyhow::anyhow!("the program answered 410 Gone; its messages wait").into());
        }
        Ok(FinishedAttempt {
            message_id: webhook.message_id,
            began,
            ended: now(),
            reply,
        })
    }

    fn failed(&self, error: Error) -> Failure {
        refusals::failed(error, &self.consumer.client_id(), "")
    }
}
