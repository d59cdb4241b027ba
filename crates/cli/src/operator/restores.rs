//! `storybus restores`: what is left to do after a restore of the bus.

use std::time::Duration;

use clap::Subcommand;
use serde_json::{Value, json};
use storybus_client::{Document, Named as _};
use storybus_protocol::admin::Tenant;
use storybus_protocol::restore::{OpenRestore, REORDERED_ADVICE, RESUME_NOTE, UNCHECKED_EVENTS};
use storybus_protocol::rule;

use super::api::Api;
use super::flags::{Common, Noun};
use crate::after_restore;
use crate::exit::Failure;
use crate::output::json::plain;
use crate::output::{self, Yes, quoted};

/// The pause before the bus is asked again to resume.
const PAUSE: Duration = Duration::from_secs(5);

#[derive(Debug, Subcommand)]
pub enum RestoresVerb {
    /// Show the producers and stories that are left, and the steps
    #[command(after_help = "Without --workspace it shows every workspace.

--json prints {\"restores\": [{tenant, tenant_name, restored_at, backed_up_at?, held?, producers: [{client_id, name, state}],
stories: [{story_id, rule}], has_more_stories, reordered_stories?: [story_id], has_unchecked_events?}]}.

Example:
  storybus restores show")]
    Show,
    /// End the hold, so that the bus serves producers and consumers again
    #[command(
        after_help = "First repeat the deletions of clients and the erasures since the backup: storybus restores show lists the steps. It resumes all
workspaces, and needs an admin of all. On AWS it waits until the filters that you have changed apply.

Example:
  storybus restores resume"
    )]
    Resume {
        #[command(flatten)]
        yes: Yes,
    },
    /// Say that nothing is left to do, so that status no longer shows the restore
    #[command(
        after_help = "Without --workspace it closes the restore in every workspace. A relay that comes later still resends its messages.

Example:
  storybus restores close"
    )]
    Close {
        #[command(flatten)]
        yes: Yes,
    },
}

/// The open restores of some workspaces.
pub(super) struct OpenRestores(Vec<RestoredWorkspace>);

struct RestoredWorkspace {
    id: String,
    name: String,
    restore: OpenRestore,
}

pub(super) fn run(noun: &Noun<RestoresVerb>) -> Result<(), Failure> {
    let api = Api::new(&noun.common)?;
    if let RestoresVerb::Resume { yes } = &noun.verb {
        return resume(&api, &noun.common, yes.yes);
    }
    let workspaces = if api.narrowed {
        vec![api.call(api.operator.workspace(api.workspace_id()?))?]
    } else {
        api.all::<Tenant>()?
    };
    let open = OpenRestores::read(&api, &workspaces)?;
    match &noun.verb {
        RestoresVerb::Close { yes } => close(&api, &open, yes.yes, noun.common.json),
        _ if noun.common.json => output::value(&json!({"restores": open.documents()})),
        _ if open.is_empty() => output::text("no restore is open\n"),
        _ => open.print(&api.carried),
    }
}

fn resume(api: &Api, common: &Common, yes: bool) -> Result<(), Failure> {
    let mut held = OpenRestores::read(api, &api.all::<Tenant>()?)?.0;
    held.retain(|workspace| workspace.restore.held);
    let workspaces = output::count(held.len() as u64, "workspace", "workspaces");
    if !held.is_empty() {
        if common.has_workspace_flag() && held.len() > 1 {
            output::note(&format!(
                "--workspace does not limit this command: it resumes all {workspaces}"
            ));
        }
        output::note(RESUME_NOTE);
        output::confirm("Resume the bus", yes)?;
    }
    let mut is_told = false;
    while api
        .optional(api.operator.resume_after_restore(), &[rule::BUS_HELD])?
        .is_none()
    {
        if !std::mem::replace(&mut is_told, true) {
            output::note(
                "waiting until the changed filters apply: a minute, or 15 minutes for a role that reads SQS itself",
            );
        }
        api.pause(PAUSE);
    }
    match held.len() {
        _ if common.json => output::value(&json!({"resumed": Vec::from_iter(held.iter().map(|it| &it.id))})),
        0 => output::text("the bus is not held\n"),
        _ => {
            output::text(&format!("resumed the bus, with {workspaces}\n"))?;
            let show = format!("storybus restores show{}", api.carried);
            output::next(&[(show, "see which producers have resent their messages")])
        }
    }
}

fn close(api: &Api, open: &OpenRestores, yes: bool, json: bool) -> Result<(), Failure> {
    // The bus refuses to close a held restore, so there is nothing to ask.
    if !open.is_empty() && !open.is_held() {
        for line in open.0.iter().flat_map(RestoredWorkspace::what_is_left) {
            output::note(&line);
        }
        output::confirm("Close the restore", yes)?;
    }
    for workspace in &open.0 {
        api.call(api.operator.close_restore(&workspace.id))?;
    }
    match open.0.len() as u64 {
        _ if json => output::value(&json!({"closed": Vec::from_iter(open.0.iter().map(|it| &it.id))})),
        0 => output::text("no restore is open\n"),
        count => output::text(&format!(
            "closed the restore in {}\n",
            output::count(count, "workspace", "workspaces")
        )),
    }
}

impl OpenRestores {
    pub(super) fn read(api: &Api, workspaces: &[Document<Tenant>]) -> Result<Self, Failure> {
        let mut open = Vec::new();
        for workspace in workspaces {
            // The workspace may just have been deleted.
            let request = api.operator.restore_status(workspace.id());
            let status = api.optional(request, &[rule::TENANT_NOT_FOUND])?;
            open.extend(
                status
                    .and_then(|status| status.open.clone())
                    .map(|restore| RestoredWorkspace {
                        id: workspace.id().to_owned(),
                        name: workspace.name.clone(),
                        restore,
                    }),
            );
        }
        Ok(Self(open))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    fn is_held(&self) -> bool {
        self.0.iter().any(|it| it.restore.held)
    }

    /// All workspaces have the same restores, unless some have closed one.
    fn oldest(&self) -> Option<&OpenRestore> {
        self.0
            .iter()
            .map(|it| &it.restore)
            .min_by_key(|it| it.backed_up_at)
    }

    pub(super) fn hint(&self, carried: &str) -> Option<Value> {
        Some(json!({
            "code": "restore_open",
            "why": self.state()?,
            "command": format!("storybus restores show{carried}"),
        }))
    }

    fn state(&self) -> Option<String> {
        let restore = self.oldest()?;
        let at = restore.restored_at.to_rfc3339();
        let what = match restore.backed_up_at {
            Some(backup) => format!("restored at {at} from the backup of {}", backup.to_rfc3339()),
            None => format!("restored, or repaired with losses, at {at}"),
        };
        let state = match self.is_held() {
            true => "and is held until an admin resumes it",
            false => "and the restore is not closed",
        };
        Some(format!("{what}, {state}"))
    }

    pub(super) fn documents(&self) -> Vec<Value> {
        let document = |workspace: &RestoredWorkspace| {
            let mut document = json!(workspace.restore);
            document["tenant"] = json!(workspace.id);
            document["tenant_name"] = json!(workspace.name);
            document
        };
        self.0.iter().map(document).collect()
    }

    /// Prints nothing if no restore is open.
    pub(super) fn print(&self, carried: &str) -> Result<(), Failure> {
        let (Some(restore), Some(state)) = (self.oldest(), self.state()) else {
            return Ok(());
        };
        let mut lines = vec![format!("The bus was {state}.")];
        // While the bus is held, no producer can report.
        let resumed = self.0.iter().filter(|it| !it.restore.held);
        let left = Vec::from_iter(resumed.flat_map(RestoredWorkspace::what_is_left));
        if left.is_empty() && !self.is_held() {
            lines.push("  Every producer has resent its messages, and no snapshot was refused. The other steps are yours.".to_owned());
        }
        lines.extend(left.iter().map(|line| format!("  {line}")));
        lines.push(after_restore::steps(
            restore.backed_up_at,
            self.is_held(),
            carried,
        ));
        output::text(&(lines.join("\n") + "\n"))
    }
}

impl RestoredWorkspace {
    fn what_is_left(&self) -> Vec<String> {
        let restore = &self.restore;
        let producers = (restore.producers.iter()).map(|it| {
            format!(
                "the producer {} ({}) {}",
                it.name,
                it.client_id,
                it.state.advice()
            )
        });
        let stories = (restore.stories.iter()).map(|it| {
            format!(
                "the newest snapshot of the story {} was refused by {}",
                quoted(&it.story_id),
                it.rule
            )
        });
        let mut lines = Vec::from_iter(producers.chain(stories));
        if restore.has_more_stories {
            lines.push("snapshots of more stories were refused: storybus activity lists them".to_owned());
        }
        lines.extend(restore.reordered_stories.iter().map(|story| {
            format!(
                "several systems have sent events of the story {}, and the resend may have swapped them: {REORDERED_ADVICE}",
                quoted(story)
            )
        }));
        lines.extend(restore.has_unchecked_events.then(|| UNCHECKED_EVENTS.to_owned()));
        lines
            .iter()
            .map(|line| plain(&format!("{}: {line}", self.name)))
            .collect()
    }
}
