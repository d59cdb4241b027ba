//! Prints the bus's findings: each with its summary, and each next step as a command.

use serde_json::{Value, json};
use storybus_protocol::admin::{MissingReason, MissingTakedown};
use storybus_protocol::finding::{Finding, FindingCause, NextStep, Severity};
use storybus_protocol::health::FailingMessage;

use super::stories::show_command;
use crate::output::json::plain;
use crate::output::{Cell, Tone, quoted};

/// On a quiet night, one bad message looks like an outage.
const IF_BLAMED_BY_LOG: &str =
    "If the log shows that only this message fails, see docs/troubleshooting.md#free-a-story";

/// How the commands of a subject are written.
#[derive(Clone, Copy)]
pub(super) struct Commands<'a> {
    /// The id of the subject.
    pub(super) id: &'a str,
    /// The flags that reach the same bus and workspace.
    pub(super) carried: &'a str,
    /// Whether a consumer runs this program. It cannot run the commands that read or change its settings.
    pub(super) is_own: bool,
}

impl Commands<'_> {
    /// The command of a step, with its purpose.
    fn command(self, step: NextStep) -> Option<(String, &'static str)> {
        let Self { id, carried, is_own } = self;
        let (command, purpose) = match step {
            NextStep::GiveUp { message_id } => (
                if is_own {
                    format!("message dead-letter {message_id}")
                } else {
                    format!("message dead-letter {id} {message_id}")
                },
                "if only this message fails: give it up, so that its story goes on",
            ),
            NextStep::ShowAttempts => (
                format!("push attempts {id}"),
                "show what the endpoint has answered",
            ),
            NextStep::ListDeadLetters => (format!("dead-letters list {id}"), "list them with their causes"),
            _ if is_own => return None,
            NextStep::Enable => (format!("consumers update {id} --enable"), "restore its access"),
            NextStep::Resume => (
                format!("consumers update {id} --unpause"),
                "deliver messages again",
            ),
            NextStep::ResumePushes => (
                format!("consumers update {id} --unpause"),
                "push again, once the endpoint is back",
            ),
            NextStep::SendWaiting => (
                format!("consumers update {id} --unpause"),
                "send all waiting messages now, if the endpoint is back",
            ),
            NextStep::CreateSecret => (
                format!("secrets create {id}"),
                "create a secret, and configure its client with it",
            ),
            NextStep::CheckVisibility => (
                format!("consumers show {id}"),
                "show its visibility timeout and its limit of receives",
            ),
            NextStep::ShowMessage { message_id } => (
                format!("message show {message_id}"),
                "show the message that holds back its story",
            ),
            NextStep::DismissTakedowns => (
                format!("stories dismiss-takedowns {id}"),
                "end the alert, after the stories were taken down by hand",
            ),
            NextStep::ShowActivity => (format!("activity --producer {id}"), "list its last messages"),
            NextStep::ShowRestore => ("restores show".to_owned(), "list what is left to do"),
            NextStep::ShowStory => return Some((show_command(id, carried), "show who sent it")),
            _ => return None,
        };
        Some((format!("storybus {command}{carried}"), purpose))
    }

    /// A line for `output::next`: the command with its purpose, or else the advice.
    pub(super) fn step(self, step: NextStep) -> Option<(String, &'static str)> {
        let is_for_operators = matches!(
            step,
            NextStep::Enable | NextStep::Resume | NextStep::ResumePushes | NextStep::CreateSecret
        );
        let advice = match self.is_own && is_for_operators {
            true => Some("Ask an operator of the bus"),
            false => step.advice(),
        };
        self.command(step)
            .or(advice.map(|advice| (String::new(), advice)))
    }

    /// The lines for a message that holds back its story.
    pub(super) fn steps_for(self, message: &FailingMessage) -> Vec<(String, &'static str)> {
        let mut steps = Vec::from_iter(self.step(message.next_step()));
        if steps.iter().all(|(command, _)| command.is_empty()) {
            steps.push((String::new(), IF_BLAMED_BY_LOG));
        }
        steps
    }

    /// The first step that is a command.
    fn first_command(self, finding: &Finding) -> Option<String> {
        match (&finding.cause, finding.next.first()) {
            (FindingCause::TakedownMissing { stories, .. }, Some(NextStep::ReplayTakedowns)) => {
                Some(self.replay_command(stories))
            }
            // A dismissal is never the first thing to do.
            (FindingCause::TakedownMissing { .. }, _) => None,
            _ => finding.next.iter().find_map(|step| Some(self.command(*step)?.0)),
        }
    }

    fn replay_command(self, stories: &[MissingTakedown]) -> String {
        let flags = stories.iter().map(|story| {
            let separator = if story.story_id.starts_with('-') { '=' } else { ' ' };
            format!(" --story{separator}{}", quoted(&plain(&story.story_id)))
        });
        let consumer = if self.is_own {
            String::new()
        } else {
            format!(" {}", self.id)
        };
        format!(
            "storybus replay{consumer} --latest{} --wait{}",
            String::from_iter(flags),
            self.carried
        )
    }

    /// The findings in one cell of a table.
    pub(super) fn cell(self, findings: &[&Finding]) -> Cell {
        let has_rejected_takedown = |finding: &Finding| {
            matches!(&finding.cause, FindingCause::TakedownMissing { stories, .. }
                if stories.iter().any(|it| it.reason == MissingReason::DeadLetter))
        };
        let sentences = findings.iter().map(|finding| match self.first_command(finding) {
            Some(command) if has_rejected_takedown(finding) => {
                format!("{}. Fix the consumer first: {command}", plain(&finding.summary))
            }
            Some(command) => format!("{}: {command}", plain(&finding.summary)),
            None => plain(&finding.summary).to_string(),
        });
        let tone = if hints(findings).next().is_some() {
            Tone::Warn
        } else {
            Tone::Plain
        };
        Cell::new(Vec::from_iter(sentences).join("; ")).toned(tone)
    }

    /// The `hints` of `status --json`.
    pub(super) fn hint_documents(self, findings: &[&Finding]) -> Vec<Value> {
        Vec::from_iter(hints(findings).map(|finding| {
            let mut hint = json!({"code": hint_code(&finding.cause), "why": finding.summary});
            if let Some(command) = self.first_command(finding) {
                hint["command"] = command.into();
            }
            hint
        }))
    }
}

/// The findings that `status --hints` is about.
pub(super) fn hints<'a>(findings: &[&'a Finding]) -> impl Iterator<Item = &'a Finding> {
    findings
        .iter()
        .copied()
        .filter(|finding| finding.severity != Severity::Notice)
}

/// A hint has the code of its problem, or else that of its cause.
fn hint_code(cause: &FindingCause) -> Value {
    cause
        .problem()
        .map_or_else(|| json!(cause)["code"].take(), |problem| json!(problem))
}
