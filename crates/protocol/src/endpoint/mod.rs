//! Every route of the HTTP API, declared once.
//!
//! The router, the paths of `docs/openapi.json` and the requests of the Rust client follow from these
//! declarations. `CONTRIBUTING.md` shows how to add one.

/// Declares endpoints, and lists them in `DECLARATIONS`.
///
/// The first paragraph of the comment is the route's summary in OpenAPI, and the second its description.
/// The name in snake case is its `operationId`. The members after `answer` are those of [`Declaration`].
macro_rules! endpoints {
    (@or_unit) => { () };
    (@or_unit $type:ty) => { $type };
    (@action) => { None };
    (@action $right:ident) => { Some($crate::rights::Action::$right) };
    ($(
        $(#[doc = $doc:literal])+
        $name:ident: $method:ident $place:ident $path:literal $(needs $right:ident)? {
            $(query: $query:ty,)?
            $(request: $request:ty,)?
            answer: $answer:ty,
            $($member:ident: $value:expr,)*
        }
    )*) => {
        $(
            $(#[doc = $doc])+
            #[derive(Debug)]
            pub enum $name {}

            impl $crate::endpoint::Endpoint for $name {
                type Place = $crate::endpoint::$place;
                type Right = endpoints!(@or_unit $($crate::rights::$right)?);
                type Query = endpoints!(@or_unit $($query)?);
                type Request = endpoints!(@or_unit $($request)?);
                type Answer = $answer;

                const DECLARATION: &'static $crate::endpoint::Declaration = &$crate::endpoint::Declaration {
                    name: stringify!($name),
                    method: $crate::endpoint::Method::$method,
                    prefix: $crate::endpoint::$place::PREFIX,
                    path: $path,
                    action: endpoints!(@action $($right)?),
                    #[cfg(feature = "schema")]
                    comment: concat!($($doc, "\n"),+),
                    #[cfg(feature = "schema")]
                    schemas: $crate::endpoint::schema::of_endpoint::<Self>,
                    $($member: $value,)*
                    ..$crate::endpoint::Declaration::DEFAULT
                };
            }
        )*

        pub(super) const DECLARATIONS: &[&$crate::endpoint::Declaration] =
            &[$(<$name as $crate::endpoint::Endpoint>::DECLARATION),*];
    };
}

mod clients;
mod dead_letters;
mod declaration;
mod documents;
mod health;
mod history;
mod jobs;
mod publish;
mod pull;
mod push;
mod query;
#[cfg(feature = "schema")]
mod schema;
mod secrets;
mod stories;
mod workspaces;

pub use clients::*;
pub use dead_letters::*;
pub use declaration::*;
pub use documents::*;
pub use health::*;
pub use history::*;
pub use jobs::*;
pub use publish::*;
pub use pull::*;
pub use push::*;
pub use query::*;
pub use secrets::*;
pub use stories::*;
pub use workspaces::*;

/// The declarations of all endpoints.
pub fn declarations() -> impl Iterator<Item = &'static Declaration> {
    let files = [
        documents::DECLARATIONS,
        publish::DECLARATIONS,
        pull::DECLARATIONS,
        workspaces::DECLARATIONS,
        clients::DECLARATIONS,
        secrets::DECLARATIONS,
        health::DECLARATIONS,
        dead_letters::DECLARATIONS,
        push::DECLARATIONS,
        jobs::DECLARATIONS,
        stories::DECLARATIONS,
        history::DECLARATIONS,
    ];
    files.into_iter().flatten().copied()
}
