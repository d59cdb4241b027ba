//! The checks that need no stored data: stages 2 to 4 of the table in `docs/http-api.md`.

use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use storybus_json::{Document, Value};
use storybus_protocol::id::{CorrelationId, MessageId};
use storybus_protocol::{Source, StoryType, Violation, rule};
use storybus_som::{Checked, Family, Options};

use super::PublishRequest;
use crate::domain::connection::{Producer, Role, Workspace};
use crate::domain::kill_notice::is_kill_notice;
use crate::domain::message::{
    About, Attributes, Body, Claim, MAX_BODY, MAX_DEPTH, MAX_WITH_ATTRIBUTES, Publication,
};
use crate::domain::record::{ContentHash, RecordKey, StoryKey, story_digest};
use crate::domain::refusal::{Refusal, RefusalKind};
use crate::domain::time::{Millis, ceil_millis};
use crate::ops::Caller;

/// A message that passed these checks.
pub(super) struct Message<'d> {
    pub(super) key: RecordKey,
    pub(super) correlation_id: CorrelationId,
    pub(super) content_hash: ContentHash,
    pub(super) attributes: Attributes,
    pub(super) about: About,
    /// As sent.
    pub(super) message_id: &'d str,
    /// Violations that SOM tolerates.
    pub(super) tolerated: Vec<Violation>,
    pub(super) snapshot: Option<Snapshot<'d>>,
    pub(super) body: Bytes,
    /// Set for a takedown once the bus knows that this snapshot, its story's last, has expired.
    pub(super) expired_head: OnceLock<MessageId>,
}

impl Message<'_> {
    /// The story whose state decides on it. The kill of an erased story must pass that story's tombstone.
    pub(super) fn story(&self) -> Option<StoryKey> {
        let digest = self.about.story.filter(|_| !is_kill_notice(&self.attributes))?;
        let workspace = self.key.workspace.clone();
        Some(StoryKey { workspace, digest })
    }

    pub(super) fn wants_epoch(&self) -> bool {
        self.snapshot
            .as_ref()
            .is_some_and(|snapshot| snapshot.wants_epoch)
    }

    pub(super) fn publication(&self, claim: Claim, story_epoch: Option<u64>) -> Publication {
        Publication {
            workspace: self.key.workspace.clone(),
            message_id: self.key.message_id,
            correlation_id: self.correlation_id,
            story: self.snapshot.as_ref().map(|s| s.story.digest),
            body: self.body.clone(),
            attributes: Attributes {
                // A kill has its own.
                story_epoch: story_epoch.or(self.attributes.story_epoch),
                ..self.attributes.clone()
            },
            about: self.about.clone(),
            claim,
        }
    }
}

/// A message that carries a story's state.
pub(super) struct Snapshot<'d> {
    pub(super) story: StoryKey,
    pub(super) story_id: &'d str,
    pub(super) payload: Value<'d>,
    pub(super) workspace: Arc<Workspace>,
    /// Set if it was made after a restore.
    pub(super) least_epoch: Option<u64>,
    /// Set if it is resent after a restore: the epoch that it got the first time.
    pub(super) lost_epoch: Option<u64>,
    /// Whether the producer keeps the epoch for a resend, so that the answer must have it.
    pub(super) wants_epoch: bool,
}

impl Snapshot<'_> {
    pub(super) fn is_takedown(&self) -> bool {
        let name = self.payload.get("story_type").and_then(Value::as_str);
        name.and_then(StoryType::parse)
            .is_some_and(StoryType::is_takedown)
    }
}

/// A body that is JSON.
pub(super) struct Text<'r> {
    body: &'r Bytes,
    pub(super) document: Document<'r>,
}

/// The first checks of stage 2: the size, and whether the text is JSON.
pub(super) fn parse(body: &Body) -> Result<Text<'_>, Refusal> {
    let not_json = |why: &str| {
        let violation = Violation::new(Source::Schema, rule::MESSAGE_NOT_JSON, format!("the body {why}"));
        Refusal::of(RefusalKind::Invalid, vec![violation])
    };
    match body {
        Body::Complete(body) if body.len() <= MAX_BODY => match Document::parse(body) {
            Ok(document) => Ok(Text { body, document }),
            Err(error) => Err(not_json(&error.explain(body))),
        },
        Body::Complete(_) | Body::TooLarge => Err(too_large(format!(
            "the body has more than {MAX_BODY} bytes; shorten it, or link to large content"
        ))),
        Body::Altered => Err(not_json(Body::ALTERED)),
    }
}

/// A body that was refused for its size, if the host has read it. It may be the kill of a story.
pub(super) fn parse_oversized<'r>(body: &'r Body, refusal: &Refusal) -> Option<Document<'r>> {
    match body {
        Body::Complete(body) if refusal.kind == RefusalKind::TooLarge => Document::parse(body).ok(),
        _ => None,
    }
}

/// The message's id, if it is a UUID. The rest of the message may be invalid.
pub(super) fn message_id(root: Value<'_>) -> Option<MessageId> {
    root.get("message_id")?.as_str()?.parse().ok()
}

fn too_large(message: String) -> Refusal {
    Refusal::policy(RefusalKind::TooLarge, rule::MESSAGE_TOO_LARGE, message)
}

/// The rest of stage 2, then stages 3 and 4.
pub(super) fn message<'d>(
    text: &'d Text<'_>,
    caller: &Caller,
    request: &PublishRequest,
    now: Millis,
) -> Result<Message<'d>, Refusal> {
    let Role::Producer(producer) = &caller.connection.role else {
        return Err(Refusal::policy(
            RefusalKind::Forbidden,
            rule::PRODUCER_NOT_REGISTERED,
            "not a producer",
        ));
    };
    let root = text.document.root();
    carried(text, caller.connection.id.as_str())?;
    let options = Options {
        strict_message_types: caller.workspace.strict_message_types,
    };
    let checked = storybus_som::validate(root, options).map_err(|v| Refusal::of(RefusalKind::Invalid, v))?;
    idempotency_key(request.idempotency_key.as_deref(), checked.message_id)?;
    grants(producer, &checked)?;
    assemble(text, caller, checked, request, now)
}

/// Refuses what a queue cannot carry, in the order of docs/http-api.md.
pub(super) fn carried(Text { body, document }: &Text<'_>, producer_id: &str) -> Result<(), Refusal> {
    let root = document.root();
    let member = |name| root.get(name).and_then(Value::as_str);
    let system_id = root
        .get("originating_system")
        .and_then(|s| s.get("system_id"))
        .and_then(Value::as_str);
    let topic = member("topic");
    let message_type = member("message_type");
    // The schema is checked later and refuses missing members, so they may count as empty here.
    let size = body.len()
        + Attributes::size_of([
            ("message_type", message_type),
            ("family", message_type.and_then(Family::of).map(Family::name)),
            ("topic", topic),
            ("correlation_id", member("correlation_id")),
            ("producer_id", Some(producer_id)),
            ("system_id", system_id),
            ("som_version", member("som_version")),
        ]);
    if size > MAX_WITH_ATTRIBUTES {
        return Err(too_large(format!(
            "the body and the attributes made from it have {size} bytes; shorten them to {MAX_WITH_ATTRIBUTES}"
        )));
    }
    if let Some(pointer) = document.duplicate_member() {
        return Err(Refusal::policy(
            RefusalKind::Invalid,
            rule::MESSAGE_DUPLICATE_MEMBER,
            "a member name is repeated within one object, so readers would not agree on its value; send it only once",
        )
        .at(pointer));
    }
    let illegal = |c: char| !is_carried(c);
    if let Some(offset) = document.illegal_character() {
        return Err(illegal_character(format!(
            "the raw character at byte {offset} cannot be carried by a queue; escape it"
        )));
    }
    for (value, path) in [(topic, "/topic"), (system_id, "/originating_system/system_id")] {
        if value.is_some_and(|v| v.contains(illegal)) {
            return Err(illegal_character(
                "a character in this member cannot be carried as a message attribute, escaped or not; remove it"
                    .to_owned(),
            )
            .at(path));
        }
    }
    if document.depth() > MAX_DEPTH {
        return Err(Refusal::policy(
            RefusalKind::Invalid,
            rule::MESSAGE_TOO_DEEP,
            format!(
                "arrays and objects nest {} deep; use at most {MAX_DEPTH} levels",
                document.depth()
            ),
        ));
    }
    Ok(())
}

fn illegal_character(message: String) -> Refusal {
    Refusal::policy(RefusalKind::Invalid, rule::MESSAGE_ILLEGAL_CHARACTER, message)
}

/// The characters of SQS bodies and attributes.
/// <https://docs.aws.amazon.com/AWSSimpleQueueService/latest/APIReference/API_SendMessage.html>
fn is_carried(c: char) -> bool {
    matches!(c, '\t' | '\n' | '\r' | '\u{20}'..='\u{D7FF}' | '\u{E000}'..='\u{FFFD}' | '\u{10000}'..)
}

/// Bare, or the quoted structured-field string of the Idempotency-Key draft.
fn idempotency_key(header: Option<&str>, message_id: &str) -> Result<(), Refusal> {
    let Some(header) = header else { return Ok(()) };
    let trimmed = header.trim();
    let key = trimmed
        .strip_prefix('"')
        .and_then(|k| k.strip_suffix('"'))
        .unwrap_or(trimmed);
    if key.eq_ignore_ascii_case(message_id) {
        return Ok(());
    }
    Err(Refusal::policy(
        RefusalKind::Invalid,
        rule::IDEMPOTENCY_KEY_MISMATCH,
        "the Idempotency-Key header is not the envelope's message_id; leave the header out, or set it to the message_id",
    ))
}

/// Names them, because the usual cause is a `system_id` that was copied from an example.
fn allowed_system_ids(allowed: &[String]) -> String {
    const NAMED: usize = 5;
    let named: Vec<_> = allowed.iter().take(NAMED).map(|id| format!("`{id}`")).collect();
    let named = named.join(", ");
    match allowed.len() {
        0 => "this producer has no system_id; an operator can grant one".to_owned(),
        1..=NAMED => {
            format!("this producer may use only the system_id {named}; an operator can grant another")
        }
        all => format!(
            "this producer may use only the system_id {named} and {} more; an operator can grant another",
            all - NAMED
        ),
    }
}

fn grants(producer: &Producer, checked: &Checked<'_>) -> Result<(), Refusal> {
    let mut violations = Vec::new();
    if !producer.system_ids.iter().any(|s| s == checked.system_id) {
        violations.push(
            Violation::new(
                Source::Policy,
                rule::PRODUCER_SYSTEM_ID_NOT_ALLOWED,
                allowed_system_ids(&producer.system_ids),
            )
            .at("/originating_system/system_id"),
        );
    }
    if !producer
        .message_types
        .iter()
        .any(|p| p.matches(checked.message_type))
    {
        violations.push(
            Violation::new(
                Source::Policy,
                rule::PRODUCER_MESSAGE_TYPE_NOT_ALLOWED,
                "this producer may not publish that message_type; an operator can grant it",
            )
            .at("/message_type"),
        );
    }
    if violations.is_empty() {
        Ok(())
    } else {
        Err(Refusal::of(RefusalKind::Forbidden, violations))
    }
}

fn assemble<'d>(
    text: &'d Text<'_>,
    caller: &Caller,
    checked: Checked<'d>,
    request: &PublishRequest,
    now: Millis,
) -> Result<Message<'d>, Refusal> {
    // The schema has asserted both as UUIDs.
    let message_id: MessageId = checked.message_id.parse().map_err(|_| Refusal::internal())?;
    let correlation_id: CorrelationId = checked.correlation_id.parse().map_err(|_| Refusal::internal())?;
    let workspace = caller.workspace.id.clone();
    let snapshot = match checked.family {
        Some(Family::StoryContext) => {
            let story_id = checked
                .payload
                .get("story_id")
                .and_then(Value::as_str)
                .ok_or_else(Refusal::internal)?;
            Some(Snapshot {
                story: StoryKey {
                    workspace: workspace.clone(),
                    digest: story_digest(story_id),
                },
                story_id,
                payload: checked.payload,
                workspace: Arc::clone(&caller.workspace),
                least_epoch: ceil_millis(checked.timestamp)
                    .and_then(|made_at| caller.workspace.least_epoch(Millis(made_at))),
                lost_epoch: (request.story_epochs.first())
                    .and_then(|named| caller.workspace.lost_epoch(*named, now)),
                wants_epoch: request.known_restore.is_some(),
            })
        }
        _ => None,
    };
    Ok(Message {
        key: RecordKey {
            workspace,
            message_id,
        },
        correlation_id,
        content_hash: ContentHash(text.document.root().content_hash()),
        attributes: Attributes {
            message_type: checked.message_type.to_owned(),
            family: checked.family.map(|f| f.name().to_owned()),
            topic: checked.topic.to_owned(),
            correlation_id: checked.correlation_id.to_owned(),
            producer_id: caller.connection.id.clone(),
            system_id: checked.system_id.to_owned(),
            som_version: checked.som_version.to_owned(),
            trace: None,
            story_epoch: None,
        }
        .with_trace(request.trace.clone(), text.body.len()),
        about: About::of(checked.payload, snapshot.is_some()),
        message_id: checked.message_id,
        tolerated: checked.tolerated,
        snapshot,
        body: text.body.clone(),
        expired_head: OnceLock::new(),
    })
}
