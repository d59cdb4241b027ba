//! SESSIONS of the web console.
//!
//! A session is a JWT with a type and an audience of its own, so it is no access token, and an
//! access token is no session. Each request checks in the registry that the client was not disabled
//! since the session began, and still has the secret or the AWS role that it logged in with. The
//! session of a user of single sign-on holds the user's groups, and each request maps them to roles.

use std::time::Duration;

use async_trait::async_trait;
use serde::{Deserialize, Serialize};
use serde_json::json;
use storybus_protocol::id::ConnectionId;
use storybus_protocol::rights::{ManageBus, ViewAccount};
use storybus_protocol::rule;

use super::admin::{Actor, refused_by_registry};
use super::token::{TokenRefusal, TokenRequest, UNNAMED_ISSUER};
use super::{Caller, refused_by_store};
use crate::bus::Bus;
use crate::domain::connection::{Connection, Credential, Role};
use crate::domain::grants::Grants;
use crate::domain::refusal::{Refusal, RefusalKind};
use crate::domain::time::Millis;
use crate::ops::rights::{Access, BusHandle, Principal};
use crate::ports::{Memo, StoreError};

/// How long a session lasts: one shift.
pub const SESSION_LIFETIME: Duration = Duration::from_secs(10 * 3600);
/// How long a ticket of the operator API can be used.
pub const TICKET_LIFETIME: Duration = Duration::from_secs(300);
const TYPE: &str = "session+jwt";

/// Gives users of single sign-on their roles, by the settings as they are now.
#[async_trait]
pub trait RoleMapping: Send + Sync {
    /// The roles of a user with these [groups](User::groups). With `None`, the user is not signed in.
    async fn grants(&self, groups: &[String]) -> Option<Grants>;
}

/// A user whom an identity provider has signed in.
#[derive(Clone, Serialize, Deserialize)]
pub struct User {
    /// The provider's id of the user.
    pub subject: String,
    /// A name for people. Users can often choose it.
    pub name: String,
    /// What the [`RoleMapping`] needs. It must fit into a cookie.
    pub groups: Vec<String>,
}

/// A person who is signed in.
#[derive(Debug, Clone)]
pub struct Session {
    /// The name of the person or client.
    pub name: String,
    /// How the audit names the person.
    pub actor: Actor,
    /// What the person may do.
    pub access: Access,
    /// Whether the person came by single sign-on.
    pub is_user: bool,
    id: String,
}

#[derive(Clone, Serialize, Deserialize)]
struct Claims {
    iss: String,
    aud: String,
    sub: String,
    exp: i64,
    jti: String,
    /// When the person signed in, or the ticket was created, in milliseconds.
    #[serde(default)]
    began: i64,
    identity: Identity,
}

#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Identity {
    /// A client of the registry, for as long as it has the credential and is not disabled again.
    Client {
        id: ConnectionId,
        credential: Credential,
        times_disabled: u32,
    },
    /// A user of an identity provider.
    User(User),
}

#[derive(Serialize, Deserialize)]
pub(crate) struct StoredTicket {
    #[serde(flatten)]
    identity: Identity,
    #[serde(default)]
    began: i64,
}

impl Bus {
    /// A person who is signed in to the console.
    #[must_use]
    pub fn as_person(&self, session: &Session) -> Principal {
        self.principal(session.actor.clone(), session.access.clone())
    }

    /// Begins a session for a client.
    ///
    /// # Errors
    ///
    /// Those of [`token_issue`](Self::token_issue), whose limits it shares.
    pub async fn session_by_secret(&self, request: &TokenRequest) -> Result<String, TokenRefusal> {
        let (client, secret) = self.authenticate(request).await?;

        let identity = Identity::Client {
            id: client.id.clone(),
            credential: Credential::Secret(secret),
            times_disabled: client.times_disabled,
        };
        let token = self
            .session_sign(identity, self.fresh_secret(), self.ports.clock.now())
            .await?;
        self.audit_client_sign_in(&client, "secret").await;
        Ok(token)
    }

    /// Creates a ticket that begins one session of this operator. The session ends when the operator
    /// loses `credential`.
    ///
    /// # Errors
    ///
    /// `401 operator.unauthenticated` without a credential that the operator still has;
    /// `503 bus.unavailable`.
    pub async fn ticket_create(
        &self,
        operator: &Connection,
        credential: Option<Credential>,
        lifetime: Duration,
    ) -> Result<String, Refusal> {
        let Some(credential) = credential.filter(|credential| operator.has_credential(credential)) else {
            return Err(Refusal::policy(
                RefusalKind::Unauthenticated,
                rule::OPERATOR_UNAUTHENTICATED,
                "this access token names no secret or AWS role that the operator still has: get a new token",
            ));
        };
        let identity = Identity::Client {
            id: operator.id.clone(),
            credential,
            times_disabled: operator.times_disabled,
        };
        let now = self.ports.clock.now();
        let identity = json!(StoredTicket {
            identity,
            began: now.0
        })
        .to_string();
        let (ticket, ends_at) = (self.fresh_secret(), now.plus(lifetime));
        let stored = self
            .ports
            .memos
            .put(&Memo::keys(&[Memo::ticket(&ticket)]), &identity, ends_at)
            .await;
        stored.map_err(|e| refused_by_store("ticket_create", &e))?;
        Ok(ticket)
    }

    /// Uses up a ticket and begins its session.
    ///
    /// # Errors
    ///
    /// [`TokenRefusal::InvalidClient`] if the ticket is unknown, used or expired.
    pub async fn session_by_ticket(&self, ticket: &str) -> Result<String, TokenRefusal> {
        let memo = Memo::ticket(ticket);
        let stored = self.ports.memos.take(memo.key()).await?;
        let stored = memo.decode(stored.as_deref());
        let StoredTicket { identity, began } = stored.ok_or(TokenRefusal::InvalidClient)?;
        let id = self.fresh_secret();
        if self.is_signed_out(&id, began).await? {
            return Err(TokenRefusal::InvalidClient);
        }
        let client = self
            .client_of(&identity)
            .await?
            .ok_or(TokenRefusal::InvalidClient)?;
        let token = self.session_sign(identity, id, Millis(began)).await?;
        self.audit_client_sign_in(&client, "ticket").await;
        Ok(token)
    }

    /// Begins a session for a user whose ID token the caller has verified. `sign_out_url` ends the
    /// user's session at the provider; [`session_end`](Self::session_end) returns it.
    ///
    /// # Errors
    ///
    /// The signing key cannot be read.
    pub async fn session_for_user(
        &self,
        user: User,
        sign_out_url: Option<&str>,
    ) -> Result<String, TokenRefusal> {
        let (id, now) = (self.fresh_secret(), self.ports.clock.now());
        let actor = Actor::in_console(format!("sso:{}", user.subject), user.name.clone());
        let token = self.session_sign(Identity::User(user), id.clone(), now).await?;
        if let Some(url) = sign_out_url
            && let Err(error) = Memo::provider_sign_out(&id)
                .put_text(&*self.ports.memos, url, now)
                .await
        {
            tracing::error!(%error, "this session will not offer to sign out at the provider");
        }
        self.audit_sign_in(&actor, vec![actor.name().to_owned()], "single sign-on")
            .await;
        Ok(token)
    }

    async fn audit_client_sign_in(&self, client: &Connection, with: &str) {
        let actor = Actor::in_console(client.id.to_string(), client.name.clone());
        let workspace = client.workspace.iter().map(ToString::to_string);
        self.audit_sign_in(&actor, workspace.chain([client.id.to_string()]).collect(), with)
            .await;
    }

    /// A store that takes no writes must not lock out the operator who comes to repair it.
    async fn audit_sign_in(&self, actor: &Actor, subject: Vec<String>, with: &str) {
        let entry = self.audit_entry(actor, "session.create", subject, json!({"with": with}));
        if let Err(error) = self.ports.audit.append(&entry).await {
            tracing::error!(%error, actor = entry.actor, "a sign-in is missing from the audit");
        }
    }

    async fn session_sign(
        &self,
        identity: Identity,
        id: String,
        began: Millis,
    ) -> Result<String, TokenRefusal> {
        let claims = Claims {
            iss: self
                .settings
                .issuer
                .as_deref()
                .unwrap_or(UNNAMED_ISSUER)
                .to_owned(),
            aud: self.session_audience(),
            sub: match &identity {
                Identity::Client { id, .. } => id.to_string(),
                Identity::User(user) => format!("sso:{}", user.subject),
            },
            exp: self.ports.clock.now().plus(SESSION_LIFETIME).0.div_euclid(1000),
            jti: id,
            began: began.0,
            identity,
        };
        self.jwt_sign(TYPE, &claims).await
    }

    fn session_audience(&self) -> String {
        format!("{}#console", self.settings.audience)
    }

    /// The session of a cookie. `None` if it has ended, or never was one. Without a `mapping`, the
    /// sessions of single sign-on have ended.
    ///
    /// # Errors
    ///
    /// `503 bus.unavailable`.
    pub async fn session_check(
        &self,
        token: &str,
        mapping: Option<&dyn RoleMapping>,
    ) -> Result<Option<Session>, Refusal> {
        let unavailable = |error| refused_by_store("session_check", &error);
        let Some(claims) = self.live_claims(token).await.map_err(unavailable)? else {
            return Ok(None);
        };
        let found = match (&claims.identity, mapping) {
            (Identity::User(user), Some(mapping)) => {
                let grants = mapping.grants(&user.groups).await;
                grants.map(|grants| (user.name.clone(), Access::Operator(grants)))
            }
            (identity, _) => self.client_access(identity).await.map_err(unavailable)?,
        };
        Ok(found.map(|(name, access)| Session {
            actor: Actor::in_console(claims.sub, name.clone()),
            name,
            access,
            is_user: matches!(claims.identity, Identity::User(_)),
            id: claims.jti,
        }))
    }

    /// The claims of a session that has not expired and was not signed out.
    async fn live_claims(&self, token: &str) -> Result<Option<Claims>, StoreError> {
        let Some((_, claims)) = self
            .jwt_verify::<Claims>(token, TYPE, &self.session_audience())
            .await?
        else {
            return Ok(None);
        };
        if self.ports.clock.now() >= Millis(claims.exp.saturating_mul(1000)) {
            return Ok(None);
        }
        Ok((!self.is_signed_out(&claims.jti, claims.began).await?).then_some(claims))
    }

    /// Whether this session was ended, or all that began until `began`.
    async fn is_signed_out(&self, session: &str, began: i64) -> Result<bool, StoreError> {
        // It began under a wrong date, and would outlast both its lifetime and a sign-out of everyone.
        if Millis(began) > self.ports.clock.now().plus(Duration::from_secs(3600)) {
            return Ok(true);
        }
        let everyone = Memo::everyone_signed_out();
        let keys = [Memo::signed_out(session).key(), everyone.key()].map(str::to_owned);
        Ok(match &self.ports.memos.get(&keys).await?[..] {
            [None, None] => false,
            [None, Some(all_ended)] => everyone.decode(Some(all_ended)).is_none_or(|at| began <= at.0),
            _ => true,
        })
    }

    /// The client of an identity, if it may still use the console.
    async fn client_of(&self, identity: &Identity) -> Result<Option<Connection>, StoreError> {
        let Identity::Client {
            id,
            credential,
            times_disabled,
        } = identity
        else {
            return Ok(None);
        };
        let is_valid = |client: &Connection| {
            !client.disabled && client.times_disabled == *times_disabled && client.has_credential(credential)
        };
        Ok(self.ports.connections.get(id).await?.filter(is_valid))
    }

    async fn client_access(&self, identity: &Identity) -> Result<Option<(String, Access)>, StoreError> {
        let Some(connection) = self.client_of(identity).await? else {
            return Ok(None);
        };
        let name = connection.name.clone();
        let access = match (&connection.role, &connection.workspace) {
            (Role::Operator(operator), _) => Some(Access::Operator(operator.rights.clone().into())),
            (role, Some(workspace)) => {
                let access = if matches!(role, Role::Producer(_)) {
                    Access::Producer
                } else {
                    Access::Consumer
                };
                let workspace = self.ports.workspaces.get(workspace).await?;
                workspace.map(|workspace| access(Box::new(Caller::new(workspace, connection))))
            }
            _ => None,
        };
        Ok(access.map(|access| (name, access)))
    }

    /// Ends a session, also for copies of its cookie. Returns the address that signs the user out at
    /// the identity provider, if there is one.
    ///
    /// # Errors
    ///
    /// `503 bus.unavailable`.
    pub async fn session_end(&self, session: &Session) -> Result<Option<String>, Refusal> {
        let (memos, unavailable) = (&self.ports.memos, |error| refused_by_store("session_end", &error));
        Memo::signed_out(&session.id)
            .put_text(&**memos, "", self.ports.clock.now())
            .await
            .map_err(unavailable)?;
        if !session.is_user {
            return Ok(None);
        }
        let url = Memo::provider_sign_out(&session.id);
        memos.take(url.key()).await.map_err(unavailable)
    }

    /// Ends the session of a cookie that a new sign-in replaces. A failure is only logged, because a store
    /// that takes no writes must not lock out the operator who comes to repair it.
    pub async fn session_end_replaced(&self, token: &str) {
        let memos = &*self.ports.memos;
        let end = async {
            let Some(claims) = self.live_claims(token).await? else {
                return Ok(());
            };
            Memo::signed_out(&claims.jti)
                .put_text(memos, "", self.ports.clock.now())
                .await
        };
        if let Err(error) = end.await {
            tracing::error!(%error, "cannot end a browser's former session, so a copy of its cookie works until it expires");
        }
    }
}

impl BusHandle<ManageBus> {
    /// Ends every session, and voids every ticket. Access tokens stay valid.
    ///
    /// # Errors
    ///
    /// `503 bus.unavailable`.
    pub async fn sessions_end_all(&self) -> Result<(), Refusal> {
        let Principal { bus, actor, .. } = &self.caller;
        let entry = bus.audit_entry(actor, "session.delete_all", Vec::new(), json!({}));
        let memo = Memo::everyone_signed_out();
        let ended = memo.put(&*bus.ports.memos, &entry.at, entry.at).await;
        ended.map_err(|e| refused_by_registry("sessions_end_all", &e))?;
        if let Err(error) = bus.ports.audit.append(&entry).await {
            tracing::error!(%error, actor = entry.actor, "signing everyone out is missing from the audit");
        }
        Ok(())
    }
}

impl BusHandle<ViewAccount> {
    /// Makes a ticket that signs the operator of this token in to the console once.
    pub async fn ticket_create(&self, bearer: Option<&str>) -> Result<String, Refusal> {
        let bus = &self.caller.bus;
        let credential = bus.operator_credential(bearer).await?;
        bus.ticket_create(&self.account().await?, credential, TICKET_LIFETIME)
            .await
    }
}
