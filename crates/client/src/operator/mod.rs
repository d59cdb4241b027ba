//! The operator API. This file sends requests; the others have a method for each operation.

mod clients;
mod document;
mod endpoint;
mod history;
mod lookup;
mod own_messages;
mod own_queue;
mod pager;
mod push;
mod queues;
mod restore;
mod sealed;
mod stories;

use std::time::Duration;

use http::Method;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::connection::{Call, Connection, settings};
use crate::error::Error;
use crate::http::Reply;
use crate::text::percent_encoded;

pub use clients::ClientRef;
pub use document::Document;
pub use lookup::{Lookup, Named};
pub use own_messages::OwnMessages;
pub use own_queue::OwnQueue;
pub use pager::{List, Pager};

/// How long the bus may take to create or change something: an API gateway on AWS answers within 30 s,
/// and a shorter limit would leave the result unknown.
const GATEWAY: Duration = Duration::from_secs(20);
/// How long the bus may take to delete a queue or a workspace with everything in it. It continues
/// without its client, which would not know the result.
const DELETION: Duration = Duration::from_secs(600);

/// Administrates a bus as an operator.
///
/// ```no_run
/// # async fn run(config: storybus_client::BusConfig) -> Result<(), Box<dyn std::error::Error>> {
/// use storybus_client::Operator;
/// use storybus_client::protocol::admin::ConsumerMembers;
///
/// let operator = Operator::new(config)?;
/// let found = operator.workspaces().find("Harbour News").await?;
/// let workspace = found.only().ok_or("no workspace has this name, or several have")?;
/// let settings = ConsumerMembers {
///     name: Some("web site".to_owned()),
///     ..Default::default()
/// };
/// let created = operator.create_consumer(workspace.tenant.as_str(), &settings).await?;
/// println!("{} {}", created.client.client_id, created.client_secret.0);
/// # Ok(())
/// # }
/// ```
///
/// Each operation of the operator API has a method, which takes ids and not names. An answer is a
/// [`Document`], and a list is read with a [`Pager`].
///
/// A request that could do its work twice, such as a creation or a purge, is not repeated if its
/// answer was lost. The result is then [`Error::Unknown`].
///
/// [`call`](Self::call) and [`list`](Self::list) reach any [endpoint](storybus_protocol::endpoint) by its declaration.
/// [`get`](Self::get), [`post`](Self::post), [`patch`](Self::patch) and [`delete`](Self::delete) reach
/// routes that this release does not know. They take a path without the base URL. Encode values in
/// it with [`text::percent_encoded`](crate::text::percent_encoded).
///
/// A clone shares the connections and the access token.
#[derive(Clone)]
pub struct Operator(Connection);

settings!(Operator);

impl From<Connection> for Operator {
    fn from(connection: Connection) -> Self {
        Self(connection)
    }
}

impl Operator {
    /// Reads a document.
    pub async fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T, Error> {
        read(&self.get_reply(path).await?)
    }

    async fn get_reply(&self, path: &str) -> Result<Reply, Error> {
        self.0.until_final(&Call::new(Method::GET, path, b""), true).await
    }

    /// Creates something, or starts a job.
    ///
    /// It is not repeated if the answer was lost, because that could create it twice: then the result is
    /// [`Error::Unknown`].
    pub async fn post<T: DeserializeOwned>(
        &self,
        path: &str,
        body: &(impl Serialize + Sync + ?Sized),
    ) -> Result<T, Error> {
        let body = write(body)?;
        let call = Call::new(Method::POST, path, &body).work(GATEWAY);
        read(&self.0.until_final(&call, false).await?)
    }

    /// Replaces these members of a document.
    pub async fn patch<T: DeserializeOwned>(
        &self,
        path: &str,
        body: &(impl Serialize + Sync + ?Sized),
    ) -> Result<T, Error> {
        let body = write(body)?;
        let call = Call::new(Method::PATCH, path, &body).work(GATEWAY);
        read(&self.0.until_final(&call, true).await?)
    }

    /// Deletes something, with `()` as the result, or cancels a job, with the job as the result.
    pub async fn delete<T: DeserializeOwned>(&self, path: &str) -> Result<T, Error> {
        let call = Call::new(Method::DELETE, path, b"").work(DELETION);
        parse(&self.deleted(&call).await?)
    }

    /// Repeats a deletion until it is done, and returns the body of its answer.
    async fn deleted(&self, call: &Call<'_>) -> Result<Vec<u8>, Error> {
        let mut retries = self.0.retries(true);
        loop {
            match self.0.call(call).await {
                Ok(reply) => return Ok(reply.body),
                // An earlier attempt, whose answer was lost, has deleted it.
                Err(failed) if failed.is_not_found() && retries.lost() => return Ok(Vec::new()),
                Err(failed) => retries.after(failed).await?,
            }
        }
    }
}

fn with_query<'a>(mut path: String, query: impl IntoIterator<Item = (&'a str, &'a str)>) -> String {
    for (number, (name, value)) in query.into_iter().enumerate() {
        let separator = if number == 0 { '?' } else { '&' };
        path.push_str(&format!("{separator}{name}={}", percent_encoded(value)));
    }
    path
}

fn write(body: &(impl Serialize + ?Sized)) -> Result<Vec<u8>, Error> {
    serde_json::to_vec(body).map_err(|error| Error::Invalid(error.to_string()))
}

fn read<T: DeserializeOwned>(reply: &Reply) -> Result<T, Error> {
    parse(&reply.body)
}

/// An empty answer is read as `null`.
fn parse<T: DeserializeOwned>(body: &[u8]) -> Result<T, Error> {
    let body = if body.is_empty() { b"null" } else { body };
    // The parser's message is left out, because it can quote a secret.
    serde_json::from_slice(body).map_err(|error| {
        if error.is_data() {
            unexpected()
        } else {
            Error::NotABus("the answer did not come from a bus; is the URL right?".to_owned())
        }
    })
}

/// Reads an answer, and keeps its text.
fn document<T: DeserializeOwned>(body: &[u8]) -> Result<Document<T>, Error> {
    let body = if body.is_empty() { b"null" } else { body };
    Ok(Document::new(parse(body)?, &String::from_utf8_lossy(body)))
}

/// The answer is JSON, but has another shape than this release knows.
fn unexpected() -> Error {
    let why =
        "the answer did not come from a bus, or from a newer one than this client knows; is the URL right?";
    Error::NotABus(why.to_owned())
}
