//! Reads an APERAK: which documents it is about, and what it says of each.

use std::collections::{BTreeMap, BTreeSet};

use super::Reference;
use super::acknowledgment::{Acknowledgment, MOST, Status, mentions_duplicate};
use super::segment::Segment;

const INVOICE: &str = "invoice";
const CREDIT_NOTE: &str = "credit note";
const DEBIT_NOTE: &str = "debit note";

/// How surely a reference names the subject. An APERAK about an invoice also quotes the numbers of
/// its order and its delivery, so only the references of the best rank are subjects.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Rank {
    /// The segment `DOC`.
    Document,
    Number,
    /// `ACE`: a document number, or in some industries the interchange reference.
    Related,
    /// `ACW`: a document number, or in some industries the message reference.
    Previous,
    Delivery,
    Order,
    /// A qualifier that the partners have agreed on, such as `ZZZ`.
    Agreed,
    Other,
}

/// The rank of a qualifier (1153), and the series of the documents that it can mean.
fn qualifier(code: &str) -> (Rank, &'static str) {
    match code {
        "IV" => (Rank::Number, INVOICE),
        "CD" => (Rank::Number, CREDIT_NOTE),
        "DL" => (Rank::Number, DEBIT_NOTE),
        "AGO" | "DM" => (Rank::Number, ""),
        "ACE" => (Rank::Related, ""),
        "ACW" => (Rank::Previous, ""),
        "AAK" | "DQ" => (Rank::Delivery, "DESADV"),
        "ON" => (Rank::Order, "ORDERS"),
        _ if code.starts_with('Z') => (Rank::Agreed, ""),
        _ => (Rank::Other, ""),
    }
}

impl Reference {
    /// Whether this subject of an acknowledgment can mean a reference of that series, such as `INVOIC 380`.
    pub(crate) fn can_mean(&self, series: &str) -> bool {
        let series = super::original_series(series);
        let (message, code) = series.split_once(' ').unwrap_or((series, ""));
        // The document names (1001) that INVOIC has besides those of invoices.
        let class = match (message, code) {
            ("INVOIC", "81" | "83" | "261" | "262" | "296" | "308" | "381" | "396" | "532") => CREDIT_NOTE,
            ("INVOIC", "80" | "84" | "383") => DEBIT_NOTE,
            ("INVOIC", _) => INVOICE,
            _ => message,
        };
        ["", series, class, code, message].contains(&self.original_series())
    }

    /// The same number in the series to search next: partners call a credit note an invoice, too.
    pub(crate) fn widened(&self) -> Option<Self> {
        let is_bill = ["INVOIC 380", "INVOIC 381", "INVOIC 383"]
            .iter()
            .any(|series| self.can_mean(series));
        (is_bill && !self.series.is_empty()).then(|| Self {
            series: "INVOIC".to_owned(),
            ..self.clone()
        })
    }
}

#[derive(Debug)]
struct Mention {
    rank: Rank,
    number: String,
    series: String,
    /// The error that it follows. `None`: it is in the header.
    error: Option<usize>,
}

/// What the `BGM` of an APERAK says.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum HeaderVerdict {
    /// Nothing, so an `ERC` may be a warning or a partner's code for success.
    Open,
    Accepts,
    AcceptsWithErrors,
    /// It is an application error message.
    ReportsErrors,
    RejectsAll,
    /// It accepts and rejects.
    Contradictory,
}

impl HeaderVerdict {
    /// The message function (1225) and the response type (4343) decide, or else the document name (1001).
    fn from_bgm(segment: &Segment<'_>) -> Self {
        let function = match segment.element(3).as_str() {
            "27" => Some(Self::RejectsAll),
            "30" | "34" => Some(Self::AcceptsWithErrors),
            "6" | "29" => Some(Self::Accepts),
            _ => None,
        };
        let response = match segment.element(4).as_str() {
            "RE" => Some(Self::RejectsAll),
            "CA" => Some(Self::AcceptsWithErrors),
            "AP" => Some(Self::Accepts),
            _ => None,
        };
        match (function, response) {
            // "Confirmation" says only that this is an answer.
            (_, Some(response)) if segment.element(3) == "6" => response,
            (Some(one), Some(other)) if (one == Self::RejectsAll) != (other == Self::RejectsAll) => {
                Self::Contradictory
            }
            (Some(verdict), _) | (None, Some(verdict)) => verdict,
            (None, None) => match segment.element(1).as_str() {
                "312" => Self::Accepts,
                "313" => Self::ReportsErrors,
                _ => Self::Open,
            },
        }
    }

    fn status(self) -> Status {
        match self {
            Self::Open => Status::Received,
            Self::Accepts => Status::Accepted,
            Self::AcceptsWithErrors => Status::AcceptedWithErrors,
            Self::ReportsErrors | Self::RejectsAll | Self::Contradictory => Status::Rejected,
        }
    }
}

/// Partners write `ERC+0`, `ERC+000` and the like for "no error".
fn is_success(code: &str) -> bool {
    !code.is_empty() && code.bytes().all(|byte| byte == b'0')
}

#[derive(Debug)]
pub(super) struct Aperak {
    verdict: HeaderVerdict,
    errors: Vec<String>,
    mentions: Vec<Mention>,
    qualifiers: BTreeSet<String>,
    says_duplicate: bool,
}

impl Aperak {
    pub(super) fn new() -> Self {
        Self {
            verdict: HeaderVerdict::Open,
            errors: Vec::new(),
            mentions: Vec::new(),
            qualifiers: BTreeSet::new(),
            says_duplicate: false,
        }
    }

    pub(super) fn read(&mut self, tag: &str, segment: &Segment<'_>) {
        if matches!(tag, "ERC" | "FTX") {
            self.says_duplicate |= mentions_duplicate(segment);
        }
        match tag {
            "BGM" => self.verdict = HeaderVerdict::from_bgm(segment),
            "DOC" => self.mention(Rank::Document, segment.element(2), segment.element(1)),
            "RFF" => {
                let code = segment.element(1);
                let (rank, series) = qualifier(&code);
                self.mention(rank, segment.component(1, 1), series.to_owned());
                self.qualifiers.insert(code);
            }
            "ERC" => self.errors.push(segment.element(1)),
            _ => {}
        }
    }

    fn mention(&mut self, rank: Rank, number: String, series: String) {
        if !number.is_empty() {
            self.mentions.push(Mention {
                rank,
                number,
                series,
                error: self.errors.len().checked_sub(1),
            });
        }
    }

    /// An acknowledgment for each document. An error is about the documents that follow it, and
    /// without any about all.
    pub(super) fn finish(mut self) -> Vec<Acknowledgment> {
        self.mentions.sort_by_key(|mention| mention.rank);
        let best = self.mentions.first().map(|mention| mention.rank);
        let (subjects, others) = self.mentions.split_at(
            self.mentions
                .partition_point(|mention| Some(mention.rank) == best),
        );
        let assigned: BTreeSet<usize> = subjects.iter().filter_map(|mention| mention.error).collect();
        let general = (0..self.errors.len()).filter(|error| !assigned.contains(error));
        let mut blank = Acknowledgment::new("APERAK", self.verdict.status());
        let related = self.mentions.iter().find(|it| it.rank == Rank::Related);
        blank.interchange = related.map(|it| Reference {
            name: "UNB.0020".to_owned(),
            value: it.number.clone(),
            series: String::new(),
        });
        // An error between two `DOC` segments may belong to either.
        let is_interleaved = best == Some(Rank::Document)
            && !assigned.is_empty()
            && subjects.iter().any(|it| it.error.is_none());
        let is_clear = match self.verdict {
            HeaderVerdict::RejectsAll => true,
            HeaderVerdict::ReportsErrors => {
                !is_interleaved && !self.errors.iter().any(|code| is_success(code))
            }
            _ => false,
        };
        blank.is_unclear = self.says_duplicate || !is_clear;
        general
            .take(MOST)
            .for_each(|error| blank.aperak_error(&self.errors[error]));

        let has_several = self.qualifiers.len() > 1;
        let (mut found, mut places) = (Vec::new(), BTreeMap::new());
        for mention in subjects {
            let place = *places
                .entry((&mention.number, &mention.series))
                .or_insert_with(|| {
                    let mut acknowledgment = blank.clone();
                    acknowledgment.aperak_subject(mention, has_several);
                    found.push(acknowledgment);
                    found.len() - 1
                });
            if let Some(error) = mention.error {
                found[place].aperak_error(&self.errors[error]);
            }
        }
        match &mut found[..] {
            [] => found.push(blank),
            // Its reference may be no number of ours at all, so the others get their turn.
            [only] if best > Some(Rank::Number) => others
                .iter()
                .for_each(|other| only.aperak_subject(other, has_several)),
            _ => {}
        }
        found
    }
}

impl Acknowledgment {
    fn aperak_subject(&mut self, mention: &Mention, has_several_qualifiers: bool) {
        if mention.rank == Rank::Other
            && has_several_qualifiers
            && self.subjects.len() < MOST
            && self.subjects.iter().all(|it| it.value != mention.number)
        {
            self.guesses.push(mention.number.clone());
        }
        if mention.rank == Rank::Related {
            self.subject("UNB.0020", mention.number.clone(), String::new());
        }
        self.subject("BGM.1004", mention.number.clone(), mention.series.clone());
    }

    fn aperak_error(&mut self, code: &str) {
        if is_success(code) {
            return;
        }
        self.error("ERC", code);
        self.status = match self.status {
            Status::Accepted | Status::AcceptedWithErrors => Status::AcceptedWithErrors,
            _ => Status::Rejected,
        };
    }
}
