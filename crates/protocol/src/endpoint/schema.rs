//! The JSON schemas of those parts of endpoints that schemars cannot derive.

use std::borrow::Cow;

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};

use super::{Endpoint, List, NoMembers, PageSize, Raw};
use crate::admin::{StoryTimeline, StoryTrouble};
use crate::answer::MessageStatus;
use crate::pull::{Ack, Nack, Reject, Settlement};
use crate::restore::RestoreCheck;

/// A mark by which a list of stories can be filtered.
pub(super) enum Mark {}

impl JsonSchema for Mark {
    fn schema_name() -> Cow<'static, str> {
        "Mark".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({"type": "string", "enum": StoryTrouble::FILTERS.map(StoryTrouble::name)})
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
pub(super) fn of_endpoint<E>(generator: &mut SchemaGenerator) -> [Schema; 3]
where
    E: Endpoint<Query: JsonSchema, Request: JsonSchema, Answer: JsonSchema>,
{
    [
        E::Query::json_schema(generator),
        generator.subschema_for::<E::Request>(),
        generator.subschema_for::<E::Answer>(),
    ]
}
