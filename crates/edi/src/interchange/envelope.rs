//! Verifies the three envelopes that both standards have: interchange, group and message.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use super::acknowledgment;
use super::aperak::Aperak;
use super::application_advice::{APPLICATION_ADVICE, ApplicationAdvice};
use super::correction::CorrectionContent;
use super::document::{InterchangeDocument, without_zeros};
use super::element::Element;
use super::order::{ORDER_SET, OrderAddress, OrderContent};
use super::segment::{Segment, Segments, skip_padding};
use super::{Interchange, Reference, Standard, SyntaxError};

const INTERCHANGE: usize = 0;
const GROUP: usize = 1;
const MESSAGE: usize = 2;

/// One kind of envelope. Every trailer has a count as element 1 and the reference as element 2.
struct Level {
    header: &'static str,
    trailer: &'static str,
    reference: &'static str,
    /// The header's element with the reference.
    element: usize,
    length: RangeInclusive<usize>,
    numeric: bool,
    /// The header's element with the type of the content.
    kind: Option<usize>,
}

#[rustfmt::skip]
static EDIFACT: [Level; 3] = [
    Level { header: "UNB", trailer: "UNZ", reference: "UNB.0020", element: 5, length: 1..=14, numeric: false, kind: None },
    Level { header: "UNG", trailer: "UNE", reference: "UNG.0048", element: 5, length: 1..=14, numeric: false, kind: Some(1) },
    Level { header: "UNH", trailer: "UNT", reference: "UNH.0062", element: 1, length: 1..=14, numeric: false, kind: Some(2) },
];

#[rustfmt::skip]
static X12: [Level; 3] = [
    Level { header: "ISA", trailer: "IEA", reference: "ISA13", element: 13, length: 9..=9, numeric: true, kind: None },
    Level { header: "GS", trailer: "GE", reference: "GS06", element: 6, length: 1..=9, numeric: true, kind: Some(1) },
    Level { header: "ST", trailer: "SE", reference: "ST02", element: 2, length: 4..=9, numeric: false, kind: Some(1) },
];

/// An envelope whose trailer has not come yet.
struct Open {
    level: usize,
    reference: String,
    kind: String,
    count: u64,
}

/// An open message that reports on documents, and is understood only as a whole.
enum ApplicationReport {
    Aperak(Aperak),
    Advice(ApplicationAdvice),
}

struct Walk<'a> {
    levels: &'static [Level; 3],
    open: Vec<Open>,
    found: Interchange,
    report: Option<ApplicationReport>,
    /// The elements that the caller asks for, and the document number of the open message.
    wanted: &'a [Element<'a>],
    number: Option<Element<'a>>,
    /// What the open message has had of those. A value counts once in a message.
    seen: BTreeSet<(&'a str, String)>,
    /// Where the references of the open message begin.
    first_reference: usize,
    /// Of the open message's content, if it is a correction.
    correction: Option<CorrectionContent>,
    /// The same, if it is an X12 order.
    order: Option<OrderContent>,
    /// What the open envelopes add to an order's content.
    order_address: OrderAddress,
}

/// What follows the first interchange. Without a trailer, it ends where the next one begins.
pub(super) fn skip(standard: Standard, bytes: &[u8]) -> &[u8] {
    let Ok(mut segments) = Segments::new(standard, bytes) else {
        return &[];
    };
    let trailer = standard.levels()[INTERCHANGE].trailer;
    while let Some(segment) = segments.next() {
        if segment.element(0) == trailer || Standard::of(segments.rest).is_some() {
            return skip_padding(segments.rest);
        }
    }
    &[]
}

impl Standard {
    fn levels(self) -> &'static [Level; 3] {
        match self {
            Self::Edifact => &EDIFACT,
            Self::X12 => &X12,
        }
    }
}

pub(super) fn read(
    standard: Standard,
    bytes: &[u8],
    wanted: &[Element<'_>],
) -> Result<Interchange, SyntaxError> {
    let mut segments = Segments::new(standard, bytes)?;
    let mut walk = Walk {
        levels: standard.levels(),
        report: None,
        wanted,
        number: None,
        seen: BTreeSet::new(),
        first_reference: 0,
        correction: None,
        order: None,
        order_address: OrderAddress::default(),
        open: Vec::new(),
        found: Interchange {
            standard,
            sender: String::new(),
            recipient: String::new(),
            control: String::new(),
            is_test: false,
            references: Vec::new(),
            acknowledgments: Vec::new(),
            documents: Vec::new(),
            group_parties: BTreeSet::new(),
        },
    };
    let trailer = walk.levels[INTERCHANGE].trailer;
    for number in 1_u64.. {
        let truncated = || {
            SyntaxError(format!(
                "it is truncated: the trailer {trailer} or its terminator is missing"
            ))
        };
        let segment = segments.next().ok_or_else(truncated)?;
        walk.segment(&segment)
            .map_err(|fault| SyntaxError(format!("segment {number}: {fault}")))?;
        if walk.open.is_empty() {
            break;
        }
    }
    if !skip_padding(segments.rest).is_empty() {
        return Err(SyntaxError(format!(
            "data follows the trailer {trailer}; use one file for each interchange"
        )));
    }
    Ok(walk.found)
}

impl Walk<'_> {
    fn segment(&mut self, segment: &Segment<'_>) -> Result<(), String> {
        let tag = segment.element(0);
        if let Some(level) = self.levels.iter().position(|level| level.header == tag) {
            self.header(level, segment)?;
            self.order_address.read(&tag, segment);
            let kind = self.open.last().map(|open| open.kind.clone()).unwrap_or_default();
            if level == MESSAGE {
                self.number = Element::document_number(&kind);
                self.report = match kind.as_str() {
                    "APERAK" => Some(ApplicationReport::Aperak(Aperak::new())),
                    APPLICATION_ADVICE => Some(ApplicationReport::Advice(ApplicationAdvice::default())),
                    _ => None,
                };
                self.order = (kind == ORDER_SET).then(|| OrderContent::new(&self.order_address));
                self.seen.clear();
                self.first_reference = self.found.references.len() - 1;
            }
            self.note_elements(&tag, segment, &kind);
            return Ok(());
        }
        if let Some(level) = self.levels.iter().position(|level| level.trailer == tag) {
            self.found.acknowledgments.extend(match self.report.take() {
                Some(ApplicationReport::Aperak(aperak)) => aperak.finish(),
                Some(ApplicationReport::Advice(advice)) => advice.finish(),
                None => Vec::new(),
            });
            return self.trailer(level, segment);
        }
        let kind = match self.open.last_mut() {
            Some(open) if open.level == MESSAGE => {
                open.count += 1;
                open.kind.clone()
            }
            Some(open) if open.level == INTERCHANGE && tag == "TA1" => open.kind.clone(),
            _ => return Err(format!("{tag:.3} is outside of a message")),
        };
        if self.correction.is_none() {
            self.correction = CorrectionContent::from_mark(&tag, segment);
        }
        if let Some(content) = &mut self.correction {
            content.add(&tag, segment);
        }
        if let Some(content) = &mut self.order {
            content.add(&tag, segment);
        }
        match &mut self.report {
            Some(ApplicationReport::Aperak(aperak)) => aperak.read(&tag, segment),
            Some(ApplicationReport::Advice(advice)) => advice.read(&tag, segment),
            None => acknowledgment::read(&kind, &tag, segment, &mut self.found.acknowledgments),
        }
        self.note_elements(&tag, segment, &kind);
        let (name, value, series) = match tag.as_str() {
            "BGM" => (
                "BGM.1004".to_owned(),
                segment.element(2),
                format!("{kind} {:.3}", segment.element(1)),
            ),
            "RFF" => (
                format!("RFF.{:.3}", segment.element(1)),
                segment.component(1, 1),
                kind,
            ),
            "REF" => (format!("REF.{:.3}", segment.element(1)), segment.element(2), kind),
            _ => return Ok(()),
        };
        self.note(&name, &value, &series);
        Ok(())
    }

    fn note_elements(&mut self, tag: &str, segment: &Segment<'_>, kind: &str) {
        for element in self.number.into_iter().chain(self.wanted.iter().copied()) {
            if let Some(value) = element.value(tag, segment)
                && self.seen.insert((element.name, value.clone()))
            {
                self.note(element.name, &value, kind);
            }
        }
    }

    fn note(&mut self, name: &str, value: &str, series: &str) {
        if !value.is_empty() {
            self.found.references.push(Reference {
                name: name.to_owned(),
                value: value.to_owned(),
                series: series.to_owned(),
            });
        }
    }

    fn header(&mut self, level: usize, segment: &Segment<'_>) -> Result<(), String> {
        let rules = &self.levels[level];
        // Only EDIFACT lets a message be outside of a group.
        let groups_optional = self.found.standard == Standard::Edifact;
        match self.open.last_mut() {
            None if level == INTERCHANGE => self.parties(segment)?,
            None => return Err(missing(self.levels[INTERCHANGE].header, rules.header)),
            Some(outer) if outer.level >= level => {
                return Err(missing(self.levels[outer.level].trailer, rules.header));
            }
            Some(outer) if outer.level + 1 == level || groups_optional => outer.count += 1,
            Some(_) => return Err(missing(self.levels[GROUP].header, rules.header)),
        }
        let reference = segment.element(rules.element);
        rules.check(&reference)?;
        let kind = rules
            .kind
            .map(|place| format!("{:.6}", segment.element(place)))
            .unwrap_or_default();
        self.note(rules.reference, &reference, &kind);
        if level == INTERCHANGE {
            self.found.control.clone_from(&reference);
            self.found.is_test = match self.found.standard {
                Standard::Edifact => segment.element(11) == "1",
                Standard::X12 => segment.element(15) == "T",
            };
        } else if level == GROUP {
            self.found
                .group_parties
                .insert([2, 3].map(|place| segment.element(place)));
        }
        // The segment count of a message includes its header and trailer.
        let count = if level == MESSAGE { 2 } else { 0 };
        self.open.push(Open {
            level,
            reference,
            kind,
            count,
        });
        Ok(())
    }

    fn parties(&mut self, segment: &Segment<'_>) -> Result<(), String> {
        let places = match self.found.standard {
            Standard::Edifact => [("UNB.0004", 2), ("UNB.0010", 3)],
            Standard::X12 => [("ISA06", 6), ("ISA08", 8)],
        };
        let [sender, recipient] = places.map(|(name, place)| {
            let party = segment.element(place);
            self.note(name, &party, "");
            party
        });
        if sender.is_empty() || recipient.is_empty() {
            return Err("the sender or the recipient is empty".to_owned());
        }
        (self.found.sender, self.found.recipient) = (sender, recipient);
        Ok(())
    }

    fn trailer(&mut self, level: usize, segment: &Segment<'_>) -> Result<(), String> {
        let Level {
            header,
            trailer,
            reference: name,
            ..
        } = self.levels[level];
        let open = match self.open.pop() {
            Some(open) if open.level == level => open,
            Some(open) if open.level > level => {
                return Err(missing(self.levels[open.level].trailer, trailer));
            }
            _ => return Err(missing(header, trailer)),
        };
        let (count, reference) = (segment.element(1), segment.element(2));
        if without_zeros(&reference) != without_zeros(&open.reference) {
            return Err(format!(
                "{trailer} has the reference \"{reference:.35}\", but {name} is \"{}\"",
                open.reference
            ));
        }
        if count.parse() != Ok(open.count) {
            return Err(format!(
                "{trailer} has the count \"{count:.10}\", but it must be {}",
                open.count
            ));
        }
        if level == MESSAGE {
            self.end_document();
        }
        Ok(())
    }

    fn end_document(&mut self) {
        let order = self.order.take().and_then(OrderContent::reference);
        self.found.references.extend(order);
        let references = self.first_reference..self.found.references.len();
        let mut former_number = None;
        if let Some((content, element)) = self.correction.take().zip(self.number)
            && let Some(number) = self.found.references[references.clone()]
                .iter_mut()
                .find(|it| it.name == element.name || it.name == "BGM.1004")
        {
            let [series, former_series] = content.series(&number.series);
            number.series = series;
            former_number = Some(Reference {
                series: former_series,
                ..number.clone()
            });
        }
        let group = self.open.last().filter(|open| open.level == GROUP);
        let (group, group_kind) = group
            .map(|open| (open.reference.clone(), open.kind.clone()))
            .unwrap_or_default();
        self.found.documents.push(InterchangeDocument {
            group,
            group_kind,
            references,
            former_number,
        });
    }
}

impl Level {
    fn check(&self, value: &str) -> Result<(), String> {
        let is_number = value.bytes().all(|byte| byte.is_ascii_digit());
        if self.length.contains(&value.chars().count()) && (is_number || !self.numeric) {
            return Ok(());
        }
        let (least, most) = (self.length.start(), self.length.end());
        let length = if least == most {
            most.to_string()
        } else {
            format!("{least} to {most}")
        };
        let unit = if self.numeric { "digits" } else { "characters" };
        Err(format!(
            "{} is \"{value:.35}\", but it must have {length} {unit}",
            self.reference
        ))
    }
}

fn missing(tag: &str, before: &str) -> String {
    format!("{tag} is missing before {before}")
}
