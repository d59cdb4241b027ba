//! A consumer receives messages from its queue and settles them.

use bytes::Bytes;
use http::StatusCode;
use storybus_core::Bus;
use storybus_core::domain::connection::Role;
use storybus_core::domain::delivery::{Delivery, Settled};
use storybus_core::domain::refusal::{Refusal, RefusalKind};
use storybus_core::ops::pull::{MAX_BATCH, MAX_REASON, MAX_WAIT, ReceiveRequest};
use storybus_core::ports::queues::MAX_VISIBILITY;
use storybus_protocol::endpoint;
use storybus_protocol::pull::{ReceivedMessage, Settlement, Unsettled};
use storybus_protocol::{Violation, rule};

use crate::answer::{Answer, json, messages};
use crate::body::object;
use crate::extract::{Call, Outcome, consumer};
use crate::members::{Members, fault, refuse_all};
use crate::query::Query;
use crate::route::{Handled, untyped};

/// The longest receipt handle that is looked up, in bytes: a failed one is given back in the
/// answer.
const MAX_HANDLE: usize = 2048;

pub(crate) fn routes() -> Vec<Handled> {
    vec![
        untyped!(endpoint::MessageReceive, receive),
        untyped!(endpoint::MessageAck, acknowledge),
        untyped!(endpoint::MessageNack, release),
        untyped!(endpoint::MessageReject, reject),
        untyped!(endpoint::SkillsList, skills),
    ]
}

/// `GET …/messages?max=&wait=&visibility=&attempt=`.
async fn receive(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    let caller = consumer(bus, call, outcome).await?;
    let mut query = Query::of(call);
    let mut request = ReceiveRequest {
        max: query.number("max", 1..=MAX_BATCH as u64),
        wait_seconds: query.number("wait", 0..=MAX_WAIT.as_secs()),
        visibility_seconds: query.number("visibility", 1..=MAX_VISIBILITY.as_secs()),
        attempt: query.text("attempt"),
    };
    query.finish()?;
    let place = match &call.receives {
        Some(limit) => {
            let wanted = request.max.unwrap_or(MAX_BATCH as u64);
            request.max = Some(wanted.min(limit.max_messages()));
            Some(limit.enter(&caller.connection.id).ok_or_else(too_many)?)
        }
        None => None,
    };
    let deliveries = bus.receive(&caller, &request).await?;
    outcome.delivered = deliveries.len();
    let mut response = messages(deliveries.into_iter().map(received), None)?;
    if let Role::Consumer(consumer) = &caller.connection.role {
        let name = storybus_protocol::pull::MAX_RECEIVES;
        response.headers_mut().insert(name, consumer.max_receives.into());
    }
    if let Some(place) = place {
        response.extensions_mut().insert(place);
    }
    Ok(response)
}

fn too_many() -> Refusal {
    Refusal::policy(
        RefusalKind::RateExceeded,
        rule::RATE_EXCEEDED,
        "too many receives are under way at once: wait for the answers of some of them first",
    )
    .after(1)
}

/// A message, still without its envelope.
fn received(delivery: Delivery) -> (ReceivedMessage<()>, Bytes) {
    let trace = delivery.attributes.trace.as_ref();
    let message = ReceivedMessage {
        receipt_handle: delivery.receipt_handle,
        message_type: delivery.attributes.message_type,
        correlation_id: delivery.attributes.correlation_id,
        topic: delivery.attributes.topic,
        producer_id: delivery.attributes.producer_id,
        receive_count: delivery.receive_count,
        enqueued_at: delivery.enqueued_at,
        redelivery: delivery.redelivery,
        traceparent: trace.map(|trace| trace.parent().to_owned()),
        tracestate: trace.and_then(|trace| trace.state()).map(str::to_owned),
        story_epoch: delivery.attributes.story_epoch,
        envelope: (),
    };
    (message, delivery.body)
}

/// `POST …/ack`.
async fn acknowledge(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    let caller = consumer(bus, call, outcome).await?;
    let (handles, shape) = object(call, receipt_handles)?;
    refuse_all(shape, handles.faults())?;
    let settled = bus.acknowledge(&caller, &handles.distinct).await?;
    settlement(handles, &settled)
}

/// `POST …/nack`.
async fn release(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    let caller = consumer(bus, call, outcome).await?;
    let ((handles, delay), shape) = object(call, |members| {
        (receipt_handles(members), members.integer("delay_seconds"))
    })?;
    let delay = delay.map(|d| u64::try_from(d).ok().filter(|d| *d <= MAX_VISIBILITY.as_secs()));
    let mut faults = handles.faults();
    if delay == Some(None) {
        faults.push(fault(
            "/delay_seconds",
            format!("must be 0 to {}", MAX_VISIBILITY.as_secs()),
        ));
    }
    refuse_all(shape, faults)?;
    let settled = bus.release(&caller, &handles.distinct, delay.flatten()).await?;
    settlement(handles, &settled)
}

/// `POST …/reject`.
async fn reject(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    let caller = consumer(bus, call, outcome).await?;
    let ((handles, reason), shape) = object(call, |members| {
        let handles = receipt_handles(members);
        let reason = members.string("reason");
        (handles, members.required("reason", reason).unwrap_or_default())
    })?;
    let mut faults = handles.faults();
    if !(1..=MAX_REASON).contains(&reason.chars().take(MAX_REASON + 1).count()) {
        faults.push(fault("/reason", format!("must be 1 to {MAX_REASON} characters")));
    }
    refuse_all(shape, faults)?;
    let settled = bus.reject(&caller, &handles.distinct, &reason).await?;
    settlement(handles, &settled)
}

/// `GET …/skills`.
async fn skills(bus: &Bus, call: &Call, outcome: &mut Outcome) -> Answer {
    let caller = consumer(bus, call, outcome).await?;
    let Role::Consumer(consumer) = &caller.connection.role else {
        return Err(Refusal::internal());
    };
    json(
        StatusCode::OK,
        &serde_json::json!({ "registrations": consumer.registrations }),
    )
}

/// The handles of a call. A repeated one is settled and answered once.
struct Handles {
    given: usize,
    distinct: Vec<String>,
    too_long: Vec<usize>,
}

fn receipt_handles(members: &mut Members<'_>) -> Handles {
    let given = members.strings("receipt_handles");
    let given = members.required("receipt_handles", given).unwrap_or_default();
    let mut handles = Handles {
        given: given.len(),
        distinct: Vec::new(),
        too_long: Vec::new(),
    };
    for (n, handle) in given.into_iter().enumerate().take(MAX_BATCH) {
        if handle.len() > MAX_HANDLE {
            handles.too_long.push(n);
        } else if !handles.distinct.contains(&handle) {
            handles.distinct.push(handle);
        }
    }
    handles
}

impl Handles {
    fn faults(&self) -> Vec<Violation> {
        let mut faults = Vec::new();
        if !(1..=MAX_BATCH).contains(&self.given) {
            faults.push(fault(
                "/receipt_handles",
                format!("must be 1 to {MAX_BATCH} receipt handles"),
            ));
        }
        faults.extend(self.too_long.iter().map(|n| {
            fault(
                format!("/receipt_handles/{n}"),
                format!("must be at most {MAX_HANDLE} bytes: no handle is longer"),
            )
        }));
        faults
    }
}

/// The answer to `ack`, `nack` and `reject`.
fn settlement(handles: Handles, settled: &[Settled]) -> Answer {
    let mut answer = Settlement::default();
    for (handle, settled) in handles.distinct.into_iter().zip(settled) {
        let (rule, message) = match settled {
            Settled::Done => {
                answer.ok.push(handle);
                continue;
            }
            Settled::Invalid => (
                rule::RECEIPT_HANDLE_INVALID,
                "not a handle of this queue, or its visibility has ended: the message comes again with a new one",
            ),
            Settled::NotArchived => (
                rule::MESSAGE_NOT_ARCHIVED,
                "the message is not in the archive yet; send the same call again in a moment",
            ),
        };
        answer.failed.push(Unsettled {
            receipt_handle: handle,
            rule: rule.into(),
            message: message.into(),
        });
    }
    json(StatusCode::OK, &answer)
}
