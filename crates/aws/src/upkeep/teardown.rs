//! Removes what the bus has created besides its stack, when the stack is deleted.

use std::fmt::Display;

use futures::StreamExt as _;
use storybus_core::ports::StoreError;

use crate::Aws;
use crate::call::Failed;
use crate::dynamodb::keys;
use crate::dynamodb::writes::Action;
use crate::upkeep::orphans::Known;

/// How many topics or queues are removed at the same time.
const AT_ONCE: usize = 8;

impl Aws {
    /// Removes the topics of all workspaces with their subscriptions, and the queues and alarms of all consumers, registered, half
    /// created or orphaned. A missing table counts as empty. The registry stays: the tables are deleted with the stack, or kept for a next one. Sweeps re-create nothing
    /// from it until [`reopen`](Self::reopen). May be called again, and continues where it failed.
    ///
    /// # Errors
    ///
    /// Something could not be removed; the rest was.
    pub async fn teardown(&self) -> Result<(), StoreError> {
        let aws = &self.in_background();
        let mut known = Known::default();
        if aws.has_table().await? {
            // First, so that a running sweep that misses a resource also finds the reason.
            aws.write_closing(Action::put(keys::closing())).await?;
            known = aws.known().await?;
        }
        let mut left = Left::default();
        match async { aws.orphans_among(aws.candidates().await?, &known).await }.await {
            Ok(orphans) => {
                known.workspaces.extend(orphans.workspaces);
                known.consumers.extend(orphans.consumers.into_keys());
            }
            Err(error) => left.add("orphans", vec![("the stack".to_owned(), Err(error))]),
        }
        let Known {
            workspaces,
            consumers,
        } = known;

        // With its topic, a consumer loses its subscription, so no consumer needs a call for that.
        let topics = futures::stream::iter(workspaces)
            .map(|id| async move { (id.to_string(), aws.remove_topic(&id).await) })
            .buffer_unordered(AT_ONCE);
        left.add("topic", topics.collect().await);

        let queues = futures::stream::iter(consumers.clone())
            .map(|id| async move { (id.to_string(), aws.remove_queues(&id).await) })
            .buffer_unordered(AT_ONCE);
        left.add("queues", queues.collect().await);

        let alarms = aws.remove_all_alarms(&consumers).await;
        left.add("alarms", vec![("all consumers".to_owned(), alarms)]);
        left.result()
    }

    /// Lets sweeps re-create resources again, for a new stack on the tables of a deleted one.
    ///
    /// # Errors
    ///
    /// The table cannot be written.
    pub async fn reopen(&self) -> Result<(), StoreError> {
        self.write_closing(Action::delete(keys::closing())).await
    }

    async fn write_closing(&self, action: Action) -> Result<(), StoreError> {
        // Boxed: inline, the callers' futures nest deeper than the compiler allows.
        Box::pin(self.write_one(&self.config.table, action))
            .await
            .map(drop)
    }

    /// Whether a teardown has begun.
    pub(crate) async fn is_closing(&self) -> Result<bool, StoreError> {
        Ok(self.item(keys::closing()).await?.is_some())
    }

    async fn has_table(&self) -> Result<bool, StoreError> {
        let get = self.dynamodb.get_item().table_name(&self.config.table);
        let call = || async {
            match get
                .clone()
                .set_key(Some(keys::closing()))
                .consistent_read(true)
                .send()
                .await
                .map_err(Failed::from)
            {
                Err(failed) if failed.is_absent() => Ok(false),
                answer => answer.map(|_| true),
            }
        };
        self.caller.read(call).await
    }
}

/// What could not be removed.
#[derive(Default)]
struct Left {
    number: usize,
    first: Option<String>,
}

impl Left {
    fn add(&mut self, kind: &str, removed: Vec<(String, Result<(), impl Display>)>) {
        for (id, result) in removed {
            if let Err(error) = result {
                tracing::error!(id, kind, %error, "cannot remove a resource of the bus");
                self.number += 1;
                self.first
                    .get_or_insert_with(|| format!("{kind} of {id}: {error}"));
            }
        }
    }

    fn result(self) -> Result<(), StoreError> {
        match self.first {
            None => Ok(()),
            Some(first) => Err(StoreError::Unavailable {
                reason: format!("{} resources are left; the first is the {first}", self.number),
            }),
        }
    }
}
