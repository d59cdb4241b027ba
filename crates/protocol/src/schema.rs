//! The JSON schemas that schemars cannot derive: ids, times and constrained texts.

use std::borrow::Cow;

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};

use crate::id::{ConnectionId, CorrelationId, JobId, MessageId, SecretId, WorkspaceId};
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
