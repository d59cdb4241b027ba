//! Recognises an X12 purchase order that was built twice.
//!
//! Its number alone cannot tell: releases, replacements and the parts of a split order repeat it.

use super::Reference;
use super::correction::CHECKSUM;
use super::segment::Segment;

/// The name of the reference with an order's number. Its series has a checksum of the order's content.
pub(crate) const ORDER: &str = "BEG03+content";
/// The type of an order's transaction set.
pub(super) const ORDER_SET: &str = "850";

/// The same segments are another order if they were a test, or are between other divisions.
#[derive(Default)]
pub(super) struct OrderAddress {
    usage: String,
    divisions: [String; 2],
}

impl OrderAddress {
    pub(super) fn read(&mut self, tag: &str, header: &Segment<'_>) {
        match tag {
            "ISA" => self.usage = header.element(15),
            "GS" => self.divisions = [2, 3].map(|place| header.element(place)),
            _ => {}
        }
    }
}

/// The address, and the segments between `ST` and `SE`.
pub(super) struct OrderContent {
    number: String,
    checksum: crc::Digest<'static, u64>,
}

impl OrderContent {
    pub(super) fn new(address: &OrderAddress) -> Self {
        let (mut checksum, [sender, recipient]) = (CHECKSUM.digest(), &address.divisions);
        checksum.update(format!("{}\n{sender}\n{recipient}\n", address.usage).as_bytes());
        Self {
            number: String::new(),
            checksum,
        }
    }

    pub(super) fn add(&mut self, tag: &str, segment: &Segment<'_>) {
        if tag == "BEG" {
            self.number = segment.element(3);
        }
        self.checksum.update(segment.bytes());
        self.checksum.update(b"\n");
    }

    pub(super) fn reference(self) -> Option<Reference> {
        (!self.number.is_empty()).then(|| Reference {
            name: ORDER.to_owned(),
            value: self.number,
            series: format!("{ORDER_SET} {:x}", self.checksum.finalize()),
        })
    }
}
