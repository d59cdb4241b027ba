//! Checks a series of messages without a bus, for `storybus validate`.

use std::collections::HashMap;

use bytes::Bytes;
use storybus_json::{Document, Value};
use storybus_protocol::{Violation, rule};
use storybus_som::story::StoryState;
use storybus_som::{Family, Options};

use super::{check, decide};
use crate::domain::message::Body;

/// The size of a message includes its producer's id. This one is as long as an id can be.
const PRODUCER_ID: &str = "p000000000000000000000000000000000000000000000000000000000000000";

/// Gives each message the answer of an empty bus that got the earlier ones, apart from permissions.
#[derive(Debug, Default)]
pub struct Validator {
    options: Options,
    /// The content hash of each valid message, by its id in lower case.
    known: HashMap<String, [u8; 32]>,
    stories: HashMap<String, StoryState>,
}

/// What a bus would say of a message.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Validation {
    /// The message's id, if it is a UUID.
    pub message_id: Option<String>,
    /// Whether an earlier message has the same id and content.
    pub duplicate: bool,
    /// Why the bus would refuse it. Empty for a valid message.
    pub violations: Vec<Violation>,
    /// What the bus would accept with a warning.
    pub tolerated: Vec<Violation>,
    /// The offset of the byte at fault, for a violation that has no path.
    pub offset: Option<usize>,
}

impl Validator {
    /// With `strict`, a type without a schema is a violation, as in a strict workspace.
    #[must_use]
    pub fn new(strict: bool) -> Self {
        let mut validator = Self::default();
        validator.options.strict_message_types = strict;
        validator
    }

    /// Checks a message, and remembers it if it is valid.
    pub fn check(&mut self, message: &[u8]) -> Validation {
        let body = Body::Complete(Bytes::copy_from_slice(message));
        let mut validation = Validation::default();
        let result = check::parse(&body)
            .map_err(|refusal| refusal.violations)
            .and_then(|text| self.check_parsed(&text, &mut validation));
        if let Err(violations) = result {
            validation.offset = match violations.first().map(|violation| &*violation.rule) {
                Some(rule::MESSAGE_NOT_JSON) => Document::parse(message).err().map(|error| error.offset),
                Some(rule::MESSAGE_ILLEGAL_CHARACTER) => Document::parse(message)
                    .ok()
                    .and_then(|it| it.illegal_character()),
                _ => None,
            };
            validation.violations = violations;
        }
        validation
    }

    fn check_parsed(&mut self, text: &check::Text<'_>, found: &mut Validation) -> Result<(), Vec<Violation>> {
        let root = text.document.root();
        found.message_id = check::message_id(root).map(|id| id.to_string());
        check::carried(text, PRODUCER_ID).map_err(|refusal| refusal.violations)?;
        let checked = storybus_som::validate(root, self.options)?;

        let (id, hash) = (checked.message_id.to_ascii_lowercase(), root.content_hash());
        match self.known.get(&id) {
            Some(known) if *known == hash => {
                found.duplicate = true;
                return Ok(());
            }
            Some(_) => return Err(decide::reused().violations),
            None => {}
        }

        let mut tolerated = checked.tolerated;
        if checked.family == Some(Family::StoryContext)
            && let Some(story_id) = checked.payload.get("story_id").and_then(Value::as_str)
        {
            let state = match self.stories.get(story_id) {
                None => StoryState::first(checked.payload, checked.correlation_id),
                Some(last) => {
                    let judgement = last.next(checked.payload, checked.correlation_id);
                    if !judgement.refused.is_empty() {
                        return Err(judgement.refused);
                    }
                    tolerated.extend(judgement.tolerated);
                    judgement.next
                }
            };
            self.stories.insert(story_id.to_owned(), state);
        }
        self.known.insert(id, hash);
        found.tolerated = tolerated;
        Ok(())
    }
}
