//! The operator API as the verbs use it: a call and its document, or why there is none.

use std::time::Duration;

use anyhow::anyhow;
use serde::Deserialize;
use serde_json::Value;
use serde_json::value::RawValue;
use storybus_client::ports::{Clock as _, SystemClock};
use storybus_client::{Error, Operator};
use tokio::runtime::Runtime;

use super::flags::{Common, Target};
use crate::exit::Failure;
use crate::output::json::Document;
use crate::output::{self, refusals};
use crate::runtime;

/// How long a request is retried by default.
const PATIENCE: Duration = Duration::from_secs(30);
/// How long the bus may take to delete the messages of a queue. It continues without its client, which would not know the result.
const LONG_WORK: Duration = Duration::from_secs(600);

/// A client of the operator API.
pub(super) struct Api {
    /// Never dropped: that would wait for a name server that does not answer.
    runtime: &'static Runtime,
    operator: Operator,
    /// The base URL of the bus.
    pub(super) url: String,
    /// How long a request is retried.
    pub(super) patience: Duration,
    /// The workspace that was named, by id or by name.
    pub(super) workspace: Option<String>,
    /// Whether it was named for this call, and not for all calls in a file.
    pub(super) narrowed: bool,
    /// The id of the workspace that is meant, once it is known.
    pub(super) meant: Option<String>,
    /// The flags that a command needs that is to go on from here.
    pub(super) carried: String,
}

/// A document exactly as the bus wrote it; none for an empty answer.
type Raw = Option<Box<RawValue>>;

impl Api {
    /// As the operator of the settings.
    pub(super) fn new(common: &Common) -> Result<Self, Failure> {
        let Target {
            url,
            operator,
            workspace,
            narrowed,
            carried,
        } = common.target()?;
        Ok(Self {
            runtime: Box::leak(Box::new(runtime::start()?)),
            operator: operator.on_retry(|retry| output::again(retry.reason, retry.pause)),
            url,
            patience: common.patience.unwrap_or(PATIENCE),
            narrowed,
            carried,
            workspace,
            meant: None,
        })
    }

    /// Reads. Repeated until there is an answer.
    pub(super) fn get(&mut self, path: &str) -> Result<Document, Failure> {
        self.answer("", self.call(async |operator| operator.get(path).await))
    }

    /// Reads; `None` when the bus answers with this rule, which says that there is no such thing.
    pub(super) fn find(&mut self, path: &str, absent: &str) -> Result<Option<Document>, Failure> {
        self.find_unless(path, &[absent])
    }

    /// The same for any of several rules.
    pub(super) fn find_unless(&mut self, path: &str, absent: &[&str]) -> Result<Option<Document>, Failure> {
        match self.call(async |operator| operator.get(path).await) {
            Err(Error::Rejected(rejection)) if absent.iter().any(|rule| rejection.has(rule)) => Ok(None),
            answer => self.answer("", answer).map(Some),
        }
    }

    /// Creates something. Not repeated when its answer was lost: `look` says how to find out whether it was created.
    pub(super) fn post(&mut self, path: &str, body: &Value, look: &str) -> Result<Document, Failure> {
        let answer = self.call(async |operator| operator.post(path, body).await);
        self.answer(look, answer)
    }

    /// The same for what takes long.
    pub(super) fn post_long(&mut self, path: &str, body: &Value, look: &str) -> Result<Document, Failure> {
        let answer = self.call(async |operator| operator.timeout(LONG_WORK).post(path, body).await);
        self.answer(look, answer)
    }

    /// Replaces members. Repeated until there is an answer: twice is the same as once.
    pub(super) fn patch(&mut self, path: &str, body: &Value) -> Result<Document, Failure> {
        self.answer("", self.call(async |operator| operator.patch(path, body).await))
    }

    /// Removes or cancels. When an answer was lost and the thing is gone then, it was this that removed it.
    pub(super) fn delete(&mut self, path: &str) -> Result<Document, Failure> {
        self.answer("", self.call(async |operator| operator.delete(path).await))
    }

    /// Waits before it looks again.
    pub(super) fn pause(&self, span: Duration) {
        self.runtime.block_on(SystemClock.sleep(span));
    }

    fn call(&self, call: impl AsyncFnOnce(Operator) -> Result<Raw, Error>) -> Result<Raw, Error> {
        let operator = self.operator.clone().patience(self.patience);
        self.runtime.block_on(call(operator))
    }

    fn answer(&self, look: &str, answer: Result<Raw, Error>) -> Result<Document, Failure> {
        match answer {
            Ok(document) => Ok(Document(
                document.map_or_else(String::new, |d| d.get().to_owned()),
            )),
            Err(error) => Err(refusals::failed(error, &self.operator.client_id(), look)),
        }
    }
}

/// The id in a member of a document.
pub(super) fn id_in(value: &Value, member: &str) -> Result<String, Failure> {
    let id = value.get(member).map(String::deserialize);
    match id {
        Some(Ok(id)) => Ok(id),
        _ => Err(anyhow!("the answer has no {member}; is the URL right?").into()),
    }
}
