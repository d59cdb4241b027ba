//! Whether a target is available, by its stored answers. They outlast a relay, and commands can read them.

use std::collections::BTreeSet;
use std::time::Duration;

use super::OutboxError;
use super::conn::{Arg, Conn, Sql};
use super::entry::MAY_REPEAT;
use super::operator::millis;

/// A gateway's statuses for a server that it cannot reach. Those from 520 on are Cloudflare's.
pub(crate) const GATEWAY_STATUSES: [u16; 11] = [502, 503, 504, 520, 521, 522, 523, 524, 525, 526, 530];
/// After so many messages in a row have failed at a gateway, a partner that deduplicates is probed.
pub(crate) const GATEWAY_FAILURES_TO_PROBE: usize = 5;
/// After so many different messages have failed at a gateway, they are hardly all bad.
pub(crate) const MESSAGES_OF_CERTAIN_OUTAGE: usize = 100;

/// A target whose latest attempts have failed at a gateway, so that relays send it probes instead of messages.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct GatewayOutage {
    /// The target.
    pub target: String,
    /// How long it has delivered nothing, at most since the first of those attempts.
    pub duration: Duration,
    /// The time since the last of them began.
    pub since_attempt: Duration,
    /// The ids of the messages that have failed that way since the last delivery, up to
    /// [`MESSAGES_OF_CERTAIN_OUTAGE`].
    pub(crate) failed_messages: BTreeSet<i64>,
}

pub(super) async fn gateway_outages(
    mut conn: Conn<'_>,
    offset: i64,
) -> Result<Vec<GatewayOutage>, OutboxError> {
    let statuses = GATEWAY_STATUSES.map(|status| status.to_string()).join(", ");
    // A timeout has the outcome `refused` once it has parked its message.
    let failed = format!(
        "unsure_since IS NOT NULL AND last_attempt_at IS NOT NULL AND (last_status IN ({statuses})
            OR last_status IS NULL AND (last_outcome = 'network_error' OR last_outcome = 'refused' AND last_rule = $2))"
    );
    let messages = format!(
        "(
            SELECT id, target, unsure_since, last_attempt_at, 0 AS is_parked FROM sender_log {{by sender_log_due}}
            WHERE turn = 'first' AND state = 'pending' AND {failed}
            UNION ALL
            SELECT id, target, unsure_since, last_attempt_at, 1 FROM sender_log
            WHERE state = 'parked' AND last_rule = $2 AND {failed}
        ) AS failed"
    );
    // One message in doubt is enough at a partner that does not deduplicate.
    let select = Sql::new(&format!(
        "SELECT target, {{now}} + $1 - min(unsure_since), {{now}} + $1 - max(last_attempt_at), {{now}} + $1 FROM {messages}
        GROUP BY target HAVING count(*) >= {GATEWAY_FAILURES_TO_PROBE} OR max(is_parked) = 1"
    ));
    // An earlier outage may have left hundreds of messages parked.
    let select_since = Sql::new(&format!(
        "SELECT id FROM {messages} WHERE target = $3 AND last_attempt_at >= $1 LIMIT {MESSAGES_OF_CERTAIN_OUTAGE}"
    ));
    let mut outages = Vec::new();
    for row in conn
        .rows(&select, &[Arg::Int(offset), Arg::Text(MAY_REPEAT)])
        .await?
    {
        let mut outage = GatewayOutage {
            target: row.text(0)?,
            duration: span(row.int(1)?),
            since_attempt: span(row.int(2)?),
            failed_messages: BTreeSet::new(),
        };
        if let Some(since) = since_delivery(&mut conn, &outage.target, offset).await? {
            outage.duration = outage.duration.min(since);
        }
        if outage.duration >= outage.since_attempt {
            let began_at = row.int(3)?.saturating_sub(millis(outage.duration));
            let args = [
                Arg::Int(began_at),
                Arg::Text(MAY_REPEAT),
                Arg::Text(&outage.target),
            ];
            for message in conn.rows(&select_since, &args).await? {
                outage.failed_messages.insert(message.int(0)?);
            }
            outages.push(outage);
        }
    }
    Ok(outages)
}

/// The time since the last delivery to the target, by any relay.
async fn since_delivery(
    conn: &mut Conn<'_>,
    target: &str,
    offset: i64,
) -> Result<Option<Duration>, OutboxError> {
    // The index of the states has these columns, so no row is read.
    let select = Sql::new(
        "SELECT {now} + $2 - max(finished_at) FROM sender_log WHERE state = 'delivered' AND target || '' = $1",
    );
    let row = conn.row(&select, &[Arg::Text(target), Arg::Int(offset)]).await?;
    Ok(row.map(|row| row.int_or_null(0)).transpose()?.flatten().map(span))
}

pub(super) async fn has_delivered(
    mut conn: Conn<'_>,
    target: &str,
    within: Duration,
    offset: i64,
) -> Result<bool, OutboxError> {
    // From the newest message on, so that it usually ends at once.
    let select = Sql::new(
        "SELECT 1 FROM sender_log WHERE state = 'delivered' AND target || '' = $1 AND finished_at > {now} + $2 - $3
        ORDER BY id DESC LIMIT 1",
    );
    let within = i64::try_from(within.as_millis()).unwrap_or(i64::MAX);
    let args = [Arg::Text(target), Arg::Int(offset), Arg::Int(within)];
    Ok(conn.row(&select, &args).await?.is_some())
}

fn span(millis: i64) -> Duration {
    Duration::from_millis(u64::try_from(millis).unwrap_or(0))
}
