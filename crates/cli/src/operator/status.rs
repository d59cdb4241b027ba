//! `storybus status`: all consumers at a glance, and whatever else needs attention.

use clap::Args;
use serde_json::{Map, Value, json};
use storybus_client::{Document, Named as _};
use storybus_core::ops::history::StoryTrouble;
use storybus_protocol::admin::{Consumer, Queue, RefusedSnapshot, Tenant};
use storybus_protocol::health::{BusHealth, ProducerHealth};
use storybus_protocol::rule;
use storybus_protocol::time::Millis;

use super::api::Api;
use super::flags::{Common, Paging};
use super::hints::{Hint, hints};
use super::names::Names;
use super::queue;
use super::queue_access::QueueAccess;
use super::resources::state;
use super::restores::OpenRestores;
use super::stories::show_command;
use crate::exit::Failure;
use crate::output::{self, Cell, Table, Tone, quoted};

pub(super) const HELP: &str = "When a consumer is stalled:
  storybus status                                          find it, and the reason
  storybus dead-letters list CONSUMER                      list the messages that it could not process
  storybus dead-letters show CONSUMER MESSAGE              show a message
  storybus message show MESSAGE                            trace it to all consumers
  storybus message dead-letter CONSUMER MESSAGE            if only this message fails: give it up, so that its story goes on
  storybus redrive CONSUMER --all --wait                   move them back to the queue, once the consumer is fixed
  storybus replay CONSUMER --last 1h --wait                deliver messages from the archive again

Below the consumers it names each producer that is silent, or was refused since its last accepted message, each live story whose
kill was refused, each story with an interrupted publish and a refused snapshot, a TLS certificate that expires soon, the age of
the last backup, and what is left to do after a restore.

--json prints {\"consumers\": [{tenant, tenant_name, client_id, name, disabled, paused, visible, in_flight, dead_lettered,
oldest_age_seconds?, hints: [{code, why, command?}]}], \"producers\": [{tenant, tenant_name, client_id, name, last_accepted_at?,
silent, refusals?: {count, first_at, last_at, rule}, hints}], \"stories\": [{tenant, tenant_name, story_id, refused_snapshot,
hints}], \"hints\": [], \"restores\": [], \"last_backup_at\"}. A consumer's code is disabled, paused, no_secret, not_reading,
not_acknowledging, push_gone, push_stalled, dead_letters, dead_letters_expired, holds_archive or unknown. A producer's is refused or
silent, a story's is kill_refused or interrupted_and_refused, and that of the bus certificate_expiring, backup_overdue or restore_open.

Example:
  storybus status -w \"Harbour News\"";

/// The most stories that are named for a workspace and a mark: all refused kills that a bus keeps, so that
/// one producer's newer refusals hide no other's.
const MAX_STORIES: usize = 500;

#[derive(Debug, Args)]
pub struct StatusArgs {
    /// Only consumers that need attention
    #[arg(long)]
    hints: bool,
    #[command(flatten)]
    pub(super) common: Common,
}

pub(super) fn run(args: &StatusArgs) -> Result<(), Failure> {
    let api = Api::new(&args.common)?;
    // A profile's or a credentials file's workspace does not narrow an overview; one that is asked for does.
    let workspaces = if api.narrowed {
        vec![api.call(api.operator.workspace(api.workspace_id()?))?]
    } else {
        api.all::<Tenant>()?
    };
    let mut table = Table::new(&[
        "WORKSPACE",
        "CONSUMER",
        "NAME",
        "STATE",
        "WAITING",
        "IN FLIGHT",
        "DEAD",
        "OLDEST",
        "HINT",
    ]);
    let names = Names::of(&workspaces);
    let mut documents = Vec::new();
    let mut seen = 0_u64;
    let mut producers = TroubledProducers::new();
    let mut stories = TroubledStories::new();
    for workspace in &workspaces {
        let id = workspace.id();
        let carried = if workspaces.len() > 1 {
            args.common.carried(Some(names.only(id).unwrap_or(id)))
        } else {
            api.carried.clone()
        };
        producers.add_workspace(&api, workspace, &carried)?;
        stories.add_workspace(&api, workspace, &carried)?;
        for consumer in api.list(api.operator.consumers(id), &Paging::ALL)? {
            seen += 1;
            let request = api.operator.queue(id, consumer.id());
            let Some(queue) = api.optional(request, &[rule::CONSUMER_NOT_FOUND])? else {
                // Deleted since it was listed.
                continue;
            };
            let access = QueueAccess::Operator(&api.operator, Box::new(Consumer::clone(&consumer)));
            let hints = hints(&api, &access, &queue, &carried)?;
            if args.hints && hints.is_empty() {
                continue;
            }
            documents.push(document(workspace, &consumer, &queue, &hints));
            table.row(vec![
                Cell::value(&workspace.name),
                Cell::value(&consumer.client_id),
                Cell::value(&consumer.name),
                state(consumer.disabled, consumer.paused),
                Cell::value(&queue.visible),
                Cell::value(&queue.in_flight),
                queue::dead_letters(&queue),
                queue::oldest_age(&queue),
                hint_cell(&hints),
            ]);
        }
    }
    let bus = api.call(api.operator.bus_health())?.into_inner();
    let restores = OpenRestores::read(&api, &workspaces)?;
    let mut bus_hints = Vec::from_iter(certificate_hint(&bus).into_iter().chain(backup_hint(&bus)));
    if args.common.json {
        bus_hints.extend(restores.hint(&api.carried));
        return output::value(&json!({
            "consumers": documents,
            "producers": producers.documents,
            "stories": stories.documents,
            "hints": hint_documents(&bus_hints),
            "restores": restores.documents(),
            "last_backup_at": bus.last_backup_at.map(Millis::to_rfc3339),
        }));
    }
    let none = match (workspaces.is_empty(), seen) {
        (true, _) => "there is no workspace yet: storybus workspaces create NAME".to_owned(),
        (false, 0) => "there is no consumer yet: storybus consumers create NAME".to_owned(),
        (false, _) => format!(
            "no consumer needs attention: {}",
            output::count(seen, "consumer", "consumers")
        ),
    };
    table.print(&none)?;
    if !producers.documents.is_empty() {
        output::text("\n")?;
        producers.table.print("")?;
    }
    if !stories.documents.is_empty() {
        output::text("\n")?;
        stories.table.print("")?;
    }
    let mut fields = Vec::new();
    if let Some(at) = bus.last_backup_at.filter(|_| !args.hints) {
        let age = output::span(at.until(output::times::now()).as_secs());
        fields.push(("last backup", Cell::new(format!("{age} ago"))));
    }
    if !bus_hints.is_empty() {
        fields.push(("bus", hint_cell(&bus_hints)));
    }
    if !fields.is_empty() {
        output::text("\n")?;
        output::fields(&fields)?;
    }
    if !restores.is_empty() {
        output::text("\n")?;
    }
    restores.print(&api.carried)
}

/// The producers that need attention, for people and for programs.
struct TroubledProducers {
    table: Table,
    documents: Vec<Value>,
}

impl TroubledProducers {
    fn new() -> Self {
        Self {
            table: Table::new(&["WORKSPACE", "PRODUCER", "NAME", "LAST ACCEPTED", "HINT"]),
            documents: Vec::new(),
        }
    }

    fn add_workspace(
        &mut self,
        api: &Api,
        workspace: &Document<Tenant>,
        carried: &str,
    ) -> Result<(), Failure> {
        // The workspace may just have been deleted.
        let request = api.operator.producer_health(workspace.id()).all();
        let all = api.optional(request, &[rule::TENANT_NOT_FOUND])?;
        for producer in all.into_iter().flatten() {
            let hints = Vec::from_iter(producer_hint(&producer, carried));
            if hints.is_empty() {
                continue;
            }
            self.table.row(vec![
                Cell::value(&workspace.name),
                Cell::value(&producer.client_id),
                Cell::value(&producer.name),
                Cell::time(producer.last_accepted_at),
                hint_cell(&hints),
            ]);
            let mut document: Map<_, _> = serde_json::from_str(producer.json()).unwrap_or_default();
            document.insert("tenant".to_owned(), json!(workspace.tenant));
            document.insert("tenant_name".to_owned(), json!(workspace.name));
            document.insert("hints".to_owned(), hint_documents(&hints));
            self.documents.push(document.into());
        }
        Ok(())
    }
}

/// The stories that need attention, for people and for programs.
struct TroubledStories {
    table: Table,
    documents: Vec<Value>,
}

impl TroubledStories {
    fn new() -> Self {
        Self {
            table: Table::new(&["WORKSPACE", "STORY", "REFUSED", "HINT"]),
            documents: Vec::new(),
        }
    }

    fn add_workspace(
        &mut self,
        api: &Api,
        workspace: &Document<Tenant>,
        carried: &str,
    ) -> Result<(), Failure> {
        let mut troubled: Vec<(String, RefusedSnapshot, Vec<Hint>)> = Vec::new();
        for mark in [StoryTrouble::KillRefused, StoryTrouble::InterruptedAndRefused] {
            let stories = api.operator.stories(workspace.id()).mark(mark.name());
            let found = api.optional(stories.limit(MAX_STORIES).all(), &[rule::TENANT_NOT_FOUND])?;
            for story in found.into_iter().flatten() {
                let (Some(id), Some(refused)) = (&story.story_id, &story.refused_snapshot) else {
                    continue;
                };
                let hint = story_hint(mark, refused, show_command(id, carried));
                match troubled.iter_mut().find(|(known, ..)| known == id) {
                    Some((.., hints)) => hints.push(hint),
                    None => troubled.push((id.clone(), refused.clone(), vec![hint])),
                }
            }
        }
        for (id, refused, hints) in troubled {
            self.table.row(vec![
                Cell::value(&workspace.name),
                Cell::value(&id),
                Cell::time(refused.at),
                hint_cell(&hints),
            ]);
            self.documents.push(json!({
                "tenant": workspace.tenant,
                "tenant_name": workspace.name,
                "story_id": id,
                "refused_snapshot": refused,
                "hints": hint_documents(&hints),
            }));
        }
        Ok(())
    }
}

fn story_hint(mark: StoryTrouble, refused: &RefusedSnapshot, command: String) -> Hint {
    let what = refused.ending_in_words().unwrap_or("newest snapshot");
    let state = match mark {
        StoryTrouble::KillRefused => "it is still live",
        _ => "its last publish was interrupted",
    };
    Hint {
        code: mark.name(),
        why: format!("its {what} was refused by {}, and {state}", quoted(&refused.rule)),
        command: Some(command),
        purpose: "show who sent it",
        advice: None,
    }
}

fn producer_hint(health: &ProducerHealth, carried: &str) -> Option<Hint> {
    let (code, why) = match &health.refusals {
        Some(streak) => {
            let messages = output::count(streak.count, "message", "messages");
            let since = streak.first_at.to_rfc3339();
            (
                "refused",
                format!(
                    "{messages} refused since {since}, last by {}",
                    quoted(&streak.rule)
                ),
            )
        }
        None if health.silent => ("silent", "silent for twice its longest pause".to_owned()),
        None => return None,
    };
    Some(Hint {
        code,
        why,
        command: Some(format!(
            "storybus activity --producer {}{carried}",
            health.client_id
        )),
        purpose: "list its last messages",
        advice: None,
    })
}

fn certificate_hint(health: &BusHealth) -> Option<Hint> {
    let at = health
        .certificate_expires_at
        .filter(|_| health.certificate_expiring)?;
    Some(Hint {
        code: "certificate_expiring",
        why: format!(
            "its TLS certificate is valid only until {}: renew it",
            at.to_rfc3339()
        ),
        command: None,
        purpose: "Replace the files of --tls-cert and --tls-key",
        advice: None,
    })
}

fn backup_hint(health: &BusHealth) -> Option<Hint> {
    let at = health.last_backup_at.filter(|_| health.backup_overdue)?;
    Some(Hint {
        code: "backup_overdue",
        why: format!(
            "it has had no backup since {}: look at the job that runs storybus backup",
            at.to_rfc3339()
        ),
        command: None,
        purpose: "Take a backup",
        advice: None,
    })
}

fn hint_cell(hints: &[Hint]) -> Cell {
    let sentences = hints.iter().map(|h| match &h.command {
        Some(command) => format!("{}: {command}", h.why),
        None => h.why.clone(),
    });
    Cell::new(Vec::from_iter(sentences).join("; ")).toned(Tone::Warn)
}

fn hint_documents(hints: &[Hint]) -> Value {
    hints
        .iter()
        .map(|h| match &h.command {
            Some(command) => json!({ "code": h.code, "why": h.why, "command": command }),
            None => json!({ "code": h.code, "why": h.why }),
        })
        .collect()
}

fn document(workspace: &Tenant, consumer: &Consumer, queue: &Document<Queue>, hints: &[Hint]) -> Value {
    let mut document = json!({
        "tenant": consumer.tenant,
        "tenant_name": workspace.name,
        "client_id": consumer.client_id,
        "name": consumer.name,
        "disabled": consumer.disabled,
        "paused": consumer.paused,
        "hints": hint_documents(hints),
    });
    if let Some(members) = document.as_object_mut() {
        members.extend(serde_json::from_str::<Map<_, _>>(queue.json()).unwrap_or_default());
    }
    document
}
