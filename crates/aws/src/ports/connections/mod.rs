//! Stores the bus's clients (producers, consumers and operators), which the code calls
//! *connections*.

mod plan;

use std::sync::Arc;

use async_trait::async_trait;
use storybus_core::domain::connection::{AwsRole, Connection, Role};
use storybus_core::ports::audit::AuditEntry;
use storybus_core::ports::workspaces::RegistryError;
use storybus_core::ports::{Clock, Connections, Random, StoreError};
use storybus_protocol::id::{ConnectionId, ConnectionKind, WorkspaceId};

use crate::Aws;
use crate::dynamodb::item::{Attributes as _, Item};
use crate::dynamodb::keys;
use crate::dynamodb::query::Range;
use crate::dynamodb::writes::Action;
use crate::pending::{Doing, Pending, Whose};
use crate::ports::workspaces::is_unknown;
use crate::push_sources::PushSources;
use crate::registry::{Plan, Token, internal};
use crate::resources::{ReaderAccess, ResourceError};

/// The maximum number of attempts of a deletion, if concurrent updates keep changing the
/// connection's version.
const MOST_LOOKS: usize = 8;

/// [`Connections`] on DynamoDB. It also manages each consumer's SQS queue and SNS subscription.
///
/// Those resources cannot be part of a DynamoDB transaction, so a consumer is created in three
/// steps. First a `PENDING` item is written, which records the unfinished work and acts as a lock
/// (see `pending.rs`). Then the resources are created. Last, one transaction stores the consumer
/// and deletes the `PENDING` item. An update that affects the resources takes the same steps.
///
/// If a step fails, the call rolls back: it deletes a new consumer's resources, or restores an
/// existing consumer's stored settings. If the rollback fails, or the transaction's outcome is
/// unknown, the sweeper finds the `PENDING` item and cleans up. A deletion succeeds once its
/// transaction has; the sweeper removes any resources that the call could not.
///
/// While a consumer is disabled, its queue's policy denies access to its reader role, the IAM role
/// that may receive directly from SQS.
#[derive(Clone)]
pub struct DynamoConnections {
    aws: Aws,
    clock: Arc<dyn Clock>,
    random: Arc<dyn Random>,
}

impl Aws {
    /// Creates the [`Connections`] port.
    #[must_use]
    pub fn connections(&self, clock: Arc<dyn Clock>, random: Arc<dyn Random>) -> DynamoConnections {
        DynamoConnections {
            aws: self.clone(),
            clock,
            random,
        }
    }
}

fn read(item: &Item) -> Result<Connection, StoreError> {
    item.need_json("doc")
}

/// Returns the settings that the consumer's AWS resources should have. While an enabled consumer
/// gets its messages by push, its reader role is left out, so the queue's policy does not grant it
/// access.
fn in_force(connection: &Connection) -> Connection {
    let mut connection = connection.clone();
    if let Role::Consumer(consumer) = &mut connection.role
        && !connection.disabled
        && consumer.push.is_some()
    {
        consumer.reader_role_arn = None;
    }
    connection
}

/// Whether two versions of a connection need different settings on their AWS resources.
fn resources_differ(one: &Connection, other: &Connection) -> bool {
    let (one, other) = (in_force(one), in_force(other));
    if ReaderAccess::of(&one) != ReaderAccess::of(&other) {
        return true;
    }
    match (&one.role, &other.role) {
        (Role::Consumer(one), Role::Consumer(other)) => {
            (
                &one.filter,
                one.max_receives,
                one.visibility_seconds,
                one.reader_renewals,
                one.push.is_some(),
                one.push_ended_at.is_some(),
            ) != (
                &other.filter,
                other.max_receives,
                other.visibility_seconds,
                other.reader_renewals,
                other.push.is_some(),
                other.push_ended_at.is_some(),
            )
        }
        _ => false,
    }
}

fn refused(error: ResourceError) -> RegistryError {
    match error {
        ResourceError::NoSuchRole => RegistryError::NoSuchReader,
        other => other.into(),
    }
}

/// Identifies the connection as an owner of AWS resources. `None` unless it is a consumer, because
/// only consumers have any.
fn whose(connection: &Connection) -> Option<Whose> {
    match (&connection.role, &connection.workspace) {
        (Role::Consumer(_), Some(workspace)) => {
            Some(Whose::Consumer(workspace.clone(), connection.id.clone()))
        }
        _ => None,
    }
}

impl DynamoConnections {
    fn token(&self) -> Token {
        Token::new(&*self.random)
    }

    fn pending(&self, whose: Whose, doing: Doing) -> Pending {
        Pending {
            whose,
            doing,
            token: self.token(),
            at: self.clock.now(),
        }
    }

    /// Has the archiver cover for SNS, which may miss messages once the subscription is touched.
    async fn begin_settling(&self, consumer: &Connection) -> Result<(), StoreError> {
        let workspace = consumer.workspace.as_ref();
        let workspace = workspace.ok_or_else(|| internal("a consumer has a workspace"))?;
        self.aws
            .begin_settling(workspace, &consumer.id, self.clock.now())
            .await
    }

    /// Gives a consumer's AWS resources these settings.
    async fn apply(&self, consumer: &Connection) -> Result<(), RegistryError> {
        self.begin_settling(consumer).await?;
        let changed = self.aws.change_consumer(&in_force(consumer)).await;
        changed.map_err(refused)
    }

    /// Creates a new consumer's AWS resources, and then stores the consumer.
    async fn make(
        &self,
        pending: &Pending,
        workspace: &WorkspaceId,
        connection: &Connection,
        audit: &AuditEntry,
    ) -> Result<(), RegistryError> {
        self.begin_settling(connection).await?;
        let made = self.aws.make_consumer(workspace, &in_force(connection)).await;
        made.map_err(refused)?;
        self.write(self.plan_create(connection, Some(pending), audit)?)
            .await
    }

    /// Updates a consumer's AWS resources, and then stores its new settings.
    async fn change(
        &self,
        (pending, is_takeover): (&Pending, bool),
        before: &Connection,
        connection: &Connection,
        audit: &AuditEntry,
    ) -> Result<(), RegistryError> {
        // The archiver's copies can overtake SNS, so a change that leaves the subscription alone asks for none.
        // An abandoned change may have left a filter there that was never stored.
        let wanted = in_force(connection);
        let keeps_filter = matches!(
            (&in_force(before).role, &wanted.role),
            (Role::Consumer(before), Role::Consumer(wanted)) if before.filter == wanted.filter
        );
        match keeps_filter && !is_takeover && self.aws.is_subscribed(connection).await.map_err(refused)? {
            true => self.aws.change_resources(&wanted, false).await.map_err(refused)?,
            false => self.apply(connection).await?,
        }
        let (plan, late) = self.plan_update(before, connection, Some(pending), audit)?;
        self.write(plan).await?;
        self.let_go(connection, late).await;
        Ok(())
    }

    /// Stores an update. If it affects the consumer's AWS resources, this updates them first, and
    /// rolls them back if the update certainly failed.
    async fn replace(
        &self,
        before: &Connection,
        connection: &Connection,
        audit: &AuditEntry,
    ) -> Result<(), RegistryError> {
        let whose = whose(connection).filter(|_| resources_differ(before, connection));
        let Some(whose) = whose else {
            let (plan, late) = self.plan_update(before, connection, None, audit)?;
            self.write(plan).await?;
            self.let_go(connection, late).await;
            return Ok(());
        };
        let (pending, is_takeover) = match self.lock(whose.clone(), Pending::begin_first).await? {
            Some(pending) => (pending, false),
            None => (self.begin(whose).await?.ok_or(RegistryError::Changed)?, true),
        };
        let changed = self
            .change((&pending, is_takeover), before, connection, audit)
            .await;
        if let Err(error) = &changed
            && !is_unknown(error)
            && let Err(error) = self.restore(&pending).await
        {
            tracing::warn!(consumer = %connection.id, %error, "a consumer's former settings are left to the sweeper");
        }
        changed
    }

    /// Updates a consumer's CloudWatch alarms after its new state is stored. A failure here must
    /// not keep an operator from pausing the consumer, so the work is then left to the sweeper.
    async fn renew_alarms(&self, consumer: &Connection) {
        let Err(error) = self.aws.make_alarms(consumer).await else {
            return;
        };
        tracing::warn!(consumer = %consumer.id, %error, "a consumer's alarms are left to the sweeper");
        if let Err(error) = self.aws.reapply_settings().await {
            tracing::error!(consumer = %consumer.id, %error, "cannot update a consumer's alarms; pause and resume it");
        }
    }

    /// Creates or updates the Lambda event source mapping of a stored consumer, if it has a push
    /// endpoint. After a failure, the next sweep does it.
    async fn start_pushing(&self, consumer: &Connection) {
        if let Some(push) = consumer.push()
            && let Err(error) = PushSources::new(&self.aws)
                .attach(&consumer.id, push, &self.clock)
                .await
        {
            tracing::warn!(consumer = %consumer.id, %error, "a consumer's event source mapping is left to the sweeper");
        }
    }

    async fn write(&self, plan: Plan) -> Result<(), RegistryError> {
        plan.commit(&self.aws, &self.token()).await
    }

    /// Locks a consumer's or workspace's AWS resources for a change, by writing a `PENDING` item.
    /// Returns `None` if another process holds the lock.
    pub(crate) async fn begin(&self, whose: Whose) -> Result<Option<Pending>, RegistryError> {
        self.lock(whose, Pending::begin).await
    }

    async fn lock(
        &self,
        whose: Whose,
        put: fn(&Pending) -> Action,
    ) -> Result<Option<Pending>, RegistryError> {
        let pending = self.pending(whose, Doing::Changing);
        let mut plan = Plan::default();
        plan.add_or(put(&pending), |_| RegistryError::Changed);
        match plan.commit(&self.aws, &pending.token).await {
            Ok(()) => Ok(Some(pending)),
            Err(RegistryError::Changed) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Resets a consumer's AWS resources to its stored settings, creates missing ones, and deletes
    /// the `PENDING` item. If the consumer no longer exists, it deletes the resources instead.
    pub(crate) async fn restore(&self, pending: &Pending) -> Result<(), RegistryError> {
        let Whose::Consumer(workspace, id) = &pending.whose else {
            return Err(internal("only consumers are changed").into());
        };
        let Some(stored) = self.get(id).await? else {
            return Ok(self.aws.remove_pending(pending).await?);
        };
        let applied = self.apply(&stored).await;
        // After a failure the item stays for the next sweep, but must not keep the operator out.
        let had_lock = match &applied {
            Ok(()) => pending.clear(&self.aws).await?,
            Err(_) => pending.abandon(&self.aws).await?,
        };
        if !had_lock {
            self.correct_stale_write(workspace, id).await?;
        }
        applied
    }

    /// Corrects a consumer's resources after this process has written settings to them while another
    /// process changed or deleted the consumer. Those settings may have overwritten newer ones.
    async fn correct_stale_write(
        &self,
        workspace: &WorkspaceId,
        id: &ConnectionId,
    ) -> Result<(), RegistryError> {
        if self.get(id).await?.is_none() {
            return Ok(self.aws.remove_consumer(workspace, id).await?);
        }
        match self.begin(Whose::Consumer(workspace.clone(), id.clone())).await? {
            Some(pending) => Box::pin(self.restore(&pending)).await,
            // The other change is still running, and its settings are not stored yet.
            None => Ok(self.aws.reapply_settings().await?),
        }
    }

    /// Subscribes a consumer's queue to its workspace's topic again. Returns the consumer, or
    /// `None` if it was deleted.
    ///
    /// This takes no lock, because the topic accepts no message until every queue is subscribed.
    pub(crate) async fn subscribe_again(
        &self,
        workspace: &WorkspaceId,
        id: &ConnectionId,
    ) -> Result<Option<Connection>, RegistryError> {
        let Some(before) = self.get(id).await? else {
            return Ok(None);
        };
        self.begin_settling(&before).await?;
        self.aws.subscribe_consumer(&in_force(&before)).await?;
        // Read the lock first: a change ends it in the transaction that stores the consumer.
        let is_changing = self.aws.item(keys::pending(id.as_str())).await?.is_some();
        let Some(stored) = self.get(id).await? else {
            self.aws.remove_consumer(workspace, id).await?;
            return Ok(None);
        };
        if is_changing || resources_differ(&before, &stored) {
            // One consumer whose settings cannot be applied must not keep the topic closed.
            if let Err(error) = self.correct_stale_write(workspace, id).await {
                tracing::warn!(consumer = %id, %error, "a consumer's settings are left to the next sweep");
                self.aws.reapply_settings().await?;
            }
        }
        Ok(Some(stored))
    }
}

#[async_trait]
impl Connections for DynamoConnections {
    async fn create(&self, connection: &Connection, audit: &AuditEntry) -> Result<(), RegistryError> {
        let (Some(whose), Some(workspace)) = (whose(connection), &connection.workspace) else {
            return self.write(self.plan_create(connection, None, audit)?).await;
        };
        let pending = self.pending(whose, Doing::Making);
        self.plan_reserve(&pending, workspace, connection)
            .commit(&self.aws, &pending.token)
            .await?;
        let made = self.make(&pending, workspace, connection, audit).await;
        if let Err(error) = &made
            && !is_unknown(error)
            && let Err(error) = self.aws.remove_pending(&pending).await
        {
            tracing::warn!(consumer = %connection.id, %error, "what was made of a consumer is left to the sweeper");
        }
        if made.is_ok() {
            self.start_pushing(connection).await;
        }
        made
    }

    async fn get(&self, id: &ConnectionId) -> Result<Option<Connection>, StoreError> {
        let item = self.aws.item(keys::connection(id.as_str())).await?;
        item.as_ref().map(read).transpose()
    }

    async fn list(
        &self,
        workspace: Option<&WorkspaceId>,
        kind: ConnectionKind,
        after: Option<&ConnectionId>,
        limit: usize,
    ) -> Result<Vec<Connection>, StoreError> {
        let mut all = Vec::new();
        let mut after = after.map(|id| id.as_str().to_owned());
        // A connection that is deleted between the query of the list and the read of the items is
        // missing from the page. So continue until the result is full or the list ends.
        while all.len() < limit {
            let wanted = limit - all.len();
            let range = Range::of(keys::connections_of(workspace, kind)).after(after);
            let members = self.aws.range(range.limit(wanted)).await?;
            let ids = members.iter().map(|member| member.need_text("sk"));
            let ids: Vec<&str> = ids.collect::<Result<_, _>>()?;
            after = ids.last().map(|&id| id.to_owned());
            let keys = ids.into_iter().map(keys::connection).collect();
            for item in self.aws.items(keys).await? {
                all.push(read(&item)?);
            }
            if members.len() < wanted {
                break;
            }
        }
        Ok(all)
    }

    async fn update(&self, connection: &Connection, audit: &AuditEntry) -> Result<(), RegistryError> {
        let before = self.get(&connection.id).await?.ok_or(RegistryError::NotFound)?;
        if before.version.checked_add(1) != Some(connection.version) {
            return Err(RegistryError::Changed);
        }
        let revision = |connection: &Connection| connection.push().map(|push| push.revision);
        // When the push endpoint is removed, delete the event source mapping first. The update may
        // give the queue its redrive policy back, and every further receive for the push function
        // would count towards that policy's limit.
        if revision(&before).is_some() && revision(connection).is_none() {
            PushSources::new(&self.aws).detach(&connection.id).await?;
        }
        self.replace(&before, connection, audit).await?;
        if whose(connection).is_some() && before.is_switched_off() != connection.is_switched_off() {
            self.renew_alarms(connection).await;
        }
        let concurrency = |connection: &Connection| connection.push().map(|push| push.concurrency);
        if revision(connection) > revision(&before) || concurrency(connection) != concurrency(&before) {
            self.start_pushing(connection).await;
        }
        Ok(())
    }

    async fn delete(&self, id: &ConnectionId, audit: &AuditEntry) -> Result<(), RegistryError> {
        for _ in 0..MOST_LOOKS {
            let stored = self.get(id).await?.ok_or(RegistryError::NotFound)?;
            let pending = whose(&stored).map(|whose| self.pending(whose, Doing::Removing));
            match self
                .write(self.plan_delete(&stored, pending.as_ref(), audit)?)
                .await
            {
                Ok(()) => {}
                Err(RegistryError::Changed) => continue,
                Err(error) => return Err(error),
            }
            if stored.push().is_some()
                && let Err(error) = PushSources::new(&self.aws).detach(id).await
            {
                tracing::warn!(consumer = %id, %error, "a consumer's event source mapping is left to the sweeper");
            }
            if let Some(pending) = pending
                && let Err(error) = self.aws.remove_pending(&pending).await
            {
                tracing::warn!(consumer = %id, %error, "the queues of a consumer that is deleted are left to the sweeper");
            }
            return Ok(());
        }
        Err(RegistryError::Changed)
    }

    async fn producer_of_role(
        &self,
        workspace: &WorkspaceId,
        account: &str,
        role_name: &str,
    ) -> Result<Option<Connection>, StoreError> {
        let role = AwsRole {
            account,
            name: role_name,
        };
        let Some(owned) = self.aws.item(keys::role(workspace, role)).await? else {
            return Ok(None);
        };
        let found = self.get(&owned.need_parsed("owner")?).await?;
        // Check the role again: the producer may have been changed or deleted between the two
        // reads.
        Ok(found.filter(|c| c.workspace.as_ref() == Some(workspace) && c.producer_role() == Some(role)))
    }
}
