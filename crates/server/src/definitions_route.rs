//! Applies definitions to the bus of this process: for `storybus apply` with fixed ids and secrets, which the
//! operator API does not take. A start uses the same registry.

use std::sync::Arc;

use anyhow::{Result, anyhow};
use async_trait::async_trait;
use axum::Router;
use axum::extract::{Extension, State};
use axum::response::{IntoResponse as _, Response};
use axum::routing::post;
use http::header::{CACHE_CONTROL, CONTENT_TYPE};
use http::{HeaderMap, Method, Uri};
use serde_json::{Value, json};
use storybus_api::{Body, MAX_BODY, Outcome};
use storybus_core::Bus;
use storybus_core::domain::refusal::Refusal;
use storybus_core::ops::admin::{Fixed, MAX_PAGE, members_of, settings_of};
use storybus_core::ops::rights::{Principal, SecretsHandle};
use storybus_definitions::{
    Created, Definitions, Entry, Existing, FIXED_ROUTE, Failed, Kind, Registry, Settings, plan, request,
};
use storybus_protocol::admin::{ClientSecret, Limits, Tenant};
use storybus_protocol::id::ConnectionId;
use storybus_protocol::rights::{ControlQueue, ManageBus, ManageWorkspace, ViewAccount, ViewWorkspace};
use storybus_sqlite::Store;
use tokio::sync::Mutex;

use crate::first_start::said;
use crate::layers::bearer_token;

pub(crate) fn describe(failed: Failed<anyhow::Error>) -> anyhow::Error {
    match failed {
        Failed::Conflicts(faults) => anyhow!(faults),
        Failed::Read(error) => error,
        Failed::Write(subject, error) => error.context(subject),
    }
}

/// The route for fixed ids and secrets. Requests take turns, so that two cannot create the same client.
pub(crate) fn route(bus: Bus, store: Store) -> Router {
    Router::new()
        .route(&format!("/v1/{FIXED_ROUTE}"), post(answer))
        .with_state((bus, store, Arc::default()))
}

/// The caller, who must be an admin of all workspaces.
pub(crate) async fn admin_of_all(
    bus: &Bus,
    headers: &HeaderMap,
) -> Result<(Principal, ConnectionId), Refusal> {
    let (principal, operator) = bus.as_operator(bearer_token(headers)).await?;
    principal.authorize(storybus_protocol::rights::Action::ManageBus, "", "")?;
    Ok((principal, operator))
}

async fn answer(
    State((bus, store, turn)): State<(Bus, Store, Arc<Mutex<()>>)>,
    Extension(body): Extension<Body>,
    uri: Uri,
    headers: HeaderMap,
) -> Response {
    let answered = async {
        let (principal, operator) = admin_of_all(&bus, &headers).await?;
        let Body::Complete(body) = body else {
            let why =
                format!("definitions with fixed values may have {MAX_BODY} bytes as JSON; split the file");
            return Err(Refusal::request_invalid("", why));
        };
        let definitions = Definitions::parse(&String::from_utf8_lossy(&body))
            .map_err(|faults| Refusal::request_invalid("", faults.to_string()))?;
        let local = Local {
            bus: &bus,
            store: &store,
            caller: Some(operator.clone()),
            principal,
        };
        let _turn = turn.lock().await;
        let report = report(local, &definitions, uri.query() == Some("dry_run")).await;
        let outcome = Outcome {
            route: Some("/testing/definitions"),
            connection: Some(operator),
            ..Outcome::default()
        };
        let headers = [(CONTENT_TYPE, "application/json"), (CACHE_CONTROL, "no-store")];
        Ok((headers, Extension(outcome), report.to_string()).into_response())
    };
    answered
        .await
        .unwrap_or_else(|refusal| storybus_api::refuse(&Method::POST, uri.path(), refusal).map(Into::into))
}

/// The changes that were made, also before a failure: they have the only copy of new secrets.
async fn report(mut local: Local<'_>, definitions: &Definitions, dry_run: bool) -> Value {
    let mut changes = Vec::new();
    let plan = plan(definitions, &mut local).await;
    let warnings = plan
        .as_ref()
        .map(|plan| plan.warnings().to_vec())
        .unwrap_or_default();
    let result = match plan {
        Ok(plan) if dry_run => return json!({"changes": plan.changes(), "warnings": warnings}),
        Ok(plan) => {
            let applied = plan.apply(&mut local, |change, _| {
                changes.push(change.clone());
                Ok(())
            });
            applied.await.map(drop)
        }
        Err(failed) => Err(failed),
    };
    let conflict = matches!(result, Err(Failed::Conflicts(_)));
    let error = result.err().map(|failed| format!("{:#}", describe(failed)));
    json!({"changes": changes, "warnings": warnings, "error": error, "conflict": conflict})
}

pub(crate) struct Local<'a> {
    bus: &'a Bus,
    store: &'a Store,
    caller: Option<ConnectionId>,
    principal: Principal,
}

impl<'a> Local<'a> {
    /// The registry as the process itself sees it.
    pub(crate) fn of_host(bus: &'a Bus, store: &'a Store) -> Self {
        Self {
            bus,
            store,
            caller: None,
            principal: bus.as_host(),
        }
    }

    async fn secrets(&self, client: &Existing) -> Result<SecretsHandle> {
        let (kind, workspace) = (
            client.id.parse::<ConnectionId>()?.kind(),
            client.tenant.as_deref(),
        );
        self.principal
            .secrets(kind, workspace.unwrap_or_default(), &client.id)
            .await
            .map_err(said)
    }

    /// Ids with their settings, and where the next page starts.
    async fn page(
        &self,
        kind: Kind,
        tenant: &str,
        after: Option<&str>,
    ) -> Result<(Vec<(String, Settings)>, Option<String>), Refusal> {
        let page = match kind {
            Kind::Workspace => {
                let page = self
                    .principal
                    .whole_bus(ViewAccount)?
                    .tenant_list(after, MAX_PAGE)
                    .await?;
                let entries = page
                    .entries
                    .into_iter()
                    .map(|w| (w.id.to_string(), members_of(&Tenant::from(w))));
                return Ok((entries.collect(), page.next));
            }
            Kind::Producer => {
                self.principal
                    .workspace(tenant, ViewWorkspace)
                    .await?
                    .producer_list(after, MAX_PAGE)
                    .await?
            }
            Kind::Consumer => {
                self.principal
                    .workspace(tenant, ViewWorkspace)
                    .await?
                    .consumer_list(after, MAX_PAGE)
                    .await?
            }
            Kind::Operator => {
                self.principal
                    .whole_bus(ManageBus)?
                    .operator_list(after, MAX_PAGE)
                    .await?
            }
        };
        let entries = page
            .entries
            .iter()
            .map(|client| Ok((client.id.to_string(), settings_of(client)?)));
        Ok((entries.collect::<Result<_, Refusal>>()?, page.next))
    }
}

#[async_trait]
impl Registry for Local<'_> {
    type Error = anyhow::Error;

    fn caller(&self) -> Option<String> {
        self.caller.as_ref().map(ToString::to_string)
    }

    async fn limits(&mut self) -> Result<Limits> {
        Ok(self.bus.limits())
    }

    async fn has_history(&mut self, workspace: &str) -> Result<bool> {
        Ok(self.store.workspaces().has_history(workspace.parse()?).await?)
    }

    async fn can_log_in(&mut self, client: &Existing) -> Result<bool> {
        Ok(!self.secrets(client).await?.secret_list().is_empty())
    }

    async fn list(&mut self, kind: Kind, tenant: Option<&str>) -> Result<Vec<Existing>> {
        let (mut all, mut after) = (Vec::new(), None);
        loop {
            let page = self.page(kind, tenant.unwrap_or_default(), after.as_deref());
            let (entries, next) = page.await.map_err(said)?;
            all.extend(entries.into_iter().map(|(id, settings)| Existing {
                kind,
                tenant: tenant.map(str::to_owned),
                id,
                settings,
            }));
            after = next;
            if after.is_none() {
                return Ok(all);
            }
        }
    }

    async fn create(&mut self, tenant: Option<&str>, entry: &Entry) -> Result<Created> {
        let secret = entry.secret.as_ref().map(|secret| secret.0.as_str());
        let fixed = Fixed {
            id: entry.id.as_deref(),
            secret,
        };
        let (tenant, settings) = (tenant.unwrap_or_default(), &entry.settings);
        let issued = match entry.kind {
            Kind::Workspace => {
                let created = self
                    .principal
                    .whole_bus(ManageBus)
                    .map_err(said)?
                    .tenant_create_fixed(&request(settings)?, fixed)
                    .await;
                let id = created.map_err(said)?.id.into();
                return Ok(Created { id, secret: None });
            }
            Kind::Producer => {
                self.principal
                    .workspace(tenant, ManageBus)
                    .await
                    .map_err(said)?
                    .producer_create_fixed(&request(settings)?, fixed)
                    .await
            }
            Kind::Consumer => self
                .principal
                .workspace(tenant, ManageBus)
                .await
                .map_err(said)?
                .consumer_create_fixed(&request(settings)?, fixed)
                .await
                .map(|created| created.written),
            Kind::Operator => {
                self.principal
                    .whole_bus(ManageBus)
                    .map_err(said)?
                    .operator_create_fixed(&request(settings)?, fixed)
                    .await
            }
        };
        let issued = issued.map_err(said)?;
        Ok(Created {
            id: issued.connection.id.into(),
            secret: Some(ClientSecret(issued.secret.secret)),
        })
    }

    async fn update(&mut self, changed: &Existing) -> Result<()> {
        let Existing { id, settings, .. } = changed;
        let tenant = changed.tenant.as_deref().unwrap_or_default();
        let updated = match changed.kind {
            Kind::Workspace => self
                .principal
                .workspace(id, ManageWorkspace)
                .await
                .map_err(said)?
                .tenant_update(&request(settings)?)
                .await
                .map(drop),
            Kind::Producer => self
                .principal
                .producer(tenant, id, ManageWorkspace)
                .await
                .map_err(said)?
                .producer_update(&request(settings)?)
                .await
                .map(drop),
            Kind::Consumer => self
                .principal
                .queue(tenant, id, ControlQueue)
                .await
                .map_err(said)?
                .consumer_update(&request(settings)?)
                .await
                .map(drop),
            Kind::Operator => self
                .principal
                .operator(id)
                .await
                .map_err(said)?
                .operator_update(&request(settings)?)
                .await
                .map(drop),
        };
        updated.map_err(said)
    }

    async fn has_secret(&mut self, client: &Existing, secret: &ClientSecret) -> Result<bool> {
        self.secrets(client)
            .await?
            .secret_matches(&secret.0)
            .await
            .map_err(said)
    }

    async fn set_secret(&mut self, client: &Existing, secret: &ClientSecret) -> Result<()> {
        self.secrets(client)
            .await?
            .secret_replace(&secret.0)
            .await
            .map_err(said)
    }
}
