//! Creates a consumer, a producer or an operator. With an `id`, the same form changes one.

use storybus_core::domain::connection::{Connection, Role};
use storybus_core::domain::refusal::Refusal;
use storybus_core::ops::admin::{
    ConsumerMembers, Issued, OperatorMembers, ProducerMembers, RateMembers, Warning,
};
use storybus_protocol::rights::{OperatorRole, Rights};

use super::clients;
use super::secrets::Shown;
use crate::form::{Choices, Field, Form, Input};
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

    fn form(&self, fields: Vec<Field>, aws_role: Field) -> Form {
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
        form.fields.extend(
            v.bus
                .ports()
                .connections
                .account_of_roles()
                .map(|_| aws_role.help("Optional: the ARN of an IAM role in the account of the bus.")),
        );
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

    fn name(&self) -> Option<String> {
        Some(self.v.form.text("name").trim().to_owned())
    }

    fn disabled(&self) -> Option<bool> {
        self.client
            .as_ref()
            .map(|_| self.v.form.get("disabled").is_some())
    }

    /// `None` if the form has no such field, `Some(None)` if it is empty.
    fn optional(&self, name: &str) -> Option<Option<String>> {
        self.v
            .form
            .all(name)
            .first()
            .map(|_| self.v.form.lines(name).pop())
    }

    fn number(&self, name: &str) -> Result<Option<i64>, Refusal> {
        let number = self.v.form.get(name).map(|text| text.trim().parse()).transpose();
        number.map_err(|_| Refusal::request_invalid(format!("/{name}"), "must be a whole number"))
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
    let old = if let Some(Role::Consumer(consumer)) = editor.role() {
        Some(consumer)
    } else {
        None
    };
    let filter = old.map(|old| old.filter.clone()).unwrap_or_default();
    let fields = vec![
        Field::lines("message_types", "Message types", &filter.message_types)
            .help("One on each line, such as story.context or telling.*. Empty: all."),
        Field::lines("sources", "Source systems", &filter.sources)
            .help("One system id on each line. Empty: all."),
        Field::lines("topic_prefixes", "Topic prefixes", &filter.topic_prefixes)
            .help("One on each line. Empty: all."),
        Field::number(
            "max_receives",
            "Receives before a dead letter",
            old.map(|old| old.max_receives),
        )
        .help("1 to 1,000. Empty: 5."),
        Field::number(
            "visibility_seconds",
            "Visibility timeout in seconds",
            old.map(|old| old.visibility_seconds),
        )
        .help("1 to 43,200. Empty: 60."),
        Field::text(
            "push_url",
            "Push endpoint",
            old.and_then(|old| old.push.as_ref())
                .map(|push| push.url.as_str()),
        )
        .help("An https:// URL that the bus posts each message to. Empty: the consumer pulls."),
    ];
    let form = editor.form(
        fields,
        Field::text(
            "reader_role_arn",
            "AWS role that reads the queue",
            old.and_then(|old| old.reader_role_arn.as_deref()),
        ),
    );
    let write = async {
        let members = ConsumerMembers {
            name: editor.name(),
            message_types: Some(v.form.lines("message_types")),
            topic_prefixes: Some(v.form.lines("topic_prefixes")),
            sources: Some(v.form.lines("sources")),
            max_receives: Some(editor.number("max_receives")?),
            visibility_seconds: Some(editor.number("visibility_seconds")?),
            reader_role_arn: editor.optional("reader_role_arn"),
            push_url: editor.optional("push_url"),
            disabled: editor.disabled(),
            paused: None,
        };
        if old.is_none() {
            return editor.created(
                v.bus
                    .consumer_create(&v.session.actor, v.tenant(), &members)
                    .await?
                    .written,
                members.warnings(),
            );
        }
        let changed = v
            .bus
            .consumer_update(&v.session.actor, v.tenant(), v.id(), &members)
            .await?;
        editor.saved(
            &changed.written,
            members.warnings(),
            changed.settled_by.map_or("saved", |_| "settling"),
        )
    };
    form.handle(v, write).await
}

pub(crate) async fn producer(v: &Visit) -> Answer {
    let editor = Editor::open(v).await?;
    let old = if let Some(Role::Producer(producer)) = editor.role() {
        Some(producer)
    } else {
        None
    };
    let rate = old.and_then(|old| old.rate);
    let fields = vec![
        Field::lines(
            "system_ids",
            "System ids",
            old.map_or(&[][..], |old| &old.system_ids),
        )
        .help("The systems that it publishes for, one on each line."),
        Field::lines(
            "message_types",
            "Message types",
            old.map_or(&[][..], |old| &old.message_types),
        )
        .help("One on each line, such as story.context or telling.*. Write * for all. Empty: none."),
        Field::number(
            "per_second",
            "Publishes a second",
            rate.map(|rate| rate.per_second),
        )
        .help("Empty: no limit."),
        Field::number("burst", "Largest burst", rate.map(|rate| rate.burst))
            .help("Empty: the publishes of one second."),
    ];
    let form = editor.form(
        fields,
        Field::text(
            "role_arn",
            "AWS role that publishes",
            old.and_then(|old| old.role_arn.as_deref()),
        ),
    );
    let write = async {
        let burst = editor.number("burst")?;
        let members = ProducerMembers {
            name: editor.name(),
            system_ids: Some(v.form.lines("system_ids")),
            message_types: Some(v.form.lines("message_types")),
            role_arn: editor.optional("role_arn"),
            rate: Some(editor.number("per_second")?.map(|per_second| RateMembers {
                per_second,
                burst: burst.unwrap_or(per_second),
            })),
            disabled: editor.disabled(),
        };
        match old {
            None => editor.created(
                v.bus
                    .producer_create(&v.session.actor, v.tenant(), &members)
                    .await?,
                members.warnings(),
            ),
            Some(_) => editor.saved(
                &v.bus
                    .producer_update(&v.session.actor, v.tenant(), v.id(), &members)
                    .await?,
                members.warnings(),
                "saved",
            ),
        }
    };
    form.handle(v, write).await
}

/// The choice that stands for all workspaces. No tick at all must not mean that.
const ALL: &str = "all";

fn rights_fields(v: &Visit, rights: &Rights) -> Vec<Field> {
    let meanings = [
        "sees counts and timelines",
        "also reads messages",
        "also redrives and replays",
        "also manages clients",
    ];
    let roles = OperatorRole::ALL
        .iter()
        .zip(meanings)
        .map(|(role, meaning)| (role.to_string(), format!("{role}: {meaning}")));
    let mut workspaces: Choices = vec![(ALL.to_owned(), "All workspaces, including future ones".to_owned())];
    workspaces.extend(v.workspaces.iter().map(|w| (w.id.to_string(), w.name.clone())));
    let chosen = rights
        .tenants
        .iter()
        .map(|id| id.as_str())
        .chain(rights.tenants.is_empty().then_some(ALL));
    vec![
        Field::new("role", "Role", Input::Select(roles.collect()), [rights.role]),
        Field::new("tenants", "Workspaces", Input::Checkboxes(workspaces), chosen),
    ]
}

pub(crate) async fn operator(v: &Visit) -> Answer {
    let editor = Editor::open(v).await?;
    let old = editor.client.as_ref();
    let viewer = Rights {
        role: OperatorRole::Viewer,
        tenants: Vec::new(),
    };
    let fields = rights_fields(v, old.and_then(Connection::rights).unwrap_or(&viewer));
    let form = editor.form(
        fields,
        Field::text(
            "role_arn",
            "AWS role that may log in",
            old.and_then(Connection::operator_role_arn),
        ),
    );
    let write = async {
        let (all, tenants): (Vec<_>, Vec<_>) = v.form.all("tenants").into_iter().partition(|id| id == ALL);
        if all.is_empty() == tenants.is_empty() {
            return Err(Refusal::request_invalid(
                "/tenants",
                "tick either all workspaces or some of them",
            ));
        }
        let members = OperatorMembers {
            name: editor.name(),
            disabled: editor.disabled(),
            role_arn: editor.optional("role_arn"),
            role: Some(v.form.text("role").to_owned()),
            tenants: Some(tenants),
        };
        match old {
            None => editor.created(
                v.bus.operator_create(&v.session.actor, &members).await?,
                Vec::new(),
            ),
            Some(_) => editor.saved(
                &v.bus.operator_update(&v.session.actor, v.id(), &members).await?,
                Vec::new(),
                "saved",
            ),
        }
    };
    form.handle(v, write).await
}
