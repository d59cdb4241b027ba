//! Recognises a document that is marked as a correction, and tells a rebuilt one from a further one.

use super::segment::Segment;

pub(super) static CHECKSUM: crc::Crc<u64> = crc::Crc::<u64>::new(&crc::CRC_64_XZ);

/// In the series of a correction's number, a checksum of its content follows this. So it may have
/// the number of its original and of other corrections, and is still sent only once.
pub(crate) const CORRECTION: &str = " correction ";

/// How a document sets itself apart from an earlier one with the same number.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum CorrectionMark {
    /// It changes, replaces or cancels it. There may be one for each content.
    Change,
    /// It is a credit memo, of which there is one.
    Credit,
}

/// The mark that a segment gives its document, if any.
fn correction_mark(tag: &str, segment: &Segment<'_>) -> Option<CorrectionMark> {
    let has = |place, codes: &[&str]| codes.contains(&segment.element(place).as_str());
    // Transaction types (640): corrected, credit invoice, credit memo, debit memo, rebill.
    let has_type = |place| has(place, &["CO", "CN", "CR", "DR", "RE"]);
    let is_change = match tag {
        // Message functions (1225) that cancel, add, delete, change, replace, reissue or reverse.
        "BGM" => matches!(
            segment.element(3).parse::<u8>(),
            Ok(1..=5 | 17..=21 | 33 | 36..=40 | 50 | 52 | 62)
        ),
        // The same purposes (353). Many ordinary invoices have the type `DR`.
        "BIG" if has(7, &["CO", "RE"]) || has(8, &["01", "02", "03", "04", "05", "17", "18", "19", "CO"]) => {
            true
        }
        "BIG" => return has(7, &["CN", "CR"]).then_some(CorrectionMark::Credit),
        // The correction indicator (202).
        "B3" => !has(8, &[""]),
        "B3B" => !has(10, &[""]),
        // The purpose (353), unless it is an original or a duplicate.
        "BCD" => !has(11, &["", "00", "07"]),
        "G01" => has_type(8),
        "BOS" => has_type(5),
        _ => false,
    };
    is_change.then_some(CorrectionMark::Change)
}

/// Whether a series is that of a correction that stands for its original, unlike a credit memo.
pub(crate) fn is_change(series: &str) -> bool {
    // A credit memo has the checksum of no content.
    series
        .split_once(CORRECTION)
        .is_some_and(|(_, checksum)| checksum != "0")
}

/// The element with the date that a document gets when it is built. 0: the whole segment.
fn creation_date(tag: &str, segment: &Segment<'_>) -> Option<usize> {
    match tag {
        "BIG" | "BCD" | "G01" => Some(1),
        "BOS" => Some(2),
        "B3B" => Some(3),
        "B3" => Some(6),
        // The qualifiers of a document's date, an invoice's date, and a time of creation.
        "DTM" if matches!(segment.element(1).as_str(), "137" | "3" | "003" | "097" | "242") => Some(0),
        _ => None,
    }
}

/// The content of a marked document, from its mark on.
pub(super) struct CorrectionContent {
    mark: CorrectionMark,
    undated: crc::Digest<'static, u64>,
    /// As releases up to 0.5.0 stored it: only `DTM+137` is left out.
    dated: crc::Digest<'static, u64>,
}

impl CorrectionContent {
    /// `None`: the segment has no mark.
    pub(super) fn from_mark(tag: &str, segment: &Segment<'_>) -> Option<Self> {
        Some(Self {
            mark: correction_mark(tag, segment)?,
            undated: CHECKSUM.digest(),
            dated: CHECKSUM.digest(),
        })
    }

    pub(super) fn add(&mut self, tag: &str, segment: &Segment<'_>) {
        if self.mark == CorrectionMark::Credit {
            return;
        }
        if !(tag == "DTM" && segment.element(1) == "137") {
            self.dated.update(segment.bytes());
        }
        match creation_date(tag, segment) {
            None => self.undated.update(segment.bytes()),
            Some(0) => {}
            Some(place) => segment
                .around(place)
                .into_iter()
                .for_each(|part| self.undated.update(part)),
        }
    }

    /// The series of its number, and the one that earlier releases gave it.
    pub(super) fn series(self, original: &str) -> [String; 2] {
        [self.undated, self.dated].map(|checksum| format!("{original}{CORRECTION}{:x}", checksum.finalize()))
    }
}
