//! Creates a consumer, a producer or an operator. With an `id`, the same form changes one.

use storybus_core::domain::connection::{Connection, Role};
use storybus_core::domain::refusal::Refusal;
use storybus_core::ops::admin::{Issued, Members as _, Warning};
use storybus_core::ops::rights::Principal;
use storybus_protocol::rights::{ControlQueue, ManageBus, ManageWorkspace};

use super::secrets::Shown;
use super::{clients, settings};
use crate::form::{Field, Form};
use crate::reply::{Answer, page, redirect};
use crate::visit::Visit;

/// What the three forms share.
struct Editor<'a> {
    v: &'a Visit,
    /// The client that is changed.
    client: Option<Connection>,
}

impl<'a> Editor<'a> {
    async fn open(v: &'a Visit) -> Result<Self, Refusal> {
        Ok(Self {
            v,
            client: if v.id().is_empty() {
                None
            } else {
                Some(clients::get(v).await?)
            },
        })
    }

    fn role(&self) -> Option<&Role> {
        self.client.as_ref().map(|client| &client.role)
    }

    /// The person, whose change applies only to the version that the form was compared with.
    fn writer(&self) -> Principal {
        self.v
            .principal
            .based_on(self.client.as_ref().map_or(0, |client| client.version))
    }

    fn form(&self, fields: Vec<Field>) -> Form {
        let (v, client, noun) = (self.v, self.client.as_ref(), clients::kind(self.v).1);
        let mut form = match client {
            Some(client) => Form::new(v, format!("Change {}", client.name), "Save", v.about(noun)),
            None => Form::new(
                v,
                format!("New {noun}"),
                format!("Create the {noun}"),
                clients::link(v, "s"),
            ),
        };
        form.fields.push(Field::text(
            "name",
            "Name",
            client.map(|client| client.name.as_str()),
        ));
        form.fields.extend(fields);
        form.is_change = client.is_some();
        form.fields.extend(client.map(|client| {
            Field::checkbox(
                "disabled",
                "Access",
                "Disabled: the bus refuses all its requests",
                client.disabled,
            )
        }));
        form
    }

    fn created(&self, Issued { connection, secret }: Issued, warnings: Vec<Warning>) -> Answer {
        page(
            format!("Created {}", connection.name),
            &Shown {
                v: self.v,
                client: &connection,
                secret: Some(secret),
                warnings,
            },
        )
    }

    fn saved(&self, client: &Connection, warnings: Vec<Warning>, notice: &str) -> Answer {
        if warnings.is_empty() {
            return redirect(clients::link(self.v, "").id(&client.id).with("done", notice));
        }
        page(
            format!("Saved {}", client.name),
            &Shown {
                v: self.v,
                client,
                secret: None,
                warnings,
            },
        )
    }
}

pub(crate) async fn consumer(v: &Visit) -> Answer {
    let editor = Editor::open(v).await?;
    let old = match editor.role() {
        Some(Role::Consumer(consumer)) => Some(consumer),
        _ => None,
    };
    let form = editor.form(settings::consumer::fields(v, old));
    let members = settings::consumer::members(&form.edits(v), old);
    let write = async {
        let members = members?;
        if old.is_none() {
            let created = v
                .workspace(ManageWorkspace)
                .await?
                .consumer_create(&members)
                .await?;
            return editor.created(created.written, members.warnings());
        }
        let changed = editor
            .writer()
            .queue(v.tenant(), v.id(), ControlQueue)
            .await?
            .consumer_update(&members)
            .await?;
        let notice = changed.settled_by.map_or("saved", |_| "settling");
        editor.saved(&changed.written, members.warnings(), notice)
    };
    form.handle(v, write).await
}

pub(crate) async fn producer(v: &Visit) -> Answer {
    let editor = Editor::open(v).await?;
    let old = match editor.role() {
        Some(Role::Producer(producer)) => Some(producer),
        _ => None,
    };
    let form = editor.form(settings::producer::fields(v, old));
    let members = settings::producer::members(&form.edits(v));
    let write = async {
        let members = members?;
        if old.is_none() {
            let created = v
                .workspace(ManageWorkspace)
                .await?
                .producer_create(&members)
                .await?;
            return editor.created(created, members.warnings());
        }
        let changed = editor
            .writer()
            .producer(v.tenant(), v.id(), ManageWorkspace)
            .await?
            .producer_update(&members)
            .await?;
        editor.saved(&changed, members.warnings(), "saved")
    };
    form.handle(v, write).await
}

pub(crate) async fn operator(v: &Visit) -> Answer {
    let editor = Editor::open(v).await?;
    let old = match editor.role() {
        Some(Role::Operator(operator)) => Some(operator),
        _ => None,
    };
    let form = editor.form(settings::operator::fields(v, old));
    let members = settings::operator::members(&form.edits(v));
    let write = async {
        let mut members = members?;
        if old.is_none() {
            // Without a role the bus would create an admin.
            members.role.get_or_insert_default();
            return editor.created(
                v.principal
                    .whole_bus(ManageBus)?
                    .operator_create(&members)
                    .await?,
                Vec::new(),
            );
        }
        let changed = editor
            .writer()
            .operator(v.id())
            .await?
            .operator_update(&members)
            .await?;
        editor.saved(&changed, Vec::new(), "saved")
    };
    form.handle(v, write).await
}
