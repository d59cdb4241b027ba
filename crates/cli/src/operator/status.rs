//! `storybus status`: all consumers at a glance, and whatever else needs attention.

use std::collections::{BTreeMap, HashMap};

use clap::Args;
use serde::Deserialize;
use serde_json::{Value, json};
use storybus_client::{Document, Named as _};
use storybus_protocol::admin::Tenant;
use storybus_protocol::finding::{Finding, FindingCause, Subject};
use storybus_protocol::health::{Health, Problem, ProducerHealth};
use storybus_protocol::id::WorkspaceId;
use storybus_protocol::time::Millis;

use super::api::Api;
use super::findings::{Commands, hints};
use super::flags::Common;
use super::names::Names;
use super::queue;
use super::resources::state;
use super::restores::OpenRestores;
use crate::exit::Failure;
use crate::output::{self, Cell, Table};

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
hints}], \"hints\": [], \"restores\": [], \"last_backup_at\", \"findings\": []}. The findings are those of the API.
A consumer's code is takedown_missing, disabled, paused, no_secret, not_reading,
not_acknowledging, push_gone, push_stalled, dead_letters, dead_letters_expired, holds_archive or unknown. A producer's is refused or
silent, a story's is kill_refused or interrupted_and_refused, and that of the bus certificate_expiring, backup_overdue or restore_open.
A consumer, a producer and a workspace can also have notices_fail.

Example:
  storybus status -w \"Harbour News\"";

#[derive(Debug, Args)]
pub struct StatusArgs {
    /// Only consumers that need attention
    #[arg(long)]
    hints: bool,
    #[command(flatten)]
    pub(super) common: Common,
}

/// A page of findings, each part with the text that the bus wrote.
#[derive(Deserialize)]
struct Page {
    findings: Vec<Document<Finding>>,
    tenants: Vec<Examined>,
}

#[derive(Deserialize)]
struct Examined {
    tenant: WorkspaceId,
    consumers: Vec<Document<Health>>,
    producers: Vec<Document<ProducerHealth>>,
}

fn read_pages(api: &Api, only: Option<&str>) -> Result<Page, Failure> {
    let mut all = Page {
        findings: Vec::new(),
        tenants: Vec::new(),
    };
    let mut after = None;
    loop {
        let answer = api.call_newer(api.operator.findings(only, after.as_deref()))?;
        let page: Page = serde_json::from_str(answer.json()).map_err(anyhow::Error::new)?;
        all.findings.extend(page.findings);
        all.tenants.extend(page.tenants);
        after = answer.into_inner().next;
        if after.is_none() {
            return Ok(all);
        }
    }
}

fn as_value<T>(document: &Document<T>) -> Value {
    serde_json::from_str(document.json()).unwrap_or_default()
}

/// Subjects of one kind, for people and for programs.
struct Section {
    table: Table,
    documents: Vec<Value>,
}

impl Section {
    fn new(head: &[&'static str]) -> Self {
        Self {
            table: Table::new(head),
            documents: Vec::new(),
        }
    }

    /// `cells` are those between the workspace and the hint.
    fn add(
        &mut self,
        workspace: &Tenant,
        commands: Commands<'_>,
        findings: &[&Finding],
        cells: Vec<Cell>,
        mut document: Value,
    ) {
        let row = [Cell::value(&workspace.name)]
            .into_iter()
            .chain(cells)
            .chain([commands.cell(findings)]);
        self.table.row(row.collect());
        document["tenant"] = json!(workspace.tenant);
        document["tenant_name"] = json!(workspace.name);
        document["hints"] = commands.hint_documents(findings).into();
        self.documents.push(document);
    }

    fn print_if_any(&self) -> Result<(), Failure> {
        if self.documents.is_empty() {
            return Ok(());
        }
        output::text("\n")?;
        self.table.print("")
    }
}

struct Report<'a> {
    findings: BTreeMap<&'a Subject, Vec<&'a Finding>>,
    consumers: Section,
    producers: Section,
    stories: Section,
}

impl<'a> Report<'a> {
    fn new(all: &'a [Document<Finding>]) -> Self {
        let mut findings = BTreeMap::<_, Vec<_>>::new();
        for finding in all {
            findings.entry(&finding.subject).or_default().push(&**finding);
        }
        Self {
            findings,
            consumers: Section::new(&[
                "WORKSPACE",
                "CONSUMER",
                "NAME",
                "STATE",
                "WAITING",
                "IN FLIGHT",
                "DEAD",
                "OLDEST",
                "HINT",
            ]),
            producers: Section::new(&["WORKSPACE", "PRODUCER", "NAME", "LAST ACCEPTED", "HINT"]),
            stories: Section::new(&["WORKSPACE", "STORY", "REFUSED", "HINT"]),
        }
    }

    fn add_consumer(&mut self, workspace: &Tenant, carried: &str, health: &Document<Health>) {
        let [disabled, paused] = [Problem::Disabled, Problem::Paused].map(|it| health.problems.contains(&it));
        let cells = vec![
            Cell::value(&health.client_id),
            Cell::value(&health.name),
            state(disabled, paused),
            Cell::value(&health.queue.visible),
            Cell::value(&health.queue.in_flight),
            queue::dead_letters(&health.queue),
            queue::oldest_age(&health.queue),
        ];
        let mut document = as_value(health)["queue"].take();
        document["client_id"] = json!(health.client_id);
        document["name"] = json!(health.name);
        document["disabled"] = disabled.into();
        document["paused"] = paused.into();
        let commands = Commands {
            id: health.client_id.as_str(),
            carried,
            is_own: false,
        };
        self.consumers.add(
            workspace,
            commands,
            &Vec::from_iter(&health.findings),
            cells,
            document,
        );
    }

    fn add_producer(&mut self, workspace: &Tenant, carried: &str, health: &Document<ProducerHealth>) {
        let subject = Subject::Producer {
            tenant: workspace.tenant.clone(),
            client_id: health.client_id.clone(),
        };
        let Some(findings) = self.findings.get(&subject) else {
            return;
        };
        let cells = vec![
            Cell::value(&health.client_id),
            Cell::value(&health.name),
            Cell::time(health.last_accepted_at),
        ];
        let commands = Commands {
            id: subject.id(),
            carried,
            is_own: false,
        };
        self.producers
            .add(workspace, commands, findings, cells, as_value(health));
    }

    /// Adds the story of a finding, unless an earlier finding has.
    fn add_story(&mut self, workspace: &Tenant, carried: &str, finding: &Finding) {
        let (FindingCause::KillRefused { refused_snapshot }
        | FindingCause::InterruptedAndRefused { refused_snapshot }) = &finding.cause
        else {
            return;
        };
        let Some(findings) = self.findings.remove(&finding.subject) else {
            return;
        };
        let id = finding.subject.id();
        let cells = vec![Cell::value(&id), Cell::time(refused_snapshot.at)];
        let document = json!({"story_id": id, "refused_snapshot": refused_snapshot});
        self.stories.add(
            workspace,
            Commands {
                id,
                carried,
                is_own: false,
            },
            &findings,
            cells,
            document,
        );
    }
}

pub(super) fn run(args: &StatusArgs) -> Result<(), Failure> {
    let api = Api::new(&args.common)?;
    // A profile's or a credentials file's workspace does not narrow an overview; one that is asked for does.
    let only = api.narrowed.then(|| api.workspace_id()).transpose()?;
    let mut workspaces = match only {
        Some(id) => vec![api.call(api.operator.workspace(id))?],
        None => api.all::<Tenant>()?,
    };
    let found = read_pages(&api, only)?;
    let names = Names::of(&workspaces);
    let flags = |id| match workspaces.len() {
        1 => api.carried.clone(),
        _ => args.common.carried(Some(names.only(id).unwrap_or(id))),
    };
    let by_id: HashMap<_, _> = workspaces
        .iter()
        .map(|it| (&it.tenant, (it, flags(it.id()))))
        .collect();
    let mut report = Report::new(&found.findings);
    let mut seen = 0_u64;
    for examined in &found.tenants {
        // It may have been created since the workspaces were listed.
        let Some((workspace, carried)) = by_id.get(&examined.tenant) else {
            continue;
        };
        for health in &examined.consumers {
            seen += 1;
            if !args.hints || hints(&Vec::from_iter(&health.findings)).next().is_some() {
                report.add_consumer(workspace, carried, health);
            }
        }
        for health in &examined.producers {
            report.add_producer(workspace, carried, health);
        }
    }
    for finding in &found.findings {
        if let Some((workspace, carried)) = finding.subject.workspace().and_then(|id| by_id.get(id)) {
            report.add_story(workspace, carried, finding);
        }
    }
    let none = match (workspaces.is_empty(), seen) {
        (true, _) => "there is no workspace yet: storybus workspaces create NAME".to_owned(),
        (false, 0) => "there is no consumer yet: storybus consumers create NAME".to_owned(),
        (false, _) => format!(
            "no consumer needs attention: {}",
            output::count(seen, "consumer", "consumers")
        ),
    };
    let of_workspace = |workspace: &Tenant, has_cause: fn(&FindingCause) -> bool| {
        let subject = Subject::Workspace {
            tenant: workspace.tenant.clone(),
        };
        let mut own = report.findings.get(&subject).into_iter().flatten();
        own.find(|it| has_cause(&it.cause)).copied()
    };
    let failing_notices = Vec::from_iter(workspaces.iter().filter_map(|workspace| {
        let finding = of_workspace(workspace, |it| matches!(it, FindingCause::NoticesFail { .. }))?;
        Some(Finding {
            summary: format!("{}: {}", workspace.name, finding.summary),
            ..finding.clone()
        })
    }));
    let failing_notices = Vec::from_iter(&failing_notices);
    workspaces.retain(|it| of_workspace(it, |cause| *cause == FindingCause::RestoreOpen).is_some());
    let restores = OpenRestores::read(&api, &workspaces)?;
    let last_backup_at = api.call(api.operator.bus_health())?.last_backup_at;
    let of_bus = report.findings.remove(&Subject::Bus).unwrap_or_default();
    let commands = Commands {
        id: "",
        carried: &api.carried,
        is_own: false,
    };
    if args.common.json {
        let mut bus_hints = commands.hint_documents(&of_bus);
        bus_hints.extend(commands.hint_documents(&failing_notices));
        bus_hints.extend(restores.hint(&api.carried));
        return output::value(&json!({
            "consumers": report.consumers.documents,
            "producers": report.producers.documents,
            "stories": report.stories.documents,
            "hints": bus_hints,
            "restores": restores.documents(),
            "last_backup_at": last_backup_at.map(Millis::to_rfc3339),
            "findings": Vec::from_iter(found.findings.iter().map(as_value)),
        }));
    }
    report.consumers.table.print(&none)?;
    report.producers.print_if_any()?;
    report.stories.print_if_any()?;
    let mut fields = Vec::new();
    if let Some(at) = last_backup_at.filter(|_| !args.hints) {
        let age = output::span(at.until(output::times::now()).as_secs());
        fields.push(("last backup", Cell::new(format!("{age} ago"))));
    }
    if !of_bus.is_empty() {
        fields.push(("bus", commands.cell(&of_bus)));
    }
    fields.extend((failing_notices.iter()).map(|it| ("workspace", commands.cell(&[*it]))));
    if !fields.is_empty() {
        output::text("\n")?;
        output::fields(&fields)?;
    }
    if !restores.is_empty() {
        output::text("\n")?;
    }
    restores.print(&api.carried)
}
