//! Enqueues many messages with few statements, on a connection of our own.

use std::collections::HashMap;
use std::sync::LazyLock;

use storybus_protocol::trace_context::TraceContext;

use super::conn::{Arg, Conn, Sql};
use super::enqueue::{Enqueued, compare_with_known, one};
use super::error::{EnqueueError, OutboxError};
use super::{failover, trace, write};
use crate::message::{Message, PayloadHash};

/// The most messages of one statement, and their most bytes. A larger message goes alone, and is not copied.
const MAX_MESSAGES: usize = 1_000;
const MAX_BYTES: usize = 1024 * 1024;

/// What [`Outbox::enqueue_with`](super::Outbox::enqueue_with) stores with a message.
#[derive(Debug, Clone, Default)]
pub struct EnqueueOptions {
    /// Since when the message may have arrived, if a lost outbox may have sent it. It is then treated as after a restore.
    pub unsure_since: Option<i64>,
    /// What a bus gives its consumers as the message's trace context.
    pub trace: Option<TraceContext>,
}

/// Inserts the rows `$1` in their order. The bytes `$2` have each one's hash, and behind it its payload.
fn insert(trace_columns: &str, trace_values: &str) -> Sql {
    let (start, length) = ("CAST(value ->> 4 AS INTEGER)", "CAST(value ->> 5 AS INTEGER)");
    let text = format!(
        "INSERT INTO sender_log (target, key, order_group, content_type, payload_hash, payload{trace_columns})
         SELECT value ->> 0, value ->> 1, value ->> 2, value ->> 3, substr($2, {start}, 32),
            substr($2, {start} + 32, {length}){trace_values} FROM {{rows}} WHERE TRUE
         ON CONFLICT (target, key) DO NOTHING RETURNING id, target, key"
    );
    Sql::new(&text).bound()
}

static INSERT: LazyLock<Sql> = LazyLock::new(|| insert("", ""));
static INSERT_TRACED: LazyLock<Sql> =
    LazyLock::new(|| insert(", traceparent, tracestate", ", value ->> 6, value ->> 7"));

/// Enqueues all of them in one transaction, or none. The caller drops the connection when this fails.
pub(super) async fn together(
    mut conn: Conn<'_>,
    messages: &[Message],
    options: &[EnqueueOptions],
) -> Result<Vec<Enqueued>, (usize, EnqueueError)> {
    let at_first = |error: sqlx::Error| (0, EnqueueError::from(error));
    conn.begin("BEGIN IMMEDIATE", "BEGIN").await.map_err(at_first)?;
    let traces = Vec::from_iter(options.iter().map(|it| it.trace.as_ref()));
    let results = match enqueue_each(&mut conn, messages, &traces).await {
        Ok(results) => results,
        Err(error) => return Err((place_of(&mut conn, messages, &error).await, error)),
    };
    let placed = results.into_iter().enumerate();
    let placed = placed.map(|(place, result)| result.map_err(|error| (place, error)));
    let enqueued = placed.collect::<Result<Vec<_>, _>>()?;
    let doubts = enqueued.iter().zip(options).filter_map(|(it, options)| match it {
        Enqueued::New { id } => Some([*id, options.unsure_since?]),
        Enqueued::Known { .. } => None,
    });
    failover::put_in_doubt(&mut conn, &Vec::from_iter(doubts))
        .await
        .map_err(at_first)?;
    conn.commit().await.map_err(at_first)?;
    Ok(enqueued)
}

/// Finds the message that the database has refused, as an application's trigger may do, by trying each alone.
async fn place_of(conn: &mut Conn<'_>, messages: &[Message], error: &EnqueueError) -> usize {
    let is_of_a_row = matches!(error, EnqueueError::Outbox(OutboxError::Database(it)) if it.is_of_a_row());
    if is_of_a_row
        && messages.len() > 1
        && conn.roll_back().await.is_ok()
        && conn.begin("BEGIN IMMEDIATE", "BEGIN").await.is_ok()
    {
        for (place, message) in messages.iter().enumerate() {
            if let Err(EnqueueError::Outbox(_)) = one(conn, message, None).await {
                return place;
            }
        }
    }
    0
}

/// Enqueues them in their order, in the open transaction, and returns the result of each. After an invalid message or
/// a reused key the transaction can go on. Any other error ends the call.
pub(crate) async fn enqueue_each(
    conn: &mut Conn<'_>,
    messages: &[Message],
    traces: &[Option<&TraceContext>],
) -> Result<Vec<Result<Enqueued, EnqueueError>>, EnqueueError> {
    let is_traced = traces.iter().any(Option::is_some) && trace::can_write(conn).await?;
    let trace_at = |place: usize| traces.get(place).copied().flatten().filter(|_| is_traced);
    let mut results = Vec::with_capacity(messages.len());
    while let rest @ [first, ..] = &messages[results.len()..] {
        let mut bytes = 0;
        let fitting = rest.iter().take(MAX_MESSAGES).take_while(|message| {
            bytes += message.body.len();
            bytes <= MAX_BYTES && message.check().is_ok()
        });
        let part = Vec::from_iter(fitting.zip((results.len()..).map(trace_at)));
        match part.len() {
            0 | 1 => results.push(own_result(one(conn, first, trace_at(results.len())).await)?),
            _ => results.extend(insert_part(conn, &part, is_traced).await?),
        }
    }
    Ok(results)
}

/// Tells an error that concerns only its message from one that ends the transaction.
fn own_result(
    result: Result<Enqueued, EnqueueError>,
) -> Result<Result<Enqueued, EnqueueError>, EnqueueError> {
    match result {
        Err(error @ (EnqueueError::Outbox(_) | EnqueueError::Conflict(_))) => Err(error),
        result => Ok(result),
    }
}

async fn insert_part(
    conn: &mut Conn<'_>,
    part: &[(&Message, Option<&TraceContext>)],
    is_traced: bool,
) -> Result<Vec<Result<Enqueued, EnqueueError>>, EnqueueError> {
    let (mut rows, mut bytes) = (Vec::with_capacity(part.len()), Vec::new());
    for (message, trace) in part {
        rows.push((
            message.target.as_str(),
            message.key.as_str(),
            message.group.as_ref().map(|group| group.as_str()),
            message.content_type.as_deref(),
            bytes.len() + 1,
            message.body.len(),
            trace.map(TraceContext::parent),
            trace.and_then(TraceContext::state),
        ));
        bytes.extend(PayloadHash::of(&message.body).0);
        bytes.extend(&message.body);
    }
    let insert = if is_traced { &INSERT_TRACED } else { &INSERT };
    let mut ids = HashMap::with_capacity(part.len());
    for row in conn
        .rows(insert, &[Arg::Text(&write::rows(&rows)), Arg::Bytes(&bytes)])
        .await?
    {
        ids.insert((row.text(1)?, row.text(2)?), row.int(0)?);
    }
    // Of two messages with one key, the first is the new one.
    let new_id =
        |(message, _): &(&Message, _)| ids.remove(&(message.target.to_string(), message.key.to_string()));
    let ids = Vec::from_iter(part.iter().map(new_id));

    let known = Vec::from_iter(part.iter().zip(&ids).filter(|(_, id)| id.is_none()));
    let (members, rounds) = conn.share(known.len());
    let mut tasks = Vec::with_capacity(known.len());
    for (member, ((message, _), _)) in members.into_iter().zip(known) {
        let hash = PayloadHash::of(&message.body);
        tasks.push(async move { own_result(compare_with_known(&mut member.conn(), message, hash).await) });
    }
    let mut known = rounds
        .run(conn, tasks)
        .await
        .map_err(|(_, error)| error)?
        .into_iter();
    let result = |id: Option<i64>| id.map(|id| Ok(Enqueued::New { id })).or_else(|| known.next());
    Ok(ids.into_iter().filter_map(result).collect())
}
