//! An answer as a value and as the text that the bus wrote.

use std::collections::HashMap;
use std::fmt;
use std::ops::Deref;

use serde::de::{DeserializeOwned, Error as _};
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;

/// An answer of the bus. It dereferences to its value, and keeps the JSON text, which also has the
/// members that only a newer bus knows.
#[derive(Clone)]
pub struct Document<T> {
    value: T,
    json: Box<RawValue>,
}

impl<T> Document<T> {
    /// The text that the bus wrote. It includes the secret of an answer that has one.
    #[must_use]
    pub fn json(&self) -> &str {
        self.json.get()
    }

    /// The text at a JSON Pointer such as `/state`, as the bus wrote it. For a kind or state that only a
    /// newer bus knows, the value has a stand-in.
    #[must_use]
    pub fn text_at(&self, pointer: &str) -> Option<String> {
        let mut found: &RawValue = &self.json;
        for step in pointer.split('/').skip(1) {
            found = match (found.get().starts_with('['), step.parse::<usize>()) {
                (true, Ok(index)) => serde_json::from_str::<Vec<&RawValue>>(found.get())
                    .ok()?
                    .into_iter()
                    .nth(index)?,
                _ => serde_json::from_str::<HashMap<String, &RawValue>>(found.get())
                    .ok()?
                    .remove(&step.replace("~1", "/").replace("~0", "~"))?,
            };
        }
        serde_json::from_str(found.get()).ok()
    }

    /// The value without the text.
    #[must_use]
    pub fn into_inner(self) -> T {
        self.value
    }

    pub(super) fn raw(&self) -> &RawValue {
        &self.json
    }
}

impl<T> Deref for Document<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.value
    }
}

/// Shows only the value, whose type hides its secrets.
impl<T: fmt::Debug> fmt::Debug for Document<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.value.fmt(f)
    }
}

impl<'de, T: DeserializeOwned> Deserialize<'de> for Document<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let json = Box::<RawValue>::deserialize(deserializer)?;
        let value = serde_json::from_str(json.get()).map_err(D::Error::custom)?;
        Ok(Self { value, json })
    }
}
