//! Reads an X12 824, Application Advice: which documents it is about, and what it says of each.

use super::Reference;
use super::acknowledgment::{AcknowledgedItem, Acknowledgment, Status, mentions_duplicate};
use super::document::without_zeros;
use super::element::number_names;
use super::segment::Segment;

pub(crate) const APPLICATION_ADVICE: &str = "824";

/// Transaction sets with the codes of their functional groups (479).
const GROUP_KINDS: [(&str, &str); 24] = [
    ("110", "IA"),
    ("204", "SM"),
    ("210", "IM"),
    ("214", "QM"),
    ("310", "IO"),
    ("410", "IR"),
    ("810", "IN"),
    ("811", "CI"),
    ("812", "CD"),
    ("819", "JB"),
    ("820", "RA"),
    ("832", "SC"),
    ("834", "BE"),
    ("835", "HP"),
    ("837", "HC"),
    ("846", "IB"),
    ("850", "PO"),
    ("855", "PR"),
    ("856", "SH"),
    ("859", "FB"),
    ("860", "PC"),
    ("879", "QG"),
    ("880", "GP"),
    ("882", "IG"),
];

/// `OTI03` is mandatory, so partners fill it with these where they have no number.
const PLACEHOLDERS: [&str; 6] = ["", "0", "NA", "N/A", "NONE", "UNKNOWN"];

/// What the first letter of `OTI01` says that the result is about.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum AdviceLevel {
    /// An item or a batch inside a transaction set.
    Part,
    TransactionSet,
    Group,
}

/// One `OTI` with the segments that follow it. Absent elements are empty.
#[derive(Debug)]
struct AdviceLoop {
    level: AdviceLevel,
    /// The reference qualifier (128) of `number`.
    qualifier: String,
    number: String,
    /// `GS06`, `ST02` and `ST01` of the original.
    group: String,
    set: String,
    kind: String,
    acknowledgment: Acknowledgment,
}

impl AdviceLoop {
    fn from_oti(segment: &Segment<'_>) -> Self {
        let code = segment.element(1);
        let level = match code.get(..1) {
            Some("G") => AdviceLevel::Group,
            Some("T") => AdviceLevel::TransactionSet,
            _ => AdviceLevel::Part,
        };
        let status = match code.get(1..) {
            Some("A") => Status::Accepted,
            Some("C" | "E") => Status::AcceptedWithErrors,
            Some("R") => Status::Rejected,
            Some("P") => Status::MessagesRejected,
            _ => Status::Received,
        };
        let mut this = Self {
            level,
            qualifier: String::new(),
            number: String::new(),
            group: segment.element(8),
            set: segment.element(9),
            kind: segment.element(10),
            acknowledgment: Acknowledgment::new(APPLICATION_ADVICE, status),
        };
        let number = segment.element(3);
        if !PLACEHOLDERS.contains(&without_zeros(&number).to_uppercase().as_str()) {
            this.acknowledgment.quoted = Some(Reference {
                name: segment.element(2),
                value: number.clone(),
                series: String::new(),
            });
        }
        this.note_number(segment.element(2), number);
        this
    }

    /// Keeps the first number of an invoice, a credit memo or a transaction. Others, such as that of
    /// the order, may equal the number of another invoice.
    fn note_number(&mut self, qualifier: String, number: String) {
        let is_better = self.number.is_empty() || (self.qualifier == "TN" && qualifier == "IV");
        if is_better
            && matches!(qualifier.as_str(), "IV" | "CM" | "TN")
            && !matches!(number.as_str(), "" | "NA")
        {
            self.qualifier = qualifier;
            self.number = number;
        }
    }

    /// Notes that a result for a transaction set follows this one for a group.
    fn detail_with(&mut self, set: &mut Self) {
        if set.group.is_empty() && !set.set.is_empty() {
            set.group.clone_from(&self.group);
        }
        if set.kind.is_empty()
            && !set.group.is_empty()
            && without_zeros(&set.group) == without_zeros(&self.group)
        {
            set.kind.clone_from(&self.kind);
        }
        // An accepted group may still have rejected sets.
        self.acknowledgment.is_unclear |= matches!(
            self.acknowledgment.status,
            Status::Accepted | Status::AcceptedWithErrors
        ) && set.acknowledgment.status == Status::Rejected;
    }

    /// Whether a loop that follows this one adds details about the same document.
    fn is_continued_by(&self, next: &Self) -> bool {
        let agree = |ours: &str, theirs: &str| {
            ours == theirs || (next.level == AdviceLevel::Part && theirs.is_empty())
        };
        next.level <= self.level
            && self.level < AdviceLevel::Group
            && agree(&self.number, &next.number)
            && agree(&self.group, &next.group)
            && agree(&self.set, &next.set)
            && (next.level < self.level || next.acknowledgment.status == self.acknowledgment.status)
    }

    fn into_acknowledgment(self) -> Acknowledgment {
        let mut acknowledgment = self.acknowledgment;
        // The partner may have booked the rest of the document.
        acknowledgment.is_unclear |= self.level == AdviceLevel::Part;
        if self.level < AdviceLevel::Group {
            for name in number_names(&self.kind) {
                acknowledgment.subject(name, self.number.clone(), self.kind.clone());
            }
            acknowledgment.items.push(AcknowledgedItem {
                group: None,
                message: Some(self.set).filter(|set| !set.is_empty()),
                status: acknowledgment.status,
            });
        }
        let has_number = !acknowledgment.subjects.is_empty();
        // Without the type, a transaction's number may be that of an order or a shipment.
        if has_number && self.qualifier == "TN" && self.kind.is_empty() {
            acknowledgment.guesses.push(self.number.clone());
        }
        if self.group.is_empty() {
            return acknowledgment;
        }
        let group_kind = GROUP_KINDS.iter().find(|(kind, _)| *kind == self.kind);
        let group = Reference {
            name: "GS06".to_owned(),
            value: self.group,
            series: group_kind.map_or("", |(_, group)| group).to_owned(),
        };
        if !has_number || group.value != self.number {
            // The group is tried only if no message has the number, and then the two disagree. Without a
            // known type, it may be another system's group of shipments or orders.
            if (has_number && self.qualifier != "TN") || group_kind.is_none() {
                acknowledgment.guesses.push(group.value.clone());
            }
            acknowledgment.subjects.push(group.clone());
        }
        acknowledgment.interchange = Some(group);
        acknowledgment
    }
}

#[derive(Debug, Default)]
pub(super) struct ApplicationAdvice {
    loops: Vec<AdviceLoop>,
}

impl ApplicationAdvice {
    pub(super) fn read(&mut self, tag: &str, segment: &Segment<'_>) {
        if tag == "OTI" {
            self.loops.push(AdviceLoop::from_oti(segment));
        }
        let Some(last) = self.loops.last_mut() else {
            return;
        };
        match tag {
            // Without the type, the loop may be about a shipment and only quote its invoice.
            "REF" if !last.kind.is_empty() => last.note_number(segment.element(1), segment.element(2)),
            "TED" | "NTE" | "RED" => {
                let code = if tag == "TED" {
                    segment.element(1)
                } else {
                    String::new()
                };
                last.acknowledgment.error(tag, &code);
                // The error conditions (647) "duplicate billing" and "duplicate".
                last.acknowledgment.is_unclear |=
                    matches!(code.as_str(), "003" | "006") || mentions_duplicate(segment);
            }
            _ => {}
        }
    }

    /// An acknowledgment for each document or group.
    pub(super) fn finish(self) -> Vec<Acknowledgment> {
        let mut merged: Vec<AdviceLoop> = Vec::new();
        for next in self.loops {
            match merged.last_mut().filter(|last| last.is_continued_by(&next)) {
                Some(last) => {
                    last.acknowledgment.add_errors(next.acknowledgment.errors);
                    last.acknowledgment.is_unclear |= next.acknowledgment.is_unclear;
                }
                None => merged.push(next),
            }
        }
        let mut group: Option<&mut AdviceLoop> = None;
        for next in &mut merged {
            match (next.level, &mut group) {
                (AdviceLevel::Group, _) => group = Some(next),
                (AdviceLevel::TransactionSet, Some(group)) => group.detail_with(next),
                _ => {}
            }
        }
        merged.into_iter().map(AdviceLoop::into_acknowledgment).collect()
    }
}
