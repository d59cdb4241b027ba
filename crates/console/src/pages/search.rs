//! Find: what an id or a name stands for, in all of the person's workspaces.

use askama::Template;
use futures::future::try_join_all;
use storybus_core::domain::connection::{Connection, Role, Workspace};
use storybus_core::domain::refusal::{Refusal, RefusalKind};
use storybus_core::ops::admin::MAX_PAGE;
use storybus_core::ops::search::fold;
use storybus_inspect::Inspector;
use storybus_inspect::history::{Activity, ActivityQuery};
use storybus_protocol::id::CorrelationId;
use storybus_protocol::rights::{ManageBus, TraceMessage, ViewActivity, ViewJobs, ViewWorkspace};
use storybus_protocol::rule;

use super::refusal::Reasons;
use crate::link::Link;
use crate::pasted;
use crate::reply::{Answer, page, redirect};
use crate::text;
use crate::visit::Visit;

/// How many workspaces are searched at a time.
const AT_ONCE: usize = 16;
/// The most refusals, and the most messages of a correlation id, for each workspace.
const MOST: usize = 10;

struct Hit {
    noun: &'static str,
    name: String,
    link: Link,
}

/// What one workspace has.
struct Found<'a> {
    workspace: &'a Workspace,
    hits: Vec<Hit>,
    /// Whether a correlation id has more messages than the hits.
    has_more_messages: bool,
    refusals: Vec<Activity>,
    /// Where the search of the refusals has stopped.
    next: Option<String>,
}

impl Found<'_> {
    fn add(&mut self, noun: &'static str, name: &str, page: &str, id: impl std::fmt::Display) {
        self.hits.push(Hit {
            noun,
            name: text::cut(name, 160),
            link: Link::to(page).with("w", &self.workspace.id).id(id),
        });
    }
}

#[derive(Template)]
#[template(path = "search.html")]
struct Results<'a> {
    v: &'a Visit,
    wanted: &'a str,
    found: Vec<Found<'a>>,
}

/// `None` for something that does not exist.
fn if_there<T>(result: Result<T, Refusal>) -> Result<Option<T>, Refusal> {
    match result {
        Err(refusal) if refusal.kind == RefusalKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

fn is_called(client: &Connection, wanted: &str) -> bool {
    client.id.as_str() == wanted
        || fold(&client.name) == fold(wanted)
        || client
            .secrets
            .iter()
            .any(|secret| secret.id.to_string() == wanted)
        || matches!(&client.role, Role::Producer(it) if it.system_ids.iter().any(|id| id == wanted))
}

async fn search<'a>(v: &Visit, workspace: &'a Workspace, wanted: &str) -> Result<Found<'a>, Refusal> {
    let (tenant, handle) = (
        workspace.id.as_str(),
        v.principal.within(workspace.clone(), TraceMessage)?,
    );

    let mut found = Found {
        workspace,
        hits: Vec::new(),
        has_more_messages: false,
        refusals: Vec::new(),
        next: None,
    };
    if let Some(trace) = if_there(
        Inspector::new(handle.with(TraceMessage)?)
            .message_trace(wanted.parse())
            .await,
    )? {
        let name = trace.message_type.as_deref().unwrap_or(wanted);
        found.add("Message", name, "message", trace.message_id);
    }
    if v.may_view() {
        // An erased story has a status and a page, but no timeline.
        let status = Inspector::new(handle.with(ViewWorkspace)?)
            .story_status(wanted)
            .await;
        if if_there(status)?.is_some() {
            found.add("Story", wanted, "story", wanted);
        }
        // Logs and deliveries name a job with its kind.
        let job = wanted.split_once(':').map_or(wanted, |(_, id)| id);
        if if_there(handle.with(ViewJobs)?.job_get(job.parse()).await)?.is_some() {
            found.add("Job", job, "job", job);
        }
        if tenant == wanted || fold(&workspace.name) == fold(wanted) {
            found.add("Workspace", &workspace.name, "consumers", "");
        }
        let lists = [
            (
                "Consumer",
                "consumer",
                handle.with(ViewWorkspace)?.consumer_list(None, MAX_PAGE).await?,
            ),
            (
                "Producer",
                "producer",
                handle.with(ViewWorkspace)?.producer_list(None, MAX_PAGE).await?,
            ),
        ];
        for (noun, page, clients) in lists {
            for client in clients.entries.iter().filter(|client| is_called(client, wanted)) {
                found.add(noun, &client.name, page, &client.id);
            }
        }
    }
    // A story's page has its refusals, and no refusal has the id of a client or a job.
    let may_be_refused = found.hits.iter().all(|hit| hit.noun == "Message");
    if let Ok(correlation) = wanted.parse::<CorrelationId>() {
        let correlated = Inspector::new(handle.with(ViewActivity)?)
            .messages_correlated(correlation, MOST)
            .await?;
        for story in correlated
            .story_ids
            .iter()
            .filter(|story| v.may_view() && *story != wanted)
        {
            found.add("Story", story, "story", story);
        }
        found.has_more_messages = correlated.has_more;
        // A message may have its own id as its correlation id.
        for head in correlated
            .messages
            .iter()
            .filter(|head| !head.message_id.to_string().eq_ignore_ascii_case(wanted))
        {
            let name = format!(
                "{}, {}",
                head.attributes.message_type,
                v.zone.full(&head.published_at)
            );
            found.add("Message", &name, "message", head.message_id);
        }
    }
    if may_be_refused {
        let query = ActivityQuery {
            id: Some(wanted),

            accepted: Some(false),
            limit: MOST,
            ..ActivityQuery::default()
        };
        let refused = Inspector::new(handle.with(ViewActivity)?)
            .activity_list(&query)
            .await?;
        (found.refusals, found.next) = (refused.entries, refused.next);
    }
    Ok(found)
}

async fn search_everywhere<'a>(v: &'a Visit, wanted: &str) -> Result<Vec<Found<'a>>, Refusal> {
    let mut found = Vec::new();
    for workspaces in v.workspaces.chunks(AT_ONCE) {
        let searches: Vec<_> = workspaces
            .iter()
            .map(|workspace| search(v, workspace, wanted))
            .collect();
        found.extend(try_join_all(searches).await?);
    }
    if v.is_admin_of_all()
        && let Some(first) = found.first_mut()
    {
        let operators = v
            .principal
            .whole_bus(ManageBus)?
            .operator_list(None, MAX_PAGE)
            .await?
            .entries;
        for operator in operators.iter().filter(|operator| is_called(operator, wanted)) {
            first.add("Operator", &operator.name, "operator", &operator.id);
        }
    }
    Ok(found)
}

pub(crate) async fn find(v: &Visit) -> Answer {
    let typed = v.query.text("q");
    let (bare, readings) = (&pasted::bare(typed), pasted::readings(typed));
    if v.consumer().is_some() {
        return redirect(v.to("message").id(bare));
    }
    if rule::page(bare).is_some() {
        return redirect(v.to("rule").id(bare));
    }
    let (mut wanted, mut found) = (bare, Vec::new());
    for reading in &readings {
        (wanted, found) = (reading, search_everywhere(v, reading).await?);
        if found
            .iter()
            .any(|it| !it.hits.is_empty() || !it.refusals.is_empty())
        {
            break;
        }
    }
    let hits: Vec<_> = found.iter().flat_map(|found| &found.hits).collect();
    if found.iter().all(|found| found.refusals.is_empty()) {
        match hits[..] {
            [hit] => return redirect(&hit.link),
            [] if v.may_view() && wanted.parse::<CorrelationId>().is_err() => {
                return redirect(v.to("stories").with("q", wanted));
            }
            _ => {}
        }
    }
    found.retain(|found| !found.hits.is_empty() || !found.refusals.is_empty() || found.next.is_some());
    page("Find", &Results { v, wanted, found })
}
