//! `storybus outbox confirm`, `drop` and `restored`, and what they share with `resend`.

use clap::Args;
use serde_json::{Map, Value, json};
use storybus_edi::Store;
use storybus_outbox_admin::{AdminError, OutboxAdmin, StoryTakedown};
use storybus_sender::message::{Key, Target};
use storybus_sender::outbox::{OperatorError, Outbox};

use super::show::{elsewhere, key, targets, with_key};
use super::{Confirmation, TargetArgs, search};
use crate::exit::{self, Failure};
use crate::output;
use crate::output::json::plain;
use crate::sender::edi;
use crate::sender::settings::{self, action_failed, failed};

#[derive(Debug, Args)]
pub(crate) struct DropArgs {
    /// Drop the messages with these keys; for a bus their message_ids
    #[arg(value_name = "KEY", required = true)]
    keys: Vec<String>,
    #[command(flatten)]
    target: TargetArgs,
    #[command(flatten)]
    yes: Confirmation,
}

#[derive(Debug, Args)]
pub(crate) struct ConfirmArgs {
    /// Confirm the messages with these keys; for a bus their message_ids
    #[arg(value_name = "KEY", required = true)]
    keys: Vec<String>,
    /// Keep this text with each message, such as who has said so
    #[arg(long, value_name = "TEXT")]
    note: Option<String>,
    #[command(flatten)]
    target: TargetArgs,
    #[command(flatten)]
    yes: Confirmation,
}

/// The outcome of a command for each of its keys.
#[derive(Debug, Default)]
pub(super) struct Done {
    pub(super) done: Vec<String>,
    pub(super) not_done: Vec<Value>,
    /// The positions in `not_done` of keys that the target lacks, and those keys as they were typed.
    unknown: Vec<(usize, String)>,
    /// Further members of the JSON document.
    pub(super) members: Map<String, Value>,
}

impl Done {
    pub(super) fn not(&mut self, (key, typed): (&Key, &str), error: &OperatorError) {
        if matches!(error, OperatorError::NotFound { .. }) {
            self.unknown.push((self.not_done.len(), typed.to_owned()));
        }
        self.not_done
            .push(json!({"key": key.as_str(), "message": error.to_string()}));
    }

    /// Notes the result of an action. A failure of the database ends the command.
    fn note(
        &mut self,
        outbox: &Outbox,
        (key, typed): (&Key, &str),
        result: Result<(), AdminError>,
    ) -> Result<(), Failure> {
        match result {
            Ok(()) => self.done.push(key.as_str().to_owned()),
            Err(AdminError::Refused(error)) => self.not((key, typed), &error),
            Err(error) => return Err(action_failed(outbox, &error)),
        }
        Ok(())
    }

    /// Prints it; the code. `what` is what the others have become by `verb`.
    pub(super) async fn end(
        &mut self,
        outbox: &Outbox,
        (target, json): (&Target, bool),
        (verb, what): (&str, &str),
    ) -> Result<u8, Failure> {
        if !self.unknown.is_empty()
            && let Ok(targets) = targets(outbox).await
        {
            for (position, typed) in &self.unknown {
                let mut hint = elsewhere(&with_key(outbox, &targets, typed).await, verb);
                if hint.is_none() {
                    hint = search::key_hint(outbox, target, typed).await;
                }
                if let Value::String(message) = &mut self.not_done[*position]["message"] {
                    message.extend(hint);
                }
            }
        }
        if json {
            let mut document = json!({"done": self.done, "failed": self.not_done});
            for (name, value) in &self.members {
                document[name] = value.clone();
            }
            output::value(&document)?;
        } else {
            let lines: String = self.done.iter().map(|key| format!("{key}  {what}\n")).collect();
            output::text(&lines)?;
            for not in &self.not_done {
                output::note(&plain(not["message"].as_str().unwrap_or_default()));
            }
        }
        Ok(if self.not_done.is_empty() {
            exit::DONE
        } else {
            exit::REFUSED
        })
    }
}

pub(super) async fn drop(args: &DropArgs, outbox: &Outbox, json: bool) -> Result<u8, Failure> {
    let target = settings::target(&args.target.target)?;
    let mut keys = Vec::with_capacity(args.keys.len());
    for text in &args.keys {
        keys.push(key(text, &target)?);
    }
    let (mut done, admin) = (Done::default(), OutboxAdmin::new(outbox.clone()));
    let mut takedowns = Vec::new();
    for key in &keys {
        // A row that cannot be read must remain droppable, and the drop itself reports a failing database.
        if let Ok(Some(takedown)) = admin.pending_takedown(&target, key).await {
            takedowns.push((key, takedown));
        }
    }
    let mut what = match keys.as_slice() {
        [only] => format!("drop the message {only}: it is never sent"),
        several => format!("drop {} messages: they are never sent", several.len()),
    };
    for (key, takedown) in &takedowns {
        what = format!("{what}. {}", takedown_warning(key, takedown));
    }
    output::confirm(&what, args.yes.yes)?;
    for (key, typed) in keys.iter().zip(&args.keys) {
        done.note(outbox, (key, typed), admin.drop(&target, key).await)?;
    }
    takedowns.retain(|(key, _)| done.done.iter().any(|it| it == key.as_str()));
    let listed = takedowns
        .iter()
        .map(|(key, it)| json!({"key": key.as_str(), "story_id": it.story_id, "story_type": it.story_type}));
    done.members.insert("takedowns".to_owned(), listed.collect());
    let code = done
        .end(outbox, (&target, json), ("drop", "refused: dropped"))
        .await?;
    for (key, takedown) in takedowns.iter().filter(|_| !json) {
        let warning = takedown_warning(key, takedown);
        output::note(&plain(&format!(
            "{warning}. Let the producer send the story as {} again, with a new message_id.",
            takedown.story_type
        )));
    }
    Ok(code)
}

fn takedown_warning(key: &Key, takedown: &StoryTakedown) -> String {
    format!(
        "{key} takes the story {} down ({}). Consumers that do not get it keep showing the story, and the bus \
         raises no alert",
        takedown.story_id, takedown.story_type
    )
}

pub(super) async fn confirm(args: &ConfirmArgs, outbox: &Outbox, json: bool) -> Result<u8, Failure> {
    let (target, note) = (settings::target(&args.target.target)?, args.note.as_deref());
    let keys = args
        .keys
        .iter()
        .map(|text| key(text, &target))
        .collect::<Result<Vec<_>, _>>()?;
    let what = match keys.as_slice() {
        [only] => format!("confirm that {target} has {only}: it is never sent again"),
        several => format!(
            "confirm that {target} has {} messages: they are never sent again",
            several.len()
        ),
    };
    output::confirm(&what, args.yes.yes)?;
    let (mut done, admin) = (Done::default(), OutboxAdmin::new(outbox.clone()));
    for (key, typed) in keys.iter().zip(&args.keys) {
        done.note(outbox, (key, typed), admin.confirm(&target, key, note).await)?;
    }
    done.end(outbox, (&target, json), ("confirm", "delivered: confirmed"))
        .await
}

pub(super) async fn restored(yes: &Confirmation, outbox: &Outbox, json: bool) -> Result<u8, Failure> {
    output::confirm(
        "treat every pending and parked message as possibly arrived",
        yes.yes,
    )?;
    let marked = outbox
        .mark_restored()
        .await
        .map_err(|error| failed(outbox, &error))?;
    edi::reserve_lost_attempts(outbox, &Store::new(outbox.clone())).await?;
    match json {
        true => output::value(&json!({"marked": marked}))?,
        false => output::text(&format!(
            "{} now in doubt\n",
            output::count(marked, "more message is", "more messages are")
        ))?,
    }
    Ok(exit::DONE)
}
