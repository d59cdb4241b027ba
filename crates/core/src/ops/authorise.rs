//! Finds the client that a request comes from, and checks that it may call the operation.
//!
//! The access token says who the client is. The registry says with every request whether it may
//! still act, and whether the bus [is held](super::hold).

use std::sync::Arc;

use futures::FutureExt as _;
use storybus_protocol::id::{ConnectionKind, WorkspaceId};
use storybus_protocol::rule;

use super::token::Claims;
use super::{Caller, refused_by_store};
use crate::bus::Bus;
use crate::domain::aws_session::assumed_role;
use crate::domain::connection::{Connection, Credential, Workspace};
use crate::domain::refusal::{Refusal, RefusalKind};

/// The rules of one kind of caller.
struct Rules {
    kind: ConnectionKind,
    unauthenticated: &'static str,
    not_registered: &'static str,
}

const PRODUCER: Rules = Rules {
    kind: ConnectionKind::Producer,
    unauthenticated: rule::PRODUCER_UNAUTHENTICATED,
    not_registered: rule::PRODUCER_NOT_REGISTERED,
};
const CONSUMER: Rules = Rules {
    kind: ConnectionKind::Consumer,
    unauthenticated: rule::CONSUMER_UNAUTHENTICATED,
    not_registered: rule::CONSUMER_NOT_REGISTERED,
};
const OPERATOR: Rules = Rules {
    kind: ConnectionKind::Operator,
    unauthenticated: rule::OPERATOR_UNAUTHENTICATED,
    not_registered: rule::OPERATOR_NOT_REGISTERED,
};

fn with_article(kind: ConnectionKind) -> &'static str {
    match kind {
        ConnectionKind::Producer => "a producer",
        ConnectionKind::Consumer => "a consumer",
        ConnectionKind::Operator => "an operator",
    }
}

impl Rules {
    fn forbidden(&self, message: &str) -> Refusal {
        Refusal::policy(RefusalKind::Forbidden, self.not_registered, message)
    }
}

impl Bus {
    /// The producer of the token. `tenant` is the workspace that the path names, if it names one.
    ///
    /// # Errors
    ///
    /// `401 producer.unauthenticated`, `403 producer.not_registered`.
    pub async fn producer(&self, bearer: Option<&str>, tenant: Option<&str>) -> Result<Caller, Refusal> {
        let claims = self.claims(bearer, &PRODUCER).await?;
        let caller = self.member(&claims, tenant, &PRODUCER).await;
        caller.map_err(|refusal| refusal.of_client(&claims.sub))
    }

    /// The producer whose AWS role signed the request. `signer` is `None` if the request is not
    /// signed.
    ///
    /// The ARN of a role's session leaves out the path of the role, so only the account and the
    /// name are compared.
    ///
    /// # Errors
    ///
    /// `401 producer.unauthenticated`, `403 producer.not_registered`.
    pub async fn producer_by_role(&self, signer: Option<&str>, tenant: &str) -> Result<Caller, Refusal> {
        let Some(signer) = signer else {
            return Err(Refusal::policy(
                RefusalKind::Unauthenticated,
                PRODUCER.unauthenticated,
                "the request is not signed: sign it with the AWS credentials of the producer's registered role (Signature Version 4)",
            ));
        };
        let unknown = || {
            PRODUCER.forbidden(
                "no producer of this workspace is registered with the AWS role that signed the request",
            )
        };
        let (account, role) = assumed_role(signer).ok_or_else(unknown)?;
        let workspace: WorkspaceId = tenant.parse().map_err(|_| unknown())?;
        let found = self
            .ports
            .connections
            .producer_of_role(&workspace, account, role)
            .await;
        let connection = found
            .map_err(|e| refused_by_store("connections.producer_of_role", &e))?
            .filter(|c| c.kind() == PRODUCER.kind && c.workspace.as_ref() == Some(&workspace))
            .ok_or_else(unknown)?;
        if connection.disabled {
            return Err(PRODUCER
                .forbidden("this client is disabled; an operator can enable it")
                .of_client(&connection.id));
        }
        let workspace = self.ports.workspaces.get(&workspace).await;
        let workspace = workspace
            .map_err(|e| refused_by_store("workspaces.get", &e))
            .and_then(|workspace| workspace.ok_or_else(unknown))
            .and_then(|workspace| workspace.require_not_held().map(|()| workspace))
            .map_err(|refusal| refusal.of_client(&connection.id))?;
        Ok(Caller::new(workspace, connection))
    }

    /// The consumer that the path names.
    ///
    /// # Errors
    ///
    /// `401 consumer.unauthenticated`, `403 consumer.not_registered`.
    pub async fn consumer(
        &self,
        bearer: Option<&str>,
        tenant: &str,
        consumer: &str,
    ) -> Result<Caller, Refusal> {
        let claims = self.claims(bearer, &CONSUMER).await?;
        let caller = if claims.sub.as_str() == consumer {
            self.member(&claims, Some(tenant), &CONSUMER).await
        } else {
            Err(CONSUMER
                .forbidden("this token belongs to another client; only the consumer itself reads its queue"))
        };
        caller.map_err(|refusal| refusal.of_client(&claims.sub))
    }

    /// The producer or consumer of the token, for a read of a snapshot in this workspace.
    ///
    /// # Errors
    ///
    /// `401 consumer.unauthenticated`; `403` for a disabled client; `404 story.not_found` for an
    /// operator or a client of another workspace.
    pub async fn snapshot_reader(&self, bearer: Option<&str>, tenant: &str) -> Result<Caller, Refusal> {
        let claims = self.claims(bearer, &CONSUMER).await?;
        let is_member = claims.tenant.as_ref().is_some_and(|own| own.as_str() == tenant);
        let caller = match claims.kind {
            ConnectionKind::Producer if is_member => self.member(&claims, None, &PRODUCER).await,
            ConnectionKind::Consumer if is_member => self.member(&claims, None, &CONSUMER).await,
            _ => Err(super::story::snapshot_not_found()),
        };
        caller.map_err(|refusal| refusal.of_client(&claims.sub))
    }

    /// An operator.
    ///
    /// # Errors
    ///
    /// `401 operator.unauthenticated`, `403 operator.not_registered`.
    pub async fn operator(&self, bearer: Option<&str>) -> Result<Connection, Refusal> {
        let claims = self.claims(bearer, &OPERATOR).await?;
        let operator = self.live(&claims, &OPERATOR).await;
        operator
            .map(Arc::unwrap_or_clone)
            .map_err(|refusal| refusal.of_client(&claims.sub))
    }

    /// What the operator of a token logged in with, if the token names it.
    ///
    /// # Errors
    ///
    /// `401 operator.unauthenticated`.
    pub async fn operator_credential(&self, bearer: Option<&str>) -> Result<Option<Credential>, Refusal> {
        let claims = self.claims(bearer, &OPERATOR).await?;
        Ok(claims.credential.clone())
    }

    async fn claims(&self, bearer: Option<&str>, rules: &Rules) -> Result<Arc<Claims>, Refusal> {
        let claims = match bearer {
            Some(token) => self
                .token_check(token)
                .await
                .map_err(|e| refused_by_store("token_check", &e))?,
            None => None,
        };
        claims.ok_or_else(|| {
            Refusal::policy(
                RefusalKind::Unauthenticated,
                rules.unauthenticated,
                "the access token is missing, invalid or expired: get a new one from /v1/oauth/token and send it as `Authorization: Bearer …`",
            )
        })
    }

    async fn live(&self, claims: &Claims, rules: &Rules) -> Result<Arc<Connection>, Refusal> {
        if claims.kind != rules.kind {
            let (own, needed) = (with_article(claims.kind), with_article(rules.kind));
            return Err(rules.forbidden(&format!("this client is {own}, and the request needs {needed}")));
        }
        let connection = self
            .ports
            .connections
            .get_shared(&claims.sub)
            .await
            .map_err(|e| refused_by_store("connections.get", &e))?;
        match connection {
            Some(c) if claims.is_revoked(&c, self.ports.clock.now()) => Err(Refusal::policy(
                RefusalKind::Unauthenticated,
                rules.unauthenticated,
                "the access token is revoked, because its client has lost the secret or AWS role that it logged in with: get a new token with the present one",
            )),
            Some(c) if !c.disabled && c.kind() == rules.kind && c.workspace == claims.tenant => Ok(c),
            _ => Err(rules.forbidden(
                "this client is disabled or was deleted; an operator can enable it, or create a new one",
            )),
        }
    }

    async fn member(&self, claims: &Claims, tenant: Option<&str>, rules: &Rules) -> Result<Caller, Refusal> {
        // The token names the workspace, so both are read side by side. A refusal of the client
        // comes first, and does not wait for the workspace.
        let workspace = self.own_workspace(claims, tenant, rules).map(Ok);
        let (connection, workspace) = futures::try_join!(self.live(claims, rules), workspace)?;
        let workspace = workspace?;
        workspace.require_not_held()?;
        Ok(Caller::new(workspace, connection))
    }

    async fn own_workspace(
        &self,
        claims: &Claims,
        tenant: Option<&str>,
        rules: &Rules,
    ) -> Result<Arc<Workspace>, Refusal> {
        let own: &WorkspaceId = claims
            .tenant
            .as_ref()
            .ok_or_else(|| rules.forbidden("this client has no workspace"))?;
        if tenant.is_some_and(|t| t != own.as_str()) {
            return Err(rules.forbidden("this client belongs to another workspace, or the path has the workspace's name in place of its id"));
        }
        let workspace = self
            .ports
            .workspaces
            .get_shared(own)
            .await
            .map_err(|e| refused_by_store("workspaces.get", &e))?;
        workspace.ok_or_else(|| rules.forbidden("the workspace of this client was deleted"))
    }
}
