//! Reads the query of a request.

use std::ops::RangeInclusive;

use serde::de::value::{Error, SeqDeserializer};
use serde::de::{
    DeserializeOwned, DeserializeSeed, Deserializer, Error as _, IntoDeserializer as _, MapAccess, Visitor,
};
use serde::forward_to_deserialize_any;
use storybus_core::domain::refusal::{Refusal, RefusalKind};
use storybus_protocol::Violation;

use crate::extract::{Call, decode};
use crate::members::fault;

/// Reads an endpoint's query, and refuses all its faults together.
///
/// Serde stops at the first fault. So the query is read again without that parameter, until none is left.
pub(crate) fn read<T: DeserializeOwned>(call: &Call) -> Result<T, Refusal> {
    let mut fields = Fields {
        query: Query::of(call),
        names: &[],
        next: 0,
        faulty: Vec::new(),
    };
    loop {
        match T::deserialize(&mut fields) {
            Ok(query) if fields.faulty.is_empty() => return Ok(query),
            Err(error) if fields.note(&error) => {}
            _ => return Err(fields.refusal()),
        }
    }
}

/// The fields of a struct, read from the parameters with their names.
struct Fields<'q> {
    query: Query<'q>,
    names: &'static [&'static str],
    /// The place in `names` of the field that is being read.
    next: usize,
    /// The places of the fields at fault, each with its fault.
    faulty: Vec<(usize, String)>,
}

impl Fields<'_> {
    /// Notes why a reading has failed. Returns whether another one can find more.
    fn note(&mut self, error: &Error) -> bool {
        let message = error.to_string();
        if self.next < self.names.len() {
            self.faulty.push((self.next, message));
            return true;
        }
        // After the last parameter, serde only misses a field that has no default.
        let is_missing = |name: &&'static str| message == Error::missing_field(name).to_string();
        let missing = self
            .names
            .iter()
            .position(is_missing)
            .filter(|place| !self.is_faulty(*place));
        self.faulty
            .extend(missing.map(|place| (place, "is missing".to_owned())));
        false
    }

    fn is_faulty(&self, place: usize) -> bool {
        self.faulty.iter().any(|(faulty, _)| *faulty == place)
    }

    fn refusal(mut self) -> Refusal {
        self.faulty.sort();
        let faults = self.faulty.into_iter();
        let faults = faults.map(|(place, message)| fault(format!("/{}", self.names[place]), message));
        Refusal::of(RefusalKind::Invalid, faults.collect())
    }
}

impl<'de> Deserializer<'de> for &mut Fields<'_> {
    type Error = Error;

    /// An endpoint without a query has `()`.
    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_unit()
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &str,
        names: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        (self.names, self.next) = (names, 0);
        visitor.visit_map(self)
    }

    forward_to_deserialize_any! {
        bool i8 i16 i32 i64 u8 u16 u32 u64 f32 f64 char str string bytes byte_buf option unit
        unit_struct newtype_struct seq tuple tuple_struct map enum identifier ignored_any
    }
}

impl<'de> MapAccess<'de> for Fields<'_> {
    type Error = Error;

    fn next_key_seed<K: DeserializeSeed<'de>>(&mut self, seed: K) -> Result<Option<K::Value>, Error> {
        while let Some(name) = self.names.get(self.next) {
            if !self.is_faulty(self.next) && self.query.values(name).next().is_some() {
                return seed.deserialize(name.into_deserializer()).map(Some);
            }
            self.next += 1;
        }
        Ok(None)
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value, Error> {
        let value = seed.deserialize(Parameter(self.query.values(self.names[self.next]).collect()))?;
        self.next += 1;
        Ok(value)
    }
}

/// The values of one parameter, still encoded.
struct Parameter<'q>(Vec<&'q str>);

impl Parameter<'_> {
    fn decoded(value: &str) -> Result<String, Error> {
        decode(value, true).ok_or_else(|| Error::custom("is not percent-encoded UTF-8"))
    }

    fn text(&self) -> Result<String, Error> {
        match self.0[..] {
            [value] => Self::decoded(value),
            _ => Err(Error::custom("is given more than once")),
        }
    }
}

impl<'de> Deserializer<'de> for Parameter<'_> {
    type Error = Error;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_string(self.text()?)
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_some(self)
    }

    fn deserialize_bool<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_bool(
            self.text()?
                .parse()
                .map_err(|_| Error::custom("must be true or false"))?,
        )
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        let values: Result<Vec<_>, _> = self.0.into_iter().map(Self::decoded).collect();
        visitor.visit_seq(SeqDeserializer::new(values?.into_iter()))
    }

    forward_to_deserialize_any! {
        i8 i16 i32 i64 u8 u16 u32 u64 f32 f64 char str string bytes byte_buf unit unit_struct
        newtype_struct tuple tuple_struct map struct enum identifier ignored_any
    }
}

/// Reads single parameters for an untyped handler, and ignores unknown ones. [`finish`](Self::finish) refuses all faults
/// together.
pub(crate) struct Query<'q> {
    raw: &'q str,
    faults: Vec<Violation>,
}

impl<'q> Query<'q> {
    pub(crate) fn of(call: &'q Call) -> Self {
        Self {
            raw: &call.query,
            faults: Vec::new(),
        }
    }

    /// The values with this name, still encoded.
    fn values<'n>(&self, name: &'n str) -> impl Iterator<Item = &'q str> + use<'q, 'n> {
        self.raw.split('&').filter_map(move |pair| {
            let (key, value) = pair.split_once('=').unwrap_or((pair, ""));
            (decode(key, true).as_deref() == Some(name)).then_some(value)
        })
    }

    /// A parameter's value.
    pub(crate) fn text(&mut self, name: &str) -> Option<String> {
        let given = Some(Parameter(self.values(name).collect())).filter(|given| !given.0.is_empty())?;
        given
            .text()
            .map_err(|error| self.fault(name, error.to_string()))
            .ok()
    }

    /// A parameter that is a whole number.
    pub(crate) fn number(&mut self, name: &str, range: RangeInclusive<u64>) -> Option<u64> {
        let text = self.text(name)?;
        let digits = !text.is_empty() && text.bytes().all(|b| b.is_ascii_digit());
        let number = if digits { text.parse().ok() } else { None };
        let within = number.filter(|n| range.contains(n));
        if within.is_none() {
            self.fault(
                name,
                format!("must be a whole number, {} to {}", range.start(), range.end()),
            );
        }
        within
    }

    /// Adds a fault of a parameter.
    fn fault(&mut self, name: &str, message: impl Into<String>) {
        self.faults.push(fault(format!("/{name}"), message));
    }

    /// Refuses if anything was wrong.
    pub(crate) fn finish(self) -> Result<(), Refusal> {
        if self.faults.is_empty() {
            Ok(())
        } else {
            Err(Refusal::of(RefusalKind::Invalid, self.faults))
        }
    }
}
