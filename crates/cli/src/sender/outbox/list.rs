//! `storybus outbox list`.

use clap::{Args, ValueEnum};
use serde_json::{Value, json};
use storybus_core::domain::time::Millis;
use storybus_edi::Rejection;
use storybus_outbox_admin::OutboxAdmin;
use storybus_sender::Key;
use storybus_sender::outbox::{
    Action, ArrivalStatus, Cause, Entry, Filter, MessageStatus, Outbox, Situation, State,
};

use super::documents;
use super::unmatched::{self, UnmatchedFilter};
use crate::exit::{self, Failure};
use crate::output::quoted;
use crate::output::{self, Cell, Table, Tone};
use crate::sender::edi;
use crate::sender::settings::{self, BUS, action_failed, failed, not_done};

/// The most rows of one question to the outbox.
const PAGE: usize = 1_000;

#[derive(Debug, Args)]
pub(crate) struct ListArgs {
    /// List messages in this state
    #[arg(long, value_name = "STATE", value_enum)]
    state: Option<StateName>,
    /// List messages for this target
    #[arg(long, value_name = "NAME")]
    target: Option<String>,
    /// List the pending and parked messages of this order group, in the order in which they are sent. For a bus it is a correlation_id
    #[arg(long, value_name = "GROUP")]
    group: Option<String>,
    /// List the parked messages with this cause, such as http.503
    #[arg(long, value_name = "RULE", conflicts_with = "state")]
    cause: Option<String>,
    /// List the EDI rejections that match no message, instead of messages
    #[arg(long, conflicts_with_all = ["state", "group", "cause"])]
    unmatched: bool,
    /// List the latest first
    #[arg(long)]
    newest: bool,
    /// List up to this many
    #[arg(long, value_name = "N", default_value_t = 100, value_parser = clap::value_parser!(u64).range(1..))]
    limit: u64,
}

/// A state. In the table, a message that awaits its receipt is pending, and a rejected one delivered.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum StateName {
    Pending,
    AwaitingReceipt,
    Delivered,
    Rejected,
    Refused,
    Parked,
}

impl From<StateName> for State {
    fn from(name: StateName) -> Self {
        match name {
            StateName::Pending | StateName::AwaitingReceipt => Self::Pending,
            StateName::Delivered | StateName::Rejected => Self::Delivered,
            StateName::Refused => Self::Refused,
            StateName::Parked => Self::Parked,
        }
    }
}

/// The messages to list, and whether there are more.
async fn select(
    args: &ListArgs,
    group: Option<String>,
    outbox: &Outbox,
) -> Result<(Vec<Entry>, bool), Failure> {
    let mut filter = Filter {
        state: args
            .state
            .map(State::from)
            .or(args.cause.as_ref().map(|_| State::Parked)),
        target: args.target.clone(),
        group,
        after: None,
        newest_first: args.newest,
    };
    let most = usize::try_from(args.limit).unwrap_or(usize::MAX);
    let mut entries: Vec<Entry> = Vec::new();
    let mut more = false;
    let only_awaiting = args.state == Some(StateName::AwaitingReceipt);
    loop {
        // One more than is shown tells whether there are more.
        let wanted = if only_awaiting || args.cause.is_some() {
            PAGE
        } else {
            (most - entries.len()).saturating_add(1).min(PAGE)
        };
        let page = outbox
            .list(&filter, wanted)
            .await
            .map_err(|error| failed(outbox, &error))?;
        let last_page = page.len() < wanted;
        filter.after = page.last().map(|entry| entry.id).or(filter.after);
        entries.extend(
            page.into_iter()
                .filter(|entry| !only_awaiting || entry.awaits_receipt())
                .filter(|entry| args.cause.is_none() || cause(entry) == args.cause),
        );
        if entries.len() > most {
            more = true;
            entries.truncate(most);
        }
        if last_page || more {
            break;
        }
    }
    Ok((entries, more))
}

/// The same for rejected messages, which are few among the delivered ones.
async fn select_rejected(
    args: &ListArgs,
    outbox: &Outbox,
    all: &[Rejection],
) -> Result<(Vec<Entry>, bool), Failure> {
    let fits = |it: &&Rejection| {
        args.group.is_none() && args.target.as_ref().is_none_or(|target| *target == it.target)
    };
    let mut chosen: Vec<_> = all.iter().filter(fits).collect();
    if args.newest {
        chosen.reverse();
    }
    let mut entries = Vec::new();
    for it in chosen
        .iter()
        .take(usize::try_from(args.limit).unwrap_or(usize::MAX))
    {
        let (target, key) = (
            settings::target(&it.target)?,
            Key::new(it.key.as_str()).map_err(Failure::unusable)?,
        );
        entries.push(
            outbox
                .show(&target, &key)
                .await
                .map_err(|error| not_done(outbox, &error))?,
        );
    }
    let more = chosen.len() > entries.len();
    Ok((entries, more))
}

pub(super) async fn run(args: &ListArgs, outbox: &Outbox, carried: &str, json: bool) -> Result<u8, Failure> {
    if args.unmatched {
        let filter = UnmatchedFilter {
            target: args.target.as_deref(),
            is_newest_first: args.newest,
            limit: usize::try_from(args.limit).unwrap_or(usize::MAX),
        };
        return unmatched::list(filter, outbox, carried, json).await;
    }
    // First, since its errors say best what is wrong with an outbox.
    let mut selected = select(args, args.group.clone(), outbox).await?;
    // The bus's groups are kept in lower case, and a partner's as they were given.
    let lower = args.group.as_deref().map(str::to_ascii_lowercase);
    if selected.0.is_empty() && lower != args.group && matches!(args.target.as_deref(), None | Some(BUS)) {
        selected = select(args, lower, outbox).await?;
    }
    let rejections = edi::rejections(outbox).await?;
    let is_rejected = |entry: &Entry| rejections.binary_search_by_key(&entry.id, |it| it.id).is_ok();
    let (entries, more) = match args.state {
        Some(StateName::Rejected) => select_rejected(args, outbox, &rejections).await?,
        _ => selected,
    };
    let needs_clerk = |entry: &&Entry| entry.state == State::Parked || is_rejected(entry);
    let numbers = documents::document_numbers(outbox, entries.iter().filter(needs_clerk)).await?;
    if json {
        let marked = |entry: &Entry| {
            let mut document = document(entry);
            if let Some(numbers) = numbers.get(&entry.id) {
                document["document_numbers"] = json!(numbers);
            }
            if is_rejected(entry) {
                document["rejected"] = true.into();
            }
            document
        };
        let messages: Vec<Value> = entries.iter().map(marked).collect();
        output::value(&json!({"messages": messages, "more": more}))?;
        return Ok(exit::DONE);
    }
    let mut columns = vec![
        "KEY",
        "TARGET",
        "STATE",
        "GROUP",
        "ATTEMPTS",
        "ENQUEUED",
        "LAST ANSWER",
    ];
    let mut open = entries.iter().filter(needs_clerk);
    let names_documents = !numbers.is_empty() || open.any(|entry| documents::file_name(entry).is_some());
    if names_documents {
        columns.extend(["DOCUMENT", "FILE"]);
    }
    let mut table = Table::new(&columns);
    for entry in &entries {
        let mut row = vec![
            Cell::new(&entry.key),
            Cell::new(&entry.target),
            match is_rejected(entry) {
                true => Cell::new(format!("{}, rejected", entry.state)).toned(Tone::Bad),
                false => state(entry, false),
            },
            Cell::new(entry.order_group.as_deref().unwrap_or("-")),
            Cell::new(entry.attempts.to_string()),
            Cell::new(time(entry.enqueued_at)),
            Cell::new(last_answer(entry)),
        ];
        if names_documents {
            row.push(Cell::new(match numbers.get(&entry.id).map(Vec::as_slice) {
                Some([only]) => only.clone(),
                Some([first, others @ ..]) => format!("{first} and {} more", others.len()),
                _ => "-".to_owned(),
            }));
            row.push(Cell::new(
                documents::file_name(entry).unwrap_or_else(|| "-".to_owned()),
            ));
        }
        table.row(row);
    }
    table.print(&nothing(args))?;
    if more {
        output::note("there are more: --limit");
    }
    if args.state == Some(StateName::Rejected)
        && let Some(line) = unmatched::summary(outbox, args.target.as_deref(), carried).await?
    {
        output::note(&line);
    }
    if let Some(parked) = entries.iter().find(|entry| entry.state == State::Parked) {
        let target = flag(&parked.target);
        let key = quoted(&parked.key);
        let mut steps = vec![(
            format!("storybus outbox show {key}{target}{carried}"),
            "why it is parked",
        )];
        let status = OutboxAdmin::new(outbox.clone()).status(parked).await;
        let status = status.map_err(|error| action_failed(outbox, &error))?;
        steps.extend(advice(parked, &status, carried));
        output::next(&steps)?;
    }
    Ok(exit::DONE)
}

/// The commands for the actions that the status advises, each with its situation.
pub(super) fn advice(entry: &Entry, status: &MessageStatus, carried: &str) -> Vec<(String, &'static str)> {
    let (key, target) = (quoted(&entry.key), flag(&entry.target));
    let advised = status
        .actions
        .iter()
        .filter_map(|it| Some((it.action, it.advised_if?)));
    let step = |(action, situation)| {
        let verb = match action {
            Action::Resend => "resend",
            Action::Confirm => "confirm",
            Action::Drop => "drop",
            Action::Release => "release",
        };
        let (document, when) = match situation {
            Situation::CauseCorrected => ("", "send it again, once the cause is mended"),
            Situation::PartnerHasIt => ("", "if the partner says that it has it"),
            Situation::PartnerLacksIt => ("", "only if the partner says that it has not"),
            Situation::NotWanted => ("", "never send it; its group goes on"),
            Situation::Acknowledged => ("", "the partner has acknowledged it"),
            Situation::DocumentsRejected => ("", "end the alert about the rejected documents"),
            Situation::DocumentNotBooked => (
                " --document NUMBER",
                "for each that the partner says it has not booked",
            ),
            Situation::OtherDocumentsBooked => ("", "then, for the others"),
        };
        (
            format!("storybus outbox {verb} {key}{document}{target}{carried}"),
            when,
        )
    };
    advised.map(step).collect()
}

/// The name of a parked message's cause.
pub(super) fn cause(entry: &Entry) -> Option<String> {
    Cause::of(entry).map(|cause| cause.as_str().to_owned())
}

fn nothing(args: &ListArgs) -> String {
    match (args.state, &args.target, &args.group, &args.cause) {
        (None, None, None, None) => "the outbox is empty".to_owned(),
        _ => "the outbox has no such messages".to_owned(),
    }
}

/// The flag that names a target other than the bus.
pub(super) fn flag(target: &str) -> String {
    if target == BUS {
        String::new()
    } else {
        format!(" --target {}", quoted(target))
    }
}

/// A message as a document: its times as all others have them.
pub(super) fn document(entry: &Entry) -> Value {
    let mut document = json!(entry);
    if entry.awaits_receipt() {
        document["awaiting_receipt"] = true.into();
    }
    if let Some(name) = documents::file_name(entry) {
        document["file_name"] = name.into();
    }
    if let Some(cause) = cause(entry) {
        document["cause"] = cause.into();
    }
    for member in [
        "due_at",
        "enqueued_at",
        "first_attempt_at",
        "last_attempt_at",
        "unsure_since",
        "finished_at",
    ] {
        if let Some(ms) = document[member].as_i64() {
            document[member] = time(ms).into();
        }
    }
    document
}

/// A point in time, from the database's milliseconds.
pub(in crate::sender) fn time(ms: i64) -> String {
    Millis(ms).to_rfc3339()
}

/// The state, and what it waits for; `waits` when it is known to wait behind another.
pub(super) fn state(entry: &Entry, waits: bool) -> Cell {
    let word = match entry.state {
        State::Pending if entry.under_way => "pending, being sent",
        State::Pending if entry.awaits_receipt() => "awaiting receipt",
        State::Pending if waits || entry.waiting => "pending, behind another",
        State::Refused if entry.arrival() == ArrivalStatus::MayHaveArrived && entry.target != BUS => {
            "refused, may have arrived"
        }
        other => other.as_str(),
    };
    Cell::new(word).toned(match entry.state {
        State::Pending => Tone::Plain,
        State::Delivered => Tone::Good,
        State::Refused => Tone::Bad,
        State::Parked => Tone::Warn,
    })
}

/// The last answer, in few words.
pub(super) fn last_answer(entry: &Entry) -> String {
    let last = &entry.last;
    let words: Vec<String> = [
        last.status.map(|status| status.to_string()),
        last.outcome.clone().filter(|_| last.rule.is_none()),
        cause(entry).or_else(|| last.rule.clone()),
    ]
    .into_iter()
    .flatten()
    .collect();
    words.join(" ")
}
