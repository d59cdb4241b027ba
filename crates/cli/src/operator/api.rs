//! Runs the requests of the operator commands, and turns their errors into failures.

use std::sync::OnceLock;
use std::time::Duration;
use storybus_protocol::rule;

use serde::de::DeserializeOwned;
use storybus_client::ports::{Clock as _, SystemClock};
use storybus_client::{Consumer, Error, List, Operator, Pager, Producer};
use tokio::runtime::Runtime;

use super::flags::{Common, Paging, Target};
use crate::exit::Failure;
use crate::output::{self, refusals};
use crate::runtime;

/// How long a request is retried by default.
const PATIENCE: Duration = Duration::from_secs(30);

/// The bus and the workspace of a command.
pub(super) struct Api {
    /// Never dropped: that would wait for a name server that does not answer.
    runtime: &'static Runtime,
    pub(super) operator: Operator,
    /// The same client as a consumer, if it is one: it may look after its own queue.
    pub(super) consumer: Option<Consumer>,
    /// The same client as a producer, if it is one: it may look at its own messages.
    pub(super) producer: Option<Producer>,
    /// The base URL of the bus.
    pub(super) url: String,
    /// The workspace that was named, by id or by name.
    pub(super) workspace: Option<String>,
    /// Whether it was named for this call, and not for all calls in a file.
    pub(super) narrowed: bool,
    /// The id of the workspace, once it is known.
    pub(super) resolved_workspace: OnceLock<String>,
    /// The flags that a suggested command needs to reach the same bus and workspace.
    pub(super) carried: String,
}

impl Api {
    pub(super) fn new(common: &Common) -> Result<Self, Failure> {
        Self::with_default_patience(common, PATIENCE)
    }

    pub(super) fn with_default_patience(common: &Common, patience: Duration) -> Result<Self, Failure> {
        let Target {
            url,
            operator,
            consumer,
            producer,
            workspace,
            narrowed,
            carried,
        } = common.target()?;
        Ok(Self {
            runtime: Box::leak(Box::new(runtime::start()?)),
            operator: operator
                .patience(common.patience.unwrap_or(patience))
                .on_retry(|retry| output::again(retry.reason, retry.pause)),
            consumer: consumer.map(|consumer| {
                consumer
                    .patience(common.patience.unwrap_or(patience))
                    .on_retry(|retry| output::again(retry.reason, retry.pause))
            }),
            producer: producer.map(|producer| {
                producer
                    .patience(common.patience.unwrap_or(patience))
                    .on_retry(|retry| output::again(retry.reason, retry.pause))
            }),
            url,
            narrowed,
            carried,
            workspace,
            resolved_workspace: OnceLock::new(),
        })
    }

    /// Runs a request that is safe to repeat.
    pub(super) fn call<T>(&self, request: impl Future<Output = Result<T, Error>>) -> Result<T, Failure> {
        self.call_once(request, "")
    }

    /// Runs a request that is not repeated if its answer is lost. `check` tells the user how to find
    /// out whether it was done.
    pub(super) fn call_once<T>(
        &self,
        request: impl Future<Output = Result<T, Error>>,
        check: &str,
    ) -> Result<T, Failure> {
        let answer = self.runtime.block_on(request);
        answer.map_err(|error| refusals::failed(error, &self.operator.client_id(), check))
    }

    /// Runs a request that is safe to repeat. Returns `None` if the bus rejects it with one of these rules.
    pub(super) fn optional<T>(
        &self,
        request: impl Future<Output = Result<T, Error>>,
        absent: &[&str],
    ) -> Result<Option<T>, Failure> {
        self.call(unless(request, absent))
    }

    /// Runs a request that is safe to repeat, on a route that came with 0.15.0.
    pub(super) fn call_newer<T>(
        &self,
        request: impl Future<Output = Result<T, Error>>,
    ) -> Result<T, Failure> {
        self.optional(request, &[rule::ROUTE_NOT_FOUND])?
            .ok_or_else(bus_is_older)
    }

    /// Reads as much of a list as the flags ask for.
    pub(super) fn list<T: DeserializeOwned>(
        &self,
        pager: Pager<T>,
        paging: &Paging,
    ) -> Result<List<T>, Failure> {
        self.call(limited(pager, paging).all())
    }

    pub(super) fn pause(&self, span: Duration) {
        self.runtime.block_on(SystemClock.sleep(span));
    }
}

/// The failure of a command that needs an answer which the bus does not give yet.
pub(super) fn bus_is_older() -> Failure {
    Failure::unusable(
        "this command needs a bus of 0.15.0 or later, and this one is older: upgrade the bus first, or use the program of its release",
    )
}

/// Turns a rejection by one of these rules into `None`.
pub(super) async fn unless<T>(
    request: impl Future<Output = Result<T, Error>>,
    rules: &[&str],
) -> Result<Option<T>, Error> {
    match request.await {
        Err(Error::Rejected(rejection)) if rules.iter().any(|rule| rejection.has(rule)) => Ok(None),
        answer => answer.map(Some),
    }
}

pub(super) fn limited<T: DeserializeOwned>(pager: Pager<T>, paging: &Paging) -> Pager<T> {
    match paging.most() {
        Some(most) => pager.limit(most),
        None => pager,
    }
}

/// Says so if a list was cut.
pub(super) fn note_more(next: Option<&str>) {
    if next.is_some() {
        output::note("the list is longer: use --limit N or --all");
    }
}
