//! Reads a kind or state that only a newer bus knows, so that it does not fail a whole list.
//!
//! The bus itself never has such a value, so the enums have no variant for it.

use serde::de::{DeserializeOwned, IntoDeserializer as _, value};
use serde::{Deserialize, Deserializer};

pub(crate) trait StandIn: DeserializeOwned {
    /// The variant that claims the least.
    const FOR_UNKNOWN: Self;
}

pub(crate) fn or_stand_in<'de, D: Deserializer<'de>, T: StandIn>(deserializer: D) -> Result<T, D::Error> {
    let known: Result<T, value::Error> =
        T::deserialize(String::deserialize(deserializer)?.into_deserializer());
    Ok(known.unwrap_or(T::FOR_UNKNOWN))
}
