//! Messages with unusual spacing and escapes: a bus that serialises one again changes its bytes.

use storybus_client::ports::{Random as _, SystemRandom};
use storybus_protocol::id::{CorrelationId, MessageId};
use storybus_protocol::time::Millis;

/// 2026-01-01, the time of a story's first snapshot.
const STORY_BEGIN: i64 = 1_767_225_600_000;

/// What names a test message.
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub struct TestEnvelope<'a> {
    /// The producer's system.
    pub system_id: &'a str,
    /// Its id.
    pub message_id: MessageId,
    /// Its correlation id, which is also the id of its story.
    pub story: CorrelationId,
}

impl<'a> TestEnvelope<'a> {
    /// A message with these ids.
    #[must_use]
    pub fn new(system_id: &'a str, message_id: MessageId, story: CorrelationId) -> Self {
        Self {
            system_id,
            message_id,
            story,
        }
    }

    /// A `story.context`. Its headline has about 25 bytes for each of `words`.
    #[must_use]
    pub fn snapshot(&self, sequence_number: i64, words: usize) -> String {
        let (story, updated_at) = (self.story, Millis(STORY_BEGIN + sequence_number).to_rfc3339());
        let headline = "Fähre \\u00fc \\/ 1.50e1 ".repeat(words.max(1));
        let payload = format!(
            r#"{{"story_id":"{story}","slug":"TEST",  "headline":"{headline}","story_type":"PLANNED",
"sequence_number":{sequence_number},"updated_at":"{updated_at}"}}"#
        );
        self.around("story.context", &payload)
    }

    /// A `telling.started`, which no rule of story order protects against a copy.
    #[must_use]
    pub fn event(&self) -> String {
        let Self {
            message_id, story, ..
        } = self;
        let payload = format!(
            r#"{{"message_type":"telling.started","telling_id":"{message_id}","link_id":"{story}",
"exposure_start":"2026-01-01T00:00:00Z"}}"#
        );
        self.around("telling.started", &payload)
    }

    fn around(&self, message_type: &str, payload: &str) -> String {
        let (message_id, story, system_id) = (self.message_id, self.story, serde_json::json!(self.system_id));
        format!(
            r#"{{ "payload":{payload}, "som_version":"1.0.0", "message_id" : "{message_id}",
"correlation_id":"{story}","message_type":"{message_type}","timestamp":"2026-01-01T00:00:00.120000Z",
"originating_system":{{"system_id":{system_id},"system_type":"ncs"}},"topic":"som.{message_type}"}}"#
        )
    }
}

/// The bytes of a random UUID (RFC 9562 §5.4).
pub(crate) fn random_uuid() -> [u8; 16] {
    let mut bytes = [0; 16];
    SystemRandom.fill(&mut bytes);
    uuid::Builder::from_random_bytes(bytes).into_uuid().into_bytes()
}
