//! The step from a story's last snapshot and its present state to its next snapshot.
//!
//! The last snapshot may be pending and invalid. So the next one copies nothing from it that the bus
//! could refuse, and is acceptable whether or not the bus takes the last one.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::fmt;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use storybus_protocol::id::MessageId;
use storybus_protocol::time::{Millis, ceil_millis};
use storybus_protocol::{StoryType, rule};

use super::error::{SaveError, invalid};
use crate::envelope::{Built, Cause, Draft};
use crate::keys::story_correlation_id;
use crate::ports::{Clock, Random};

pub(super) const SNAPSHOT_TYPE: &str = "story.context";
/// JavaScript's largest exact integer: all libraries share the table.
pub(super) const HIGHEST_NUMBER: i64 = (1 << 53) - 1;
/// A later `updated_at` is a typing error, and the bus lets the next snapshot go back from it.
const FAR_FUTURE: Duration = Duration::from_secs(366 * 86_400);
const STAMPS: [&str; 2] = ["sequence_number", "updated_at"];
const REQUIRED: [&str; 4] = ["story_id", "slug", "headline", "story_type"];
const WITHOUT_EMPTY_FORM: [&str; 2] = ["priority", "government_approval"];
const ASSET_TYPES: [&str; 17] = [
    "VIDEO",
    "AUDIO",
    "GRAPHIC",
    "STILL",
    "CG",
    "SCRIPT",
    "PROMPTER",
    "LOWER_THIRD",
    "FULL_FRAME",
    "MAP",
    "SOCIAL_CARD",
    "TRANSCRIPT",
    "SUMMARY",
    "SOCIAL_POST",
    "ARTICLE",
    "ANALYSIS",
    "CUSTOM",
];

/// The lists whose entries an adopted story must not lose unnoticed: what an entry is, its list, its id.
pub(super) const WATCHED_LISTS: [(&str, &str, &str); 3] = [
    ("gate", "editorial_gates", "gate_id"),
    ("flag", "compliance", "flag_id"),
    ("asset", "assets", "asset_id"),
];

pub(super) type Members = Map<String, Value>;
/// Checks an envelope as a bus does.
pub(super) type Validator = fn(&[u8]) -> Result<(), SaveError>;

/// What a snapshot's envelope has besides the defaults.
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct SaveOptions {
    /// The message that led to this snapshot.
    pub cause: Option<Cause>,
    /// Counts only for a new story. `som.story.context` by default.
    pub topic: Option<String>,
    /// Counts only for a new story. By default it is derived from the story's id.
    pub correlation_id: Option<String>,
}

/// The snapshot that takes a story from `last` to `state`, or `None` if nothing has changed.
///
/// `last` is the envelope of its last snapshot, or `None` for a new story. `state` is the payload of a
/// `story.context` without `sequence_number` and `updated_at`, and `system` the envelope's
/// `originating_system`. It stores nothing.
pub fn snapshot_from_state(
    last: Option<&[u8]>,
    state: &(impl Serialize + ?Sized),
    system: &Value,
    options: &SaveOptions,
    clock: &dyn Clock,
    random: &dyn Random,
) -> Result<Option<Built>, SaveError> {
    let last = last.map(ParsedSnapshot::parse).transpose()?;
    let state = StoryState::from_serializable(state)?;
    let next = state.into_snapshot(
        last.as_ref(),
        system,
        options,
        super::DEFAULT_VALIDATOR,
        clock,
        random,
    )?;
    match last {
        Some(last) if last.has_state_of(&next)? => Ok(None),
        _ => Ok(Some(next)),
    }
}

/// What the next snapshot needs of an earlier one.
#[derive(Deserialize)]
pub(super) struct ParsedSnapshot {
    pub(super) message_id: MessageId,
    pub(super) correlation_id: String,
    som_version: String,
    message_type: String,
    pub(super) topic: String,
    pub(super) payload: Members,
    #[serde(default)]
    pub(super) originating_system: Value,
    #[serde(default)]
    pub(super) timestamp: Value,
}

impl ParsedSnapshot {
    pub(super) fn parse(envelope: &[u8]) -> Result<Self, SaveError> {
        // The parser's own text can quote the payload.
        let snapshot = serde_json::from_slice::<Self>(envelope);
        if snapshot.as_ref().is_err_and(serde_json::Error::is_syntax) {
            return Err(invalid(
                "the message cannot be read: it is not JSON, or has a number such as 1e999. Correct its text",
            ));
        }
        snapshot
            .ok()
            .filter(|it| it.message_type == SNAPSHOT_TYPE && it.payload.contains_key("story_id"))
            .ok_or_else(|| invalid("the message is no snapshot: give the whole envelope of a story.context"))
    }

    pub(super) fn story_id(&self) -> &str {
        text(&self.payload, "story_id")
    }

    pub(super) fn number(&self) -> Result<i64, SaveError> {
        // JSON Schema also takes `1.0` for an integer.
        let number = self.payload.get("sequence_number").and_then(Value::as_f64);
        let number = number.map(|number| number as i64);
        number
            .filter(|it| (0..=HIGHEST_NUMBER).contains(it))
            .ok_or_else(|| {
                invalid(
                    "the message must be a story.context with a sequence_number below 2^53: an operator can \
                 reset a story whose number is higher",
                )
            })
    }

    /// Both are read from their text, since reading can round a fraction.
    pub(super) fn has_state_of(&self, next: &Built) -> Result<bool, SaveError> {
        let next = Self::parse(&next.bytes)?.payload;
        let is_same = |(name, value): (&String, &Value)| {
            STAMPS.contains(&name.as_str()) || next.get(name) == Some(value)
        };
        Ok(self.payload.len() == next.len() && self.payload.iter().all(is_same))
    }
}

/// A payload without its number and its time.
pub(super) struct StoryState(pub(super) Members);

impl StoryState {
    pub(super) fn from_serializable(state: &(impl Serialize + ?Sized)) -> Result<Self, SaveError> {
        let value =
            serde_json::to_value(state).map_err(|e| invalid(format!("the state is not JSON: {e}")))?;
        let Value::Object(members) = value else {
            return Err(invalid("the state must be an object whose story_id is a string"));
        };
        Self::from_members(members)
    }

    pub(super) fn from_members(mut members: Members) -> Result<Self, SaveError> {
        members.retain(|name, value| !value.is_null() && !STAMPS.contains(&name.as_str()));
        if !members.get("story_id").is_some_and(Value::is_string) {
            return Err(invalid("story_id must be a string: give the story's whole state"));
        }
        if text(&members, "story_type") != "ACTIVE" {
            members.remove("lifecycle");
        }
        Ok(Self(members))
    }

    pub(super) fn story_id(&self) -> &str {
        text(&self.0, "story_id")
    }

    /// Names the gates, flags and assets of a snapshot that this state lacks.
    pub(super) fn removed_from(&self, last: &ParsedSnapshot) -> Vec<String> {
        let kept: HashSet<_> = watched_entries(&self.0).map(|it| (it.kind, it.id)).collect();
        let lost =
            watched_entries(&last.payload).filter(|it| it.is_valid && !kept.contains(&(it.kind, it.id)));
        lost.map(|it| it.to_string()).collect()
    }

    pub(super) fn into_snapshot(
        mut self,
        last: Option<&ParsedSnapshot>,
        system: &Value,
        options: &SaveOptions,
        validator: Option<Validator>,
        clock: &dyn Clock,
        random: &dyn Random,
    ) -> Result<Built, SaveError> {
        if last.is_some_and(|last| last.story_id() != self.story_id()) {
            return Err(invalid(
                "the last message is no snapshot of this story: give its own",
            ));
        }
        if let Err(error) = self.check(last) {
            // The validator also names the rule and the path.
            if let Some(validate) = validator {
                validate(&self.build(last, system, options, clock, random)?.bytes)?;
            }
            return Err(error);
        }
        if let Some(last) = last {
            self.follow(&last.payload)?;
        }
        let built = self.build(last, system, options, clock, random)?;
        // An unchanged state is usually not sent, and then its size does not count.
        let is_spared = match last {
            Some(last) if built.bytes.len() > crate::envelope::MAX_BUS_MESSAGE => {
                last.has_state_of(&built)?
            }
            _ => false,
        };
        if let Some(validate) = validator.filter(|_| !is_spared) {
            validate(&built.bytes)?;
        }
        Ok(built)
    }

    fn build(
        mut self,
        last: Option<&ParsedSnapshot>,
        system: &Value,
        options: &SaveOptions,
        clock: &dyn Clock,
        random: &dyn Random,
    ) -> Result<Built, SaveError> {
        let now = Millis::default().plus(clock.since_epoch());
        let mut number = 1;
        let mut time = now.to_rfc3339();
        let mut draft = Draft::new(SNAPSHOT_TYPE).originating_system(system);
        if let Some(last) = last {
            number = last.number()? + 1;
            let last_time = text(&last.payload, "updated_at");
            if ceil_millis(last_time).is_some_and(|it| (now..=now.plus(FAR_FUTURE)).contains(&Millis(it))) {
                last_time.clone_into(&mut time);
            }
            // The members of a later minor version are valid only under its number.
            draft = draft.som_version(&last.som_version);
            draft = draft.correlation_id(&last.correlation_id).topic(&last.topic);
        } else {
            let derived = || story_correlation_id(self.story_id());
            draft = draft.correlation_id(options.correlation_id.clone().unwrap_or_else(derived));
            if let Some(topic) = &options.topic {
                draft = draft.topic(topic);
            }
        }
        if let Some(cause) = &options.cause {
            draft = draft.caused_by(cause);
        }
        self.0.insert("sequence_number".to_owned(), number.into());
        self.0.insert("updated_at".to_owned(), time.into());
        Ok(draft.payload(&self.0).build(clock, random)?)
    }

    /// Refuses the faults that a later snapshot would have to repeat, and the usual omissions.
    fn check(&self, last: Option<&ParsedSnapshot>) -> Result<(), SaveError> {
        for name in REQUIRED {
            if !self.0.get(name).is_some_and(Value::is_string) {
                return Err(invalid(format!(
                    "{name} must be a string: give the story's whole state"
                )));
            }
        }
        if text(&self.0, "story_type") == "ACTIVE" && !self.0.contains_key("lifecycle") {
            return Err(invalid(
                "an ACTIVE story needs lifecycle, with phase and phase_entered_at",
            ));
        }
        let is_asset = |it: &Value| it["asset_id"].is_string() && it["asset_type"].is_string();
        let are_assets = |it: &Value| it.as_array().is_some_and(|assets| assets.iter().all(is_asset));
        if !self.0.get("assets").is_none_or(are_assets) {
            return Err(invalid(
                "assets must be a list, with asset_id and asset_type as strings",
            ));
        }
        if last.is_none_or(|last| last.som_version.starts_with("1.0.")) {
            self.check_names()?;
        }
        Ok(())
    }

    /// Refuses the names that SOM 1.0 lacks, which a later snapshot would have to repeat.
    fn check_names(&self) -> Result<(), SaveError> {
        if StoryType::parse(text(&self.0, "story_type")).is_none() {
            return Err(invalid(format!(
                "story_type must be one of {}",
                StoryType::ALL.map(StoryType::name).join(", ")
            )));
        }
        if let Some(name) = self.0.keys().find(|name| !is_member(name)) {
            return Err(invalid(format!(
                "a story has no member \"{}\": put your own into extensions",
                name.escape_debug()
            )));
        }
        match assets(&self.0).find(|(_, kind)| !is_asset_type(kind)) {
            Some((id, _)) => Err(invalid(format!(
                "asset_type of \"{}\" must be like x-my_type, or one of {}",
                id.escape_debug(),
                ASSET_TYPES.join(", ")
            ))),
            None => Ok(()),
        }
    }

    /// Adds what the story's order demands of the payload after this one.
    fn follow(&mut self, story: &Members) -> Result<(), SaveError> {
        let before = text(story, "story_type");
        let after = text(&self.0, "story_type");
        let has_ended = |name| StoryType::parse(name).is_some_and(StoryType::is_terminal);
        if has_ended(before) && !has_ended(after) {
            return Err(SaveError::Conflict {
                rule: rule::STORY_TYPE_LEFT_TERMINAL,
                text: format!(
                    "the story is {before}, and cannot become {after}: save it under a new story_id, or have \
                     an operator reset it, and then forget it (for storybus_saves, with `storybus outbox forget`)"
                ),
            });
        }
        for (name, value) in story {
            if self.0.contains_key(name) || name == "lifecycle" {
                continue;
            }
            if WITHOUT_EMPTY_FORM.contains(&name.as_str()) {
                return Err(SaveError::Conflict {
                    rule: rule::SNAPSHOT_MEMBERS_MISSING,
                    text: format!(
                        "the story has had {name}, which SOM cannot remove or empty: give it a value"
                    ),
                });
            }
            // A member of a later version of SOM stays as it is.
            let kept = empty_form(name).unwrap_or_else(|| value.clone());
            self.0.insert(name.clone(), kept);
        }
        let invalidated = invalidated_assets(story, &self.0)?;
        if let Some(Value::Array(assets)) = self.0.get_mut("assets") {
            assets.extend(invalidated);
        }
        Ok(())
    }
}

/// A gate, a flag or an asset of a story.
pub(crate) struct WatchedEntry<'a> {
    pub(crate) kind: &'static str,
    pub(crate) id: &'a str,
    pub(crate) is_valid: bool,
}

impl fmt::Display for WatchedEntry<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the {} {}", self.kind, quoted(self.id))
    }
}

pub(crate) fn watched_entries(payload: &Members) -> impl Iterator<Item = WatchedEntry<'_>> {
    WATCHED_LISTS.into_iter().flat_map(move |(kind, list, id)| {
        entries(payload, list).filter_map(move |entry| {
            Some(WatchedEntry {
                kind,
                id: entry[id].as_str()?,
                is_valid: entry["status"] != "INVALIDATED",
            })
        })
    })
}

/// The entries for the assets of the story that the state has lost.
fn invalidated_assets(story: &Members, state: &Members) -> Result<Vec<Value>, SaveError> {
    let present = asset_types(state);
    let mut earlier = asset_types(story);
    let mut invalidated = Vec::new();
    for (id, _) in assets(story) {
        let Some(types) = earlier.remove(id) else {
            continue;
        };
        match present.get(id) {
            None => {
                invalidated.extend(types.into_iter().map(|kind| invalidated_asset(id, kind)));
            }
            Some(now) if *now == types => {}
            Some(_) => {
                return Err(SaveError::Conflict {
                    rule: rule::ASSET_TYPE_CHANGED,
                    text: format!(
                        "the asset \"{}\" cannot change its asset_type: give it a new asset_id",
                        id.escape_debug()
                    ),
                });
            }
        }
    }
    Ok(invalidated)
}

/// The entry for an asset that the state has lost.
pub(super) fn invalidated_asset(id: &str, kind: &str) -> Value {
    json!({"asset_id": id, "asset_type": kind, "status": "INVALIDATED"})
}

/// SOM lets an id stand more than once.
fn asset_types(payload: &Members) -> HashMap<&str, BTreeSet<&str>> {
    let mut types: HashMap<_, BTreeSet<_>> = HashMap::new();
    for (id, kind) in assets(payload) {
        types.entry(id).or_default().insert(kind);
    }
    types
}

/// Each asset's id and type.
fn assets(payload: &Members) -> impl Iterator<Item = (&str, &str)> {
    entries(payload, "assets").filter_map(|it| it["asset_id"].as_str().zip(it["asset_type"].as_str()))
}

fn entries<'a>(payload: &'a Members, list: &str) -> std::slice::Iter<'a, Value> {
    let entries = payload.get(list).and_then(Value::as_array);
    entries.map_or(&[][..], Vec::as_slice).iter()
}

/// An id for a log.
pub(super) fn quoted(id: &str) -> String {
    format!("{:?}", id.chars().take(200).collect::<String>())
}

fn is_asset_type(kind: &str) -> bool {
    let is_allowed = |b: u8| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'_';
    let own = kind.strip_prefix("x-");
    ASSET_TYPES.contains(&kind) || own.is_some_and(|name| !name.is_empty() && name.bytes().all(is_allowed))
}

fn is_member(name: &str) -> bool {
    name == "lifecycle"
        || REQUIRED.contains(&name)
        || WITHOUT_EMPTY_FORM.contains(&name)
        || empty_form(name).is_some()
}

/// What stands for a member that the state has lost.
pub(super) fn empty_form(name: &str) -> Option<Value> {
    match name {
        "assertions" | "assets" | "compliance" | "content_refs" | "editorial_gates" | "editorial_source"
        | "relations" | "tags" => Some(json!([])),
        "collaboration" | "extensions" | "premise" | "skills_config" | "story_meaning" => Some(json!({})),
        "newsroom_id" | "story_owner" => Some(json!("")),
        _ => None,
    }
}

pub(super) fn text<'a>(members: &'a Members, name: &str) -> &'a str {
    members.get(name).and_then(Value::as_str).unwrap_or_default()
}

/// Whether the bus refuses this character in a topic or a system id.
pub(super) fn is_illegal_in_attribute(character: char) -> bool {
    matches!(character, '\0'..='\x08' | '\x0b' | '\x0c' | '\x0e'..='\x1f' | '\u{fffe}' | '\u{ffff}')
}
