//! What a start creates, and how its secrets reach the one who started it, whatever happens in between.
//!
//! A secret is shown once and stored only as a hash. Were the process to end after it created an operator and before the
//! credentials file was written, no one could ever log in. So a note in the data directory is written ahead of each
//! step:
//!
//! 1. *Begun*: from now on a client may exist that this note does not name.
//! 2. The client is created; the note gets its id and its secret.
//! 3. The credentials file is written.
//! 4. The note loses the secrets.
//!
//! A start that finds secrets in the note hands them out (again: the same ones). One that finds a step begun and no id looks
//! for what was created, and gives it a new secret, since the first one was never handed out.

use std::collections::HashMap;
use std::path::PathBuf;

use anyhow::{Context, Result, bail};
use serde::{Deserialize, Serialize};
use storybus_core::Bus;
use storybus_core::domain::connection::{Connection, MAX_SECRETS, Role};
use storybus_core::domain::refusal::{Refusal, RefusalKind};
use storybus_core::ops::admin::{ConsumerMembers, Fixed, OperatorMembers, ProducerMembers, TenantMembers};
use storybus_definitions::{DEMO_CONSUMER, DEMO_PRODUCER, DEMO_WORKSPACE, Definitions, FIRST_OPERATOR, Kind};
use storybus_host::credentials::{Client, Clients};
use storybus_host::{private_file, text_file};
use storybus_protocol::rights::{ManageBus, OperatorRole, ViewAccount, ViewQueue, ViewWorkspace};
use storybus_protocol::rule;

/// The system that the demo's producer speaks for.
pub const DEMO_SYSTEM: &str = "demo-ncs";
const NEW_OPERATOR: &str = "operator made with --new-operator";
/// How many entries of a list are looked through.
const PAGE: usize = 1000;

/// The note in the data directory.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
struct Note {
    /// Whether the operator's step has begun.
    #[serde(default)]
    operator_begun: bool,
    /// Whether the demo's steps have begun.
    #[serde(default)]
    demo_begun: bool,
    /// What was created, with secrets until they are handed out.
    #[serde(flatten)]
    clients: Clients,
}

/// The first start of a data directory, or a later one that finds it done.
pub(crate) struct FirstStart {
    bus: Bus,
    path: PathBuf,
    note: Note,
    /// The ids that definitions give to what this start creates.
    ids: HashMap<Kind, String>,
}

/// A refusal as an error of the command line.
pub(crate) fn said(refusal: Refusal) -> anyhow::Error {
    let why: Vec<String> = refusal
        .violations
        .iter()
        .map(|v| format!("{}: {}", v.rule, v.message))
        .collect();
    anyhow::anyhow!("{}", why.join("; "))
}

impl FirstStart {
    /// With the note at `path`.
    pub(crate) fn open(bus: &Bus, path: PathBuf) -> Result<Self> {
        let content = private_file::read(&path).with_context(|| format!("cannot read {}", path.display()))?;
        let note = match content {
            None => Note::default(),
            Some(content) => {
                let text = text_file::decode(&content)
                    .with_context(|| format!("cannot read {}", path.display()))?
                    .text;
                serde_json::from_str(&text).map_err(|e| {
                    anyhow::anyhow!(
                        "{} is damaged (line {}, column {}): run `storybus repair DATA-DIR NEW-DIR`",
                        path.display(),
                        e.line(),
                        e.column()
                    )
                })?
            }
        };
        Ok(Self {
            bus: bus.clone(),
            path,
            note,
            ids: HashMap::new(),
        })
    }

    /// Lets a new bus take its ids from the definitions, which may be the export of another bus.
    pub(crate) fn with_ids_of(&mut self, definitions: Option<&Definitions>) -> &mut Self {
        let created = [
            (Kind::Operator, None, FIRST_OPERATOR),
            (Kind::Workspace, None, DEMO_WORKSPACE),
            (Kind::Producer, Some(DEMO_WORKSPACE), DEMO_PRODUCER),
            (Kind::Consumer, Some(DEMO_WORKSPACE), DEMO_CONSUMER),
        ];
        // After an earlier start, the definitions may have used these ids already.
        let definitions = definitions.filter(|_| self.note.clients.operator.is_none());
        let id =
            |(kind, workspace, name)| Some((kind, definitions?.id_of(kind, workspace, name)?.to_owned()));
        self.ids = created.into_iter().filter_map(id).collect();
        self
    }

    fn fixed(&self, kind: Kind) -> Fixed<'_> {
        Fixed {
            id: self.ids.get(&kind).map(String::as_str),
            secret: None,
        }
    }

    /// Writes the note.
    fn save(&self) -> Result<()> {
        let content = serde_json::to_vec_pretty(&self.note)?;
        private_file::write(&self.path, &content)
            .with_context(|| format!("cannot write {}", self.path.display()))
    }

    /// Creates what is missing. Returns the clients, with the secrets that are still to be handed out.
    pub(crate) async fn run(&mut self, demo: bool, new_operator: bool) -> Result<Clients> {
        self.operator().await.context("cannot make the first operator")?;
        if new_operator {
            self.new_operator().await.context("cannot make a new operator")?;
        }
        if demo {
            self.demo().await.context("cannot make the demo's clients")?;
        }
        self.present().await
    }

    /// The clients that are still there: operators may have deleted some since.
    async fn present(&self) -> Result<Clients> {
        let mut clients = self.note.clients.clone();
        let is_there = |found: Result<(), Refusal>| match found {
            Ok(()) => Ok(true),
            Err(refusal) if refusal.kind == RefusalKind::NotFound => Ok(false),
            Err(refusal) => Err(said(refusal)),
        };
        if let Some(operator) = &clients.operator
            && !is_there(self.bus.as_host().operator(&operator.client_id).await.map(drop))?
        {
            let others = self.bus.registry().operator_list(None, 1).await.map_err(said)?;
            clients.operator = others.entries.first().map(known);
        }
        let tenant = clients.tenant.clone().unwrap_or_default();
        if let Some(producer) = &clients.producer
            && !is_there(
                self.bus
                    .as_host()
                    .producer(&tenant, &producer.client_id, ViewWorkspace)
                    .await
                    .map(drop),
            )?
        {
            clients.producer = None;
        }
        if let Some(consumer) = &clients.consumer
            && !is_there(
                self.bus
                    .as_host()
                    .queue(&tenant, &consumer.client_id, ViewQueue)
                    .await
                    .map(drop),
            )?
        {
            clients.consumer = None;
        }
        Ok(clients)
    }

    /// The secrets have been handed out.
    pub(crate) fn done(&mut self) -> Result<()> {
        if self.note.clients.holds_secrets() {
            self.note.clients = self.note.clients.shut();
            self.save()?;
        }
        Ok(())
    }

    async fn operator(&mut self) -> Result<()> {
        if self.note.clients.operator.is_some() {
            return Ok(());
        }
        let found = self
            .bus
            .registry()
            .operator_list(None, 1)
            .await
            .map_err(said)?
            .entries
            .into_iter()
            .next();
        let client = match found {
            // Operators without a note: the directory was in use before, and its operators have their secrets.
            Some(operator) if !self.note.operator_begun => {
                self.ids.clear();
                known(&operator)
            }
            Some(operator) => self.reissue(&operator).await?,
            None => {
                self.note.operator_begun = true;
                self.save()?;
                match self
                    .bus
                    .registry()
                    .operator_bootstrap(FIRST_OPERATOR, self.fixed(Kind::Operator))
                    .await
                    .map_err(said)?
                {
                    Some(issued) => with_secret(&issued.connection, issued.secret.secret),
                    None => bail!("another operator came up meanwhile"),
                }
            }
        };
        self.note.clients.operator = Some(client);
        self.save()
    }

    /// Creates one more operator, unless this start hands one out anyway. If the process ends before the note is written, that
    /// operator's secret is lost, and another operator has to delete it.
    async fn new_operator(&mut self) -> Result<()> {
        if self
            .note
            .clients
            .operator
            .as_ref()
            .is_some_and(|o| o.client_secret.is_some())
        {
            return Ok(());
        }
        let members = OperatorMembers {
            name: Some(NEW_OPERATOR.to_owned()),
            role: Some(OperatorRole::Admin.to_string()),
            ..OperatorMembers::default()
        };
        let issued = self
            .bus
            .registry()
            .operator_create(&members)
            .await
            .map_err(said)?;
        self.note.clients.operator = Some(with_secret(&issued.connection, issued.secret.secret));
        self.save()
    }

    async fn demo(&mut self) -> Result<()> {
        let tenant = match self.note.clients.tenant.clone() {
            Some(tenant) => tenant,
            None => {
                let found = if self.note.demo_begun {
                    self.demo_workspace().await?
                } else {
                    None
                };
                if found.is_none() {
                    self.note.demo_begun = true;
                    self.save()?;
                }
                let tenant = match found {
                    Some(tenant) => tenant,
                    None => {
                        let members = TenantMembers {
                            name: Some(DEMO_WORKSPACE.to_owned()),
                            ..TenantMembers::default()
                        };
                        let made = self
                            .bus
                            .registry()
                            .tenant_create_fixed(&members, self.fixed(Kind::Workspace))
                            .await
                            .map_err(said)?;
                        made.id.as_str().to_owned()
                    }
                };
                self.note.clients.tenant = Some(tenant.clone());
                self.save()?;
                tenant
            }
        };
        if self.note.clients.producer.is_none() {
            let found = self
                .bus
                .as_host()
                .workspace(&tenant, ViewWorkspace)
                .await
                .map_err(said)?
                .producer_list(None, PAGE)
                .await
                .map_err(said)?
                .entries;
            self.note.clients.producer = Some(match found.iter().find(|p| p.name == DEMO_PRODUCER) {
                Some(producer) => self.reissue(producer).await?,
                None => self.demo_producer(&tenant).await?,
            });
            self.save()?;
        }
        if self.note.clients.consumer.is_none() {
            let found = self
                .bus
                .as_host()
                .workspace(&tenant, ViewWorkspace)
                .await
                .map_err(said)?
                .consumer_list(None, PAGE)
                .await
                .map_err(said)?
                .entries;
            self.note.clients.consumer = Some(match found.iter().find(|c| c.name == DEMO_CONSUMER) {
                Some(consumer) => self.reissue(consumer).await?,
                None => {
                    let members = ConsumerMembers {
                        name: Some(DEMO_CONSUMER.to_owned()),
                        ..ConsumerMembers::default()
                    };
                    let issued = self
                        .bus
                        .as_host()
                        .workspace(&tenant, ManageBus)
                        .await
                        .map_err(said)?
                        .consumer_create_fixed(&members, self.fixed(Kind::Consumer))
                        .await
                        .map_err(said)?;
                    with_secret(&issued.written.connection, issued.written.secret.secret)
                }
            });
            self.save()?;
        }
        Ok(())
    }

    /// The demo's workspace, when the process ended between its creation and the note of it.
    async fn demo_workspace(&self) -> Result<Option<String>> {
        let found = self
            .bus
            .as_host()
            .whole_bus(ViewAccount)
            .map_err(said)?
            .tenant_list(None, PAGE)
            .await
            .map_err(said)?
            .entries;
        Ok(found
            .into_iter()
            .find(|w| w.name == DEMO_WORKSPACE)
            .map(|w| w.id.as_str().to_owned()))
    }

    async fn demo_producer(&self, tenant: &str) -> Result<Client> {
        let members = ProducerMembers {
            name: Some(DEMO_PRODUCER.to_owned()),
            system_ids: Some(vec![DEMO_SYSTEM.to_owned()]),
            message_types: Some(vec!["*".to_owned()]),
            ..ProducerMembers::default()
        };
        match self
            .bus
            .as_host()
            .workspace(tenant, ManageBus)
            .await
            .map_err(said)?
            .producer_create_fixed(&members, self.fixed(Kind::Producer))
            .await
        {
            Ok(issued) => Ok(with_secret(&issued.connection, issued.secret.secret)),
            Err(refusal) if refusal.violations.iter().any(|v| v.rule == rule::SYSTEM_ID_TAKEN) => bail!(
                "the system_id {DEMO_SYSTEM} belongs to a producer that was there before; start without --demo, or take it from that one first"
            ),
            Err(refusal) => Err(said(refusal)),
        }
    }

    /// A new secret for a client whose first one was never handed out.
    async fn reissue(&self, connection: &Connection) -> Result<Client> {
        let (host, workspace) = (self.bus.as_host(), connection.workspace.as_ref());
        let secrets = || {
            host.secrets(
                connection.kind(),
                workspace.map_or("", |id| id.as_str()),
                connection.id.as_str(),
            )
        };
        let replaced = async {
            let mut live = connection.secrets.clone();
            if live.len() >= MAX_SECRETS {
                secrets().await?.secret_delete(Ok(live.remove(0).id)).await?;
            }
            let new = secrets().await?.secret_create().await?;
            for unseen in live {
                secrets().await?.secret_delete(Ok(unseen.id)).await?;
            }
            Ok(new)
        };
        let new = replaced.await.map_err(said)?;
        Ok(with_secret(connection, new.secret))
    }
}

fn known(connection: &Connection) -> Client {
    let system_id = match &connection.role {
        Role::Producer(producer) => producer.system_ids.first().cloned(),
        Role::Consumer(_) | Role::Operator(_) => None,
    };
    Client {
        client_id: connection.id.as_str().to_owned(),
        client_secret: None,
        system_id,
    }
}

fn with_secret(connection: &Connection, secret: String) -> Client {
    Client {
        client_secret: Some(secret),
        ..known(connection)
    }
}

#[cfg(test)]
mod tests;
