//! The flags that select archived messages, for `storybus replay` and `storybus message list`.

use clap::Args;
use storybus_protocol::admin::ReplayMembers;

use super::filters;
use super::resources::entries;
use crate::exit::Failure;
use crate::output::times::{self, Span, Time};

#[derive(Debug, Args)]
pub(super) struct SelectionArgs {
    /// Start of the time range (UTC)
    #[arg(
        long,
        value_name = "TIME",
        allow_hyphen_values = true,
        conflicts_with = "last"
    )]
    from: Option<Time>,
    /// End of the time range (UTC) [default: now]
    #[arg(long, value_name = "TIME", conflicts_with = "last")]
    to: Option<Time>,
    /// Time range up to now, such as 90m or 1h30m
    #[arg(long, value_name = "SPAN", allow_hyphen_values = true)]
    last: Option<Span>,
    /// Only these message types: exact types, family.* or *. Repeatable, or a,b
    #[arg(long = "type", value_name = "TYPE", value_delimiter = ',')]
    message_types: Vec<String>,
    /// Only these stories (payload.story_id). Repeatable
    #[arg(long = "story", value_name = "STORY_ID")]
    story_ids: Vec<String>,
    /// With --story: also the events with the stories' correlation ids, such as links and decisions
    #[arg(long, requires = "story_ids")]
    with_events: bool,
    /// Only these correlation ids. Repeatable, or a,b
    #[arg(long = "correlation", value_name = "ID", value_delimiter = ',')]
    correlation_ids: Vec<String>,
    /// Only these messages, which need no time range. Repeatable, or a,b
    #[arg(long = "message", value_name = "ID", value_delimiter = ',')]
    message_ids: Vec<String>,
}

fn chosen(list: &[String]) -> Option<Vec<String>> {
    Some(entries(list)).filter(|list| !list.is_empty())
}

impl SelectionArgs {
    /// The request for these flags. It has no `to` unless one was given.
    pub(super) fn members(&self) -> Result<ReplayMembers, Failure> {
        let now = times::now();
        if let Some(why) = self.from.as_ref().and_then(|from| from.not_begun(now)) {
            return Err(Failure::unusable(format!("--from {why}")));
        }
        let message_ids = chosen(&self.message_ids);
        if message_ids.is_none() && !self.message_ids.is_empty() {
            return Err(Failure::unusable("--message is empty: give a message ID"));
        }
        filters::check_types(&self.message_types);
        let from = self.from.as_ref().map(|from| from.rfc3339(now));
        Ok(ReplayMembers {
            from: from.or(self.last.map(|last| last.before(now))),
            to: self.to.as_ref().map(|to| to.rfc3339(now)),
            message_types: chosen(&self.message_types),
            story_ids: chosen(&self.story_ids),
            with_events: self.with_events.then_some(true),
            correlation_ids: chosen(&self.correlation_ids),
            message_ids,
            latest: None,
            skip_ended: None,
        })
    }

    /// Notes on flags that select less than they seem to.
    pub(super) fn warnings(&self) -> Vec<String> {
        let now = times::now();
        let mut notes = Vec::new();
        if !self.story_ids.is_empty() && !self.with_events {
            notes.push(
                "links and decisions name no story, so they are left out: --with-events includes them"
                    .to_owned(),
            );
        }
        if self.to.as_ref().is_some_and(|to| to.is_after(now)) {
            notes.push(format!(
                "--to is in the future: times are UTC, and it is now {} UTC. Messages published from now on are not included",
                times::clock(now)
            ));
        }
        notes
    }
}
