//! The difference between two snapshots, with its exact values.

use askama::Template;
use storybus_core::domain::archived::Head;
use storybus_core::domain::refusal::{Refusal, RefusalKind};
use storybus_core::ops::admin::MAX_PAGE;
use storybus_protocol::admin::{Change, Difference};
use storybus_protocol::id::MessageId;
use storybus_protocol::rights::{ReadMessage, ReadStory, ViewWorkspace};
use storybus_protocol::rule;

use super::story::label;
use crate::reply::{Answer, page};
use crate::text;
use crate::values::printed;
use crate::visit::Visit;

/// Among so many pages of a story's messages, the numbers of snapshots are looked for.
const PAGES_SEARCHED: usize = 100;

#[derive(Template)]
#[template(path = "compare.html")]
struct Comparison<'a> {
    v: &'a Visit,
    heads: [Head; 2],
    difference: Difference,
}

impl Comparison<'_> {
    /// Both values of a change. Times that differ by less than a second stay as they were sent.
    fn values(&self, change: &Change) -> [Option<String>; 2] {
        let show = |zone| [&change.before, &change.after].map(|json| Some(printed(json.as_deref()?, zone)));
        match show(Some(&self.v.zone)) {
            [before, after] if before == after => show(None),
            values => values,
        }
    }
}

/// The message id of a snapshot that the address names by that id, or by its number in a story. After a reset, a
/// number means the last snapshot that has it.
async fn message_id(v: &Visit, name: &str) -> Result<String, Refusal> {
    let wanted = v.query.text(name).trim();
    let Some(story) = v
        .query
        .get("story")
        .filter(|_| wanted.parse::<MessageId>().is_err())
    else {
        return Ok(wanted.to_owned());
    };
    let (mut found, mut after) = (None, None);
    for _ in 0..PAGES_SEARCHED {
        let messages = v
            .views(ViewWorkspace)
            .await?
            .story_timeline(story, after.as_deref(), MAX_PAGE)
            .await?
            .messages;
        let has_number = |head: &&Head| head.about.sequence_number.as_deref() == Some(wanted);
        found = messages
            .entries
            .iter()
            .rfind(has_number)
            .map(|head| head.message_id)
            .or(found);
        after = messages.next;
        if after.is_none() {
            break;
        }
    }
    found.map(|id| id.to_string()).ok_or_else(|| {
        let why = format!("the archive has no snapshot {} of this story. Go back, and give the number or the message id of one in its timeline", text::cut(wanted, 40));
        Refusal::policy(RefusalKind::NotFound, rule::MESSAGE_NOT_FOUND, why)
    })
}

pub(crate) async fn show(v: &Visit) -> Answer {
    let (old, new) = (message_id(v, "old").await?, message_id(v, "new").await?);
    let difference = v
        .views(ReadStory)
        .await?
        .message_difference(old.parse(), new.parse())
        .await?;
    let heads = [head(v, &old).await?, head(v, &new).await?];
    page(
        format!(
            "{} compared with {}",
            label(&heads[1]),
            label(&heads[0]).to_lowercase()
        ),
        &Comparison { v, heads, difference },
    )
}

async fn head(v: &Visit, id: &str) -> Result<Head, Refusal> {
    Ok(v.views(ReadMessage).await?.message_get(id.parse()).await?.head)
}
