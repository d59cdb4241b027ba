//! Reads a request type through serde. Unlike a JSON library it does not stop at the first fault: it
//! notes the fault, and continues with an empty value of the expected type.

use serde::de::value::Error;
use serde::de::{
    DeserializeSeed, Deserializer, Error as _, IntoDeserializer as _, MapAccess, SeqAccess, Visitor,
};
use serde::forward_to_deserialize_any;
use storybus_core::domain::message::MAX_DEPTH;
use storybus_json::Value;

use super::{Members, whole_number};

/// The fields of a struct, read from the members of an object.
pub(super) struct Fields<'m, 'd> {
    members: &'m mut Members<'d>,
    /// The fields that are still to be read.
    names: &'static [&'static str],
    /// A request may leave out any member. An object inside it may not.
    are_required: bool,
}

impl<'m, 'd> Fields<'m, 'd> {
    pub(super) fn of_request(members: &'m mut Members<'d>) -> Self {
        Self {
            members,
            names: &[],
            are_required: false,
        }
    }
}

impl<'de> Deserializer<'de> for Fields<'_, '_> {
    type Error = Error;

    fn deserialize_any<V: Visitor<'de>>(self, _: V) -> Result<V::Value, Error> {
        Err(Error::custom("a request must be a struct"))
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &str,
        names: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        visitor.visit_map(Fields { names, ..self })
    }

    forward_to_deserialize_any! {
        bool i8 i16 i32 i64 u8 u16 u32 u64 f32 f64 char str string bytes byte_buf option unit
        unit_struct newtype_struct seq tuple tuple_struct map enum identifier ignored_any
    }
}

impl<'de> MapAccess<'de> for Fields<'_, '_> {
    type Error = Error;

    fn next_key_seed<K: DeserializeSeed<'de>>(&mut self, seed: K) -> Result<Option<K::Value>, Error> {
        while let [name, rest @ ..] = self.names {
            if self.members.get(name).is_some() || self.are_required {
                return seed.deserialize(name.into_deserializer()).map(Some);
            }
            self.names = rest;
        }
        Ok(None)
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value, Error> {
        let (name, rest) = self
            .names
            .split_first()
            .ok_or_else(|| Error::custom("no field is left"))?;
        self.names = rest;
        seed.deserialize(Field {
            value: self.members.get(name),
            members: self.members,
            name,
            is_nullable: false,
        })
    }
}

/// One member of an object.
struct Field<'m, 'd> {
    members: &'m mut Members<'d>,
    /// Its place in the object: a name, or a name with an index.
    name: &'m str,
    value: Option<Value<'d>>,
    is_nullable: bool,
}

impl<'d> Field<'_, 'd> {
    /// The value, if `read` accepts it. Otherwise notes that it must be `expected`.
    fn read<T>(&mut self, expected: &str, read: impl FnOnce(Value<'d>) -> Option<T>) -> Option<T> {
        let read = self.value.and_then(read);
        match (&read, self.value, self.is_nullable) {
            (Some(_), ..) => {}
            (None, None, _) => self.members.fault(self.name, "is missing"),
            (None, _, true) => self
                .members
                .fault(self.name, format!("must be {expected}, or null")),
            (None, _, false) => self.members.fault(self.name, format!("must be {expected}")),
        }
        read
    }
}

impl<'de> Deserializer<'de> for Field<'_, '_> {
    type Error = Error;

    fn deserialize_any<V: Visitor<'de>>(self, _: V) -> Result<V::Value, Error> {
        Err(Error::custom(format!(
            "the type of {} is not supported",
            self.name
        )))
    }

    /// The protocol wraps a member that takes `null` in a newtype.
    fn deserialize_newtype_struct<V: Visitor<'de>>(self, _: &str, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_newtype_struct(Self {
            is_nullable: true,
            ..self
        })
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self.value {
            Some(value) if !(self.is_nullable && value.is_null()) => visitor.visit_some(self),
            _ => visitor.visit_none(),
        }
    }

    fn deserialize_bool<V: Visitor<'de>>(mut self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_bool(self.read("true or false", Value::as_bool).unwrap_or_default())
    }

    fn deserialize_i64<V: Visitor<'de>>(mut self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_i64(self.read("a whole number", whole_number).unwrap_or_default())
    }

    fn deserialize_string<V: Visitor<'de>>(mut self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_str(self.read("a string", Value::as_str).unwrap_or_default())
    }

    fn deserialize_seq<V: Visitor<'de>>(mut self, visitor: V) -> Result<V::Value, Error> {
        let array = self.read("a list", Value::as_array);
        visitor.visit_seq(Elements {
            values: array.into_iter().flat_map(|array| array.iter()).enumerate(),
            list: self,
        })
    }

    /// An object with any members.
    fn deserialize_map<V: Visitor<'de>>(mut self, visitor: V) -> Result<V::Value, Error> {
        let object = self.read("an object whose numbers fit a double", |value| {
            value.as_object().and(plain(value, MAX_DEPTH))
        });
        let object = object.unwrap_or_else(|| serde_json::json!({}));
        object.deserialize_map(visitor).map_err(Error::custom)
    }

    fn deserialize_struct<V: Visitor<'de>>(
        mut self,
        _: &str,
        names: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        // Without an object, the fields get empty values from any other, and their faults are dropped.
        let object = self.read("an object", Value::as_object);
        let at = format!("{}/{}", self.members.at, self.name);
        let mut members = Members::of(object.unwrap_or(self.members.object), at);
        let value = visitor.visit_map(Fields {
            members: &mut members,
            names,
            are_required: true,
        });
        if object.is_some() {
            self.members.faults.extend(members.finish());
            self.members.faults.truncate(super::MAX_FAULTS);
        }
        value
    }

    forward_to_deserialize_any! {
        i8 i16 i32 u8 u16 u32 u64 f32 f64 char str bytes byte_buf unit unit_struct tuple tuple_struct
        enum identifier ignored_any
    }
}

/// The elements of a list.
struct Elements<'m, 'd, I> {
    list: Field<'m, 'd>,
    values: I,
}

impl<'de, 'd, I: Iterator<Item = (usize, Value<'d>)>> SeqAccess<'de> for Elements<'_, 'd, I> {
    type Error = Error;

    fn next_element_seed<T: DeserializeSeed<'de>>(&mut self, seed: T) -> Result<Option<T::Value>, Error> {
        let Some((n, value)) = self.values.next() else {
            return Ok(None);
        };
        let name = &format!("{}/{n}", self.list.name);
        seed.deserialize(Field {
            members: self.list.members,
            name,
            value: Some(value),
            is_nullable: false,
        })
        .map(Some)
    }
}

/// The same value as `serde_json` has it. What lies deeper than `depth` becomes `null`: the checks of
/// the core refuse such a value for its depth.
fn plain(value: Value<'_>, depth: usize) -> Option<serde_json::Value> {
    let Some(depth) = depth.checked_sub(1) else {
        return Some(serde_json::Value::Null);
    };
    if let Some(object) = value.as_object() {
        object
            .iter()
            .map(|(name, value)| Some((name, plain(value, depth)?)))
            .collect()
    } else if let Some(array) = value.as_array() {
        array.iter().map(|value| plain(value, depth)).collect()
    } else if let Some(number) = value.as_number() {
        serde_json::from_str(number.text()).ok()
    } else {
        Some(value.as_str().map_or_else(|| value.as_bool().into(), Into::into))
    }
}
