//! Keeps a target's error pages from filling the application's database. Pure.

use std::collections::VecDeque;
use std::time::Duration;

use crate::message::PayloadHash;
use crate::outbox::evidence::NewEvidence;

/// A body of up to so many bytes is always stored. It is no larger than its row, and programs read such errors.
const SHORT_BODY: usize = 512;
/// Some pages differ in a request id each time. So many bytes of them are stored until the target takes a message.
const MOST_BYTES: usize = 1024 * 1024;
const MOST_REMEMBERED: usize = 32;
/// After this time a page is stored again, since its earlier copy may be deleted.
const REMEMBERED_FOR: Duration = Duration::from_hours(1);

#[derive(Debug)]
struct StoredPage {
    hash: PayloadHash,
    key: String,
    stored_at: Duration,
}

/// The error pages of one target that this relay has stored lately.
#[derive(Debug, Default)]
pub(super) struct StoredPages {
    latest: VecDeque<StoredPage>,
    bytes_since_delivery: usize,
}

impl StoredPages {
    pub(super) fn delivered(&mut self) {
        self.bytes_since_delivery = 0;
    }

    /// Takes the body out of a failed attempt's answer if it is a repetition, or one too many.
    pub(super) fn omit_repeated(&mut self, answer: &mut NewEvidence, key: &str, now: Duration) {
        let size = answer.body_size();
        if size <= SHORT_BODY {
            return;
        }
        let hash = answer.body_hash();
        self.latest.retain(|page| now < page.stored_at + REMEMBERED_FOR);
        if let Some(page) = self.latest.iter().find(|page| page.hash == hash) {
            answer.omit_body(&format!("the same page is stored with {}", page.key));
        } else if self.bytes_since_delivery >= MOST_BYTES {
            answer.omit_body("its page is not stored, since many others are");
        } else {
            self.bytes_since_delivery += size;
            self.latest.truncate(MOST_REMEMBERED - 1);
            self.latest.push_front(StoredPage {
                hash,
                key: key.to_owned(),
                stored_at: now,
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::outbox::PartnerResponse;

    fn is_stored(pages: &mut StoredPages, body: Vec<u8>, now: Duration) -> bool {
        let response = PartnerResponse {
            body,
            ..PartnerResponse::default()
        };
        let mut answer = NewEvidence::answer(1, 1, None, Some(&response));
        pages.omit_repeated(&mut answer, "key", now);
        answer.body_size() > 0
    }

    #[test]
    fn a_long_page_is_stored_once_an_hour_and_a_short_error_always() {
        let mut pages = StoredPages::default();
        for (size, minute, expected) in [
            (600, 0, true),
            (600, 59, false),
            (600, 60, true),
            (99, 61, true),
            (99, 61, true),
        ] {
            assert_eq!(
                is_stored(&mut pages, vec![0; size], Duration::from_mins(minute)),
                expected,
                "{size} at {minute}"
            );
        }
    }

    #[test]
    fn pages_that_differ_each_time_have_a_limit_until_a_message_is_taken() {
        let mut pages = StoredPages::default();
        let stored = (0..200).filter(|id| is_stored(&mut pages, vec![*id; 16 * 1024], Duration::ZERO));
        assert_eq!(stored.count(), 64);
        pages.delivered();
        assert!(is_stored(&mut pages, vec![255; 16 * 1024], Duration::ZERO));
    }
}
