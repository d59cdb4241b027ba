//! Names the elements of a message that are references: document numbers, and those of a partner's settings.

use super::segment::Segment;

/// The X12 transaction sets that bill or pay, with the element that has their number. `BIG02` counts
/// in every set, as `BGM.1004` does in every EDIFACT message.
const X12_NUMBERS: [(&str, &[&str]); 7] = [
    ("B302", &["110", "210", "310", "859"]),
    ("B3B01", &["410"]),
    ("BCD02", &["812"]),
    ("BOS01", &["819"]),
    ("G0102", &["880"]),
    ("G4702", &["882"]),
    ("TRN02", &["820", "835"]),
];

/// The elements that have the number of an X12 transaction set of this type, or of any if it is empty.
pub(super) fn number_names(kind: &str) -> impl Iterator<Item = &'static str> {
    let invoices: (&str, &[&str]) = ("BIG02", &["810", "811"]);
    let all = std::iter::once(invoices).chain(X12_NUMBERS);
    all.filter(move |(_, sets)| kind.is_empty() || sets.contains(&kind))
        .map(|(name, _)| name)
}

/// Whether a reference of this name is the number of a document.
pub(crate) fn is_document_number(name: &str) -> bool {
    matches!(name, "BGM.1004" | "BIG02") || X12_NUMBERS.iter().any(|(known, _)| *known == name)
}

/// An element by its position, such as `BEG03`. `DOC02-1` is a component.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Element<'a> {
    pub(super) name: &'a str,
    tag: &'a str,
    place: usize,
    component: Option<usize>,
}

impl<'a> Element<'a> {
    pub(crate) fn named(name: &'a str) -> Option<Self> {
        let position = |digits: &str| {
            let is_number = digits.len() <= 2 && digits.bytes().all(|byte| byte.is_ascii_digit());
            digits
                .parse::<usize>()
                .ok()
                .filter(|place| is_number && *place > 0)
        };
        let (element, component) = match name.split_once('-') {
            Some((element, component)) => (element, Some(position(component)? - 1)),
            None => (name, None),
        };
        let (tag, place) = element.split_at_checked(element.len().checked_sub(2)?)?;
        let is_tag = (2..=3).contains(&tag.len())
            && tag.starts_with(|first: char| first.is_ascii_uppercase())
            && tag
                .bytes()
                .all(|byte| byte.is_ascii_uppercase() || byte.is_ascii_digit());
        Some(Self {
            name,
            tag: is_tag.then_some(tag)?,
            place: position(place)?,
            component,
        })
    }

    /// The element with the document number in a message of this type, apart from `BGM.1004`.
    pub(super) fn document_number(message: &str) -> Option<Self> {
        let known = X12_NUMBERS.iter().find(|(_, sets)| sets.contains(&message));
        Self::named(known.map_or("BIG02", |(name, _)| name))
    }

    /// `None`: it is in another kind of segment.
    pub(super) fn value(&self, tag: &str, segment: &Segment<'_>) -> Option<String> {
        (tag == self.tag).then(|| match self.component {
            Some(component) => segment.component(self.place, component),
            None => segment.element(self.place),
        })
    }
}
