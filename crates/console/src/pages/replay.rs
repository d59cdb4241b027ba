//! A replay: choose a range or the last snapshots, look at the preview, start the job.

use std::time::Duration;

use askama::Template;
use storybus_core::domain::time::Millis;
use storybus_core::ops::admin::{ConsumerMembers, Members as _, Warning};
use storybus_core::ops::jobs::{ReplayMembers, ReplayPreview};
use storybus_protocol::rights::{Redeliver, ViewQueue};

use super::jobs::overlap_warning;
use crate::form::{Field, Form, Input};
use crate::link::{Link, Params};
use crate::reply::{Answer, page, redirect};
use crate::text;
use crate::visit::Visit;

#[derive(Template)]
#[template(path = "replay.html")]
struct Preview<'a> {
    v: &'a Visit,
    name: &'a str,
    preview: ReplayPreview,
    /// Has the range of the preview in UTC, so the job delivers what was shown.
    start: Link,
    overlap_warning: Option<String>,
    /// Why a chosen message type matches nothing.
    type_warnings: Vec<Warning>,
}

impl Preview<'_> {
    /// How many messages follow the selected ones.
    fn following(&self) -> u64 {
        (self.preview.total.messages).saturating_sub(self.preview.count as u64)
    }
}

pub(crate) async fn show(v: &Visit) -> Answer {
    let name = v.queue(ViewQueue).await?.consumer().name;
    let range = v.range();
    let [from, to] = range.clone().unwrap_or_default();
    let form = form(
        v,
        &name,
        from.unwrap_or(v.now.minus(Duration::from_secs(3600))),
        to,
    );
    if !v.is_post && v.query.get("preview").is_none() {
        return form.show();
    }
    let mut members = ReplayMembers {
        story_ids: Some(v.query.lines("story_ids")),
        ..ReplayMembers::default()
    };
    if is_latest(v) {
        (members.latest, members.skip_ended) = (Some(true), v.query.get("skip_ended").map(|_| true));
    } else {
        (members.from, members.to) = (
            from.map(Millis::to_rfc3339),
            Some(to.unwrap_or(v.now).to_rfc3339()),
        );
        members.with_events = Some(true);
        members.message_types = Some(v.query.lines("message_types"));
    }
    let answer = async {
        range?;
        if v.is_post {
            let job = v.queue(Redeliver).await?.replay_start(&members).await?;
            return redirect(v.to("job").id(job.id));
        }
        let preview = v.queue(ViewQueue).await?.replay_preview(&members).await?;
        let start = match preview.range {
            Some(range) => v
                .here()
                .with("from", range.from.to_rfc3339())
                .with("to", range.to.to_rfc3339()),
            None => v.here(),
        };
        page(
            format!("Preview of a replay to {name}"),
            &Preview {
                v,
                name: &name,
                preview,
                start,
                type_warnings: ConsumerMembers {
                    message_types: members.message_types.clone(),
                    ..ConsumerMembers::default()
                }
                .warnings(),
                overlap_warning: overlap_warning(v).await?,
            },
        )
    };
    answer.await.or_else(|refusal| form.refused(&refusal))
}

fn is_latest(v: &Visit) -> bool {
    v.query.get("latest").is_some()
}

fn form(v: &Visit, name: &str, from: Millis, to: Option<Millis>) -> Form {
    let time = |field, label: &str, at: Option<Millis>| {
        Field::new(
            field,
            &format!("{label} ({})", v.zone.name()),
            Input::Line("datetime-local"),
            at.map(|at| v.zone.input(at)),
        )
    };
    let hidden = [
        ("w", v.tenant()),
        ("id", v.id()),
        ("zone", v.zone.name()),
        ("preview", "yes"),
    ];
    let mut form = Form::new(v, format!("Replay to {name}"), "Preview", v.about("consumer"));
    (form.method, form.action) = ("get", Link::to("replay"));
    form.hidden = Params(
        hidden
            .map(|(name, value)| (name.to_owned(), value.to_owned()))
            .to_vec(),
    );
    let stories = Field::lines("story_ids", "Only these stories", &v.query.lines("story_ids"));
    if is_latest(v) {
        let (meaning, is_ticked) = (
            "Leave out killed, spiked and archived stories",
            v.query.get("skip_ended").is_some(),
        );
        form.hidden.0.push(("latest".to_owned(), "yes".to_owned()));
        form.fields = vec![
            stories.help("One story id on each line. Empty: all."),
            Field::checkbox("skip_ended", "Ended stories", meaning, is_ticked),
        ];
        return form
            .says("This delivers the last snapshot of each story, without events such as a suppression. You see a preview before it starts.");
    }
    form.fields = vec![
        time("from", "From", Some(from)),
        time("to", "To", to).help("Empty: until now."),
        Field::lines(
            "message_types",
            "Only these message types",
            &v.query.lines("message_types"),
        )
        .help("One on each line, such as story.context or telling.*. Empty: all."),
        stories
            .help("One story id on each line. Their links, decisions and other events come too. Empty: all."),
    ];
    let days = text::count(v.bus.ports().archive.retention().as_secs() / 86_400, "day");
    form.says(format!(
        "A replay delivers messages of the last {days} again. You see a preview before it starts."
    ))
}
