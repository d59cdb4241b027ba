//! What happened: activity, single messages, the audit.

use http::StatusCode;
use storybus_core::Bus;
use storybus_core::domain::time::{Millis, ceil_millis};
use storybus_inspect::Inspector;
use storybus_inspect::history::{self, ActivityQuery};
use storybus_protocol::admin::{Activity, AuditEntry};
use storybus_protocol::id::{ConnectionId, ConnectionKind};

use crate::answer::{Answer, json, list, raw};
use crate::extract::{Call, Outcome, Query, authorized, inspecting};
use crate::refusal::status;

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

fn producer_filter(query: &mut Query<'_>) -> Option<String> {
    let producer = query.text("producer");
    let is_producer = |id: &String| {
        id.parse::<ConnectionId>()
            .is_ok_and(|id| id.kind() == ConnectionKind::Producer)
    };
    if producer.as_ref().is_some_and(|id| !is_producer(id)) {
        query.fault("producer", "is not the id of a producer: p…");
    }
    producer
}

/// `GET …/activity?limit=&before=&rule=&producer=`: newest first.
pub(crate) async fn activity_list(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    let inspector = inspecting(bus, call, outcome).await?;
    let [tenant] = call.path();
    let mut query = Query::of(call);
    let (before, limit) = (query.text("before"), query.limit());
    let (rule, producer) = (query.text("rule"), producer_filter(&mut query));
    let message_type = query.parsed("message_type", "a message type, `family.*` or `*`", |text| {
        text.parse().ok()
    });
    let id = query.text("id");
    let accepted = query.parsed("accepted", "true or false", |text| text.parse().ok());
    let [from, to] =
        ["from", "to"].map(|name| query.parsed(name, "a time in RFC 3339", ceil_millis).map(Millis));
    query.finish()?;
    let wanted = ActivityQuery {
        before: before.as_deref(),
        rule: rule.as_deref(),
        producer: producer.as_deref(),
        id: id.as_deref(),
        message_type: message_type.as_ref(),
        accepted,
        from,
        to,
        limit,
    };
    let found = inspector.activity_list(tenant, &wanted).await?;
    list("activity", found.entries.into_iter().map(activity), found.next)
}

/// `GET …/messages/{message}`: where a message is, for each consumer.
pub(crate) async fn message_trace(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    let inspector = inspecting(bus, call, outcome).await?;
    let [tenant, message_id] = call.path();
    json(
        StatusCode::OK,
        &inspector.message_trace(tenant, message_id).await?,
    )
}

/// `GET …/messages/{message}/envelope`: the producer's bytes.
pub(crate) async fn envelope(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    let principal = authorized(bus, call, outcome).await?;
    let [tenant, message_id] = call.path();
    let message = Inspector::new(principal.clone())
        .message_get(tenant, message_id)
        .await?;
    principal
        .audit_download("message", &[tenant, message_id], 1)
        .await?;
    Ok(raw(StatusCode::OK, message.body))
}

/// `GET …/messages/{message}/difference?since=`.
pub(crate) async fn difference(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    let inspector = inspecting(bus, call, outcome).await?;
    let [tenant, message_id] = call.path();
    let mut query = Query::of(call);
    let since = query.required("since");
    query.finish()?;
    json(
        StatusCode::OK,
        &inspector.message_difference(tenant, &since, message_id).await?,
    )
}

/// `GET …/refusals?producer=`: how often each rule refused a publish.
pub(crate) async fn refusal_counts(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    let inspector = inspecting(bus, call, outcome).await?;
    let [tenant] = call.path();
    let mut query = Query::of(call);
    let producer = producer_filter(&mut query);
    query.finish()?;
    json(
        StatusCode::OK,
        &inspector.refusal_counts(tenant, producer.as_deref()).await?,
    )
}

/// `GET /admin/audit?limit=&before=`: newest first.
pub(crate) async fn audit_list(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    let principal = authorized(bus, call, outcome).await?;
    let mut query = Query::of(call);
    let (before, limit) = (query.text("before"), query.limit());
    let search = query.text("search").unwrap_or_default();
    query.finish()?;
    let found = principal
        .audit_search(&search, &Millis::to_rfc3339, before.as_deref(), limit)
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
    list("entries", entries, found.next)
}
