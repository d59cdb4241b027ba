//! `storybus apply` and `storybus export`.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, anyhow};
use clap::Args;
use futures::FutureExt as _;
use serde::Deserialize;
use serde_json::{Value, json};
use storybus_definitions::shown_text;
use storybus_definitions::{
    self as definitions, Action, Applied, Change, Definitions, Done, FIXED_ROUTE, Failed, Format, Kind,
    Noted, RECORD_ROUTE,
};
use storybus_protocol::rule;
use storybus_verify::ScratchWorkspace;

use super::api::{Api, unless};
use super::flags::{Common, Paging};
use super::push;
use super::registry::{CHECK, NOT_FIXED};
use crate::exit::{self, Failure};
use crate::output::json::{Document, plain};
use crate::output::refusals::{self, Refused};
use crate::{output, private_file};

/// How long the bus may take to apply a whole file.
const LONG_WORK: Duration = Duration::from_secs(600);
/// The bytes of applied entries in one request. One entry more fits into the bus's limit.
const DONE_BYTES: usize = 200_000;

pub(super) const APPLY_HELP: &str = "It creates what is missing and updates what differs. It never deletes, and a second run changes nothing. A setting that
the file leaves out gets its default, except paused, disabled, role and tenants. New secrets are shown once.

A file:
  [[workspaces]]
  name = \"Harbour News\"
  [[workspaces.producers]]
  name = \"planning\"
  system_ids = [\"ncs-1\"]
  message_types = [\"story.*\"]
  [[workspaces.consumers]]
  name = \"rundown\"

Examples:
  storybus apply bus.toml --dry-run
  storybus apply bus.toml --credentials-dir clients";

pub(super) const EXPORT_HELP: &str =
    "It prints TOML, or JSON with --json, and never a secret. With --workspace it prints only that workspace.

Example:
  storybus export > bus.toml";

#[derive(Debug, Args)]
pub struct ApplyArgs {
    /// Definitions in TOML or JSON; - reads standard input
    file: PathBuf,
    /// Show the changes without making them
    #[arg(long, short = 'n')]
    dry_run: bool,
    /// Match entries by name, and let the bus generate IDs: for the export of another bus
    #[arg(long)]
    ignore_ids: bool,
    /// Write each generated secret to DIR/CLIENT_ID.json (mode 600) instead of printing it. --credentials-file reads such a file
    #[arg(long, value_name = "DIR")]
    credentials_dir: Option<PathBuf>,
    #[command(flatten)]
    pub(super) common: Common,
}

#[derive(Debug, Args)]
pub struct ExportArgs {
    /// Include the IDs, so that a changed name renames a client instead of creating another
    #[arg(long)]
    ids: bool,
    #[command(flatten)]
    pub(super) common: Common,
}

pub(super) fn export(args: &ExportArgs) -> Result<(), Failure> {
    let mut api = Api::new(&args.common)?;
    let mut all = finished(definitions::inventory(&mut api))??;
    if api.narrowed {
        let id = api.workspace_id()?;
        all.retain(|one| one.tenant.as_ref().unwrap_or(&one.id) == id);
    } else {
        let scratch = Vec::from_iter(all.iter().filter(|one| is_scratch(one)).map(|one| one.id.clone()));
        all.retain(|one| !scratch.contains(one.tenant.as_ref().unwrap_or(&one.id)));
    }
    let format = if args.common.json {
        Format::Json
    } else {
        Format::Toml
    };
    let export = definitions::export(&all, format, args.ids)?;
    warn(&export.warnings);
    output::text(&export.text)
}

/// Whether it is the workspace of a running `verify` or `deploy-check`.
fn is_scratch(one: &definitions::Existing) -> bool {
    let name = one.settings.get("name").and_then(|name| name.as_str());
    one.kind == definitions::Kind::Workspace && name.is_some_and(ScratchWorkspace::is_scratch_name)
}

fn warn(warnings: &[String]) {
    for warning in warnings {
        output::note(&format!("warning: {}", plain(warning)));
    }
}

pub(super) fn apply(args: &ApplyArgs) -> Result<(), Failure> {
    if args.common.has_workspace_flag() {
        return Err(Failure::unusable(
            "apply takes no --workspace: it applies every workspace of the file",
        ));
    }
    let mut definitions = Definitions::read(&args.file);
    if args.ignore_ids {
        definitions = definitions.and_then(Definitions::without_ids);
    }
    let definitions = definitions.map_err(|faults| unusable(&args.file, faults))?;
    warn(&definitions.warnings());
    let mut api = Api::new(&args.common)?;
    let folder = args.credentials_dir.as_deref().filter(|_| !args.dry_run);
    if let Some(folder) = folder {
        private_file::create_folder(folder)
            .and_then(|()| private_file::check(&folder.join("client.json")))
            .map_err(|error| Failure::unusable(format!("cannot write to {}: {error}", folder.display())))?;
    }
    let mut report = Report {
        args,
        folder,
        base_url: args.common.bus.url()?,
        changes: Vec::new(),
    };
    let applied = run(&mut api, &definitions, &mut report);
    if !args.dry_run {
        note_endpoints(&api, &args.common, &report.changes);
    }
    match applied {
        Ok(()) => report.end(),
        Err(failure) => Err(report.failed(failure)),
    }
}

/// Says what `consumers create` says of a new endpoint. A file has no signing secret, so a consumer that
/// moves to another bus gets a new one.
fn note_endpoints(api: &Api, common: &Common, changes: &[Change]) {
    let mut workspaces = BTreeMap::new();
    for change in changes.iter().filter(|change| change.kind == Kind::Consumer) {
        let is_new = change.action == Action::Create;
        let gets_endpoint = is_new
            || change
                .settings
                .get("push_url")
                .is_some_and(|url| url.from.is_null());
        let gets_concurrency = is_new || change.settings.contains_key("push_concurrency");
        let (Some(workspace), Some(id), true) =
            (&change.tenant, &change.id, gets_endpoint || gets_concurrency)
        else {
            continue;
        };
        // The changes are made, so a failure to read only costs the note.
        let consumers = workspaces.entry(workspace).or_insert_with(|| {
            let all = api.list(api.operator.consumers(workspace), &Paging::ALL);
            all.map(|list| list.entries).unwrap_or_default()
        });
        let found = consumers.iter().find(|it| it.client_id.as_str() == id);
        let Some(consumer) = found.filter(|it| it.push_url.is_some()) else {
            continue;
        };
        if gets_endpoint {
            output::note(&format!("{} has a new signing secret", change.describe()));
            push::point_to_secret(id, &common.carried(Some(workspace)));
        }
        if gets_concurrency && consumer.push_concurrency.is_some() {
            push::note_concurrency_limit(api, workspace, id);
        }
    }
}

fn run(api: &mut Api, definitions: &Definitions, report: &mut Report<'_>) -> Result<(), Failure> {
    let args = report.args;
    let failure = |failed: Failed<Failure>| match failed {
        Failed::Conflicts(faults) => unusable(&args.file, faults),
        Failed::Read(failure) => failure,
        Failed::Write(subject, Failure { code, error }) => Failure::new(
            code,
            error.context(format!("stopped at {subject}; earlier changes stay")),
        ),
    };
    if definitions.has_secrets() {
        return run_on_bus(api, definitions, report);
    }
    let plan = finished(definitions::plan(definitions, api))?.map_err(failure)?;
    if plan
        .changes()
        .iter()
        .any(|change| change.action == Action::Create && change.id.is_some())
    {
        return run_on_bus(api, definitions, report);
    }
    warn(plan.warnings());
    if args.dry_run {
        return plan.changes().iter().try_for_each(|change| report.add(change));
    }
    let mut made = Vec::new();
    let applied = finished(plan.apply(api, |change, _| {
        made.push(change.clone());
        report.add(change)
    }))?;
    let done = Done::of(definitions, &Applied::of(definitions), &made, applied.is_ok());
    tell_bus(api, done);
    applied.map_err(failure)
}

/// Tells a bus that starts with definitions what was applied. On AWS there is no such start, and no such route.
fn tell_bus(api: &Api, done: Vec<Done>) {
    let mut rest = done.into_iter().peekable();
    while rest.peek().is_some() {
        let (mut part, mut bytes) = (Vec::new(), 0);
        while let Some(done) = rest.next_if(|_| bytes < DONE_BYTES) {
            bytes += json!(done).to_string().len() + 1;
            part.push(done);
        }
        let request = api.operator.post::<Noted>(RECORD_ROUTE, &part);
        let noted = api.optional(request, &[rule::ROUTE_NOT_FOUND]);
        let noted = noted
            .map(Option::unwrap_or_default)
            .unwrap_or_else(|failure| Noted {
                error: Some(failure.to_string()),
                ..Noted::default()
            });
        print_noted(&noted);
        if !noted.has_record {
            return;
        }
    }
}

fn print_noted(noted: &Noted) {
    for id in &noted.enabled {
        output::note(&format!("enabled {}, whose entry is back in the file", plain(id)));
    }
    if let Some(error) = &noted.error {
        warn(&[format!(
            "the bus has not noted what was applied ({error}). If it starts with --definitions, apply the file again, or restart it now"
        )]);
    }
}

/// Only the bus itself can set a fixed id or secret.
fn run_on_bus(api: &Api, definitions: &Definitions, report: &mut Report<'_>) -> Result<(), Failure> {
    #[derive(Deserialize)]
    struct Answer {
        changes: Vec<Change>,
        #[serde(default)]
        warnings: Vec<String>,
        error: Option<String>,
        #[serde(default)]
        conflict: bool,
        #[serde(default)]
        noted: Noted,
    }
    let route = format!(
        "{FIXED_ROUTE}{}",
        if report.args.dry_run { "?dry_run" } else { "" }
    );
    let operator = api.operator.clone().timeout(LONG_WORK);
    let request = unless(
        operator.post::<Answer>(&route, definitions),
        &[rule::ROUTE_NOT_FOUND],
    );
    let Some(answer) = api.call_once(request, CHECK)? else {
        return Err(unusable(&report.args.file, NOT_FIXED));
    };
    warn(&answer.warnings);
    answer.changes.iter().try_for_each(|change| report.add(change))?;
    print_noted(&answer.noted);
    let printable = |text: String| text.lines().map(plain).collect::<Vec<_>>().join("\n");
    match answer.error.map(printable) {
        None => Ok(()),
        Some(faults) if answer.conflict => Err(unusable(&report.args.file, faults)),
        Some(error) => Err(Failure::new(exit::REFUSED, anyhow!("stopped at {error}"))),
    }
}

fn unusable(file: &Path, why: impl std::fmt::Display) -> Failure {
    Failure::unusable(format!("cannot apply {}: {why}", file.display()))
}

/// The calls of [`Api`] block, so work that awaits only them ends at its first poll.
fn finished<T>(work: impl Future<Output = T>) -> Result<T, Failure> {
    Ok(work
        .now_or_never()
        .context("a request to the bus did not finish")?)
}

/// A value for people. A pipeline's log must not get the key in a push URL.
fn shown(setting: &str, value: &Value) -> String {
    match (setting, value) {
        ("push_url", Value::String(url)) => Value::from(shown_text(setting, url)).to_string(),
        ("push_trust", Value::String(pem)) => shown_text(setting, pem),
        ("tenants", Value::Array(ids)) if ids.is_empty() => "[] (all)".to_owned(),
        _ => value.to_string(),
    }
}

/// Prints each change as it is made.
struct Report<'a> {
    args: &'a ApplyArgs,
    folder: Option<&'a Path>,
    base_url: String,
    changes: Vec<Change>,
}

impl Report<'_> {
    fn add(&mut self, change: &Change) -> Result<(), Failure> {
        let mut change = change.clone();
        let mut details: Vec<String> = (change.settings.iter())
            .map(|(name, difference)| {
                format!(
                    "{name}: {} -> {}",
                    shown(name, &difference.from),
                    shown(name, &difference.to)
                )
            })
            .collect();
        if let Some(folder) = self.folder.filter(|_| change.client_secret.is_some()) {
            let file = definitions::write_client_file(folder, &self.base_url, &change, None).context(
                "it was created, but its secret is lost; create another with storybus secrets create",
            )?;
            details.extend(file.map(|file| format!("credentials: {}", file.display())));
            change.client_secret = None;
        }
        details.extend(
            change
                .client_secret
                .iter()
                .map(|secret| format!("secret: {}", secret.0)),
        );
        details.extend(
            change
                .replaces_secret
                .then(|| "secret: that of the file".to_owned()),
        );
        let verb = match (change.action, self.args.dry_run) {
            (Action::Create, true) => Some("would create"),
            (Action::Create, false) => Some("created"),
            (Action::Update, true) => Some("would update"),
            (Action::Update, false) => Some("updated"),
            (Action::Unlisted, _) => Some("not in the file, kept:"),
            (Action::Unchanged, _) => None,
        };
        if let Some(verb) = verb.filter(|_| !self.args.common.json) {
            let id = change
                .id
                .as_ref()
                .map(|id| format!(" ({})", plain(id)))
                .unwrap_or_default();
            let details: String = details
                .iter()
                .map(|detail| format!("  {}\n", plain(detail)))
                .collect();
            output::text(&format!("{verb} {}{id}\n{details}", change.describe()))?;
        }
        if let Some(url) = change.settings.get_mut("push_url") {
            for value in [&mut url.from, &mut url.to] {
                *value = value.as_str().map(|url| shown_text("push_url", url)).into();
            }
        }
        self.changes.push(change);
        Ok(())
    }

    fn end(&self) -> Result<(), Failure> {
        let count = |action| {
            self.changes
                .iter()
                .filter(|change| change.action == action)
                .count()
        };
        let [created, updated, unchanged] = [Action::Create, Action::Update, Action::Unchanged].map(count);
        let dry_run = self.args.dry_run;
        if self.args.common.json {
            return output::value(
                &json!({"dry_run": dry_run, "changed": created + updated, "changes": self.changes}),
            );
        }
        output::text(&match dry_run {
            true => format!("dry run: {created} to create, {updated} to update, {unchanged} unchanged\n"),
            false => format!("{created} created, {updated} updated, {unchanged} unchanged\n"),
        })?;
        if self.changes.iter().any(|change| change.client_secret.is_some()) {
            output::note("These secrets are shown only once; the bus stores only their hashes.");
        }
        Ok(())
    }

    /// Adds the changes so far to the failure's document: they have the only copy of new secrets.
    fn failed(&self, failure: Failure) -> Failure {
        let Ok(Value::Object(mut document)) = refusals::document(&failure).value() else {
            return failure;
        };
        document.insert("changes".to_owned(), json!(self.changes));
        let (text, document) = (failure.to_string(), Document(Value::from(document).to_string()));
        Failure::new(failure.code, Refused { text, document })
    }
}
