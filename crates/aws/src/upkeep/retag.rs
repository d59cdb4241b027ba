//! Updates existing topics, queues and alarms after the stack's tags, alarm topic or KMS key have
//! changed, and after a restore. It also tags the resources that release 0.1 created without tags.
//!
//! AWS allows only a few such calls a second, so a large bus takes several sweeps. One item in the
//! table stores the progress. Tags that were added outside the bus are kept.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use storybus_core::ports::StoreError;
use storybus_protocol::id::{ConnectionId, ConnectionKind, WorkspaceId};

use crate::call::Failed;
use crate::dynamodb::item::{Attributes as _, json};
use crate::dynamodb::keys;
use crate::dynamodb::query::Range;
use crate::dynamodb::writes::Action;
use crate::pending::Whose;
use crate::resources::tags::{self, Tags};
use crate::{Aws, DynamoConnections};

/// After this many workspaces and consumers, the rest is left to the next sweep.
const MOST_IN_A_SWEEP: usize = 100;

#[derive(Default, Serialize, Deserialize)]
struct Progress {
    /// The stack's tags, which are being applied.
    tags: Tags,
    /// The keys of tags that were removed from the stack, and that a resource may still have.
    former: BTreeSet<String>,
    /// The id of the last workspace that was updated. The next sweep continues after it.
    after: Option<String>,
    done: bool,
    /// The stack's alarm topic, which is being applied.
    #[serde(default)]
    alarm_topic: Option<String>,
    /// The stack's KMS key, which is being applied.
    #[serde(default)]
    kms_key: Option<String>,
    /// Whether each consumer's settings must be applied again, because its resources may differ
    /// from the registry or have an old alarm topic.
    #[serde(default)]
    stale_settings: bool,
    /// Whether the KMS key must be set on all topics and queues. While this is false, a key that an
    /// operator has set by hand is kept.
    #[serde(default)]
    stale_key: bool,
    /// False in an item of release 0.3 or earlier, which did not escape the values in filter
    /// policies. If this or one of the next three flags is false, all consumers are updated.
    #[serde(default)]
    escapes_filters: bool,
    /// False in an item of release 0.5 or earlier, whose alarm fired only after a message had
    /// waited for an hour.
    #[serde(default)]
    has_quick_alarms: bool,
    /// False in an item of release 0.6 or earlier. That release's alarm fired after five minutes,
    /// whatever the visibility timeout was.
    #[serde(default)]
    alarms_follow_visibility: bool,
    /// False in an item of release 0.10 or earlier, whose queue policies did not deny the reader of
    /// a disabled consumer.
    #[serde(default)]
    denies_disabled_readers: bool,
}

impl Aws {
    /// Makes the next sweeps apply every consumer's stored settings to its resources again.
    ///
    /// The request is an item of its own, because a running sweep would overwrite it in the progress.
    pub(crate) async fn reapply_settings(&self) -> Result<(), StoreError> {
        let request = Action::put(keys::reapply_request());
        self.write_one(&self.config.table, request).await.map(drop)
    }

    /// Applies the stack's tags and settings to the next batch of resources. Returns `true` once
    /// all resources are up to date.
    ///
    /// # Errors
    ///
    /// A call to AWS failed. Called again, it continues with the same workspace.
    pub async fn follow_stack(&self, connections: &DynamoConnections) -> Result<bool, StoreError> {
        let aws = &self.in_background();
        let mut progress = Progress::load(aws).await?;
        let (tags, kms_key) = (
            tags::of_stack(aws).await?,
            aws.kms_key.as_deref().map(str::to_owned),
        );
        let (new_topic, new_key) = (
            progress.alarm_topic != aws.config.alarm_topic,
            progress.kms_key != kms_key,
        );
        let is_upgraded = !progress.escapes_filters
            || !progress.has_quick_alarms
            || !progress.alarms_follow_visibility
            || !progress.denies_disabled_readers;
        if tags != progress.tags || new_topic || new_key || is_upgraded {
            let former = progress.former.into_iter().chain(progress.tags.0.into_keys());
            progress = Progress {
                former: former.filter(|key| !tags.0.contains_key(key)).collect(),
                tags,
                alarm_topic: aws.config.alarm_topic.clone(),
                kms_key,
                stale_settings: progress.stale_settings || new_topic || is_upgraded,
                escapes_filters: true,
                has_quick_alarms: true,
                alarms_follow_visibility: true,
                denies_disabled_readers: true,
                stale_key: progress.stale_key || new_key,
                ..Progress::default()
            };
            progress.save(aws).await?;
        }
        if aws.item(keys::reapply_request()).await?.is_some() {
            (progress.stale_settings, progress.after, progress.done) = (true, None, false);
            progress.save(aws).await?;
            let request = Action::delete(keys::reapply_request());
            aws.write_one(&aws.config.table, request).await?;
        }
        if progress.done && !progress.stale_settings {
            return Ok(true);
        }
        let mut count = 0;
        for item in aws
            .range(Range::of(keys::WORKSPACES).after(progress.after.clone()))
            .await?
        {
            if count >= MOST_IN_A_SWEEP {
                return Ok(false);
            }
            let workspace: WorkspaceId = item.need_parsed("sk")?;
            progress.tag_topic(aws, &workspace).await?;
            if progress.stale_key {
                aws.encrypt_topic(&workspace).await?;
            }
            let consumers = Range::of(keys::connections_of(Some(&workspace), ConnectionKind::Consumer));
            let consumers = aws.range(consumers).await?;
            for item in &consumers {
                let consumer = item.need_parsed("sk")?;
                progress.tag_consumer(aws, &workspace, &consumer).await?;
                if progress.stale_key {
                    aws.encrypt_queues(&consumer).await?;
                }
                if progress.stale_settings {
                    reapply(aws, connections, &workspace, &consumer).await?;
                }
            }
            count += 1 + consumers.len();
            progress.after = Some(workspace.to_string());
            progress.save(aws).await?;
        }
        (progress.done, progress.after) = (true, None);
        progress.former.clear();
        progress.stale_settings = false;
        progress.stale_key = false;
        progress.save(aws).await?;
        Ok(true)
    }
}

/// Applies a consumer's stored settings to its resources. If that fails, the record of the
/// unfinished change stays (`pending.rs`), and a later sweep retries.
async fn reapply(
    aws: &Aws,
    connections: &DynamoConnections,
    workspace: &WorkspaceId,
    consumer: &ConnectionId,
) -> Result<(), StoreError> {
    let begun = connections
        .begin(Whose::Consumer(workspace.clone(), consumer.clone()))
        .await;
    let begun = begun.map_err(|error| StoreError::Unavailable {
        reason: error.to_string(),
    })?;
    let Some(pending) = begun else {
        // The change that holds the lock may have written its settings before they were overwritten.
        return aws.reapply_settings().await;
    };
    if let Err(error) = connections.restore(&pending).await {
        tracing::error!(%consumer, %error, "cannot update the queues and alarms of a consumer");
    }
    Ok(())
}

impl Progress {
    async fn load(aws: &Aws) -> Result<Self, StoreError> {
        let stored = aws.item(keys::tags()).await?;
        Ok(stored
            .map(|item| item.need_json("doc"))
            .transpose()?
            .unwrap_or_default())
    }

    async fn save(&self, aws: &Aws) -> Result<(), StoreError> {
        let mut item = keys::tags();
        item.insert("doc".to_owned(), json(self)?);
        aws.write_one(&aws.config.table, Action::put(item))
            .await
            .map(drop)
    }

    fn former_keys(&self) -> Option<Vec<String>> {
        (!self.former.is_empty()).then(|| self.former.iter().cloned().collect())
    }

    async fn tag_topic(&self, aws: &Aws, workspace: &WorkspaceId) -> Result<(), StoreError> {
        let (arn, tags) = (aws.config.topic_arn(workspace), self.tags.of_workspace(workspace));
        if let keys @ Some(_) = self.former_keys() {
            let untag = aws.sns.untag_resource().resource_arn(&arn).set_tag_keys(keys);
            change(aws, || untag.clone().send()).await?;
        }
        let tag = aws.sns.tag_resource().resource_arn(&arn).set_tags(tags.for_sns());
        change(aws, || tag.clone().send()).await
    }

    async fn tag_consumer(
        &self,
        aws: &Aws,
        workspace: &WorkspaceId,
        consumer: &ConnectionId,
    ) -> Result<(), StoreError> {
        let (config, tags) = (&aws.config, self.tags.of_consumer(workspace, consumer));
        for name in [config.queue_name(consumer), config.undelivered_name(consumer)] {
            let url = config.queue_url(&name);
            if let keys @ Some(_) = self.former_keys() {
                let untag = aws.sqs.untag_queue().queue_url(&url).set_tag_keys(keys);
                change(aws, || untag.clone().send()).await?;
            }
            let tag = aws.sqs.tag_queue().queue_url(&url).set_tags(tags.for_sqs());
            change(aws, || tag.clone().send()).await?;
        }
        let cloudwatch = aws.cloudwatch();
        for name in config.alarm_names(consumer) {
            let arn = config.alarm_arn(&name);
            if let keys @ Some(_) = self.former_keys() {
                let untag = cloudwatch.untag_resource().resource_arn(&arn).set_tag_keys(keys);
                change(aws, || untag.clone().send()).await?;
            }
            let tag = cloudwatch
                .tag_resource()
                .resource_arn(&arn)
                .set_tags(tags.for_cloudwatch());
            change(aws, || tag.clone().send()).await?;
        }
        Ok(())
    }
}

/// Makes a call that changes tags. A missing resource is skipped: it gets its tags when it is
/// re-created.
async fn change<T, E, F>(aws: &Aws, call: impl Fn() -> F + Sync) -> Result<(), StoreError>
where
    E: Into<Failed>,
    F: Future<Output = Result<T, E>> + Send,
{
    let attempt = || async {
        match call().await.map_err(E::into) {
            Err(failed) if !failed.is_absent() => Err(failed),
            _ => Ok(()),
        }
    };
    aws.caller.write(attempt).await
}
