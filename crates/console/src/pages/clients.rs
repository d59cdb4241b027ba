//! What consumers, producers and operators share: the list, the settings, the deletion.

use askama::Template;
use storybus_core::domain::connection::{Connection, Role};
use storybus_core::domain::refusal::Refusal;
use storybus_protocol::id::ConnectionKind::{self, Consumer, Operator, Producer};
use storybus_protocol::rights::{ManageBus, ManageWorkspace, ViewQueue, ViewWorkspace};

use super::settings::{facts as settings, warnings};
use crate::form::Form;
use crate::link::Link;
use crate::reply::{Answer, page, redirect};
use crate::text;
use crate::visit::{PAGE, Visit};

/// The kind of client, and its noun. It follows from the page, whose rights were checked, and not
/// from the id.
pub(super) fn kind(v: &Visit) -> (ConnectionKind, &'static str) {
    let others = [(Operator, "operator"), (Producer, "producer")];
    others
        .into_iter()
        .find(|(_, noun)| v.page.starts_with(noun))
        .unwrap_or((Consumer, "consumer"))
}

/// Another page for this kind of client: its noun with an ending.
pub(super) fn link(v: &Visit, ending: &str) -> Link {
    v.to(&format!("{}{ending}", kind(v).1))
}

pub(super) async fn get(v: &Visit) -> Result<Connection, Refusal> {
    match kind(v).0 {
        Consumer => v.queue(ViewQueue).await.map(|found| found.consumer()),
        Producer => v
            .principal
            .producer(v.tenant(), v.id(), ViewWorkspace)
            .await
            .map(|found| found.producer()),
        Operator => v.principal.operator(v.id()).await.map(|found| found.operator()),
    }
}

fn state(client: &Connection) -> (&'static str, &'static str) {
    match &client.role {
        _ if client.disabled => ("Disabled", "bad"),
        Role::Consumer(consumer) if consumer.paused => ("Paused", "warn"),
        _ => ("Enabled", "good"),
    }
}

#[derive(Template)]
#[template(path = "clients.html")]
struct List<'a> {
    v: &'a Visit,
    clients: Vec<Connection>,
    next: Option<String>,
}

pub(crate) async fn list(v: &Visit) -> Answer {
    let (title, mut found) = match kind(v).0 {
        Consumer => (
            "Consumers",
            v.workspace(ViewWorkspace)
                .await?
                .consumer_list(v.cursor(), 2 * PAGE)
                .await?,
        ),
        Producer => (
            "Producers",
            v.workspace(ViewWorkspace)
                .await?
                .producer_list(v.cursor(), 2 * PAGE)
                .await?,
        ),
        Operator => (
            "Operators",
            v.principal
                .whole_bus(ManageBus)?
                .operator_list(v.cursor(), 2 * PAGE)
                .await?,
        ),
    };
    found
        .entries
        .sort_by_cached_key(|client| client.name.to_lowercase());
    page(
        title,
        &List {
            v,
            clients: found.entries,
            next: found.next,
        },
    )
}

/// The settings and secrets of a client.
#[derive(Template)]
#[template(path = "client.html")]
pub(super) struct Details<'a> {
    pub(super) v: &'a Visit,
    pub(super) client: &'a Connection,
}

pub(crate) async fn show(v: &Visit) -> Answer {
    let client = &get(v).await?;
    page(&client.name, &Details { v, client })
}

/// What goes with a client.
async fn consequences(v: &Visit, kind: ConnectionKind) -> Result<String, Refusal> {
    Ok(match kind {
        // A consumer whose queue cannot be read must be deletable too.
        Consumer => match v.queue(ViewQueue).await?.counts().await {
            Ok(queue) => format!(
                "Its queue is deleted with it, with {} and {}{}. It gets no kill of the stories that it shows.",
                text::count(queue.visible + queue.in_flight, "message"),
                if queue.has_more_dead_letters {
                    "at least "
                } else {
                    ""
                },
                text::count(queue.dead_lettered, "dead letter")
            ),
            Err(_) => "Its queue, its waiting messages and its dead letters are deleted with it.".to_owned(),
        },
        Producer => {
            let owners = match v
                .workspace(ViewWorkspace)
                .await?
                .stored()
                .clone()
                .enforce_story_owner
            {
                true => {
                    " This workspace enforces owners, so hand over its stories: until then the bus refuses another producer's snapshots of them, even a kill."
                }
                false => "",
            };
            format!("It cannot publish any more, and its system ids become free. Its messages stay.{owners}")
        }
        Operator => "Its sessions and tokens end at once. Its entries in the audit stay.".to_owned(),
    })
}

pub(crate) async fn delete(v: &Visit) -> Answer {
    let ((kind, noun), name) = (kind(v), get(v).await?.name);
    let form = Form::new(
        v,
        format!("Delete the {noun} {name}?"),
        format!("Delete {name}"),
        v.about(noun),
    )
    .dangerous()
    .says(consequences(v, kind).await?);
    let write = async {
        match kind {
            Consumer => v.queue(ManageWorkspace).await?.consumer_delete().await?,
            Producer => {
                v.principal
                    .producer(v.tenant(), v.id(), ManageWorkspace)
                    .await?
                    .producer_delete()
                    .await?
            }
            Operator => v.principal.operator(v.id()).await?.operator_delete().await?,
        }
        redirect(link(v, "s").with("done", "deleted"))
    };
    form.says("This cannot be undone. To block it for a while, disable it instead.")
        .handle(v, write)
        .await
}
