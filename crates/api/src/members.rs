//! Reads the members of a JSON object, and lists a fault for each one of the wrong type.
//!
//! A member at fault still has a value, which passes the checks of the core or fails them at the
//! same place. [`refuse_all`] joins both lists and keeps the first fault of each place.

mod typed;

use std::collections::{BTreeMap, BTreeSet, HashSet};

use serde::de::DeserializeOwned;
use storybus_core::domain::refusal::{Refusal, RefusalKind};
use storybus_json::{Object, Value};
use storybus_protocol::{Source, Violation, rule};

/// The most faults that one answer lists.
const MAX_FAULTS: usize = 100;

/// How much of a member's name is shown, in characters.
const MAX_SHOWN: usize = 256;

/// A text that a client sent, cut to what may be shown.
pub(crate) fn cut(text: &str) -> String {
    match text.char_indices().nth(MAX_SHOWN) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.to_owned(),
    }
}

/// One fault of a request.
pub(crate) fn fault(path: impl Into<String>, message: impl Into<String>) -> Violation {
    Violation::new(Source::Policy, rule::REQUEST_INVALID, message).at(path)
}

/// One beyond 64 bits becomes the nearest that fits.
fn whole_number(value: Value<'_>) -> Option<i64> {
    let number = value.as_number().filter(|number| number.is_integer())?;
    let furthest = if number.text().starts_with('-') {
        i64::MIN
    } else {
        i64::MAX
    };
    Some(number.to_i64().unwrap_or(furthest))
}

/// The members of a selection that are false unless the body has them.
const FLAGS: [&str; 4] = ["latest", "only_outdated", "skip_ended", "skip_outdated"];

/// Whether each of the query's values spells this flag.
fn spells_flag(query: &BTreeSet<String>, flag: bool) -> bool {
    let (word, digit) = if flag { ("true", "1") } else { ("false", "0") };
    query
        .iter()
        .all(|value| value.eq_ignore_ascii_case(word) || value == digit)
}

/// Whether a member of the body has exactly the values that the query gives for it.
fn says_the_same(member: Value<'_>, query: &BTreeSet<String>) -> bool {
    if let Some(flag) = member.as_bool() {
        return spells_flag(query, flag);
    }
    let mut values = query.iter().map(String::as_str);
    let Some(list) = member.as_array() else {
        return values.all(|value| member.as_str() == Some(value));
    };
    let entries = BTreeSet::from_iter(list.iter().filter_map(Value::as_str));
    entries == values.clone().collect() || entries == values.flat_map(|value| value.split(',')).collect()
}

/// An object that is being read.
pub(crate) struct Members<'d> {
    object: Object<'d>,
    /// Its place in the body, as a JSON Pointer.
    at: String,
    known: HashSet<&'static str>,
    faults: Vec<Violation>,
}

impl<'d> Members<'d> {
    pub(crate) fn of(object: Object<'d>, at: String) -> Self {
        Self {
            object,
            at,
            known: HashSet::new(),
            faults: Vec::new(),
        }
    }

    /// The member, if it is there.
    fn get(&mut self, name: &'static str) -> Option<Value<'d>> {
        self.known.insert(name);
        self.object.get(name)
    }

    fn fault(&mut self, name: &str, message: impl Into<String>) {
        if self.faults.len() < MAX_FAULTS {
            self.faults.push(fault(format!("{}/{name}", self.at), message));
        }
    }

    /// The whole object as a request type of `storybus_protocol`.
    pub(crate) fn request<T: DeserializeOwned + Default>(&mut self) -> T {
        T::deserialize(typed::Fields::of_request(self)).unwrap_or_else(|error| {
            tracing::error!(%error, "a request type has a member that the reader cannot read");
            self.faults.push(fault("", "cannot be read"));
            T::default()
        })
    }

    /// The same for a request that selects what to delete or to deliver again. One of its members in the
    /// query is a fault unless the body says the same, because the request could select more than is meant.
    pub(crate) fn selection<T: DeserializeOwned + Default>(
        &mut self,
        query: impl Iterator<Item = (String, String)>,
    ) -> T {
        let request = self.request();
        let mut misplaced = BTreeMap::<_, BTreeSet<_>>::new();
        for (parameter, value) in query {
            // Clients also write a list as `message_ids[]=`, or as `message_id=` for each entry.
            let name = parameter.split('[').next().unwrap_or_default();
            let is_meant = |member: &&str| *member == name || member.strip_suffix('s') == Some(name);
            if let Some(member) = self.known.iter().copied().find(is_meant) {
                misplaced.entry(member).or_default().insert(value);
            }
        }
        for (member, values) in misplaced {
            let is_redundant = match self.object.get(member) {
                Some(value) => says_the_same(value, &values),
                None => FLAGS.contains(&member) && spells_flag(&values, false),
            };
            if !is_redundant {
                self.fault(member, "belongs in the JSON body, not in the query");
            }
        }
        request
    }

    /// A member that must be there.
    pub(crate) fn required<T>(&mut self, name: &'static str, value: Option<T>) -> Option<T> {
        if value.is_none() && self.object.get(name).is_none() {
            self.fault(name, "is missing");
        }
        value
    }

    /// A string.
    pub(crate) fn string(&mut self, name: &'static str) -> Option<String> {
        let value = self.get(name)?;
        if value.as_str().is_none() {
            self.fault(name, "must be a string");
        }
        Some(value.as_str().unwrap_or_default().to_owned())
    }

    /// A list of strings.
    pub(crate) fn strings(&mut self, name: &'static str) -> Option<Vec<String>> {
        let value = self.get(name)?;
        let Some(array) = value.as_array() else {
            self.fault(name, "must be a list of strings");
            return Some(Vec::new());
        };
        let mut strings = Vec::with_capacity(array.len());
        for (n, element) in array.iter().enumerate() {
            if element.as_str().is_none() {
                self.fault(&format!("{name}/{n}"), "must be a string");
            }
            strings.push(element.as_str().unwrap_or_default().to_owned());
        }
        Some(strings)
    }

    /// A whole number.
    pub(crate) fn integer(&mut self, name: &'static str) -> Option<i64> {
        let number = whole_number(self.get(name)?);
        if number.is_none() {
            self.fault(name, "must be a whole number");
        }
        number
    }

    /// A whole number that is not negative, and has no upper limit but its type's.
    pub(crate) fn count(&mut self, name: &'static str) -> Option<u64> {
        let number = self.get(name)?.as_number().filter(|number| number.is_integer());
        let count = number.and_then(|number| u64::try_from(number.to_i64()?).ok());
        if count.is_none() {
            self.fault(name, format!("must be a whole number from 0 to {}", i64::MAX));
        }
        count
    }

    /// All faults, also of unknown members.
    pub(crate) fn finish(mut self) -> Vec<Violation> {
        for (name, _) in self.object.iter() {
            if self.faults.len() >= MAX_FAULTS {
                break;
            }
            if !self.known.contains(name) {
                let escaped = cut(name).replace('~', "~0").replace('/', "~1");
                self.fault(&escaped, "is not a member of this request");
            }
        }
        self.faults
    }
}

/// Refuses the request if there are faults: those of its shape, and those of values at other
/// places.
pub(crate) fn refuse_all(shape: Vec<Violation>, values: Vec<Violation>) -> Result<(), Refusal> {
    let mut faults = shape;
    let places: HashSet<String> = faults.iter().filter_map(|f| f.path.clone()).collect();
    let is_known = |path: &str| {
        let parent = path.rsplit_once('/').map(|(parent, _)| parent);
        places.contains(path) || parent.is_some_and(|parent| places.contains(parent))
    };
    faults.extend(
        values
            .into_iter()
            .filter(|f| !f.path.as_deref().is_some_and(is_known)),
    );
    faults.truncate(MAX_FAULTS);
    if faults.is_empty() {
        Ok(())
    } else {
        Err(Refusal::of(RefusalKind::Invalid, faults))
    }
}
