//! Joins an endpoint's declaration to its handler.
//!
//! A typed handler takes the handle of its endpoint's place and an [`Input`], and returns the endpoint's answer.
//! Before it runs, a request is refused in this order: for its login, its right, its body, its query, and
//! last for an unknown id in its path.

use std::pin::Pin;
use std::str::FromStr;
use std::sync::Arc;

use http::{HeaderMap, Method};
use serde::de::DeserializeOwned;
use storybus_core::Bus;
use storybus_core::domain::refusal::Refusal;
use storybus_core::ops::rights::{
    BusHandle, OperatorHandle, Principal, ProducerHandle, QueueHandle, WorkspaceHandle,
};
use storybus_protocol::endpoint::{
    self, Declaration, Endpoint, InBus, InOperator, InProducer, InQueue, InWorkspace, Login,
};
use storybus_protocol::rights::{ManageBus, Right};

use crate::answer::{Answer, Reply};
use crate::body::RequestBody;
use crate::extract::{Call, Outcome, authorized};
use crate::query;

pub(crate) type BoxFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;
type Handler = Arc<dyn for<'a> Fn(&'a Bus, &'a Call, &'a mut Outcome) -> BoxFuture<'a, Answer> + Send + Sync>;

/// What a request says besides its place.
pub(crate) struct Input<E: Endpoint> {
    pub(crate) query: E::Query,
    pub(crate) body: E::Request,
    pub(crate) headers: HeaderMap,
    /// The last id of the path, such as that of a story.
    pub(crate) id: String,
}

impl<E: Endpoint> Input<E> {
    /// The last id of the path, such as that of a job or a message.
    pub(crate) fn parsed_id<T: FromStr>(&self) -> Result<T, T::Err> {
        self.id.parse()
    }
}

/// A place of the declarations, with the lookup of its handle for the right `R`.
pub(crate) trait Place<R> {
    type Handle: Send;

    fn find(caller: &Principal, ids: [&str; 2])
    -> impl Future<Output = Result<Self::Handle, Refusal>> + Send;
}

/// The handle that the handler of `E` gets.
pub(crate) type HandleOf<E> = <<E as Endpoint>::Place as Place<<E as Endpoint>::Right>>::Handle;

impl<R: Right> Place<R> for InBus {
    type Handle = BusHandle<R>;

    async fn find(caller: &Principal, _: [&str; 2]) -> Result<Self::Handle, Refusal> {
        caller.whole_bus(R::default())
    }
}

impl<R: Right> Place<R> for InWorkspace {
    type Handle = WorkspaceHandle<R>;

    async fn find(caller: &Principal, [workspace, _]: [&str; 2]) -> Result<Self::Handle, Refusal> {
        caller.workspace(workspace, R::default()).await
    }
}

impl<R: Right> Place<R> for InQueue {
    type Handle = QueueHandle<R>;

    async fn find(caller: &Principal, [workspace, id]: [&str; 2]) -> Result<Self::Handle, Refusal> {
        caller.queue(workspace, id, R::default()).await
    }
}

impl<R: Right> Place<R> for InProducer {
    type Handle = ProducerHandle<R>;

    async fn find(caller: &Principal, [workspace, id]: [&str; 2]) -> Result<Self::Handle, Refusal> {
        caller.producer(workspace, id, R::default()).await
    }
}

impl Place<ManageBus> for InOperator {
    type Handle = OperatorHandle;

    async fn find(caller: &Principal, [id, _]: [&str; 2]) -> Result<Self::Handle, Refusal> {
        caller.operator(id).await
    }
}

/// An endpoint with its handler.
pub(crate) struct Handled {
    endpoint: &'static Declaration,
    handler: Handler,
}

/// Serves the endpoint that the handler's [`Input`] names.
pub(crate) fn typed<E, F, T>(handler: fn(HandleOf<E>, Input<E>) -> F) -> Handled
where
    E: Endpoint<Place: Place<E::Right>, Query: DeserializeOwned + Send, Request: RequestBody>,
    F: Future<Output = Result<T, Refusal>> + Send + 'static,
    T: Reply<E::Answer>,
{
    checked(|_| Ok(()), handler)
}

/// The same, with a further check of the request that comes before the lookup of its ids.
pub(crate) fn checked<E, F, T>(
    check: fn(&Input<E>) -> Result<(), Refusal>,
    handler: fn(HandleOf<E>, Input<E>) -> F,
) -> Handled
where
    E: Endpoint<Place: Place<E::Right>, Query: DeserializeOwned + Send, Request: RequestBody>,
    F: Future<Output = Result<T, Refusal>> + Send + 'static,
    T: Reply<E::Answer>,
{
    Handled {
        endpoint: E::DECLARATION,
        handler: Arc::new(move |bus, call, outcome| {
            Box::pin(async move {
                let caller = authorized(bus, call, outcome).await?;
                let input = Input {
                    body: E::Request::read(call, &caller)?,
                    query: query::read(call)?,
                    headers: call.headers.clone(),
                    id: call.path.last().cloned().unwrap_or_default(),
                };
                check(&input)?;
                let handle = E::Place::find(&caller, call.path()).await?;
                handler(handle, input).await?.reply(E::DECLARATION)
            })
        }),
    }
}

/// Serves an endpoint with a handler that checks the login and reads the request itself.
macro_rules! untyped {
    ($endpoint:ty, $handler:path) => {
        $crate::route::Handled::untyped::<$endpoint>(|bus, call, outcome| {
            Box::pin($handler(bus, call, outcome))
        })
    };
}
pub(crate) use untyped;

impl Handled {
    pub(crate) fn untyped<E: Endpoint>(
        handler: for<'a> fn(&'a Bus, &'a Call, &'a mut Outcome) -> BoxFuture<'a, Answer>,
    ) -> Self {
        Self {
            endpoint: E::DECLARATION,
            handler: Arc::new(handler),
        }
    }

    /// Its route, and that for a client's own data if it has one.
    pub(crate) fn routes(self) -> impl Iterator<Item = Route> {
        let Self { endpoint, handler } = self;
        endpoint.routes().map(move |(template, login)| Route {
            endpoint,
            method: match endpoint.method {
                endpoint::Method::GET => Method::GET,
                endpoint::Method::POST => Method::POST,
                endpoint::Method::PATCH => Method::PATCH,
                endpoint::Method::DELETE => Method::DELETE,
            },
            template,
            login,
            handler: handler.clone(),
        })
    }
}

/// A method and a path at which an endpoint is served.
pub(crate) struct Route {
    pub(crate) endpoint: &'static Declaration,
    pub(crate) method: Method,
    /// The path below `/v1`. A segment in braces matches any that is not empty.
    pub(crate) template: String,
    pub(crate) login: Login,
    pub(crate) handler: Handler,
}
