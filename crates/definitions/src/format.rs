//! The syntax of a definitions file. An entry is a request of the operator API with a few more keys.

use std::fmt;
use std::marker::PhantomData;

use serde::de::value::MapAccessDeserializer;
use serde::de::{DeserializeOwned, DeserializeSeed, Error as _, IntoDeserializer as _, MapAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;
use storybus_core::ops::admin::members_of;
use storybus_host::toml_error;
use storybus_protocol::admin::{
    ClientSecret, ConsumerMembers, OperatorMembers, ProducerMembers, TenantMembers,
};

/// The most workspaces and clients of a file.
pub(super) const MAX_ENTRIES: usize = 25_000;
/// The members that only a change of a client can have.
pub(super) const STATE: [&str; 2] = ["paused", "disabled"];

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields, expecting = "a table with workspaces and operators")]
pub(super) struct File {
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) workspaces: Vec<Defined<TenantMembers>>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) operators: Vec<Defined<OperatorMembers>>,
}

/// An entry of the file.
#[derive(Debug, Clone, Default, Serialize)]
pub(super) struct Defined<M> {
    pub(super) name: String,
    pub(super) id: Option<String>,
    pub(super) secret: Option<Secret>,
    /// Without the name.
    #[serde(flatten)]
    pub(super) members: M,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) producers: Vec<Defined<ProducerMembers>>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) consumers: Vec<Defined<ConsumerMembers>>,
}

/// A request that a file can have as an entry.
pub(super) trait Definable: DeserializeOwned + Default {
    const EXPECTING: &str = "a client";
    /// The keys that the file adds to the request.
    const OWN_KEYS: &[&str] = &["name", "id", "secret"];
}

impl Definable for TenantMembers {
    const EXPECTING: &str = "a workspace";
    const OWN_KEYS: &[&str] = &["name", "id", "producers", "consumers"];
}
impl Definable for ProducerMembers {}
impl Definable for ConsumerMembers {}
impl Definable for OperatorMembers {}

// serde's `flatten` would lose the line of an error, and accept unknown keys.
impl<'de, M: Definable> Deserialize<'de> for Defined<M> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(EntryVisitor(PhantomData))
    }
}

struct EntryVisitor<M>(PhantomData<M>);

impl<'de, M: Definable> Visitor<'de> for EntryVisitor<M> {
    type Value = Defined<M>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(M::EXPECTING)
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<Defined<M>, A::Error> {
        let mut rest = Rest {
            map,
            defined: Defined::default(),
            seen: Vec::new(),
        };
        let members = M::deserialize(MapAccessDeserializer::new(&mut rest))?;
        if !rest.seen.contains(&"name") {
            return Err(A::Error::missing_field("name"));
        }
        Ok(Defined {
            members,
            ..rest.defined
        })
    }
}

/// A table without the file's own keys, whose values it keeps.
struct Rest<A, M> {
    map: A,
    defined: Defined<M>,
    seen: Vec<&'static str>,
}

impl<'de, A: MapAccess<'de>, M: Definable> MapAccess<'de> for Rest<A, M> {
    type Error = A::Error;

    fn next_key_seed<K: DeserializeSeed<'de>>(&mut self, mut seed: K) -> Result<Option<K::Value>, A::Error> {
        loop {
            let own = match self.map.next_key_seed(KeySeed(M::OWN_KEYS, seed))? {
                None => return Ok(None),
                Some(Key::Member(key)) => return Ok(Some(key)),
                Some(Key::Own(own, unused)) => {
                    seed = unused;
                    own
                }
            };
            match own {
                _ if self.seen.contains(&own) => return Err(A::Error::duplicate_field(own)),
                "name" => self.defined.name = self.map.next_value()?,
                "id" => self.defined.id = self.map.next_value()?,
                "secret" => self.defined.secret = self.map.next_value()?,
                "producers" => self.defined.producers = self.map.next_value()?,
                _ => self.defined.consumers = self.map.next_value()?,
            }
            self.seen.push(own);
        }
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value, A::Error> {
        self.map.next_value_seed(seed)
    }
}

/// Reads a key as one of these, or else with the request's own reader.
struct KeySeed<K>(&'static [&'static str], K);

enum Key<K, V> {
    Own(&'static str, K),
    Member(V),
}

impl<'de, K: DeserializeSeed<'de>> DeserializeSeed<'de> for KeySeed<K> {
    type Value = Key<K, K::Value>;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Self::Value, D::Error> {
        let (Self(own_keys, seed), key) = (self, String::deserialize(deserializer)?);
        if let Some(own) = own_keys.iter().find(|own| **own == key) {
            return Ok(Key::Own(own, seed));
        }
        let unknown = |error: serde::de::value::Error| {
            D::Error::custom(format!("{error}, or `{}`", own_keys[1..].join("`, `")))
        };
        seed.deserialize(key.into_deserializer())
            .map(Key::Member)
            .map_err(unknown)
    }
}

/// Only characters that OAuth libraries send unchanged. An error never quotes the value.
#[derive(Debug, Clone, Serialize)]
#[serde(transparent)]
pub(super) struct Secret(pub(super) ClientSecret);

impl<'de> Deserialize<'de> for Secret {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
        match String::deserialize(deserializer) {
            Ok(text) if (8..=128).contains(&text.len()) && text.bytes().all(plain) => {
                Ok(Self(ClientSecret(text)))
            }
            _ => Err(D::Error::custom(
                "a secret must be a string of 8 to 128 characters of A-Z a-z 0-9 - _ .",
            )),
        }
    }
}

pub(super) fn too_many() -> String {
    "it has more than 25,000 workspaces and clients; split it into several files".to_owned()
}

/// Whether a text has more tables or lists than the most entries can have. The parser takes a
/// kilobyte for each table, so this comes first.
fn is_too_large(text: &str) -> bool {
    let (mut tables, mut lists, mut end) = (0, 0, None);
    let mut bytes = text.bytes();
    while let Some(byte) = bytes.next() {
        match (end, byte) {
            (Some(b'"'), b'\\') => drop(bytes.next()),
            (Some(end_byte), _) if byte == end_byte || byte == b'\n' => end = None,
            (Some(_), _) => {}
            (None, b'"' | b'\'') => end = Some(byte),
            (None, b'#') => end = Some(b'\n'),
            (None, b'{' | b'.') => tables += 1,
            (None, b'[') => lists += 1,
            (None, _) => {}
        }
    }
    // `[[workspaces.producers]]` with two lists and `[workspaces.producers.rate]` has the most.
    tables > 3 * MAX_ENTRIES || lists > 5 * MAX_ENTRIES
}

pub(super) fn parse(text: &str) -> Result<File, String> {
    if is_too_large(text) {
        return Err(too_many());
    }
    if text.trim_start().starts_with('{') {
        return serde_json::from_str(text).map_err(|error| toml_error::wrong_type(&error.to_string()));
    }
    // No TOML begins with a slash, or has a brace as its first character after the comments.
    let mut uncommented = text
        .lines()
        .map(str::trim)
        .filter(|line| !line.is_empty() && !line.starts_with('#'));
    if uncommented
        .next()
        .is_some_and(|line| ["{", "//", "/*"].iter().any(|it| line.starts_with(it)))
    {
        return Err(
            "it begins with a comment, which JSON does not allow; remove the comments, or write TOML"
                .to_owned(),
        );
    }
    toml::from_str(text).map_err(|error| {
        let start = error.span().map_or(0, |span| span.start);
        let line = text.bytes().take(start).filter(|byte| *byte == b'\n').count() + 1;
        let hint = match error.message().contains("map, expected a sequence") {
            true if text
                .lines()
                .nth(line - 1)
                .is_some_and(|text| text.contains("push_headers")) =>
            {
                r#"; write push_headers = ["Name: value"]"#
            }
            true => "; write double brackets, such as [[workspaces]], and that before its clients",
            false => "",
        };
        toml_error::explain(text, error.span(), error.message()) + hint
    })
}

pub(super) fn without_nulls(file: &File) -> Value {
    fn strip(value: &mut Value) {
        match value {
            Value::Array(items) => items.iter_mut().for_each(strip),
            Value::Object(members) => {
                members.retain(|_, member| !member.is_null());
                // What a skill is given is not ours to change.
                members
                    .iter_mut()
                    .filter(|(name, _)| *name != "values")
                    .for_each(|(_, member)| strip(member));
            }
            _ => {}
        }
    }
    let mut value = members_of(file).into();
    strip(&mut value);
    value
}
