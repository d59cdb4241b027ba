//! The documents of an interchange, and what an acknowledgment says about each. Pure.

use std::collections::BTreeMap;
use std::ops::Range;

use super::acknowledgment::{AcknowledgedItem, Acknowledgment, Status};
use super::element::is_document_number;
use super::{APPLICATION_ADVICE, Interchange, Reference};

/// An EDIFACT message or an X12 transaction set.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct InterchangeDocument {
    /// The control number and the type of its group. Empty without one.
    pub(super) group: String,
    pub(super) group_kind: String,
    /// Its part of the interchange's references. The first is its control number.
    pub(crate) references: Range<usize>,
    /// Only of a marked correction: its number in the series that releases up to 0.5.0 have stored.
    pub(crate) former_number: Option<Reference>,
}

impl InterchangeDocument {
    pub(crate) fn is_correction(&self) -> bool {
        self.former_number.is_some()
    }
}

/// What one acknowledgment says about one document.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum DocumentStatus {
    Received,
    Accepted,
    Rejected,
    /// It rejects a copy, or documents that it does not identify.
    Unclear,
    /// An 824 accepts only a part of its group. A result for the document itself decides.
    InPartialGroup,
}

impl From<Status> for DocumentStatus {
    fn from(status: Status) -> Self {
        match status {
            Status::Received => Self::Received,
            Status::Accepted | Status::AcceptedWithErrors => Self::Accepted,
            Status::Rejected => Self::Rejected,
            Status::MessagesRejected | Status::Duplicate => Self::Unclear,
        }
    }
}

/// A control number without the leading zeros that partners add and drop.
pub(crate) fn without_zeros(control: &str) -> &str {
    match control.trim_start_matches('0') {
        _ if control.is_empty() || !control.bytes().all(|byte| byte.is_ascii_digit()) => control,
        "" => "0",
        number => number,
    }
}

impl Interchange {
    /// A document's number, or else its control number.
    pub(crate) fn label(&self, document: &InterchangeDocument) -> &Reference {
        let own = &self.references[document.references.clone()];
        own.iter()
            .find(|it| is_document_number(&it.name))
            .unwrap_or(&own[0])
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum DocumentLookup<'a> {
    Group(&'a str),
    /// By its control number, within a group or anywhere.
    Message(Option<&'a str>, &'a str),
    Number(&'a str),
}

/// Finds the positions of the documents that acknowledgments name.
pub(crate) struct DocumentIndex<'a> {
    sent: &'a Interchange,
    positions: BTreeMap<DocumentLookup<'a>, Vec<usize>>,
}

impl<'a> DocumentIndex<'a> {
    pub(crate) fn new(sent: &'a Interchange) -> Self {
        let mut positions = BTreeMap::<_, Vec<_>>::new();
        for (position, document) in sent.documents.iter().enumerate() {
            let group = without_zeros(&document.group);
            let control = without_zeros(&sent.references[document.references.start].value);
            for lookup in [
                DocumentLookup::Group(group),
                DocumentLookup::Message(Some(group), control),
                DocumentLookup::Message(None, control),
                DocumentLookup::Number(&sent.label(document).value),
            ] {
                positions.entry(lookup).or_default().push(position);
            }
        }
        Self { sent, positions }
    }

    fn find<'s>(&'s self, lookup: DocumentLookup<'s>) -> &'s [usize] {
        self.positions.get(&lookup).map_or(&[], Vec::as_slice)
    }

    /// The documents that `subject` covers.
    fn scope(&self, subject: &Reference) -> Vec<usize> {
        let lookup = match subject.name.as_str() {
            "GS06" => DocumentLookup::Group(without_zeros(&subject.value)),
            name if is_document_number(name) => DocumentLookup::Number(&subject.value),
            _ => return (0..self.sent.documents.len()).collect(),
        };
        let fits = |position: &usize| {
            let document = &self.sent.documents[*position];
            subject.can_mean(match lookup {
                DocumentLookup::Group(_) => &document.group_kind,
                _ => &self.sent.label(document).series,
            })
        };
        let mut found = self.find(lookup).to_vec();
        if found.iter().any(fits) {
            found.retain(fits);
        }
        found
    }

    /// By the documents' positions. `subject` is the reference by which the acknowledgment was matched.
    pub(crate) fn statuses(
        &self,
        acknowledgment: &Acknowledgment,
        subject: &Reference,
    ) -> BTreeMap<usize, DocumentStatus> {
        let scope = self.scope(subject);
        if acknowledgment.kind == APPLICATION_ADVICE {
            return self.advised(acknowledgment, subject, scope);
        }
        let status = match acknowledgment.status {
            Status::Duplicate => DocumentStatus::Received,
            Status::Rejected | Status::MessagesRejected if acknowledgment.is_unclear => {
                DocumentStatus::Unclear
            }
            Status::Accepted | Status::AcceptedWithErrors
                if acknowledgment
                    .accepted_count
                    .is_some_and(|count| count < scope.len()) =>
            {
                DocumentStatus::Unclear
            }
            // The group's control number is known already.
            Status::Rejected if acknowledgment.errors.iter().any(|code| code == "AK9 19") => {
                DocumentStatus::Unclear
            }
            Status::Rejected if acknowledgment.kind == "APERAK" && scope.len() > 1 => {
                return self.rejected_by_aperak(acknowledgment, subject, &scope);
            }
            Status::Rejected if acknowledgment.accepted_count.unwrap_or(0) == 0 => DocumentStatus::Rejected,
            Status::MessagesRejected | Status::Rejected
                if scope.len() == 1 && acknowledgment.items.is_empty() =>
            {
                DocumentStatus::Rejected
            }
            Status::Rejected | Status::MessagesRejected => {
                return self.itemized(acknowledgment, subject, &scope);
            }
            other => other.into(),
        };
        scope.into_iter().map(|position| (position, status)).collect()
    }

    /// An 824 is about a whole group, or has an item for one transaction set. It says nothing of the others.
    fn advised(
        &self,
        advice: &Acknowledgment,
        subject: &Reference,
        mut scope: Vec<usize>,
    ) -> BTreeMap<usize, DocumentStatus> {
        if advice.items.is_empty() && advice.status == Status::MessagesRejected {
            return scope
                .into_iter()
                .map(|position| (position, DocumentStatus::InPartialGroup))
                .collect();
        }
        let mut is_identified = true;
        if let Some(item) = advice.items.first() {
            if let Some(control) = &item.message
                && (subject.name == "GS06" || scope.len() > 1)
            {
                let named = self.find(DocumentLookup::Message(None, without_zeros(control)));
                let named: Vec<_> = named
                    .iter()
                    .copied()
                    .filter(|it| scope.binary_search(it).is_ok())
                    .collect();
                is_identified = !named.is_empty();
                if is_identified {
                    scope = named;
                }
            }
            is_identified &= scope.len() == 1;
        }
        let status = match DocumentStatus::from(advice.status) {
            DocumentStatus::Rejected if advice.is_unclear || !is_identified => DocumentStatus::Unclear,
            DocumentStatus::Accepted if advice.is_unclear || !is_identified => DocumentStatus::Received,
            status => status,
        };
        scope.into_iter().map(|position| (position, status)).collect()
    }

    /// An APERAK that names an interchange may go on to name messages in it.
    fn rejected_by_aperak(
        &self,
        aperak: &Acknowledgment,
        subject: &Reference,
        scope: &[usize],
    ) -> BTreeMap<usize, DocumentStatus> {
        let is_interchange = subject.name == "UNB.0020";
        // `RFF+ACE` gives the first two subjects.
        let further = aperak
            .subjects
            .get(2..)
            .filter(|_| is_interchange)
            .unwrap_or_default();
        let mut named = BTreeMap::new();
        for it in further
            .iter()
            .filter(|it| it.series.is_empty() && !aperak.guesses.contains(&it.value))
        {
            let mut found = [
                self.find(DocumentLookup::Number(&it.value)),
                self.find(DocumentLookup::Message(None, without_zeros(&it.value))),
            ]
            .concat();
            found.dedup();
            let status = if found.len() == 1 {
                DocumentStatus::Rejected
            } else {
                DocumentStatus::Unclear
            };
            named.extend(found.into_iter().map(|position| (position, status)));
        }
        if named.is_empty() {
            let status = if is_interchange && further.is_empty() {
                DocumentStatus::Rejected
            } else {
                DocumentStatus::Unclear
            };
            named.extend(scope.iter().map(|position| (*position, status)));
        }
        named
    }

    /// Most partners list only what they reject. The rest is accepted if that list is complete.
    fn itemized(
        &self,
        acknowledgment: &Acknowledgment,
        subject: &Reference,
        scope: &[usize],
    ) -> BTreeMap<usize, DocumentStatus> {
        let outer = (subject.name == "GS06").then_some(subject.value.as_str());
        let mut items = BTreeMap::new();
        for AcknowledgedItem {
            group,
            message,
            status,
        } in &acknowledgment.items
        {
            let (group, status) = (
                group.as_deref().or(outer).map(without_zeros),
                DocumentStatus::from(*status),
            );
            let lookup = match message {
                Some(control) => DocumentLookup::Message(group, without_zeros(control)),
                None if status == DocumentStatus::Accepted => continue,
                None => DocumentLookup::Group(group.unwrap_or_default()),
            };
            let known = items.entry(lookup).or_insert(status);
            if *known != status {
                *known = DocumentStatus::Unclear;
            }
        }
        let (mut named, mut is_complete) = (BTreeMap::new(), true);
        // Groups come first, so a rejected group decides for its messages.
        for (lookup, mut status) in items {
            let found = self.find(lookup);
            is_complete &= !found.is_empty();
            if found.len() > 1
                && status == DocumentStatus::Rejected
                && matches!(lookup, DocumentLookup::Message(..))
            {
                status = DocumentStatus::Unclear;
            }
            for position in found {
                named.entry(*position).or_insert(status);
            }
        }
        let faulty = named
            .values()
            .filter(|status| **status != DocumentStatus::Accepted)
            .count();
        let rest = match acknowledgment.accepted_count {
            Some(0) => DocumentStatus::Rejected,
            Some(accepted) if accepted.saturating_add(faulty) < scope.len() => DocumentStatus::Unclear,
            _ if is_complete && faulty > 0 => DocumentStatus::Accepted,
            _ => DocumentStatus::Unclear,
        };
        scope
            .iter()
            .map(|position| (*position, named.get(position).copied().unwrap_or(rest)))
            .collect()
    }
}
