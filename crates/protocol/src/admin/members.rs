//! What the requests of the operator API share.

use serde::{Deserialize, Deserializer, Serialize};

/// Declares a request in which every member is optional. `= "nullable"` lets a member take `null`.
///
/// `#[schema(…)]` takes the attributes of schemars, which describe a member in docs/openapi.json and
/// check nothing. `x-create` says that a creation needs the member (`required`) or lacks it (`absent`).
macro_rules! members {
    ($(#[$doc:meta])* $name:ident {
        $(
            $(#[doc = $field_doc:tt])*
            $(#[schema($($constraint:tt)*)])?
            $field:ident: $type:ty $(= $read:tt)?,
        )*
    }) => {
        $(#[$doc])*
        #[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
        #[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
        #[serde(default, deny_unknown_fields)]
        pub struct $name {
            $(
                $(#[doc = $field_doc])*
                $(#[cfg_attr(feature = "schema", schemars($($constraint)*))])?
                $(#[cfg_attr(feature = "schema", schemars(extend("x-null" = $read)))])?
                #[serde(skip_serializing_if = "Option::is_none" $(, deserialize_with = $read)?)]
                pub $field: Option<$type>,
            )*
        }
    };
}
pub(super) use members;

/// Reads a list that `null` empties.
pub(super) fn null_is_empty<'de, D: Deserializer<'de>, T: Deserialize<'de>>(
    deserializer: D,
) -> Result<Option<Vec<T>>, D::Error> {
    null_is_absent(deserializer).map(|list| Some(list.unwrap_or_default()))
}

/// The newtype tells the bus's reader that `null` is allowed. Other formats ignore it.
#[derive(Deserialize)]
struct Nullable<T>(Option<T>);

/// Reads a member whose `null` resets it.
pub(super) fn nullable<'de, D: Deserializer<'de>, T: Deserialize<'de>>(
    deserializer: D,
) -> Result<Option<Option<T>>, D::Error> {
    null_is_absent(deserializer).map(Some)
}

/// Reads a member whose `null` means that it is not given.
pub(super) fn null_is_absent<'de, D: Deserializer<'de>, T: Deserialize<'de>>(
    deserializer: D,
) -> Result<Option<T>, D::Error> {
    Nullable::deserialize(deserializer).map(|Nullable(value)| value)
}

/// A valid setting that matches no message.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Warning {
    /// Where it is in the request, as a JSON Pointer.
    pub path: String,
    /// Why, and what to write instead.
    pub message: String,
}
