//! What an acknowledgment says. Reads CONTRL, 997, 999 and TA1.

use super::Reference;
use super::segment::Segment;

/// The most error codes, and the most references, that are kept of one acknowledgment.
pub(super) const MOST: usize = 20;

/// What an acknowledgment says.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Status {
    /// It arrived. The partner says nothing more.
    Received,
    /// It passed the checks that this kind of acknowledgment reports on.
    Accepted,
    /// The partner accepted it and noted errors.
    AcceptedWithErrors,
    /// The partner accepted the envelope and rejected messages in it.
    MessagesRejected,
    /// The partner rejected it.
    Rejected,
    /// The partner rejected a copy of an interchange that it has already.
    Duplicate,
}

impl Status {
    pub(crate) fn from_name(name: &str) -> Option<Self> {
        [
            Self::Received,
            Self::Accepted,
            Self::AcceptedWithErrors,
            Self::MessagesRejected,
            Self::Rejected,
            Self::Duplicate,
        ]
        .into_iter()
        .find(|status| status.as_str() == name)
    }

    /// As in the outbox and in JSON.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Received => "received",
            Self::Accepted => "accepted",
            Self::AcceptedWithErrors => "accepted_with_errors",
            Self::MessagesRejected => "messages_rejected",
            Self::Rejected => "rejected",
            Self::Duplicate => "duplicate",
        }
    }
}

/// A partner's statement about an interchange, a group or a document.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Acknowledgment {
    /// `CONTRL`, `APERAK`, `824`, `997`, `999` or `TA1`.
    pub kind: String,
    /// The references that may identify its subject, the best first. An empty series matches every series.
    pub subjects: Vec<Reference>,
    /// What it says.
    pub status: Status,
    /// Error codes with their segments, such as `UCM 13`.
    pub errors: Vec<String>,
    pub(super) items: Vec<AcknowledgedItem>,
    /// How many transaction sets a 997 or 999 accepts.
    pub(super) accepted_count: Option<usize>,
    /// Numbers among the subjects that an APERAK or an 824 may only be quoting.
    pub(crate) guesses: Vec<String>,
    /// The `OTI03` of an 824, named by its qualifier. It need not be the number of a document.
    pub(crate) quoted: Option<Reference>,
    /// The `RFF+ACE` of an APERAK or the `OTI08` of an 824, which tells an original from its correction.
    pub(crate) interchange: Option<Reference>,
    /// Whether its rejection may be none, or that of a copy, of a part, or of a neighbouring document.
    pub(super) is_unclear: bool,
}

/// What an acknowledgment says about one group or message inside its subject.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct AcknowledgedItem {
    pub(super) group: Option<String>,
    /// `None`: the whole group.
    pub(super) message: Option<String>,
    pub(super) status: Status,
}

impl Acknowledgment {
    pub(crate) fn new(kind: &str, status: Status) -> Self {
        Self {
            kind: kind.to_owned(),
            subjects: Vec::new(),
            status,
            errors: Vec::new(),
            items: Vec::new(),
            accepted_count: None,
            guesses: Vec::new(),
            quoted: None,
            interchange: None,
            is_unclear: false,
        }
    }

    pub(super) fn subject(&mut self, name: &str, value: String, series: String) {
        if !value.is_empty() && self.subjects.len() < MOST {
            self.subjects.push(Reference {
                name: name.to_owned(),
                value,
                series,
            });
        }
    }

    pub(super) fn error(&mut self, tag: &str, code: &str) {
        if !matches!(code, "" | "000") && self.errors.len() < MOST {
            self.errors.push(format!("{tag} {code:.8}"));
        }
    }

    pub(super) fn add_errors(&mut self, errors: Vec<String>) {
        self.errors.extend(errors);
        self.errors.truncate(MOST);
    }

    fn contrl(&mut self, tag: &str, segment: &Segment<'_>) {
        // The element with the error code (0085). The action (0083) comes before it.
        let place = match tag {
            "UCI" | "UCF" => 5,
            "UCM" => 4,
            "UCS" => 2,
            "UCD" => 1,
            _ => return,
        };
        let (action, code) = (segment.element(place - 1), segment.element(place));
        self.error(tag, &code);
        if tag == "UCI" {
            self.subject("UNB.0020", segment.element(1), String::new());
        }
        if matches!(tag, "UCF" | "UCM") {
            let (group, message) = match tag {
                "UCF" => (Some(segment.element(1)), None),
                _ => (
                    self.items.last().and_then(|last| last.group.clone()),
                    Some(segment.element(1)),
                ),
            };
            let status = match (tag, action.as_str()) {
                (_, "4") if code == "26" => Status::Duplicate,
                (_, "4") | ("UCM", "3") => Status::Rejected,
                _ => Status::Accepted,
            };
            self.items.push(AcknowledgedItem {
                group,
                message,
                status,
            });
        }
        self.status = match (tag, action.as_str()) {
            ("UCI", "4") if code == "26" => Status::Duplicate,
            // 1, 2, 3 and 6 are from the first versions of CONTRL.
            ("UCI", "4" | "6") => Status::Rejected,
            ("UCI", "1" | "7") => Status::Accepted,
            ("UCI", "2") => Status::AcceptedWithErrors,
            ("UCI", "3") => Status::MessagesRejected,
            ("UCF" | "UCM", "3" | "4") if !matches!(self.status, Status::Rejected | Status::Duplicate) => {
                Status::MessagesRejected
            }
            _ => self.status,
        };
    }

    fn x12(&mut self, tag: &str, segment: &Segment<'_>) {
        let status = |place| match segment.element(place).as_str() {
            "A" => Status::Accepted,
            "E" => Status::AcceptedWithErrors,
            "P" => Status::MessagesRejected,
            _ => Status::Rejected,
        };
        // M, W and X reject for a failed security check.
        let is_known = |place| {
            matches!(
                segment.element(place).as_str(),
                "A" | "E" | "M" | "P" | "R" | "W" | "X"
            )
        };
        match tag {
            "TA1" => {
                let code = segment.element(5);
                self.is_unclear |= !is_known(4);
                self.subject("ISA13", segment.element(1), String::new());
                self.status = if code == "025" {
                    Status::Duplicate
                } else {
                    status(4)
                };
                self.error(tag, &code);
            }
            "AK1" => self.subject("GS06", segment.element(2), segment.element(1)),
            "AK2" => self.items.push(AcknowledgedItem {
                group: None,
                message: Some(segment.element(2)),
                status: Status::Received,
            }),
            "AK5" | "IK5" => {
                self.is_unclear |= !is_known(1);
                if let Some(item) = self.items.last_mut() {
                    item.status = status(1);
                }
                self.error(tag, &segment.element(2));
                if status(1) == Status::Rejected {
                    self.status = Status::MessagesRejected;
                }
            }
            "AK9" => {
                self.is_unclear |= !is_known(1);
                // Some partners accept the group although they have rejected a set in it.
                if self.status != Status::MessagesRejected || status(1) == Status::Rejected {
                    self.status = status(1);
                }
                self.error(tag, &segment.element(5));
                self.accepted_count = segment.element(4).parse().ok();
            }
            _ => {}
        }
    }
}

/// Whether the words of a segment say that the partner had the document before. Error codes are often
/// the partners' own.
pub(super) fn mentions_duplicate(segment: &Segment<'_>) -> bool {
    let text = String::from_utf8_lossy(segment.bytes()).to_lowercase();
    ["dup", "already"].iter().any(|word| text.contains(word))
}

/// Adds what a segment says. `message` is the type of the message that it is in.
pub(super) fn read(message: &str, tag: &str, segment: &Segment<'_>, found: &mut Vec<Acknowledgment>) {
    let kind = if tag == "TA1" { tag } else { message };
    if matches!(
        (kind, tag),
        ("CONTRL", "UCI") | ("997" | "999", "AK1") | (_, "TA1")
    ) {
        found.push(Acknowledgment::new(kind, Status::Received));
    }
    match found.last_mut().filter(|last| last.kind == kind) {
        Some(last) if kind == "CONTRL" => last.contrl(tag, segment),
        Some(last) => last.x12(tag, segment),
        None => {}
    }
}
