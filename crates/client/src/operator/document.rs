//! An answer as a value and as the text that the bus wrote.

use std::fmt;
use std::ops::Deref;

use serde::de::{DeserializeOwned, Error as _};
use serde::{Deserialize, Deserializer};
use storybus_json::Locator;

use crate::raw_json::RawJson;

/// An answer of the bus. It dereferences to its value, and keeps the JSON text, which also has the
/// members that only a newer bus knows.
#[derive(Clone)]
pub struct Document<T> {
    value: T,
    json: Box<str>,
}

impl<T> Document<T> {
    pub(super) fn new(value: T, json: &str) -> Self {
        let json = json.trim().into();
        Self { value, json }
    }

    /// The text that the bus wrote. It includes the secret of an answer that has one.
    #[must_use]
    pub fn json(&self) -> &str {
        &self.json
    }

    /// The text at a JSON Pointer such as `/state`, as the bus wrote it. For a kind or state that only a
    /// newer bus knows, the value has a stand-in.
    #[must_use]
    pub fn text_at(&self, pointer: &str) -> Option<String> {
        serde_json::from_str(Locator::new(&self.json).value(pointer)?).ok()
    }

    /// The value without the text.
    #[must_use]
    pub fn into_inner(self) -> T {
        self.value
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
        let json = RawJson::deserialize(deserializer)?;
        let value = serde_json::from_str(json.get()).map_err(D::Error::custom)?;
        Ok(Self::new(value, json.get()))
    }
}
