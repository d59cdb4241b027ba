//! An envelope as the text that its producer wrote.

use std::fmt;

use serde::de::{DeserializeOwned, IgnoredAny};
use serde::ser::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::value::RawValue;

/// The text of a JSON value, byte for byte.
///
/// Unlike serde_json's `RawValue`, it can hold an object that begins with the member
/// `$serde_json::private::RawValue`. serde cannot write such a value: use [`get`](Self::get).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RawJson(Box<str>);

impl RawJson {
    /// The text.
    #[must_use]
    pub fn get(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for RawJson {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl Serialize for RawJson {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let raw: &RawValue = serde_json::from_str(&self.0).map_err(S::Error::custom)?;
        raw.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for RawJson {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Ok(Self(Box::<RawValue>::deserialize(deserializer)?.into()))
    }
}

/// The field of a `T` that holds its envelope.
pub(crate) type EnvelopeField<T> = fn(&mut T) -> &mut RawJson;

/// Reads an object that has the member `envelope`. serde_json gets a placeholder for that member.
pub(crate) fn read_with_envelope<T: DeserializeOwned>(json: &str, field: EnvelopeField<T>) -> Option<T> {
    let mut members = storybus_json::split_object(json)?.into_iter();
    let (_, envelope) = members.find(|(name, _)| name == "envelope")?;
    serde_json::from_str::<IgnoredAny>(envelope).ok()?;
    let start = envelope.as_ptr().addr() - json.as_ptr().addr();
    let without = [&json[..start], "{}", &json[start + envelope.len()..]].concat();
    let mut value = serde_json::from_str(&without).ok()?;
    *field(&mut value) = RawJson(envelope.into());
    Some(value)
}
