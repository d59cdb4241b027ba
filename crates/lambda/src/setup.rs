//! Handles the stack's custom resources, and the sweep: the maintenance that runs every five
//! minutes.
//!
//! CloudFormation waits for a response at a presigned URL until the resource's `ServiceTimeout`, so
//! the function also responds when it fails.
//! <https://docs.aws.amazon.com/AWSCloudFormation/latest/UserGuide/crpg-ref-requesttypes.html>

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use aws_smithy_runtime_api::client::http::HttpConnector;
use aws_smithy_runtime_api::client::orchestrator::HttpRequest;
use lambda_runtime::Error;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use sha2::{Digest as _, Sha256};
use storybus_aws::{Aws, Config};
use storybus_core::Bus;
use storybus_core::ports::{Clock, Random, StoreError};
use storybus_webhook::{HttpEndpoints, MACHINE_TRUST};
use tokio::time::timeout;

use crate::invocation::Invocation;
use crate::logs;
use crate::metrics::Meter;
use crate::panics::caught;
use crate::runtime::{Deployment, Handler, connector};
use crate::wiring;

/// The type of the custom resources that CloudFormation creates before the tables. The function
/// only responds to their requests, and calls no AWS service.
const START: &str = "Custom::Start";
/// The time limit for sampling queues and traffic, and for finding problems, in one sweep.
const SAMPLING: Duration = Duration::from_secs(30);
/// How long a dead letter counts as new for its alarm: two sweeps, so that one of them may fail.
const NEW_DEAD_LETTER: Duration = Duration::from_secs(600);
/// How long a refused kill (a refused message that should have withdrawn a story) counts as new for
/// its alarm. That is one sweep more than for a dead letter, because its log line may arrive late.
const NEW_REFUSED_KILL: Duration = Duration::from_secs(900);
/// The round reports a takedown that waits after 15 minutes, and then three sweeps count it as new.
const NEW_MISSING_TAKEDOWN: Duration = Duration::from_mins(30);
/// After this time, the round of takedowns begins no further page.
const TAKEDOWN_ROUND: Duration = Duration::from_secs(30);
/// The time limit of the round of notices, which runs while the sweep does its other work.
const NOTICE_ROUND: Duration = Duration::from_secs(60);
/// The work for a custom resource stops this long before the Lambda timeout, which leaves time to
/// respond to CloudFormation.
const MARGIN: Duration = Duration::from_secs(30);
/// The maximum number of attempts to send the response to CloudFormation. Without a response, the
/// stack rolls back. All attempts fit into [`MARGIN`].
const ANSWER_TRIES: u32 = 5;
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);
const ANSWER_PAUSE: Duration = Duration::from_secs(1);

/// A custom resource request from CloudFormation.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Asked {
    request_type: RequestType,
    #[serde(default)]
    resource_type: String,
    /// The presigned URL for the response. It is never logged, because it lets its holder respond.
    #[serde(rename = "ResponseURL")]
    response_url: String,
    stack_id: String,
    request_id: String,
    logical_resource_id: String,
    physical_resource_id: Option<String>,
    #[serde(default)]
    resource_properties: ResourceProperties,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct ResourceProperties {
    /// The values of the stack's parameters. The response returns their digest to the template.
    parameters: Option<String>,
}

/// What the template can read with `Fn::GetAtt`.
#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
struct ResourceAttributes {
    digest: String,
}

impl ResourceAttributes {
    fn from_parameters(parameters: &str) -> Self {
        let hash = Sha256::digest(parameters);
        let start = (hash.iter().take(16)).fold(0, |number, byte| number << 8 | u128::from(*byte));
        Self {
            digest: format!("{start:032x}"),
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
enum RequestType {
    Create,
    Update,
    Delete,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
struct Answered<'a> {
    status: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    reason: Option<String>,
    physical_resource_id: &'a str,
    stack_id: &'a str,
    request_id: &'a str,
    logical_resource_id: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    data: Option<ResourceAttributes>,
}

#[derive(Debug, Deserialize)]
#[serde(untagged)]
enum Event {
    Asked(Box<Asked>),
    Sweep { sweep: bool },
}

/// The handler of the Lambda function `setup`. It answers CloudFormation's custom resource
/// requests, and runs the periodic maintenance.
pub struct Setup {
    aws: Aws,
    bus: Bus,
    stack_id: Option<String>,
    clock: Arc<dyn Clock>,
    random: Arc<dyn Random>,
    meter: Arc<Meter>,
}

impl Setup {
    /// Creates the handler.
    #[must_use]
    pub fn new(deployment: &Deployment) -> Self {
        Self {
            aws: deployment.aws.clone(),
            bus: Bus::new(wiring::all(deployment), deployment.settings.bus()),
            stack_id: deployment.settings.stack_id.clone(),
            clock: Arc::clone(&deployment.clock),
            random: Arc::clone(&deployment.random),
            meter: Arc::clone(&deployment.meter),
        }
    }

    async fn sweep(&self) -> Result<(), StoreError> {
        let watched = self.watch_topics().await;
        let followed = self.follow_takedowns().await;
        let ((), maintained) = tokio::join!(self.send_notices(), self.maintain());
        maintained.and(watched).and(followed)
    }

    async fn send_notices(&self) {
        // Lambda freezes an instance between two sweeps, so no connection is kept for the next one.
        let endpoints = HttpEndpoints::new(self.bus.settings().push_networks.clone());
        let endpoints = endpoints.with_trust_setting(MACHINE_TRUST);
        // An error can be ignored here, because the core has already logged it.
        let _ = storybus_inspect::health::send_notices(&self.bus, &endpoints, NOTICE_ROUND).await;
    }

    async fn maintain(&self) -> Result<(), StoreError> {
        self.sample().await;
        // Create the signing key if there is none, and copy missing public keys from the secret to
        // the table. A table that was restored by hand may lack them.
        let keys = self.aws.secret_keys().make_first(self.clock.now()).await;
        let sweeper = self
            .aws
            .sweeper(Arc::clone(&self.clock), Arc::clone(&self.random));
        let swept = sweeper.sweep().await?;
        for job in &swept.stuck {
            tracing::error!(job_id = %job, "a job does not get on");
        }
        self.meter.count("JobsStuck", swept.stuck.len());
        self.meter.count("JobsSentAgain", swept.sent_again.len());
        self.meter.count("PendingSettled", swept.settled);
        let repaired = self
            .aws
            .push_sources()
            .reconcile(&*self.bus.ports().connections, &self.clock)
            .await;
        if let Err(error) = &repaired {
            tracing::error!(%error, "cannot repair the event source mappings of push consumers");
        }
        self.meter
            .count("PendingLeft", swept.unsettled + usize::from(repaired.is_err()));
        // The sweeper has logged an error with the id of each re-created resource.
        let anew = swept.topics_anew.len() + swept.consumers_anew.len();
        self.meter.count("MadeAnew", anew);
        // Create the key for receipt handles if it is missing. A stack that was upgraded may lack
        // it: CloudFormation sends no request for a custom resource whose properties are unchanged.
        self.aws.make_seal(&*self.random).await?;
        // Store up to when the archive is complete. Replays continue from that time if the
        // archive's queue is so busy that they never see it empty.
        let archive = self.aws.archive(Arc::clone(&self.clock));
        archive.advance().await?;
        archive.record_retention().await?;
        let purged = sweeper.purge_deleted_workspaces().await;
        sweeper.follow_stack().await?;
        self.report_orphans().await.and(keys).and(purged)
    }

    /// Takes the round of takedowns, and writes a log line and a metric for each consumer that lacks some.
    async fn follow_takedowns(&self) -> Result<(), StoreError> {
        let followed = self.bus.follow_takedowns(TAKEDOWN_ROUND).await;
        let (now, mut counts) = (self.clock.now(), BTreeMap::<_, usize>::new());
        for entry in self.bus.open_takedowns(None, &[]).await? {
            for (consumer, _, since) in entry.reported() {
                *counts
                    .entry((entry.story.workspace.clone(), consumer.clone()))
                    .or_default() += 1;
                if since.until(now) < NEW_MISSING_TAKEDOWN {
                    self.meter.count("NewTakedownsMissing", 1);
                }
            }
        }
        for ((workspace, consumer), count) in counts {
            tracing::error!(
                %workspace,
                %consumer,
                count,
                "a consumer may still show stories that were taken down; `storybus status` names them"
            );
            self.meter.count("TakedownsMissing", count);
        }
        followed
    }

    /// Samples queues and traffic, and writes a log line and a metric for each problem that needs
    /// an operator.
    ///
    /// CloudWatch charges for a metric only in hours in which it has a value, so nothing is written
    /// while there is no problem.
    async fn sample(&self) {
        // Errors can be ignored here, because the core has already logged them.
        if self.bus.is_held().await.unwrap_or(false) {
            tracing::error!("the bus is held after a restore; `storybus restores show` lists what is left");
            self.meter.count("Held", 1);
        }
        let alerts = storybus_inspect::health::sample_and_find_alerts(&self.bus, SAMPLING)
            .await
            .unwrap_or_default();
        for health in &alerts.refused_producers {
            let streak = health.refusals.as_ref();
            tracing::error!(
                producer = %health.client_id,
                count = streak.map(|streak| streak.count),
                rule = streak.map(|streak| streak.rule.as_str()),
                "a producer's messages keep being refused; `storybus activity` says why"
            );
            self.meter.count("ProducersRefused", 1);
        }
        for kill in &alerts.refused_kills {
            tracing::error!(
                workspace = %kill.workspace,
                producer = %kill.refused.producer_id,
                rule = kill.refused.rule,
                "a story is still live after its kill was refused; `storybus status` names it"
            );
            self.meter.count("RefusedKills", 1);
            if kill.refused.at.until(self.clock.now()) < NEW_REFUSED_KILL {
                self.meter.count("NewRefusedKills", 1);
            }
        }
        for health in &alerts.stalled_consumers {
            tracing::error!(
                consumer = %health.client_id,
                problems = ?health.problems,
                "messages wait for a consumer; `storybus status` says why"
            );
            self.meter.count("ConsumersStalled", 1);
        }
        for letters in &alerts.dead_letters {
            tracing::error!(
                consumer = %letters.consumer,
                newest_at = letters.newest_at.to_rfc3339(),
                "a consumer has dead letters; `storybus dead-letters list` says why"
            );
            self.meter.count("ConsumersWithDeadLetters", 1);
            if letters.newest_at.until(self.clock.now()) < NEW_DEAD_LETTER {
                self.meter.count("ConsumersWithNewDeadLetters", 1);
            }
        }
    }

    async fn watch_topics(&self) -> Result<(), StoreError> {
        let probed = self.aws.send_probe(self.clock.now()).await;
        let dropping = self.aws.dropping_topics(self.clock.now()).await?;
        for (workspace, metric) in &dropping {
            tracing::error!(%workspace, metric, "a topic has dropped messages; see docs/aws-recover.md#messages-have-reached-no-queue");
        }
        if !dropping.is_empty() {
            self.meter.count("TopicsDropping", dropping.len());
        }
        probed
    }

    async fn report_orphans(&self) -> Result<(), StoreError> {
        let orphans = self.aws.orphans().await?;
        for workspace in &orphans.workspaces {
            tracing::warn!(%workspace, "a topic belongs to no workspace; `storybus orphans` removes it");
        }
        for consumer in orphans.consumers.keys() {
            tracing::warn!(%consumer, "a queue belongs to no consumer; `storybus orphans` removes it");
        }
        if orphans.count() > 0 {
            self.meter.count("Orphans", orphans.count());
        }
        Ok(())
    }

    /// Carries out a custom resource request. The error is the reason that CloudFormation shows.
    async fn work(&self, asked: RequestType) -> Result<(), String> {
        let aws = self.aws.for_deployment();
        let cannot = |step: &'static str| move |error: StoreError| format!("cannot {step}: {error}");
        match asked {
            // These steps are idempotent, so an update completes whatever the creation left undone.
            RequestType::Create | RequestType::Update => {
                let reopened = aws.reopen().await;
                reopened.map_err(cannot("write to the bus's table in DynamoDB"))?;
                let key = aws.secret_keys().make_first(self.clock.now()).await;
                key.map_err(cannot(
                    "store the first signing key in Secrets Manager and DynamoDB",
                ))?;
                let retention = aws.archive(Arc::clone(&self.clock)).record_retention().await;
                retention.map_err(cannot("write to the archive's table in DynamoDB"))?;
                // Send a first probe (a test message through SNS to the archive), so that a new
                // stack's alarm for missing probes does not fire. An error is ignored, because that
                // alarm would report it.
                let _ = self.aws.send_probe(self.clock.now()).await;
                let seal = aws.make_seal(&*self.random).await;
                seal.map_err(cannot("store the key for receipt handles in DynamoDB"))
            }
            RequestType::Delete => {
                let torn_down = aws.teardown().await;
                let unmapped = aws.push_sources().remove_all().await;
                torn_down.map_err(cannot("delete the queues, topics and alarms of the bus"))?;
                unmapped.map_err(cannot("delete Lambda's event source mappings of push consumers"))
            }
        }
    }

    /// Refuses a request with another stack's id, such as a sample event. Otherwise such a `Delete`
    /// request would remove this bus's queues and topics.
    fn require_own_stack(&self, stack_id: &str) -> Result<(), String> {
        let Config {
            partition,
            region,
            account,
            ..
        } = self.aws.config();
        let any_here = format!("arn:{partition}:cloudformation:{region}:{account}:stack/");
        let own = self.stack_id.as_ref().unwrap_or(&any_here);
        if stack_id.starts_with(own) {
            return Ok(());
        }
        Err(format!(
            "nothing was changed: the request is for another stack, and this function belongs to {own}"
        ))
    }

    async fn asked(&self, asked: &Asked, time: Duration) -> Result<(), Error> {
        let starts = asked.resource_type == START;
        let work = async {
            if starts {
                return Ok(());
            }
            self.require_own_stack(&asked.stack_id)?;
            self.work(asked.request_type).await
        };
        let done = timeout(time, caught(work)).await;
        let reason = match done {
            Ok(Ok(Ok(()))) => None,
            Ok(Ok(Err(reason))) => Some(reason),
            Ok(Err(_)) => Some("the function broke off; its log says where".to_owned()),
            Err(_) => Some("it took too long; what was done stays done, and another try goes on".to_owned()),
        };
        if let Some(reason) = &reason {
            tracing::error!(request = ?asked.request_type, reason, "the stack's own resource failed");
        }
        let role = if starts { "start" } else { "setup" };
        let own = format!("{}-{role}", self.aws.config().prefix);
        let parameters = asked.resource_properties.parameters.as_deref();
        let answer = Answered {
            data: parameters.map(ResourceAttributes::from_parameters),
            status: if reason.is_none() { "SUCCESS" } else { "FAILED" },
            reason,
            physical_resource_id: asked.physical_resource_id.as_deref().unwrap_or(&own),
            stack_id: &asked.stack_id,
            request_id: &asked.request_id,
            logical_resource_id: &asked.logical_resource_id,
        };
        let body = serde_json::to_string(&answer)?;
        for _ in 1..ANSWER_TRIES {
            match put(&asked.response_url, body.clone()).await {
                Ok(()) => return Ok(()),
                Err(error) => tracing::warn!(%error, "the answer to CloudFormation is sent again"),
            }
            self.clock.sleep(ANSWER_PAUSE).await;
        }
        put(&asked.response_url, body).await
    }
}

/// Sends the response to CloudFormation's presigned URL. The URL is signed without a content type,
/// so that header must be empty.
async fn put(url: &str, body: String) -> Result<(), Error> {
    let mut request = HttpRequest::new(body.into());
    request.set_method("PUT").map_err(|_| "no PUT")?;
    request
        .set_uri(url)
        .map_err(|_| "the URL of the answer cannot be read")?;
    request.headers_mut().insert("content-type", "");
    let answer = timeout(ANSWER_TIMEOUT, connector().call(request))
        .await
        .map_err(|_| "CloudFormation did not take the answer in time")?
        .map_err(|_| "CloudFormation cannot be answered")?;
    if answer.status().is_success() {
        return Ok(());
    }
    Err(format!(
        "CloudFormation did not take the answer: {}",
        answer.status().as_u16()
    )
    .into())
}

impl Handler for Setup {
    type Answer = ();

    async fn handle(&self, event: &RawValue, invocation: &Invocation) -> Result<(), Error> {
        invocation.begin(None);
        let event: Event =
            serde_json::from_str(event.get()).map_err(|_| "this is no event of this function")?;
        let time = self.clock.now().until(invocation.deadline.minus(MARGIN));
        let done = match event {
            Event::Asked(asked) => self.asked(&asked, time).await,
            Event::Sweep { sweep: true } => self.sweep().await.map_err(Error::from),
            Event::Sweep { sweep: false } => Ok(()),
        };
        if let Err(error) = &done {
            tracing::error!(%error, "the function failed");
        }
        self.meter.finish(
            self.clock.now(),
            &[],
            &[("request_id", invocation.request_id.as_str().into())],
        );
        logs::end();
        done
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_event_is_known() {
        for (text, asked) in [
            (
                include_str!("../tests/lambda/cloudformation/setup-create.json"),
                Some(RequestType::Create),
            ),
            (
                include_str!("../tests/lambda/cloudformation/setup-update.json"),
                Some(RequestType::Update),
            ),
            (
                include_str!("../tests/lambda/cloudformation/setup-delete.json"),
                Some(RequestType::Delete),
            ),
            (include_str!("../../../events/others/sweep.json"), None),
        ] {
            match serde_json::from_str::<Event>(text).unwrap() {
                Event::Asked(got) => assert_eq!(Some(got.request_type), asked),
                Event::Sweep { sweep } => assert!(sweep && asked.is_none()),
            }
        }
        assert!(serde_json::from_str::<Event>("{}").is_err());
    }
}
