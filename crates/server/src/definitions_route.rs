//! The routes for `storybus apply` that only a bus on one machine has. One takes the entries that were applied, for
//! the next start. The other applies definitions with fixed ids and secrets, which the operator API does not take. A start
//! uses the same registry.

use std::path::PathBuf;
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
    Applied, Change, Created, Definitions, Done, Entry, Existing, FIXED_ROUTE, Failed, Kind, Noted,
    RECORD_ROUTE, Registry, Settings, plan, request,
};
use storybus_protocol::admin::{ClientSecret, Limits, Tenant};
use storybus_protocol::id::ConnectionId;
use storybus_protocol::rights::{ControlQueue, ManageBus, ManageWorkspace, ViewAccount, ViewWorkspace};
use storybus_sqlite::Store;
use tokio::sync::Mutex;
use tokio::task::spawn_blocking;

use crate::definitions_record::{self, enable_returned, hash_secrets};
use crate::first_start::said;
use crate::layers::bearer_token;

pub(crate) fn describe(failed: Failed<anyhow::Error>) -> anyhow::Error {
    match failed {
        Failed::Conflicts(faults) => anyhow!(faults),
        Failed::Read(error) => error,
        Failed::Write(subject, error) => error.context(subject),
    }
}

/// What the routes work on.
pub(crate) struct Target {
    pub(crate) bus: Bus,
    pub(crate) store: Store,
    /// The data directory.
    pub(crate) data: PathBuf,
    /// The file that the bus has started with.
    pub(crate) file: Option<PathBuf>,
}

/// Requests take turns, so that two cannot create the same client, or overwrite each other's record.
type Shared = Arc<(Target, Mutex<()>)>;

pub(crate) fn routes(target: Target, allows_fixed: bool) -> Router {
    let mut routes = Router::new().route(&format!("/v1/{RECORD_ROUTE}"), post(take_done));
    if allows_fixed {
        routes = routes.route(&format!("/v1/{FIXED_ROUTE}"), post(apply_fixed));
    }
    routes.with_state(Arc::new((target, Mutex::default())))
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

async fn take_done(
    State(shared): State<Shared>,
    Extension(body): Extension<Body>,
    uri: Uri,
    headers: HeaderMap,
) -> Response {
    let (target, turn) = &*shared;
    let answered = async {
        let mut local = Local::of_admin(target, &headers).await?;
        let done = match body {
            Body::Complete(body) => serde_json::from_slice(&body).ok(),
            _ => None,
        };
        let why = "this is no list of applied entries; use the release of storybus that the bus has";
        let done = done.ok_or_else(|| Refusal::request_invalid("", why))?;
        let _turn = turn.lock().await;
        let noted = target.note(&mut local, done).await;
        Ok(answer("/definitions/applied", &local, &json!(noted)))
    };
    answered.await.unwrap_or_else(|refusal| refuse(&uri, refusal))
}

async fn apply_fixed(
    State(shared): State<Shared>,
    Extension(body): Extension<Body>,
    uri: Uri,
    headers: HeaderMap,
) -> Response {
    let (target, turn) = &*shared;
    let answered = async {
        let mut local = Local::of_admin(target, &headers).await?;
        let Body::Complete(body) = body else {
            let why =
                format!("definitions with fixed values may have {MAX_BODY} bytes as JSON; split the file");
            return Err(Refusal::request_invalid("", why));
        };
        let definitions = Definitions::parse(&String::from_utf8_lossy(&body))
            .map_err(|faults| Refusal::request_invalid("", faults.to_string()))?;
        let _turn = turn.lock().await;
        let report = target
            .apply(&mut local, &definitions, uri.query() == Some("dry_run"))
            .await;
        Ok(answer("/testing/definitions", &local, &report))
    };
    answered.await.unwrap_or_else(|refusal| refuse(&uri, refusal))
}

fn answer(route: &'static str, local: &Local<'_>, body: &Value) -> Response {
    let outcome = Outcome {
        route: Some(route),
        connection: local.caller.clone(),
        ..Outcome::default()
    };
    let headers = [(CONTENT_TYPE, "application/json"), (CACHE_CONTROL, "no-store")];
    (headers, Extension(outcome), body.to_string()).into_response()
}

fn refuse(uri: &Uri, refusal: Refusal) -> Response {
    storybus_api::refuse(&Method::POST, uri.path(), refusal).map(Into::into)
}

impl Target {
    /// The changes that were made, also before a failure: they have the only copy of new secrets.
    async fn apply(&self, local: &mut Local<'_>, definitions: &Definitions, dry_run: bool) -> Value {
        let mut changes = Vec::new();
        let plan = plan(definitions, local).await;
        let warnings = plan
            .as_ref()
            .map(|plan| plan.warnings().to_vec())
            .unwrap_or_default();
        let result = match plan {
            Ok(plan) if dry_run => return json!({"changes": plan.changes(), "warnings": warnings}),
            Ok(plan) => {
                let applied = plan.apply(local, |change, _| {
                    changes.push(change.clone());
                    Ok(())
                });
                applied.await
            }
            Err(failed) => Err(failed),
        };
        let noted = self
            .note_fixed(local, definitions, &changes, result.is_ok())
            .await;
        let noted = noted.unwrap_or_else(not_noted);
        let conflict = matches!(result, Err(Failed::Conflicts(_)));
        let error = result.err().map(|failed| format!("{:#}", describe(failed)));
        json!({"changes": changes, "warnings": warnings, "error": error, "conflict": conflict, "noted": noted})
    }

    async fn note_fixed(
        &self,
        local: &mut Local<'_>,
        definitions: &Definitions,
        changes: &[Change],
        is_complete: bool,
    ) -> Result<Noted> {
        // The hashes are slow.
        if changes.is_empty() || self.read_record().await?.is_none() {
            return Ok(Noted::default());
        }
        let mut record = Applied::of(definitions);
        hash_secrets(&self.bus, definitions, &mut record, &[]).await?;
        Ok(self
            .note(local, Done::of(definitions, &record, changes, is_complete))
            .await)
    }

    /// Writes these entries into the record, so that the next start does not take them for edits.
    async fn note(&self, local: &mut Local<'_>, done: Vec<Done>) -> Noted {
        let noted = async {
            let Some(mut record) = self.read_record().await? else {
                return Ok(Noted::default());
            };
            let file = self.file.clone();
            // A file that is being edited may be invalid. The next start then sees which entries it has.
            let served = spawn_blocking(move || Some(Applied::of(&Definitions::read(&file?).ok()?))).await?;
            record.note(done, &served.unwrap_or_default());
            let enabled = enable_returned(&self.bus, local, &mut record).await;
            let data = self.data.clone();
            spawn_blocking(move || definitions_record::write(&record, &data)).await??;
            Ok(Noted {
                has_record: true,
                enabled: enabled?.into_iter().map(Into::into).collect(),
                error: None,
            })
        };
        noted.await.unwrap_or_else(not_noted)
    }

    async fn read_record(&self) -> Result<Option<Applied>> {
        let data = self.data.clone();
        spawn_blocking(move || definitions_record::read(&data)).await?
    }
}

fn not_noted(error: anyhow::Error) -> Noted {
    Noted {
        error: Some(format!("{error:#}")),
        ..Noted::default()
    }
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

    /// The registry as the request's caller sees it.
    async fn of_admin(target: &'a Target, headers: &HeaderMap) -> Result<Self, Refusal> {
        let (principal, operator) = admin_of_all(&target.bus, headers).await?;
        Ok(Self {
            bus: &target.bus,
            store: &target.store,
            caller: Some(operator),
            principal,
        })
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
