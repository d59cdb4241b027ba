//! `storybus dead-letters`.

use clap::{ArgGroup, Args, Subcommand};
use serde_json::json;
use storybus_client::{Document, Named as _, RawJson};
use storybus_protocol::admin::{
    self, Consumer, KEPT_LETTERS_NOTE, MAX_STORY_ID, Producer, RedriveMembers, RedrivePreview, Takedown,
};
use storybus_protocol::id::MessageId;
use storybus_protocol::rule;

use super::api::{Api, bus_is_older, limited, note_more};
use super::flags::{Noun, Paging};
use super::lost_kills;
use super::names::Resource as _;
use super::queue_access::QueueAccess;
use super::resources::entries;
use crate::exit::Failure;
use crate::output::json::{Layout, layout, plain};
use crate::output::refusals::refused;
use crate::output::{self, Cell, Table, Tone, Yes, quoted};

type DeadLetter = admin::DeadLetter<RawJson>;

#[derive(Debug, Subcommand)]
pub enum DeadLettersVerb {
    /// List the dead letters of a consumer with their causes, oldest first
    #[command(
        after_help = "A message becomes a dead letter when its consumer rejects it, or receives it max_receives times without acknowledging it. Dead letters
are kept for 14 days. --json includes the envelopes.

Example:
  storybus dead-letters list rundown"
    )]
    List {
        /// Consumer ID or name; a consumer that runs the command leaves it out
        consumer: Option<String>,
        #[command(flatten)]
        paging: Paging,
    },
    /// Show a dead letter with its envelope
    #[command(
        after_help = "Example:\n  storybus dead-letters show rundown 0199b3d0-1111-7000-8000-00000000abcd"
    )]
    #[command(allow_missing_positional = true)]
    Show {
        /// Consumer ID or name; a consumer that runs the command leaves it out
        consumer: Option<String>,
        /// Message ID
        message_id: String,
    },
    /// Delete dead letters without delivering them
    #[command(
        override_usage = "storybus dead-letters delete [OPTIONS] CONSUMER <--outdated|--message|--reason|--all>",
        after_help = "The messages stay in the archive: `storybus replay` delivers them again. Dead letters that a redrive
is moving stay.

Examples:
  storybus dead-letters delete rundown --outdated
  storybus dead-letters delete rundown --message 0199b3d0-1111-7000-8000-00000000abcd
  storybus dead-letters delete rundown --all --yes"
    )]
    Delete(DeleteArgs),
}

#[derive(Debug, Args)]
#[command(group(ArgGroup::new("which").args(["message_ids", "reason", "all"])))]
#[command(group(ArgGroup::new("any").required(true).multiple(true).args(["message_ids", "reason", "all", "outdated"])))]
pub struct DeleteArgs {
    /// Consumer ID or name
    consumer: String,
    /// Message ID of a dead letter; repeatable, or a,b
    #[arg(long = "message", value_name = "ID", value_delimiter = ',')]
    message_ids: Vec<String>,
    /// Those that the consumer rejected with exactly this reason
    #[arg(long, value_name = "TEXT")]
    reason: Option<String>,
    /// All current dead letters
    #[arg(long)]
    all: bool,
    /// Only snapshots whose story has published a newer one to this consumer; a kill or a spike stays unless that is one too
    #[arg(long)]
    outdated: bool,
    #[command(flatten)]
    yes: Yes,
}

pub(super) fn run(noun: &Noun<DeadLettersVerb>) -> Result<(), Failure> {
    let (api, json) = (Api::new(&noun.common)?, noun.common.json);
    match &noun.verb {
        DeadLettersVerb::List { consumer, paging } => list(&api, consumer.as_deref(), paging, json),
        DeadLettersVerb::Show { consumer, message_id } => show(&api, consumer.as_deref(), message_id, json),
        DeadLettersVerb::Delete(args) => delete(&api, args, json),
    }
}

fn delete(api: &Api, args: &DeleteArgs, json: bool) -> Result<(), Failure> {
    let mut selection = RedriveMembers {
        only_outdated: args.outdated.then_some(true),
        ..RedriveMembers::default()
    };
    if args.message_ids.is_empty() {
        // Letters that arrive while the question is open were not counted in it.
        selection.until = (!args.yes.yes).then(|| output::times::now().to_rfc3339());
        selection.reason.clone_from(&args.reason);
    } else {
        selection.message_ids = Some(entries(&args.message_ids));
    }
    if selection.message_ids.as_ref().is_some_and(Vec::is_empty) {
        return Err(Failure::unusable(
            "no messages selected: give --message ID, --reason TEXT or --all",
        ));
    }
    let found = api.named::<Consumer>(&args.consumer)?;
    let workspace = found.tenant.as_str();
    let read_preview = || api.call(api.operator.preview_redrive(workspace, found.id(), &selection));
    // A deletion of outdated letters keeps the kills that the consumer may lack.
    let may_lose_kills = !args.outdated;
    let preview = match args.yes.yes {
        true => may_lose_kills.then(read_preview).and_then(Result::ok),
        false => Some(read_preview()?),
    };
    if args.yes.yes {
        lost_kills::name(preview.as_ref().and_then(|preview| preview.takedowns.as_ref()));
    } else if let Some(preview) = &preview {
        if may_lose_kills {
            lost_kills::warn(preview.takedowns.as_ref().ok_or_else(bus_is_older)?);
        }
        let bound = if preview.complete { "" } else { "at least " };
        let letters = output::count(preview.count, "dead letter", "dead letters");
        output::confirm(&format!("Delete {bound}{letters} of {}", found.label()), false)?;
    }
    let check = format!("storybus dead-letters list {}{}", found.id(), api.carried);
    let mut deleted = 0;
    let mut after = None;
    loop {
        let request = (api.operator).delete_dead_letters(workspace, found.id(), &selection, after.as_deref());
        let part = api.call_once(request, &check)?.into_inner();
        deleted += part.deleted;
        after = part.next;
        if after.is_none() {
            break;
        }
    }
    if may_lose_kills {
        lost_kills::advise_after_deletion(api, found.id(), preview.as_deref(), deleted);
    }
    if json {
        return output::value(&json!({ "deleted": deleted }));
    }
    let letters = output::count(deleted, "dead letter", "dead letters");
    output::text(&format!("deleted {letters} of {}\n", found.label()))?;
    if selection.only_outdated.take().is_some() {
        let left = api.call(api.operator.preview_redrive(workspace, found.id(), &selection))?;
        explain_kept(api, found.id(), &left)?;
    }
    Ok(())
}

/// Says why outdated letters are left after their deletion.
fn explain_kept(api: &Api, consumer: &str, left: &RedrivePreview) -> Result<(), Failure> {
    let Some(first) = left.outdated_message_ids.first() else {
        return Ok(());
    };
    let letters = output::count(left.outdated, "outdated letter", "outdated letters");
    let carried = &api.carried;
    output::note(&format!(
        "kept {letters}. {KEPT_LETTERS_NOTE}\n\
         To deliver the first, if its story is still live: storybus redrive {consumer} --message {first} --wait{carried}\n\
         To give it up, once the consumer shows the story correctly: storybus dead-letters delete {consumer} --message {first}{carried}"
    ));
    output::next(&[(
        format!("storybus message show {first}{carried}"),
        "find its story",
    )])
}

/// The step that deletes the outdated letters among these messages, or among all.
pub(super) fn suggest_deletion(api: &Api, consumer: &str, messages: &[MessageId]) -> (String, &'static str) {
    let mut command = format!("storybus dead-letters delete {consumer} --outdated");
    if !messages.is_empty() {
        command += " --message ";
        command += &Vec::from_iter(messages.iter().map(MessageId::to_string)).join(",");
    }
    match api.consumer {
        Some(_) => (
            command,
            "ask an operator to run this: it deletes the outdated snapshots",
        ),
        None => (
            command + &api.carried,
            "delete the snapshots that newer ones have replaced",
        ),
    }
}

fn list(api: &Api, consumer: Option<&str>, paging: &Paging, json: bool) -> Result<(), Failure> {
    let found = api.queue_of(consumer)?;
    let mut pager = limited(found.dead_letters(), paging);
    if json {
        return output::answer(&api.call(pager.all())?.json());
    }
    let (mut first, mut again, mut next, mut has_outdated) = (None, 0, None, false);
    let mut has_current = false;
    let mut has_outdated_takedown = false;
    let mut table = Table::new(&[
        "MESSAGE", "TYPE", "SINCE", "RECEIVED", "CAUSE", "CAME BY", "STORY", "REASON",
    ]);
    // The envelopes of all pages may not fit into memory.
    while let Some(page) = api.call(pager.next_page())? {
        for letter in &page.entries {
            again += u64::from(was_redriven(letter));
            has_outdated |= letter.outdated;
            has_outdated_takedown |= letter.outdated && takedown(letter).is_some();
            has_current |= !letter.outdated;
            first.get_or_insert(letter.message_id);
            table.row(vec![
                Cell::value(&letter.message_id),
                type_cell(letter),
                Cell::time(letter.dead_lettered_at),
                Cell::value(&letter.receive_count),
                Cell::value(&letter.text_at("/cause")),
                came_by(letter),
                story_cell(letter),
                Cell::value(&letter.reason),
            ]);
        }
        next = page.next;
    }
    table.print(&format!("{} has no dead letters", found.label()))?;
    note_more(next.as_deref());
    if has_outdated_takedown {
        output::note(
            "the consumer may still show the story of an outdated kill or spike: unless a later one has reached it, have the producer kill that story again",
        );
    }
    if again > 0 {
        output::note(&format!(
            "{} back from a redrive: the consumer still cannot process them",
            output::count(again, "message came", "messages came")
        ));
    }
    let Some(first) = first else {
        return Ok(());
    };
    let (id, carried) = (found.id(), &api.carried);
    let mut steps = vec![(
        format!("storybus dead-letters show {id} {first}{carried}"),
        "show the whole message",
    )];
    if has_current || next.is_some() {
        steps.push((
            format!("storybus redrive {id} --all --wait{carried}"),
            "move them back to the queue, once the consumer is fixed",
        ));
    }
    if has_outdated {
        steps.push(suggest_deletion(api, id, &[]));
    }
    output::next(&steps)
}

fn takedown(letter: &Document<DeadLetter>) -> Option<Takedown> {
    let snapshot = (letter.message_type == "story.context").then_some(letter)?;
    Takedown::of_story_type(&snapshot.text_at("/envelope/payload/story_type")?)
}

/// The message's type. For a snapshot it adds whether that takes its story down, and whether it is outdated.
fn type_cell(letter: &Document<DeadLetter>) -> Cell {
    let (takedown, tone) = match takedown(letter) {
        Some(takedown) => (format!(" ({})", takedown.name()), Tone::Bad),
        None if letter.outdated => (String::new(), Tone::Warn),
        None => (String::new(), Tone::Plain),
    };
    let outdated = if letter.outdated { " (outdated)" } else { "" };
    Cell::new(format!("{}{outdated}{takedown}", letter.message_type)).toned(tone)
}

/// As in other lists, a very long id is left out: every row would be padded to its width.
fn story_cell(letter: &Document<DeadLetter>) -> Cell {
    let id = letter.text_at("/envelope/payload/story_id");
    Cell::value(&id.filter(|id| id.len() <= MAX_STORY_ID))
}

fn was_redriven(letter: &DeadLetter) -> bool {
    letter
        .redelivery
        .as_ref()
        .is_some_and(|by| by.starts_with("redrive:"))
}

/// The job that holds it now, or else the one that delivered it.
fn came_by(letter: &DeadLetter) -> Cell {
    match &letter.job_id {
        Some(job) => Cell::new(format!("held by {job}")),
        None if was_redriven(letter) => Cell::value(&letter.redelivery).toned(Tone::Warn),
        None => Cell::value(&letter.redelivery),
    }
}

fn find(api: &Api, queue: &QueueAccess, message_id: &str) -> Result<Option<Document<DeadLetter>>, Failure> {
    if message_id.parse::<MessageId>().is_err() {
        return Ok(None);
    }
    let page = api.call(queue.dead_letters().message(message_id).next_page())?;
    Ok(page.into_iter().flatten().next())
}

fn show(api: &Api, consumer: Option<&str>, message_id: &str, json: bool) -> Result<(), Failure> {
    let found = api.queue_of(consumer)?;
    let Some(letter) = find(api, &found, message_id)? else {
        return Err(refused(
            rule::MESSAGE_NOT_FOUND,
            format!(
                "{} is not among the dead letters of {}\n  to do: storybus message show {}{}",
                plain(message_id),
                found.label(),
                quoted(&plain(message_id)),
                api.carried
            ),
        ));
    };
    if json {
        return output::answer(letter.json());
    }
    let DeadLetter {
        message_id: message,
        message_type,
        correlation_id,
        topic,
        producer_id,
        receive_count,
        enqueued_at,
        dead_lettered_at,
        cause: _,
        reason,
        redelivery,
        job_id,
        outdated,
        envelope,
    } = &*letter;
    let mut fields = vec![
        ("message", Cell::value(message)),
        ("consumer", Cell::new(found.label())),
        ("type", Cell::value(message_type)),
        ("topic", Cell::value(topic)),
        ("correlation", Cell::value(correlation_id)),
        ("producer", api.names::<Producer>().field(producer_id.as_str())),
        ("enqueued", Cell::time(*enqueued_at)),
        ("received", Cell::value(receive_count)),
        ("dead since", Cell::time(*dead_lettered_at)),
        ("cause", Cell::value(&letter.text_at("/cause"))),
        ("reason", Cell::value(reason)),
    ];
    fields.extend(redelivery.as_ref().map(|by| ("came by", Cell::value(by))));
    fields.extend(job_id.as_ref().map(|job| ("held by job", Cell::value(job))));
    fields.extend(outdated.then(|| {
        (
            "outdated",
            Cell::new("its story has a newer snapshot").toned(Tone::Warn),
        )
    }));
    output::fields(&fields)?;
    output::text(&format!(
        "\nEnvelope, reformatted:\n{}\n",
        layout(envelope.get(), Layout::Indented)
    ))?;
    let (id, carried) = (found.id(), &api.carried);
    output::next(&[
        (
            format!("storybus message show {message}{carried}"),
            "trace it to all consumers",
        ),
        match outdated {
            true => suggest_deletion(api, id, &[*message]),
            false => (
                format!("storybus redrive {id} --message {message} --wait{carried}"),
                "move it back to the queue once the consumer is fixed",
            ),
        },
    ])
}
