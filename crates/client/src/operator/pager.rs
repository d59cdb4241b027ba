//! Reads the lists of the operator API page by page.

use std::collections::BTreeMap;
use std::fmt;

use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::Value;
use storybus_json::{split_array, split_object};
use storybus_protocol::endpoint::{MAX_DEAD_LETTERS, MAX_PAGE};

use super::endpoint::Parameters;
use super::{Document, Operator, parse, unexpected, with_query};
use crate::error::Error;
use crate::raw_json::{EnvelopeField, read_with_envelope};

/// The parameters for the size of a page, each with its maximum.
const SIZES: [(&str, usize); 2] = [("limit", MAX_PAGE), ("max", MAX_DEAD_LETTERS)];

/// A list that is not read yet. Read it with [`all`](Self::all), or page by page:
///
/// ```no_run
/// # async fn run(operator: storybus_client::Operator) -> Result<(), storybus_client::Error> {
/// let mut pager = operator.activity("w1a2b3c4").accepted(false).limit(5000);
/// while let Some(page) = pager.next_page().await? {
///     for rejection in page {
///         println!("{} {}", rejection.status, rejection.producer_id);
///     }
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone)]
#[must_use = "nothing is sent before the list is read"]
pub struct Pager<T> {
    pub(super) operator: Operator,
    pub(super) path: String,
    /// The member that holds the entries.
    member: &'static str,
    /// The parameter for the size of a page, and its maximum. `None` if the bus chooses the size.
    size: Option<(&'static str, usize)>,
    /// The parameter that takes the `next` of the previous page.
    cursor_parameter: &'static str,
    filters: Vec<(String, String)>,
    /// How many more entries are wanted.
    remaining: Option<usize>,
    cursor: Option<String>,
    finished: bool,
    /// Where an entry has its envelope, if it has one.
    envelope: Option<EnvelopeField<T>>,
}

impl<T> Pager<T> {
    /// The names of the endpoint's parameters tell how it pages its list.
    pub(super) fn new(
        operator: &Operator,
        path: String,
        member: &'static str,
        mut query: Parameters,
    ) -> Self {
        let mut take = |wanted: &str| query.extract_if(.., |(name, _)| name == wanted).count() > 0;
        let size = SIZES.into_iter().find(|(name, _)| take(name));
        let cursor_parameter = ["before", "after"].into_iter().find(|name| take(name));
        let filters = query
            .into_iter()
            .flat_map(|(name, values)| values.into_iter().map(move |value| (name.clone(), value)));
        Self {
            operator: operator.clone(),
            path,
            member,
            size,
            cursor_parameter: cursor_parameter.unwrap_or("after"),
            filters: filters.collect(),
            remaining: None,
            cursor: None,
            finished: false,
            envelope: None,
        }
    }

    /// Reads the envelope of each entry as text, whatever it contains.
    pub(super) fn with_envelopes(mut self, field: EnvelopeField<T>) -> Self {
        self.envelope = Some(field);
        self
    }
}

impl<T: DeserializeOwned> Pager<T> {
    /// Stops after this many entries, at least 1. Secrets, groups of dead letters and the history of a
    /// story have pages of a fixed size, so their last page can exceed the limit.
    pub fn limit(mut self, entries: usize) -> Self {
        self.remaining = Some(entries.max(1));
        self
    }

    /// Continues an earlier list from its [`List::next`].
    pub fn resume(mut self, next: &str) -> Self {
        self.cursor = Some(next.to_owned());
        self
    }

    pub(super) fn filter(mut self, parameter: &'static str, value: &str) -> Self {
        self.filters.retain(|(name, _)| *name != parameter);
        self.filters.push((parameter.to_owned(), value.to_owned()));
        self
    }

    /// Reads the next page; `None` after the last. A page can be empty although more follow. After an
    /// error, the next call asks for the same page.
    pub async fn next_page(&mut self) -> Result<Option<List<T>>, Error> {
        if self.finished {
            return Ok(None);
        }
        self.read_page().await.map(Some)
    }

    /// Reads all remaining pages into one list.
    pub async fn all(mut self) -> Result<List<T>, Error> {
        let mut all = self.next_page().await?.unwrap_or_else(|| List {
            entries: Vec::new(),
            next: self.cursor.clone(),
            member: self.member,
            other_members: BTreeMap::new(),
        });
        while let Some(page) = self.next_page().await? {
            all.entries.extend(page.entries);
            all.next = page.next;
        }
        Ok(all)
    }

    async fn read_page(&mut self) -> Result<List<T>, Error> {
        let (member, wanted) = (self.member, self.remaining.unwrap_or(usize::MAX));
        let size = self.size.map(|(name, most)| (name, wanted.min(most).to_string()));
        let size = size.iter().map(|(name, size)| (*name, size.as_str()));
        let filters = self
            .filters
            .iter()
            .map(|(name, value)| (name.as_str(), value.as_str()));
        let cursor = self.cursor.as_deref().map(|value| (self.cursor_parameter, value));
        let path = with_query(self.path.clone(), size.chain(filters).chain(cursor));
        let body = self.operator.get_reply(&path).await?.body;
        let _: IgnoredAny = parse(&body)?;
        let members = str::from_utf8(&body).ok().and_then(split_object);
        let mut members = BTreeMap::from_iter(members.ok_or_else(unexpected)?);
        let entries = members.remove(member).and_then(split_array);
        let entries = entries.ok_or_else(unexpected)?.into_iter();
        let entries = entries
            .map(|json| self.entry(json))
            .collect::<Result<Vec<_>, _>>()?;
        let next: Option<String> = parse(members.remove("next").unwrap_or("null").as_bytes())?;

        self.remaining = self.remaining.map(|wanted| wanted.saturating_sub(entries.len()));
        // A cursor that does not move would be followed for ever.
        self.finished = self.remaining == Some(0) || next.is_none() || next == self.cursor;
        self.cursor.clone_from(&next);
        Ok(List {
            entries,
            next,
            member,
            other_members: members
                .into_iter()
                .map(|(name, json)| (name, json.to_owned()))
                .collect(),
        })
    }

    fn entry(&self, json: &str) -> Result<Document<T>, Error> {
        let value = match self.envelope {
            Some(field) => read_with_envelope(json, field).ok_or_else(unexpected)?,
            None => parse(json.as_bytes())?,
        };
        Ok(Document::new(value, json))
    }
}

/// The entries of one page, or of several.
#[derive(Clone)]
pub struct List<T> {
    /// The entries, in the order of the bus.
    pub entries: Vec<Document<T>>,
    /// Where the list continues, if it is longer. [`Pager::resume`] takes it.
    pub next: Option<String>,
    member: &'static str,
    /// What the first page has in addition to its entries and `next`, as JSON.
    pub(super) other_members: BTreeMap<String, String>,
}

impl<T> List<T> {
    /// The list as if it had been one page. Each entry is the text that the bus wrote.
    #[must_use]
    pub fn json(&self) -> String {
        let entries = Vec::from_iter(self.entries.iter().map(Document::json));
        let mut members = self.other_members.clone();
        members.insert(self.member.to_owned(), format!("[{}]", entries.join(",")));
        if let Some(next) = self.next.as_deref() {
            members.insert("next".to_owned(), Value::from(next).to_string());
        }
        object_text(&members)
    }
}

/// The JSON object with these members, whose values are JSON.
pub(super) fn object_text(members: &BTreeMap<String, String>) -> String {
    let member = |(name, json): (&String, &String)| format!("{}:{json}", Value::from(name.as_str()));
    format!("{{{}}}", Vec::from_iter(members.iter().map(member)).join(","))
}

impl<T> IntoIterator for List<T> {
    type Item = Document<T>;
    type IntoIter = std::vec::IntoIter<Document<T>>;

    fn into_iter(self) -> Self::IntoIter {
        self.entries.into_iter()
    }
}

impl<T: fmt::Debug> fmt::Debug for List<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("List")
            .field("entries", &self.entries)
            .field("next", &self.next)
            .finish_non_exhaustive()
    }
}
