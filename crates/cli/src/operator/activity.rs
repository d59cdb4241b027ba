//! `storybus activity`.

use std::collections::{HashSet, VecDeque};
use std::time::Duration;

use clap::Args;
use storybus_client::{Document, List, Pager};
use storybus_protocol::admin::{Activity, Producer};
use storybus_protocol::id::{ConnectionId, ConnectionKind};
use storybus_protocol::rule;
use storybus_protocol::time::Millis;

use super::api::{Api, note_more};
use super::explain;
use super::flags::{Common, Paging};
use super::names::Names;
use crate::exit::Failure;
use crate::output::{self, Cell, Table, Tone, quoted};

pub(super) const HELP: &str = "Lists the newest entry first. --follow prints new entries last, until Ctrl-C, with --json one line each. Duplicates and failed logins
are not listed. Refusals are kept for 30 days; the latest may be lost in a crash. FAULT says who can fix the cause: the caller
(the producer), an operator, the bus or no one. `storybus explain RULE` has the details. A producer that runs the command sees its own messages.
--follow reads at most 1,000 new entries every two seconds, before any filter, and warns when it may have missed some.

Examples:
  storybus activity --limit 20
  storybus activity --follow --producer planning
  storybus activity --message 0199b3d0-1111-7000-8000-00000000abcd
  storybus activity --rule sequence_number.not_increasing";

/// How often new entries are asked for.
const PACE: Duration = Duration::from_secs(2);
/// How many printed entries are remembered: an entry may appear in the list a moment late.
const REMEMBERED: usize = 20_000;
/// How many entries are searched for a message.
const SEARCHED: usize = 10_000;
/// The most pages that are read to catch up with new entries.
const MOST_PAGES: usize = 10;
/// A refusal is stored after its answer, so it can appear behind entries that are this much newer. It is
/// then in the list by the next request.
const STORED_WITHIN: Duration = PACE;
/// How many old entries come before what is followed.
const BEFORE: u64 = 10;
const HEAD: [&str; 8] = [
    "TIME", "STATUS", "PRODUCER", "TYPE", "MESSAGE", "STORY", "FAULT", "RULE",
];
const WIDTHS: [usize; 7] = [24, 6, 20, 14, 36, 20, 8];

#[derive(Debug, Args)]
pub struct ActivityArgs {
    /// Print new entries until Ctrl-C, after the last 10 or --limit. Without --patience it also waits for an unreachable bus
    #[arg(long, short = 'f', conflicts_with = "all")]
    follow: bool,
    /// Only refusals by this rule
    #[arg(long, value_name = "RULE")]
    rule: Option<String>,
    /// Only this producer, by ID or name
    #[arg(long, value_name = "PRODUCER")]
    producer: Option<String>,
    /// Only this message, among the newest 10,000 entries
    #[arg(long, value_name = "ID", conflicts_with_all = ["follow", "all"])]
    message: Option<String>,
    #[command(flatten)]
    paging: Paging,
    #[command(flatten)]
    pub(super) common: Common,
}

/// All entries that the client may see.
fn unfiltered(api: &Api) -> Result<Pager<Activity>, Failure> {
    Ok(match &api.producer {
        Some(own) => own.own_messages().activity(),
        None => api.operator.activity(api.workspace_id()?),
    })
}

/// The filters of the command.
#[derive(Debug, Clone)]
struct Choice {
    rule: Option<String>,
    producer: Option<String>,
}

impl Choice {
    /// The entries that the bus selects with these filters.
    fn pager(&self, api: &Api) -> Result<Pager<Activity>, Failure> {
        let mut pager = unfiltered(api)?;
        if let Some(rule) = &self.rule {
            pager = pager.rule(rule);
        }
        if let Some(producer) = &self.producer {
            pager = pager.producer(producer);
        }
        Ok(pager)
    }

    /// Fails if the rule or the producer does not exist. Call it only if nothing was found: a deleted
    /// producer has entries, and a newer bus may know more rules.
    fn check_known(&self, api: &Api) -> Result<(), Failure> {
        if let Some(named) = self.rule.as_deref().filter(|r| rule::about(r).is_none()) {
            return Err(Failure::unusable(explain::unknown(named)));
        }
        if let Some(producer) = &self.producer {
            api.named::<Producer>(producer)?;
        }
        Ok(())
    }

    /// Whether the bus would select this entry.
    fn chooses(&self, entry: &Activity) -> bool {
        let mut rules = entry.rule.iter().chain(entry.rules.iter().flatten());
        self.rule
            .as_ref()
            .is_none_or(|rule| rules.any(|broken| broken == rule))
            && self
                .producer
                .as_ref()
                .is_none_or(|id| entry.producer_id.as_str() == id)
    }
}

pub(super) fn run(args: &ActivityArgs) -> Result<(), Failure> {
    let api = if args.follow {
        Api::with_default_patience(&args.common, Duration::MAX)?
    } else {
        Api::new(&args.common)?
    };
    // `names` hides its failures, so an unreachable bus would be waited for twice.
    let _ = unfiltered(&api)?;
    let mut producer = args.producer.as_deref();
    if let Some(own) = &api.producer
        && producer.take().is_some_and(|named| named != own.client_id())
    {
        return Err(Failure::unusable(
            "a producer sees only its own messages: leave out --producer",
        ));
    }
    let producers = api.names::<Producer>();
    let choice = Choice {
        rule: args.rule.clone(),
        producer: producer
            .map(|text| producer_id(&api, &producers, text))
            .transpose()?,
    };
    if args.follow {
        return follow(&api, &choice, args, &producers);
    }
    let all = match &args.message {
        Some(id) => {
            let mut all = of_message(&api, id)?;
            all.entries.retain(|entry| choice.chooses(entry));
            all
        }
        None => api.list(choice.pager(&api)?, &args.paging)?,
    };
    if all.entries.is_empty() {
        choice.check_known(&api)?;
    }
    if args.common.json {
        return output::answer(&all.json());
    }
    let mut table = Table::new(&HEAD);
    for entry in &all.entries {
        table.row(cells(entry, &producers));
    }
    let none = if args.rule.is_none() && args.producer.is_none() && args.message.is_none() {
        "no recent messages or refusals"
    } else {
        "no recent message or refusal matches"
    };
    table.print(none)?;
    note_more(all.next.as_deref());
    if api.producer.is_none()
        && api.has_default_workspace()
        && api.lasting_workspaces().is_ok_and(|all| all.len() > 1)
    {
        output::note("this is the default workspace; choose another with --workspace");
    }
    match all.entries.iter().find_map(|entry| entry.rule.as_deref()) {
        Some(rule) => output::next(&[(
            format!("storybus explain {}", quoted(rule)),
            "what it means, and what to do",
        )]),
        None => Ok(()),
    }
}

/// A deleted producer still has entries, so an id need not exist.
fn producer_id(api: &Api, producers: &Names, text: &str) -> Result<String, Failure> {
    let is_id = || {
        text.parse::<ConnectionId>()
            .is_ok_and(|id| id.kind() == ConnectionKind::Producer)
    };
    match producers.id(text) {
        Some(id) => Ok(id.to_owned()),
        None if is_id() => Ok(text.to_owned()),
        None => Ok(api.named::<Producer>(text)?.client_id.to_string()),
    }
}

/// The entries of one message, among the newest.
pub(super) fn of_message(api: &Api, id: &str) -> Result<List<Activity>, Failure> {
    let newest = unfiltered(api)?.limit(SEARCHED);
    let mut all = api.call(newest.all())?;
    all.entries.retain(|entry| {
        entry
            .message_id
            .as_ref()
            .is_some_and(|sent| sent.eq_ignore_ascii_case(id))
    });
    all.next = None;
    Ok(all)
}

fn cells(entry: &Activity, producers: &Names) -> Vec<Cell> {
    let about = entry.rule.as_deref().and_then(rule::about);
    vec![
        Cell::time(entry.time),
        Cell::value(&entry.status).toned(if entry.status == 202 {
            Tone::Good
        } else {
            Tone::Bad
        }),
        producers.cell(entry.producer_id.as_str()),
        Cell::value(&entry.message_type),
        Cell::value(&entry.message_id),
        Cell::value(&entry.story_id),
        Cell::value(&about.map(|about| about.fault.to_string())),
        entry
            .rules
            .as_ref()
            .map_or_else(|| Cell::value(&entry.rule), Cell::value),
    ]
}

/// Prints the latest entries, the oldest first, and then each new one.
fn follow(api: &Api, choice: &Choice, args: &ActivityArgs, producers: &Names) -> Result<(), Failure> {
    let mut printed = Printed::default();
    // New entries are requested without the filter: with a filter that rarely matches, the bus would search the whole past each time.
    // Entries from before the first request count as known.
    let first = api.call(unfiltered(api)?.limit(100).all())?;
    let mut window = Window {
        floor: (first.entries.last().map(|entry| entry.time)).filter(|_| first.next.is_some()),
        newest: first.entries.first().map(|entry| entry.time),
        complete_until: None,
    };
    printed.new_of(first.entries);
    let mut page = api.list(choice.pager(api)?, &args.paging.or(BEFORE))?.entries;
    if page.is_empty() {
        choice.check_known(api)?;
    }
    if !args.common.json && !output::read_on(&output::columns(&HEAD.map(Cell::new), &WIDTHS))? {
        return Ok(());
    }
    printed.new_of(page.clone());
    page.reverse();
    loop {
        for entry in page.iter().filter(|entry| choice.chooses(entry)) {
            let line = if args.common.json {
                output::line(entry.json())
            } else {
                output::columns(&cells(entry, producers), &WIDTHS)
            };
            if !output::read_on(&line)? {
                return Ok(());
            }
        }
        api.pause(PACE);
        page = newer(api, &mut printed, &mut window)?;
    }
}

/// The times of the entries that were read so far.
struct Window {
    /// Entries up to this time are not printed: they are from before the first request, or from a gap.
    floor: Option<Millis>,
    newest: Option<Millis>,
    /// The newest time before the last request. Every entry up to it was in the list by that request.
    complete_until: Option<Millis>,
}

/// New entries, oldest first: reads pages from the newest on, until it is well among the known ones.
fn newer(api: &Api, printed: &mut Printed, window: &mut Window) -> Result<Vec<Document<Activity>>, Failure> {
    let mut pager = unfiltered(api)?;
    let (mut entries, mut has_caught_up) = (Vec::new(), false);
    let settled = (window.newest.map(|at| at.minus(STORED_WITHIN)))
        .max(window.complete_until)
        .max(window.floor);
    for _ in 0..MOST_PAGES {
        let page = api.call(pager.clone().limit(100).all())?;
        has_caught_up |= page.next.is_none() || page.entries.iter().any(|entry| printed.knows(entry.json()));
        let is_settled = page
            .entries
            .last()
            .is_some_and(|entry| Some(entry.time) <= settled);
        entries.extend(page.entries);
        match page.next {
            Some(next) if !(has_caught_up && is_settled) => pager = pager.resume(&next),
            _ => break,
        }
    }
    let oldest_at = entries.last().map(|entry| entry.time);
    let read = entries.len();
    entries.retain(|entry| Some(entry.time) > window.floor);
    if let Some(oldest_at) = oldest_at.filter(|_| !has_caught_up) {
        output::note(&format!(
            "warning: over {read} entries have come since the last request, so some before {} may be missing; list them without --follow",
            oldest_at.to_rfc3339()
        ));
        // The next request must not print the missed entries out of order.
        window.floor = Some(oldest_at);
    }
    window.complete_until = window.newest;
    window.newest = window.newest.max(entries.first().map(|entry| entry.time));
    Ok(printed.new_of(entries))
}

/// Entries that were printed.
#[derive(Default)]
struct Printed {
    all: HashSet<String>,
    order: VecDeque<String>,
}

impl Printed {
    fn knows(&self, entry: &str) -> bool {
        self.all.contains(entry)
    }

    /// The entries that were not printed yet, oldest first. They count as printed from now on.
    fn new_of<T>(&mut self, mut newest_first: Vec<Document<T>>) -> Vec<Document<T>> {
        newest_first.retain(|entry| !self.knows(entry.json()));
        let mut new = newest_first;
        new.reverse();
        for entry in &new {
            self.all.insert(entry.json().to_owned());
            self.order.push_back(entry.json().to_owned());
        }
        while self.order.len() > REMEMBERED {
            if let Some(old) = self.order.pop_front() {
                self.all.remove(&old);
            }
        }
        new
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_choice_is_the_same_here_as_on_the_bus() {
        let args = |rule: Option<&str>, producer: Option<&str>| Choice {
            rule: rule.map(str::to_owned),
            producer: producer.map(str::to_owned),
        };
        let entry = serde_json::json!({"time": "2026-09-11T10:00:00.000Z", "status": 400, "producer_id": "p1",
            "rule": "a.b", "rules": ["a.b", "c.d"]});
        let entry = serde_json::from_value(entry).unwrap();
        assert!(args(None, None).chooses(&entry));
        assert!(args(Some("c.d"), Some("p1")).chooses(&entry));
        assert!(!args(Some("e.f"), None).chooses(&entry));
        assert!(!args(Some("a.b"), Some("p2")).chooses(&entry));
    }

    #[test]
    fn each_entry_is_told_once_and_in_order() {
        let mut printed = Printed::default();
        let mut new_of = |page: &str| -> Vec<u32> {
            let new = printed.new_of(serde_json::from_str(page).unwrap());
            new.into_iter().map(Document::into_inner).collect()
        };
        assert_eq!(new_of("[2,1]"), [1, 2]);
        assert_eq!(new_of("[4,3,2,1]"), [3, 4]);
        assert!(new_of("[4,3]").is_empty());
        assert!(printed.knows("4") && !printed.knows("5"));
    }
}
