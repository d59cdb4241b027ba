//! The JSON schemas that schemars cannot derive: ids, times, constrained texts, and parts of endpoints.

use std::borrow::Cow;

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};

use crate::admin::{StoryTimeline, StoryTrouble};
use crate::answer::MessageStatus;
use crate::endpoint::{Endpoint, List, NoMembers, PageSize, Raw};
use crate::id::{ConnectionId, CorrelationId, JobId, MessageId, SecretId, WorkspaceId};
use crate::pull::{Ack, Nack, Reject, Settlement};
use crate::restore::RestoreCheck;
use crate::time::Millis;

/// Gives each type the schema of a string. A name after `new` is declared here.
macro_rules! text_schemas {
    (new $($name:ident $constraints:tt)*) => {
        $(pub(crate) enum $name {})*
        text_schemas!($($name $constraints)*);
    };
    ($($name:ident { $($constraint:tt)* })*) => {$(
        impl JsonSchema for $name {
            fn schema_name() -> Cow<'static, str> {
                stringify!($name).into()
            }

            fn json_schema(_: &mut SchemaGenerator) -> Schema {
                json_schema!({"type": "string", $($constraint)*})
            }
        }
    )*};
}

pub(crate) type UniqueList<T> = std::collections::BTreeSet<T>;

const PRINTABLE: &str = r"^[^\u0000-\u001f\u007f-\u009f]+$";

text_schemas! {
    WorkspaceId { "pattern": "^w[A-Za-z0-9_-]{1,63}$" }
    SecretId { "pattern": "^s[A-Za-z0-9_-]{1,63}$" }
    JobId { "pattern": "^j[A-Za-z0-9_-]{1,63}$" }
    ConnectionId {}
    MessageId { "format": "uuid" }
    CorrelationId { "format": "uuid" }
    Millis { "format": "date-time" }
}

text_schemas! {
    new
    ProducerId { "pattern": "^p[A-Za-z0-9_-]{1,63}$" }
    ConsumerId { "pattern": "^c[A-Za-z0-9_-]{1,63}$" }
    OperatorId { "pattern": "^o[A-Za-z0-9_-]{1,63}$" }
    ClientId { "pattern": "^[pco][A-Za-z0-9_-]{1,63}$" }
    Mark { "enum": StoryTrouble::FILTERS.map(StoryTrouble::name) }
    DisplayName { "minLength": 1, "maxLength": 200, "pattern": PRINTABLE }
    ShortText { "minLength": 1, "maxLength": 256, "pattern": PRINTABLE }
    RedeliveryMark { "pattern": "^(replay|redrive):j[A-Za-z0-9_-]+$" }
    RoleArn {
        "pattern": "^arn:(aws|aws-[a-z-]{1,32}):iam::[0-9]{12}:role/([!-~]{1,510}/)?[A-Za-z0-9+=,.@_-]{1,64}$"
    }
    TypePattern {
        "description": "A message type, `family.*` at any depth, or `*`.",
        "maxLength": 256,
        "pattern": r"^(\*|[a-z][a-z0-9_.]*|[a-z][a-z0-9_.]*\.\*)$"
    }
}

/// Gives each type a schema that is written out wherever it is used.
macro_rules! inline_schemas {
    ($([$($generics:tt)*] $type:ty = |$generator:pat_param| $schema:tt;)*) => {$(
        impl<$($generics)*> JsonSchema for $type {
            fn inline_schema() -> bool {
                true
            }

            fn schema_name() -> Cow<'static, str> {
                stringify!($type).into()
            }

            fn json_schema($generator: &mut SchemaGenerator) -> Schema {
                json_schema!($schema)
            }
        }
    )*};
}

// `x-written-as` names a schema of `docs/openapi.json` that is written by hand.
inline_schemas! {
    [const MAX: usize, const DEFAULT: usize] PageSize<MAX, DEFAULT> = |_| {"type": "integer", "minimum": 1, "maximum": MAX};
    [T: JsonSchema] List<T> = |generator| {"x-list-of": generator.subschema_for::<T>()};
    [] Raw = |_| {"x-written-as": "Document"};
    [] NoMembers = |_| {"x-written-as": "Nothing"};
    [] Ack = |_| {"x-written-as": "Ack"};
    [] Nack = |_| {"x-written-as": "Nack"};
    [] Reject = |_| {"x-written-as": "Reject"};
    [] Settlement = |_| {"x-written-as": "Settlement"};
    [] MessageStatus = |_| {"x-written-as": "MessageStatus"};
    [] RestoreCheck = |_| {"x-written-as": "RestoreCheck"};
    [] StoryTimeline = |_| {"x-written-as": "StoryTimeline"};
}

/// The schemas of an endpoint's query, request and answer.
pub(crate) fn of_endpoint<E>(generator: &mut SchemaGenerator) -> [Schema; 3]
where
    E: Endpoint<Query: JsonSchema, Request: JsonSchema, Answer: JsonSchema>,
{
    [
        E::Query::json_schema(generator),
        generator.subschema_for::<E::Request>(),
        generator.subschema_for::<E::Answer>(),
    ]
}
