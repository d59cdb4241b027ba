//! What happened: activity, single messages, the audit.

use http::StatusCode;
use storybus_core::domain::refusal::Refusal;
use storybus_core::domain::time::Millis;
use storybus_core::ops::admin::Page;
use storybus_core::ops::rights::{BusHandle, WorkspaceHandle};
use storybus_inspect::Inspector;
use storybus_inspect::history::{self, ActivityQuery};
use storybus_protocol::admin::{Activity, AuditEntry, Difference, MessageTrace, RuleCounts};
use storybus_protocol::endpoint;
use storybus_protocol::endpoint::{Declaration, JsonObject, List};
use storybus_protocol::id::ConnectionId;
use storybus_protocol::rights::{AuditBus, ReadMessage, ReadStory, TraceMessage, ViewActivity};

use crate::answer::{Answer, Reply, Written, raw};
use crate::refusal::status;
use crate::route::{Handled, Input, typed};

pub(crate) fn routes() -> Vec<Handled> {
    vec![
        typed(activity_list),
        typed(refusal_counts),
        typed(trace),
        typed(envelope),
        typed(difference),
        typed(audit_list),
    ]
}

pub(crate) fn activity(activity: history::Activity) -> Activity {
    match activity {
        history::Activity::Published(head) => Activity {
            time: head.published_at,
            status: StatusCode::ACCEPTED.as_u16(),
            producer_id: head.attributes.producer_id,
            message_id: Some(head.message_id.to_string()),
            message_type: Some(head.attributes.message_type),
            story_id: head.about.story_id,
            correlation_id: Some(head.attributes.correlation_id),
            system_id: Some(head.attributes.system_id),
            rule: None,
            rules: None,
            paths: Vec::new(),
        },
        history::Activity::Refused(refused) => Activity {
            time: refused.at,
            status: status(refused.kind).as_u16(),
            producer_id: refused.producer,
            message_id: refused.message_id,
            message_type: refused.message_type,
            story_id: refused.story_id,
            correlation_id: refused.correlation_id,
            system_id: refused.system_id,
            rule: refused.rules.first().cloned(),
            rules: (refused.rules.len() > 1).then_some(refused.rules),
            paths: refused.paths,
        },
    }
}

async fn activity_list(
    workspace: WorkspaceHandle<ViewActivity>,
    input: Input<endpoint::ActivityList>,
) -> Result<Page<Activity>, Refusal> {
    let query = input.query;
    let wanted = ActivityQuery {
        before: query.before.as_deref(),
        rule: query.rule.as_deref(),
        producer: query.producer.as_ref().map(ConnectionId::as_str),
        id: query.id.as_deref(),
        message_type: query.message_type.as_ref(),
        accepted: query.accepted,
        from: query.from,
        to: query.to,
        limit: query.limit.0,
    };
    let found = Inspector::new(workspace).activity_list(&wanted).await?;
    Ok(Page {
        entries: found.entries.into_iter().map(activity).collect(),
        next: found.next,
    })
}

async fn refusal_counts(
    workspace: WorkspaceHandle<ViewActivity>,
    input: Input<endpoint::RefusalCounts>,
) -> Result<RuleCounts, Refusal> {
    let producer = input.query.producer.as_ref().map(ConnectionId::as_str);
    Inspector::new(workspace).refusal_counts(producer).await
}

async fn trace(
    workspace: WorkspaceHandle<TraceMessage>,
    input: Input<endpoint::MessageWay>,
) -> Result<MessageTrace, Refusal> {
    Inspector::new(workspace).message_trace(input.parsed_id()).await
}

async fn envelope(
    workspace: WorkspaceHandle<ReadMessage>,
    input: Input<endpoint::MessageEnvelope>,
) -> Result<Written, Refusal> {
    let message = Inspector::new(workspace.with(ReadMessage)?)
        .message_get(input.parsed_id())
        .await?;
    workspace.audit_download("message", &input.id, 1).await?;
    Ok(Written(raw(StatusCode::OK, message.body)))
}

async fn difference(
    workspace: WorkspaceHandle<ReadStory>,
    input: Input<endpoint::MessageDifference>,
) -> Result<Difference, Refusal> {
    Inspector::new(workspace)
        .message_difference(input.query.since.parse(), input.parsed_id())
        .await
}

/// The audit keeps the details of an entry, which are an object, as any JSON value.
impl Reply<List<AuditEntry<JsonObject>>> for Page<AuditEntry<serde_json::Value>> {
    fn reply(self, endpoint: &Declaration) -> Answer {
        Reply::<List<AuditEntry<serde_json::Value>>>::reply(self, endpoint)
    }
}

async fn audit_list(
    bus: BusHandle<AuditBus>,
    input: Input<endpoint::AuditList>,
) -> Result<Page<AuditEntry<serde_json::Value>>, Refusal> {
    let endpoint::AuditQuery {
        before,
        limit,
        search,
    } = input.query;
    let search = search.unwrap_or_default();
    let found = bus
        .audit_search(&search, &Millis::to_rfc3339, before.as_deref(), limit.0)
        .await?;
    let entries = found.entries.into_iter().map(|entry| AuditEntry {
        at: entry.at,
        actor: entry.actor,
        person: entry.person,
        via: entry.via,
        action: entry.action,
        subject: entry.subject,
        details: entry.details,
        previous: entry.previous,
    });
    Ok(Page {
        entries: entries.collect(),
        next: found.next,
    })
}
