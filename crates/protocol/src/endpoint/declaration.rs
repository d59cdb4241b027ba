//! The parts of an endpoint's declaration.

use std::marker::PhantomData;

use serde::{Deserialize, Serialize};

use crate::rights::Action;

/// One operation of the HTTP API. `()` stands for a part that it does not have.
pub trait Endpoint: 'static {
    /// What its path begins with, such as [`InQueue`]. The handler gets the handle of that thing.
    type Place;
    /// The [`Right`](crate::rights::Right) that the caller needs.
    type Right;
    /// Its query parameters.
    type Query;
    /// The body of its request.
    type Request;
    /// The body of its answer.
    type Answer;
    /// Everything that is not a type.
    const DECLARATION: &'static Declaration;
}

macro_rules! places {
    ($($(#[$doc:meta])* $name:ident = $prefix:literal;)*) => {$(
        $(#[$doc])*
        #[derive(Debug)]
        pub enum $name {}

        impl $name {
            /// The start of the path, below `/v1`.
            pub const PREFIX: &'static str = $prefix;
        }
    )*};
}

places! {
    /// A route without an operator's right. Its handler checks the caller's [`Login`] itself.
    AtRoot = "";
    /// An operation on the whole bus.
    InBus = "/admin";
    /// An operation on a workspace.
    InWorkspace = "/admin/tenants/{tenant}";
    /// An operation on a consumer or its queue.
    InQueue = "/admin/tenants/{tenant}/consumers/{consumer}";
    /// An operation on a producer.
    InProducer = "/admin/tenants/{tenant}/producers/{producer}";
    /// An operation on an operator.
    InOperator = "/admin/operators/{operator}";
}

/// The methods that the API uses.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[expect(missing_docs, reason = "they are those of HTTP")]
pub enum Method {
    GET,
    POST,
    PATCH,
    DELETE,
}

/// How the caller of a route proves who it is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub enum Login {
    /// It need not.
    Public,
    /// With its id and its secret.
    Secret,
    /// With an AWS role. Such a route exists only on AWS.
    Signature,
    /// With a producer's token.
    Producer,
    /// With a consumer's token.
    Consumer,
    /// With the token of a producer or a consumer.
    Member,
    /// With an operator's token.
    Operator,
}

/// The Lambda function that serves a route on AWS. `tests/template/run` compares it with `template.yaml`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[expect(missing_docs, reason = "they are the names of the functions")]
pub enum Function {
    Token,
    Publish,
    Pull,
    Admin,
}

/// Refusals as OpenAPI lists them: a status, and a name in `components.responses`.
pub type Refusals = &'static [(u16, &'static str)];

/// What an [`Endpoint`] declares besides its types.
#[derive(Debug, Clone, Copy)]
pub struct Declaration {
    /// The name of the endpoint's type.
    pub name: &'static str,
    /// Its method.
    pub method: Method,
    /// The start of its path, which its place gives.
    pub prefix: &'static str,
    /// The rest of its path. A segment in braces is an id.
    pub path: &'static str,
    /// The right that the caller needs.
    pub action: Option<Action>,
    /// Its doc comment.
    #[cfg(feature = "schema")]
    pub comment: &'static str,
    /// Gives the schemas of its query, its request and its answer.
    #[cfg(feature = "schema")]
    pub schemas: fn(&mut schemars::SchemaGenerator) -> [schemars::Schema; 3],
    /// The member of a [`List`] that has the entries.
    pub entries: &'static str,
    /// The status of a success. Default: 200.
    pub status: u16,
    /// Describes the answer.
    pub returns: &'static str,
    /// Its section in the reference.
    pub tag: &'static str,
    /// The refusals that do not follow from its login, its place and its body.
    pub refusals: Refusals,
    /// Whether the request may lack its body.
    pub is_body_optional: bool,
    /// Whether a client may repeat the request after a lost answer. Default: unless it is a `POST`.
    pub is_repeatable: Option<bool>,
    /// Whether the bus may work on it for minutes.
    pub is_slow: bool,
    /// The same operation for a client's own data, if it may call it.
    pub own: Option<OwnRoute>,
    /// Who calls it. Default: an operator.
    pub login: Login,
    /// Who serves it on AWS. Default: [`Function::Admin`].
    pub function: Function,
}

impl Declaration {
    pub(super) const DEFAULT: Self = Self {
        name: "",
        method: Method::GET,
        prefix: "",
        path: "",
        action: None,
        #[cfg(feature = "schema")]
        comment: "",
        #[cfg(feature = "schema")]
        schemas: |_| Default::default(),
        entries: "",
        status: 200,
        returns: "",
        tag: "",
        refusals: &[],
        is_body_optional: false,
        is_repeatable: None,
        is_slow: false,
        own: None,
        login: Login::Operator,
        function: Function::Admin,
    };

    /// Its paths below `/v1`, each with who calls it.
    pub fn routes(&self) -> impl Iterator<Item = (String, Login)> + use<> {
        let own = self.own.map(|own| (own.prefix, own.login));
        let path = self.path;
        let prefixes = [(self.prefix, self.login)].into_iter().chain(own);
        prefixes.map(move |(prefix, login)| (format!("{prefix}{path}"), login))
    }
}

/// The second route of an endpoint, on which a producer or a consumer asks about itself.
#[derive(Debug, Clone, Copy, Serialize)]
pub struct OwnRoute {
    /// The start of its path.
    pub prefix: &'static str,
    /// Who calls it.
    pub login: Login,
    /// Its description in OpenAPI.
    pub description: &'static str,
    /// Its further refusals.
    pub refusals: Refusals,
}

impl OwnRoute {
    /// A route below the consumer's own path.
    pub(super) const fn consumer(description: &'static str, refusals: Refusals) -> Option<Self> {
        Some(Self {
            prefix: "/tenants/{tenant}/consumers/{consumer}",
            login: Login::Consumer,
            description,
            refusals,
        })
    }

    /// A route below the producer's workspace.
    pub(super) const fn producer(description: &'static str, refusals: Refusals) -> Option<Self> {
        Some(Self {
            prefix: "/tenants/{tenant}",
            login: Login::Producer,
            description,
            refusals,
        })
    }
}

/// An answer with entries under the name [`Declaration::entries`], and `next` if there may be more.
#[derive(Debug)]
pub struct List<T>(PhantomData<T>);

/// A body that is `{}`. A request may also leave it out.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NoMembers {}

/// A body whose bytes the handler reads or writes itself. `site/openapi-extras.json` describes it.
#[derive(Debug)]
pub enum Raw {}

/// An envelope, or the details of an audit entry.
pub type JsonObject = serde_json::Map<String, serde_json::Value>;
