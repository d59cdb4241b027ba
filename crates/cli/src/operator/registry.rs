//! Lets `apply` and `export` read and write a bus through the operator API.

use anyhow::Context as _;
use async_trait::async_trait;
use serde::de::DeserializeOwned;
use storybus_client::{ClientRef, Document, Named, Pager};
use storybus_definitions::{Created, Entry, Existing, Kind, Registry, Settings};
use storybus_protocol::admin::{ClientSecret, Issued, Limits};

use super::api::Api;
use super::flags::Paging;
use crate::exit::Failure;

pub(super) const CHECK: &str =
    "storybus apply --dry-run. A client that was created has lost its secret: storybus secrets create";
pub(super) const NOT_FIXED: &str = "it has a secret, or an id that does not exist, and this bus generates those itself. Remove them from the file, give --ignore-ids, or start a bus for tests with storybus serve --allow-fixed-secrets";

#[async_trait]
impl Registry for Api {
    type Error = Failure;

    fn caller(&self) -> Option<String> {
        Some(self.operator.client_id())
    }

    async fn limits(&mut self) -> Result<Limits, Failure> {
        self.call(self.operator.limits()).map(Document::into_inner)
    }

    async fn can_log_in(&mut self, operator: &Existing) -> Result<bool, Failure> {
        let secrets = self.operator.secrets(ClientRef::Operator(&operator.id));
        Ok(!self.call(secrets.all())?.entries.is_empty())
    }

    async fn list(&mut self, kind: Kind, workspace: Option<&str>) -> Result<Vec<Existing>, Failure> {
        let (operator, id) = (&self.operator, workspace.unwrap_or_default());
        match kind {
            Kind::Workspace => existing(self, operator.workspaces(), kind, workspace),
            Kind::Producer => existing(self, operator.producers(id), kind, workspace),
            Kind::Consumer => existing(self, operator.consumers(id), kind, workspace),
            Kind::Operator => existing(self, operator.operators(), kind, workspace),
        }
    }

    async fn create(&mut self, workspace: Option<&str>, entry: &Entry) -> Result<Created, Failure> {
        let (operator, workspace) = (&self.operator, workspace.unwrap_or_default());
        let mut settings = entry.settings.clone();
        // An older bus refuses a member that it does not know, even with the default.
        settings.retain(|key, value| !entry.kind.is_default(key, value));
        Ok(match entry.kind {
            Kind::Workspace => Created {
                id: self
                    .call_once(operator.create_workspace(&members(&settings)?), CHECK)?
                    .id()
                    .to_owned(),
                secret: None,
            },
            Kind::Producer => {
                created(self.call_once(operator.create_producer(workspace, &members(&settings)?), CHECK)?)
            }
            Kind::Consumer => {
                created(self.call_once(operator.create_consumer(workspace, &members(&settings)?), CHECK)?)
            }
            Kind::Operator => created(self.call_once(operator.create_operator(&members(&settings)?), CHECK)?),
        })
    }

    async fn update(&mut self, changed: &Existing) -> Result<(), Failure> {
        let (operator, workspace) = (&self.operator, changed.tenant.as_deref().unwrap_or_default());
        let (id, settings) = (&changed.id, &changed.settings);
        match changed.kind {
            Kind::Workspace => self
                .call(operator.update_workspace(id, &members(settings)?))
                .map(drop),
            Kind::Producer => self
                .call(operator.update_producer(workspace, id, &members(settings)?))
                .map(drop),
            Kind::Consumer => self
                .call(operator.update_consumer(workspace, id, &members(settings)?))
                .map(drop),
            Kind::Operator => self
                .call(operator.update_operator(id, &members(settings)?))
                .map(drop),
        }
    }

    async fn has_secret(&mut self, _: &Existing, _: &ClientSecret) -> Result<bool, Failure> {
        Err(Failure::unusable(NOT_FIXED))
    }

    async fn set_secret(&mut self, _: &Existing, _: &ClientSecret) -> Result<(), Failure> {
        Err(Failure::unusable(NOT_FIXED))
    }
}

fn existing<T: Named>(
    api: &Api,
    pager: Pager<T>,
    kind: Kind,
    workspace: Option<&str>,
) -> Result<Vec<Existing>, Failure> {
    let existing = |one: Document<T>| {
        Ok(Existing {
            kind,
            tenant: workspace.map(str::to_owned),
            id: one.id().to_owned(),
            settings: serde_json::from_str(one.json()).context("cannot read the answer")?,
        })
    };
    api.list(pager, &Paging::ALL)?.into_iter().map(existing).collect()
}

fn members<M: DeserializeOwned>(settings: &Settings) -> Result<M, Failure> {
    Ok(M::deserialize(settings).context("cannot make a request from the settings")?)
}

fn created<T: Named>(answer: Document<Issued<T>>) -> Created {
    Created {
        id: answer.client.id().to_owned(),
        secret: Some(answer.into_inner().client_secret),
    }
}
