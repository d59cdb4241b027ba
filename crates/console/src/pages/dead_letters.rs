//! A consumer's dead letters by reason, and what an operator does with them.
//!
//! An address selects either messages (`m`), or all that were dead letters when the list was loaded
//! (`until`), optionally with one `reason`. With `outdated`, a deletion takes only the outdated snapshots.

use askama::Template;
use storybus_core::domain::dead_letter::{Cause, DeadLetterFilter, DeadLetterHead};
use storybus_core::domain::refusal::{Refusal, RefusalKind};
use storybus_core::domain::time::Millis;
use storybus_core::ops::dead_letter_list::DeadLetterSummary;
use storybus_core::ops::dead_letters::{Group, groups};
use storybus_core::ops::jobs::{DeadLetterSelection as _, RedriveMembers};
use storybus_protocol::admin::{KEPT_LETTERS_NOTE, Queue, Takedown};
use storybus_protocol::rights::{ControlQueue, ReadMessage, ReadQueue, Redeliver, ViewQueue};
use storybus_protocol::rule;

use super::jobs::overlap_warning;
use crate::form::Form;
use crate::link::{Link, Params};
use crate::reply::{self, Answer, page, redirect};
use crate::text;
use crate::visit::{PAGE, Visit};

/// The most reasons that the page lists.
const GROUPS: usize = 20;

/// A reason is a consumer's text of up to 1,000 characters, so an address has its digest.
fn key(cause: &Cause) -> String {
    cause
        .reason()
        .map_or_else(|| "max-receives".to_owned(), text::digest)
}

fn reason(cause: &Cause) -> &str {
    cause
        .reason()
        .unwrap_or("Received too often, and never acknowledged")
}

fn takedown_name(row: &DeadLetterSummary) -> Option<&'static str> {
    row.takedown.map(|takedown| match takedown {
        Takedown::Kill => "Kill",
        Takedown::Spike => "Spike",
    })
}

/// The group that the address names.
fn chosen<'a>(v: &Visit, groups: &'a [Group]) -> Option<&'a Group> {
    let wanted = v.query.get("reason")?;
    groups.iter().find(|group| key(&group.cause) == wanted)
}

#[derive(Template)]
#[template(path = "dead_letters.html")]
struct List<'a> {
    v: &'a Visit,
    name: &'a str,
    queue: Queue,
    groups: &'a [Group],
    /// How many dead letters the groups count, if not all.
    counted: Option<usize>,
    chosen: Option<&'a Group>,
    rows: Vec<DeadLetterSummary>,
    next: Option<String>,
}

impl List<'_> {
    /// Only the letters of this page have been compared with their stories.
    fn may_have_outdated(&self) -> bool {
        self.next.is_some() || self.rows.iter().any(|row| row.is_outdated)
    }

    /// An action on all dead letters that match now.
    fn on_all(&self, page: &str) -> Link {
        let v = self.v;
        v.about(page)
            .with("until", v.now.0)
            .with("reason", v.query.text("reason"))
            .with("cursor", v.query.text("cursor"))
    }
}

pub(crate) async fn list(v: &Visit) -> Answer {
    let consumer = v.queue(ViewQueue).await?.consumer();

    let queue = v.queue(ViewQueue).await?.counts().await?.into();
    let scanned = v.queue(ViewQueue).await?.dead_letter_scan(v.cursor()).await?;
    let groups = groups(&scanned.entries);
    let chosen = chosen(v, &groups);
    let counted = (scanned.next.is_some() || v.cursor().is_some()).then_some(scanned.entries.len());
    let mut letters = scanned.entries;
    letters.retain(|letter| {
        v.query.get("reason").is_none() || chosen.is_some_and(|group| group.cause == letter.cause)
    });
    let next = if letters.len() > PAGE {
        Some(letters[PAGE - 1].position.0.clone())
    } else {
        scanned.next
    };
    letters.truncate(PAGE);
    let rows = v.queue(ViewQueue).await?.dead_letter_summaries(letters).await?;
    let name = &consumer.name;
    page(
        format!("Dead letters of {name}"),
        &List {
            v,
            name,
            queue,
            groups: &groups,
            counted,
            chosen,
            rows,
            next,
        },
    )
}

/// What an address selects.
struct Selection {
    consumer: String,
    members: RedriveMembers,
    /// Such as "3 dead letters".
    amount: String,
    description: String,
}

impl Selection {
    async fn of(v: &Visit) -> Result<Self, Refusal> {
        let consumer = v.queue(ViewQueue).await?.consumer().name;
        let Ok(until) = v.query.text("until").parse().map(Millis) else {
            let ids = v.query.all("m");
            if ids.is_empty() {
                return Err(Refusal::request_invalid(
                    "",
                    "no dead letter is selected. Go back, and tick at least one",
                ));
            }
            return Ok(Self {
                consumer,
                amount: text::count(ids.len(), "dead letter"),
                description: format!("Selected: {}", text::cut(&ids.join(", "), 188)),
                members: RedriveMembers {
                    message_ids: Some(ids),
                    ..RedriveMembers::default()
                },
            });
        };
        // The action takes the whole queue, so the count begins at its start. In a queue that is too
        // long for one scan, the chosen reason may occur only after the list's cursor.
        let scanned = v.queue(ViewQueue).await?.dead_letter_scan(None).await?;
        let listed = if scanned.next.is_some() && v.cursor().is_some() {
            v.queue(ViewQueue)
                .await?
                .dead_letter_scan(v.cursor())
                .await?
                .entries
        } else {
            Vec::new()
        };
        // A deletion in parts carries its cause along: the letters that had it may be gone.
        let cause = serde_json::from_str(v.form.text("cause"))
            .ok()
            .or_else(|| Some(chosen(v, &groups(&scanned.entries))?.cause.clone()))
            .or_else(|| Some(chosen(v, &groups(&listed))?.cause.clone()));
        if cause.is_none() && v.query.get("reason").is_some() {
            return Err(Refusal::policy(
                RefusalKind::NotFound,
                rule::MESSAGE_NOT_FOUND,
                "no dead letter has this reason any more",
            ));
        }
        let with = cause
            .as_ref()
            .map(|cause| format!(" with the reason “{}”", reason(cause)))
            .unwrap_or_default();
        let filter = DeadLetterFilter {
            until: Some(until.clamp(Millis(0), v.now)),
            cause,
            ..DeadLetterFilter::default()
        };
        let matching =
            |letters: &[DeadLetterHead]| letters.iter().filter(|letter| filter.matches(letter)).count();
        let amount = text::count(matching(&scanned.entries).max(matching(&listed)), "dead letter");
        Ok(Self {
            consumer,
            amount: if scanned.next.is_none() {
                amount
            } else {
                format!("at least {amount}")
            },
            description: format!(
                "All dead letters{with} that were there on {}. Later ones stay.",
                v.zone.full(&until)
            ),
            members: RedriveMembers::matching(&filter),
        })
    }

    async fn narrow_to_outdated(&mut self, v: &Visit) -> Result<(), Refusal> {
        self.members.only_outdated = Some(true);
        let preview = v.queue(ViewQueue).await?.redrive_preview(&self.members).await?;
        let bound = if preview.complete { "" } else { "at least " };
        self.amount = format!("{bound}{}", text::count(preview.count, "outdated dead letter"));
        let with = self
            .members
            .filter()
            .cause
            .map(|cause| format!(" with the reason “{}”", reason(&cause)));
        self.description = format!(
            "Only snapshots{} whose story has published a newer one. {KEPT_LETTERS_NOTE}",
            with.unwrap_or_default()
        );
        Ok(())
    }

    fn confirmation(&self, v: &Visit, verb: &str) -> Form {
        let Self { consumer, amount, .. } = self;
        let mut form = Form::new(
            v,
            format!("{verb} {amount} of {consumer}?"),
            format!("{verb} {amount}"),
            v.about("dead-letters"),
        );
        form.hidden = self.hidden();
        form.says(&self.description)
    }

    fn hidden(&self) -> Params {
        let cause = self.members.filter().cause;
        Params(Vec::from_iter(cause.map(|cause| {
            ("cause".to_owned(), serde_json::json!(cause).to_string())
        })))
    }
}

/// Adds a button for each choice about outdated snapshots that would deliver something.
async fn with_totals(v: &Visit, selection: &Selection, mut form: Form) -> Result<Form, Refusal> {
    let preview_of = async |skip_outdated| {
        let members = RedriveMembers {
            skip_outdated: Some(skip_outdated),
            ..selection.members.clone()
        };
        v.queue(ViewQueue).await?.redrive_preview(&members).await
    };
    let preview = preview_of(true).await?;
    let total = preview.total.unwrap_or_default();
    if total.is_nothing() {
        form.button.clear();
    } else if preview.outdated > 0 || total.messages != preview.count || !total.exact {
        form.button = format!("Redrive {}", text::total(&total));
    } else {
        form.button = format!("Redrive {}", text::count(total.messages, "dead letter"));
    }
    if preview.outdated == 0 {
        let nothing = "None of them is a dead letter any more, or another job is redriving them.";
        return Ok(form.says_if_any(total.is_nothing().then_some(nothing)));
    }
    let with_outdated = preview_of(false).await?.total.filter(|it| !it.is_nothing());
    form.alternative = with_outdated.map(|it| {
        let words = format!("Redrive {}, with the outdated ones", text::total(&it));
        ("with_outdated", words)
    });
    let ids = Vec::from_iter(preview.outdated_message_ids.iter().map(ToString::to_string));
    let outdated = format!(
        "{}{} older than the story's present snapshot: {}",
        if preview.complete { "" } else { "At least " },
        match preview.outdated {
            1 => "1 snapshot is".to_owned(),
            more => format!("{} are", text::count(more, "snapshot")),
        },
        text::cut(&ids.join(", "), 188)
    );
    Ok(form.says(outdated).says(
        "Outdated snapshots stay dead letters, unless the consumer needs them or you redrive with the outdated ones. \
         A total includes the newest snapshots that follow, so that no story stays outdated.",
    ))
}

pub(crate) async fn redrive(v: &Visit) -> Answer {
    let selection = Selection::of(v).await?;
    let form = selection.confirmation(v, "Redrive").says(
        "They go to the end of the queue, the oldest first. If the cause is not fixed, they come back.",
    );
    let mut form = with_totals(v, &selection, form).await?;
    if let Some(warning) = overlap_warning(v).await? {
        form = form.says(warning);
    }
    let members = RedriveMembers {
        skip_outdated: Some(v.form.get("with_outdated").is_none()),
        ..selection.members
    };
    let write = async {
        let job = v.queue(Redeliver).await?.redrive_start(&members).await?;
        redirect(v.to("job").id(job.id))
    };
    form.handle(v, write).await
}

pub(crate) async fn delete(v: &Visit) -> Answer {
    let mut selection = Selection::of(v).await?;
    let mut warning = None;
    if v.query.get("outdated").is_some() {
        selection.narrow_to_outdated(v).await?;
    } else if !v.is_post {
        let preview = v
            .queue(ViewQueue)
            .await?
            .redrive_preview(&selection.members)
            .await?;
        let found = preview.takedowns.and_then(|takedowns| takedowns.warning());
        warning = found.map(|it| it + " Redrive it, or have the producer kill the story again.");
    }
    let mut form = selection.confirmation(v, "Delete").dangerous().says(
        "The consumer will not get these messages. They stay in the archive, so a replay can deliver them.",
    );
    if let Some(warning) = warning {
        form = form.says(warning);
    }
    let write = async {
        let deleted = v
            .queue(ControlQueue)
            .await?
            .dead_letter_delete(&selection.members, v.query.get("after"))
            .await?;
        let Some(next) = deleted.next else {
            return redirect(
                v.about("dead-letters")
                    .with("done", "discarded")
                    .with("count", deleted.deleted),
            );
        };
        let mut form = Form::new(
            v,
            "More dead letters to delete",
            "Delete the rest",
            v.about("dead-letters"),
        );
        (form.action, form.hidden) = (v.here().with("after", next), selection.hidden());
        form.dangerous()
            .says(format!(
                "Deleted {} so far. One request works for ten seconds.",
                text::count(deleted.deleted, "dead letter")
            ))
            .show()
    };
    form.handle(v, write).await
}

#[derive(Template)]
#[template(path = "download.html")]
struct Parts<'a> {
    v: &'a Visit,
    count: usize,
    next: Option<String>,
}

/// A JSON array of the envelopes. If they do not fit one file, a page offers them part by part.
pub(crate) async fn download(v: &Visit) -> Answer {
    let (members, after) = (Selection::of(v).await?.members, v.query.get("after"));
    let part = v
        .queue(ReadQueue)
        .await?
        .dead_letter_export(&members, after)
        .await?;
    if (part.next.is_some() || after.is_some()) && v.query.get("part").is_none() {
        return page(
            "Download in parts",
            &Parts {
                v,
                count: part.entries.len(),
                next: part.next,
            },
        );
    }
    v.workspace(ReadMessage)
        .await?
        .audit_download("dead_letters", v.id(), part.entries.len())
        .await?;
    let bodies: Vec<&[u8]> = part.entries.iter().map(|letter| &*letter.body).collect();
    reply::download(
        &format!("dead-letters-{}", v.id()),
        [b"[\n", &*bodies.join(&b",\n"[..]), b"\n]\n"].concat(),
    )
}
