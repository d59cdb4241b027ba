//! Manages the event source mappings that connect each push consumer's queue to the function
//! `push`.
//!
//! A consumer should have a mapping exactly while it has an endpoint. The mapping is created or
//! deleted when the consumer is changed. If that fails, the next sweep repairs it.
//! <https://docs.aws.amazon.com/lambda/latest/api/API_CreateEventSourceMapping.html>

use std::collections::HashMap;
use std::sync::Arc;

use serde::Deserialize;
use serde_json::{Value, json};
use storybus_core::domain::connection::Push;
use storybus_core::ops::push::PushMapping;
use storybus_core::ports::{Clock, Connections, StoreError};
use storybus_protocol::id::{ConnectionId, ConnectionKind};

use crate::Aws;
use crate::call::Failed;
use crate::dynamodb::item::Attributes as _;
use crate::dynamodb::keys;
use crate::dynamodb::query::Range;
use crate::lambda_api::LambdaApi;

const PATH: &str = "/2015-03-31/event-source-mappings";
/// Without reserved concurrency, `push` may use one fifth of the account's unreserved concurrency.
/// Publishing needs the rest.
const ACCOUNT_SHARE: u64 = 5;
/// A list limit that is larger than the number of consumers that a workspace can have.
const ALL: usize = 1 << 20;

#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Mapping {
    #[serde(rename = "UUID")]
    uuid: String,
    event_source_arn: String,
    state: String,
    batch_size: u32,
    scaling_config: Option<ScalingConfig>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct ScalingConfig {
    maximum_concurrency: Option<u32>,
}

impl Mapping {
    fn instances(&self) -> Option<u32> {
        self.scaling_config.as_ref()?.maximum_concurrency
    }

    /// Whether the mapping is enabled and has these settings. Lambda itself disables a mapping
    /// whose queue is missing.
    fn is_enabled_with(&self, settings: PushMapping) -> bool {
        self.state != "Disabled"
            && self.instances() == Some(settings.instances)
            && self.batch_size == settings.batch_size
    }
}

/// The Lambda concurrency that all push consumers together may use, and how much of it their
/// mappings have taken.
struct InstanceBudget {
    total: u32,
    taken: u32,
}

impl InstanceBudget {
    fn new(total: u32, mappings: &[Mapping]) -> Self {
        Self {
            total,
            taken: mappings.iter().filter_map(Mapping::instances).sum(),
        }
    }

    /// The settings for a consumer's mapping. If it asks for more than the default concurrency and
    /// that much is not free, it gets the default.
    fn fit(&self, consumer: &ConnectionId, push: &Push, present: Option<&Mapping>) -> PushMapping {
        let wanted = PushMapping::for_concurrency(push.concurrency);
        let own = present.and_then(Mapping::instances).unwrap_or(0);
        let free = self.total.saturating_sub(self.taken.saturating_sub(own));
        if wanted.exceeds_default() && wanted.instances > free {
            tracing::warn!(
                %consumer,
                push_concurrency = wanted.instances,
                free,
                "too few Lambda instances are free for a consumer's push_concurrency, so it has five; \
                 raise the account's concurrency, or PushConcurrency if it is set"
            );
            return PushMapping::DEFAULT;
        }
        wanted
    }
}

fn needs_budget(push: &Push) -> bool {
    PushMapping::for_concurrency(push.concurrency).exceeds_default()
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Page {
    event_source_mappings: Vec<Mapping>,
    next_marker: Option<String>,
}

/// Manages the event source mappings of the function `push`.
pub struct PushSources {
    aws: Aws,
    lambda: LambdaApi,
}

impl Aws {
    /// Creates a manager of event source mappings for background work. It retries a call for up to
    /// a minute.
    #[must_use]
    pub fn push_sources(&self) -> PushSources {
        PushSources::new(&self.in_background())
    }
}

impl PushSources {
    pub(crate) fn new(aws: &Aws) -> Self {
        Self {
            aws: aws.clone(),
            lambda: LambdaApi::new(aws),
        }
    }

    /// Creates or updates the mapping for a consumer's queue. It gets the requested concurrency if
    /// that is free, and otherwise the default. The concurrency that it got is stored in the table,
    /// for operators to see.
    pub(crate) async fn attach(
        &self,
        consumer: &ConnectionId,
        push: &Push,
        clock: &Arc<dyn Clock>,
    ) -> Result<(), StoreError> {
        let queue = self.queue_arn(consumer);
        let total = if needs_budget(push) {
            self.instances_for_push().await
        } else {
            0
        };
        let attach = || async {
            let only = (!needs_budget(push)).then_some(queue.as_str());
            let mappings = self.list(only).await?;
            let present = mappings.iter().find(|mapping| mapping.event_source_arn == queue);
            let settings = InstanceBudget::new(total, &mappings).fit(consumer, push, present);
            let mut body = json!({
                "Enabled": true,
                "BatchSize": settings.batch_size,
                "FunctionResponseTypes": ["ReportBatchItemFailures"],
                "ScalingConfig": {"MaximumConcurrency": settings.instances},
            });
            let answer = match present {
                Some(mapping) if mapping.is_enabled_with(settings) => return Ok(settings),
                Some(mapping) => {
                    let path = format!("{PATH}/{}", mapping.uuid);
                    self.lambda.ask("PUT", &path, Some(body)).await
                }
                None => {
                    body["EventSourceArn"] = queue.as_str().into();
                    body["FunctionName"] = self.aws.config.push_function().into();
                    self.lambda.ask("POST", PATH, Some(body)).await
                }
            };
            answer.map(|_| settings)
        };
        let settings = self.aws.caller.write(attach).await?;
        self.record(consumer, push, settings, clock).await;
        Ok(())
    }

    async fn record(
        &self,
        consumer: &ConnectionId,
        push: &Push,
        settings: PushMapping,
        clock: &Arc<dyn Clock>,
    ) {
        let memos = self.aws.memos(Arc::clone(clock));
        settings.record(&memos, consumer, push, clock.now()).await;
    }

    /// The concurrency that all push consumers may share: the function's reserved concurrency, or
    /// else its share of the account.
    ///
    /// Returns zero if it cannot be read, for example under a permissions boundary that denies
    /// these calls. Pushing then continues with the default concurrency.
    async fn instances_for_push(&self) -> u32 {
        let ask = || async {
            let function = self.aws.config.push_function();
            let path = format!("/2019-09-30/functions/{function}/concurrency");
            let function: Value = self.lambda.get(&path).await?;
            if let Some(reserved) = function["ReservedConcurrentExecutions"].as_u64() {
                return Ok(reserved);
            }
            let account: Value = self.lambda.get("/2016-08-19/account-settings").await?;
            let unreserved = account["AccountLimit"]["UnreservedConcurrentExecutions"].as_u64();
            Ok(unreserved.unwrap_or(0) / ACCOUNT_SHARE)
        };
        match self.aws.caller.read(ask).await {
            Ok(instances) => instances.try_into().unwrap_or(u32::MAX),
            Err(error) => {
                tracing::warn!(%error, "cannot read how many Lambda instances push may take");
                0
            }
        }
    }

    /// Deletes the mapping for a consumer's queue.
    pub(crate) async fn detach(&self, consumer: &ConnectionId) -> Result<(), StoreError> {
        let queue = self.queue_arn(consumer);
        for mapping in self.aws.caller.read(|| self.list(Some(&queue))).await? {
            self.delete(&mapping).await?;
        }
        Ok(())
    }

    /// Gives each push consumer an enabled mapping with its settings, and deletes all others. Returns
    /// the number of repairs.
    ///
    /// # Errors
    ///
    /// A repair failed; the others were made.
    pub async fn reconcile(
        &self,
        registry: &dyn Connections,
        clock: &Arc<dyn Clock>,
    ) -> Result<usize, StoreError> {
        let mappings = self.aws.caller.read(|| self.list(None)).await?;
        let mut pushed = Vec::new();
        for item in self.aws.range(Range::of(keys::WORKSPACES)).await? {
            let workspace = item.need_parsed("sk")?;
            let consumers = registry
                .list(Some(&workspace), ConnectionKind::Consumer, None, ALL)
                .await?;
            pushed.extend(
                consumers
                    .iter()
                    .filter_map(|consumer| Some((consumer.id.clone(), consumer.push()?.clone()))),
            );
        }
        let is_budget_needed = pushed.iter().any(|(_, push)| needs_budget(push));
        let total = if is_budget_needed {
            self.instances_for_push().await
        } else {
            0
        };
        let budget = InstanceBudget::new(total, &mappings);
        let mut unclaimed: HashMap<_, _> = mappings.iter().map(|m| (&m.event_source_arn, m)).collect();
        let mut wrong = Vec::new();
        for (consumer, push) in pushed {
            let present = unclaimed.remove(&self.queue_arn(&consumer));
            let settings = budget.fit(&consumer, &push, present);
            if present.is_some_and(|mapping| mapping.is_enabled_with(settings)) {
                self.record(&consumer, &push, settings, clock).await;
            } else {
                wrong.push(consumer);
            }
        }
        wrong.extend(
            unclaimed
                .keys()
                .filter_map(|arn| self.aws.config.consumer_of_queue(arn)),
        );
        let mut result = Ok(wrong.len());
        for consumer in wrong {
            if let Err(error) = self.repair(registry, &consumer, clock).await {
                tracing::error!(%consumer, %error, "cannot repair the event source mapping of a consumer");
                result = Err(error);
            }
        }
        result
    }

    /// Creates, updates or deletes one consumer's mapping. It reads the consumer again, because an
    /// operator may have changed it since `reconcile` listed the consumers and mappings.
    async fn repair(
        &self,
        registry: &dyn Connections,
        consumer: &ConnectionId,
        clock: &Arc<dyn Clock>,
    ) -> Result<(), StoreError> {
        let stored = registry.get(consumer).await?;
        match stored.as_ref().and_then(|stored| stored.push()) {
            Some(push) if !self.aws.is_closing().await? => self.attach(consumer, push, clock).await,
            _ => self.detach(consumer).await,
        }
    }

    /// Deletes all mappings, when the stack is deleted.
    ///
    /// # Errors
    ///
    /// One could not be deleted; the others were.
    pub async fn remove_all(&self) -> Result<(), StoreError> {
        let mut result = Ok(());
        for mapping in self.aws.caller.read(|| self.list(None)).await? {
            result = result.and(self.delete(&mapping).await);
        }
        result
    }

    fn queue_arn(&self, consumer: &ConnectionId) -> String {
        let config = &self.aws.config;
        config.queue_arn(&config.queue_name(consumer))
    }

    async fn delete(&self, mapping: &Mapping) -> Result<(), StoreError> {
        let path = format!("{PATH}/{}", mapping.uuid);
        let delete = || async {
            match self.lambda.ask("DELETE", &path, None).await {
                Err(failed) if !failed.is_absent() => Err(failed),
                _ => Ok(()),
            }
        };
        self.aws.caller.write(delete).await
    }

    /// Lists the function's mappings, or only those for `queue`. Leaves out those that are being
    /// deleted.
    async fn list(&self, queue: Option<&str>) -> Result<Vec<Mapping>, Failed> {
        let (mut all, mut marker) = (Vec::new(), None::<String>);
        loop {
            let function = self.aws.config.push_function();
            let parameters = [
                ("EventSourceArn", queue),
                ("FunctionName", Some(function.as_str())),
                ("Marker", marker.as_deref()),
            ];
            let query = form_urlencoded::Serializer::new(String::new())
                .extend_pairs(
                    parameters
                        .into_iter()
                        .filter_map(|(name, value)| Some((name, value?))),
                )
                .finish();
            let page: Page = self.lambda.get(&format!("{PATH}?{query}")).await?;
            all.extend(
                page.event_source_mappings
                    .into_iter()
                    .filter(|m| m.state != "Deleting"),
            );
            marker = page.next_marker.filter(|marker| !marker.is_empty());
            if marker.is_none() {
                return Ok(all);
            }
        }
    }
}
