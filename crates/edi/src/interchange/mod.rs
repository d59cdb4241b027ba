//! Reads the envelopes, references and acknowledgments of EDIFACT and X12 interchanges.
//!
//! Nothing here rewrites or transcodes an interchange, or checks its business content.

mod acknowledgment;
mod aperak;
mod application_advice;
mod correction;
pub(crate) mod document;
pub(crate) mod element;
mod envelope;
mod order;
mod segment;

use std::collections::BTreeSet;
use std::fmt;

pub use acknowledgment::{Acknowledgment, Status};
pub(crate) use application_advice::APPLICATION_ADVICE;
pub(crate) use correction::{CORRECTION, is_change};
use document::InterchangeDocument;
use element::Element;
pub(crate) use order::ORDER;

/// The standard of an interchange.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Standard {
    /// UN/EDIFACT, ISO 9735.
    Edifact,
    /// ASC X12.
    X12,
}

impl Standard {
    /// Recognises an interchange by its first segment.
    #[must_use]
    pub fn of(bytes: &[u8]) -> Option<Self> {
        let head = start(bytes).iter().filter(|byte| !segment::is_line_break(byte));
        let head: Vec<u8> = head.take(7).copied().collect();
        // A table or a text may begin with the same letters, as in `UNBILLED;` or `ISA;name`.
        let is_separator = |byte: &u8| !byte.is_ascii_alphanumeric() && !b" _-".contains(byte);
        match head.split_at_checked(3)? {
            (b"UNA" | b"UNB", []) => Some(Self::Edifact),
            (b"UNA", rest) if rest.iter().take(2).all(is_separator) => Some(Self::Edifact),
            (b"UNB", [next, ..]) if is_separator(next) && !b",;|\t".contains(next) => Some(Self::Edifact),
            (b"ISA", [] | [b'*', ..]) => Some(Self::X12),
            (b"ISA", rest @ [next, ..]) if is_separator(next) && rest.get(3).is_none_or(|it| it == next) => {
                Some(Self::X12)
            }
            _ => None,
        }
    }

    /// The media type of any document, as far as its beginning shows it.
    pub(crate) fn media_type_of(document: &[u8]) -> &'static str {
        match Self::of(document) {
            Some(standard) => standard.media_type(),
            None if start(document).starts_with(b"<") => "application/xml",
            // In UTF-16, as PowerShell saves it.
            None if matches!(document, [0xFF, 0xFE, b'<', 0, ..] | [0xFE, 0xFF, 0, b'<', ..]) => {
                "application/xml"
            }
            None => "application/octet-stream",
        }
    }

    /// Its media type (RFC 1767).
    #[must_use]
    pub fn media_type(self) -> &'static str {
        match self {
            Self::Edifact => "application/edifact",
            Self::X12 => "application/edi-x12",
        }
    }
}

/// Whether a file is meant as an interchange, even if it was saved as UTF-16 by mistake.
pub(crate) fn is_interchange(bytes: &[u8]) -> bool {
    let head = bytes
        .iter()
        .take(64)
        .filter(|byte| !matches!(byte, 0 | 0xfe | 0xff));
    Standard::of(bytes).is_some() || Standard::of(&head.copied().collect::<Vec<_>>()).is_some()
}

/// Skips a byte-order mark and white space.
fn start(bytes: &[u8]) -> &[u8] {
    bytes
        .strip_prefix(b"\xef\xbb\xbf")
        .unwrap_or(bytes)
        .trim_ascii_start()
}

/// Divides a file into its interchanges, without verifying them. The parts make up the whole file.
/// What is no interchange comes last, in one part.
pub fn split(mut file: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        let rest = Standard::of(file).map_or(&[][..], |standard| envelope::skip(standard, start(file)));
        let part;
        (part, file) = file.split_at(file.len() - rest.len());
        (!part.is_empty()).then_some(part)
    })
}

/// An interchange without its line breaks and the padding around it: equal for all ways to wrap it.
pub(crate) fn content(interchange: &[u8]) -> Vec<u8> {
    let kept = start(interchange)
        .iter()
        .filter(|byte| !segment::is_line_break(byte));
    let mut content: Vec<u8> = kept.copied().collect();
    while content
        .pop_if(|byte| segment::skip_padding(&[*byte]).is_empty())
        .is_some()
    {}
    content
}

/// Every value in an X12 interchange. Numbers are without their leading zeros.
pub(crate) fn x12_values(interchange: &[u8]) -> BTreeSet<String> {
    let mut values = BTreeSet::new();
    if let Ok(mut segments) = segment::Segments::new(Standard::X12, start(interchange)) {
        while let Some(segment) = segments.next() {
            values.extend(
                segment
                    .elements()
                    .map(|value| document::without_zeros(&value).to_owned()),
            );
        }
    }
    values
}

/// The references of envelopes, and the numbers of an EDIFACT document and an 810. In addition there are `RFF.` and
/// `REF.` with a qualifier, such as `RFF.ON`, and elements by their position, such as `B302`.
pub const NAMES: [&str; 12] = [
    "UNB.0004", "UNB.0010", "UNB.0020", "UNG.0048", "UNH.0062", "BGM.1004", "ISA06", "ISA08", "ISA13",
    "GS06", "ST02", "BIG02",
];

/// A control number, document number or party of an interchange.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub struct Reference {
    /// One of [`NAMES`], or such as `RFF.ON` or `BIG02`.
    pub name: String,
    /// Without release characters and padding.
    pub value: String,
    /// The series that it belongs to, such as `INVOIC 380`: an order and an invoice may have equal numbers.
    pub series: String,
}

impl Reference {
    /// The series without the mark that sets a correction apart from its original.
    pub(crate) fn original_series(&self) -> &str {
        original_series(&self.series)
    }
}

fn original_series(series: &str) -> &str {
    series.split(CORRECTION).next().unwrap_or_default()
}

/// An interchange whose headers, trailers and counts agree.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Interchange {
    /// EDIFACT or X12.
    pub standard: Standard,
    /// `UNB 0004` or `ISA06`.
    pub sender: String,
    /// `UNB 0010` or `ISA08`.
    pub recipient: String,
    /// `UNB 0020` or `ISA13`.
    pub control: String,
    /// Whether `UNB 0035` or `ISA15` marks it as a test.
    pub is_test: bool,
    /// All references, in their order.
    pub references: Vec<Reference>,
    /// What it says about other interchanges.
    pub acknowledgments: Vec<Acknowledgment>,
    pub(crate) documents: Vec<InterchangeDocument>,
    /// The sender and the recipient in each `GS` or `UNG`.
    group_parties: BTreeSet<[String; 2]>,
}

impl Interchange {
    /// Reads and verifies exactly one interchange.
    pub fn parse(bytes: &[u8]) -> Result<Self, SyntaxError> {
        Self::parse_with(bytes, &[])
    }

    /// The same, with these elements as further references.
    pub(crate) fn parse_with(bytes: &[u8], wanted: &[Element<'_>]) -> Result<Self, SyntaxError> {
        match (Standard::of(bytes), bytes) {
            (Some(standard), _) => envelope::read(standard, start(bytes), wanted),
            (None, [0xff, 0xfe, ..] | [0xfe, 0xff, ..] | [_, 0, ..] | [0, ..]) => Err(SyntaxError::new(
                "it looks like UTF-16; save it in the character set that the partner expects",
            )),
            (None, _) => Err(SyntaxError::new(
                "it does not begin with UNA or UNB (EDIFACT), or ISA (X12)",
            )),
        }
    }

    /// Whether it goes back the way that `sent` came, by the ids of their envelopes or of their groups.
    pub(crate) fn answers(&self, sent: &Self) -> bool {
        fn ids(of: &Interchange, side: usize) -> BTreeSet<&String> {
            let groups = of.group_parties.iter().map(|parties| &parties[side]);
            groups
                .chain([[&of.sender, &of.recipient][side]])
                .filter(|id| !id.is_empty())
                .collect()
        }
        [(0, 1), (1, 0)]
            .into_iter()
            .all(|(ours, theirs)| !ids(self, ours).is_disjoint(&ids(sent, theirs)))
    }

    /// The first reference of this name.
    #[must_use]
    pub fn reference(&self, name: &str) -> Option<&str> {
        let found = self.references.iter().find(|reference| reference.name == name);
        found.map(|reference| reference.value.as_str())
    }
}

/// Why bytes are not a valid interchange.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SyntaxError(String);

impl SyntaxError {
    fn new(text: impl Into<String>) -> Self {
        Self(text.into())
    }
}

impl fmt::Display for SyntaxError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for SyntaxError {}
