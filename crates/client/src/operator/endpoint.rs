//! Makes a request from an endpoint's declaration.

use std::time::Duration;

use http::Method;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use storybus_protocol::endpoint::{self, Declaration, Endpoint, List};

use super::{DELETION, Document, GATEWAY, Operator, Pager, document, with_query, write};
use crate::connection::Call;
use crate::error::Error;
use crate::text::percent_encoded;

impl Operator {
    /// Calls an endpoint. `ids` has a value for each id of its path. Pass `&()` for a query or a request that
    /// it does not have.
    ///
    /// ```no_run
    /// # async fn run(operator: storybus_client::Operator) -> Result<(), storybus_client::Error> {
    /// use storybus_client::protocol::endpoint::QueueShow;
    ///
    /// let queue = operator.call::<QueueShow>(&["w1a2b3c4", "c5d6e7f8"], &(), &()).await?;
    /// println!("{} messages wait", queue.visible);
    /// # Ok(())
    /// # }
    /// ```
    pub async fn call<E>(
        &self,
        ids: &[&str],
        query: &E::Query,
        request: &E::Request,
    ) -> Result<Document<E::Answer>, Error>
    where
        E: Endpoint<Query: Serialize, Request: Serialize, Answer: DeserializeOwned>,
    {
        document(&self.send::<E>(ids, query, request).await?)
    }

    /// The list of an endpoint, with the filters of `query`. The pager sets the size and the start of each page.
    pub fn list<E, T>(&self, ids: &[&str], query: &E::Query) -> Pager<T>
    where
        E: Endpoint<Query: Serialize, Answer = List<T>>,
    {
        self.pager::<E, T>(ids, query)
    }

    /// The same with any type for the entries.
    pub(super) fn pager<E: Endpoint<Query: Serialize>, T>(&self, ids: &[&str], query: &E::Query) -> Pager<T> {
        Pager::new(
            self,
            self.path(E::DECLARATION, ids),
            E::DECLARATION.entries,
            parameters(query),
        )
    }

    /// Returns the body of the answer.
    pub(super) async fn send<E>(
        &self,
        ids: &[&str],
        query: &E::Query,
        request: &E::Request,
    ) -> Result<Vec<u8>, Error>
    where
        E: Endpoint<Query: Serialize, Request: Serialize>,
    {
        let body = Some(write(request)?).filter(|body| body != b"null");
        self.send_bytes(E::DECLARATION, ids, parameters(query), &body.unwrap_or_default())
            .await
    }

    async fn send_bytes(
        &self,
        endpoint: &Declaration,
        ids: &[&str],
        query: Parameters,
        body: &[u8],
    ) -> Result<Vec<u8>, Error> {
        let query = query
            .iter()
            .flat_map(|(name, values)| values.iter().map(|value| (name.as_str(), value.as_str())));
        let path = with_query(self.path(endpoint, ids), query);
        let (method, work) = match endpoint.method {
            endpoint::Method::GET => (Method::GET, Duration::ZERO),
            endpoint::Method::POST => (Method::POST, GATEWAY),
            endpoint::Method::PATCH => (Method::PATCH, GATEWAY),
            endpoint::Method::DELETE => (Method::DELETE, GATEWAY),
        };
        let is_deletion = method == Method::DELETE && endpoint.status == 204;
        let is_repeatable = endpoint.is_repeatable.unwrap_or(method != Method::POST);
        let call = Call::new(method, &path, body).work(if endpoint.is_slow { DELETION } else { work });
        match is_deletion {
            true => self.deleted(&call).await,
            false => Ok(self.0.until_final(&call, is_repeatable).await?.body),
        }
    }

    /// The path below the connection's root. That of a client's own route already has the client's ids.
    pub(super) fn path(&self, endpoint: &Declaration, ids: &[&str]) -> String {
        let prefix = if self.0.is_below_client() {
            ""
        } else {
            endpoint.prefix
        };
        let mut ids = ids.iter();
        let segments = prefix.split('/').skip(1).chain(endpoint.path.split('/').skip(1));
        let segments = segments.map(|segment| match segment.starts_with('{') {
            // The bus refuses an empty id as an unknown path.
            true => percent_encoded(ids.next().unwrap_or(&"")),
            false => segment.to_owned(),
        });
        Vec::from_iter(segments).join("/")
    }
}

/// The name of each parameter of a query, with its values.
pub(super) type Parameters = Vec<(String, Vec<String>)>;

fn parameters(query: &impl Serialize) -> Parameters {
    fn texts(value: Value) -> Vec<String> {
        match value {
            Value::Null => Vec::new(),
            Value::String(text) => vec![text],
            Value::Array(values) => values.into_iter().flat_map(texts).collect(),
            other => vec![other.to_string()],
        }
    }
    match serde_json::to_value(query) {
        Ok(Value::Object(members)) => members
            .into_iter()
            .map(|(name, value)| (name, texts(value)))
            .collect(),
        _ => Vec::new(),
    }
}
