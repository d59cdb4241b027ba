//! Given messages: their lines brought up, and where they stand. What else is new stays for a relay that sends everything.

use std::collections::HashSet;
use std::sync::LazyLock;

use super::super::OutboxError;
use super::super::byte_limit::within_byte_limit;
use super::super::conn::{Arg, Conn, Sql};
use super::super::enqueue::parse_state;
use super::super::write::{self, Line};
use super::held::HOLDS;
use super::{Holder, Standing, Stepped, UNTIL_RELEASED, ids};

// Written so that no index but that of the ids can be taken: those are few, and what is new may be much.
pub(in crate::outbox) static ONLY_PLACE: LazyLock<Sql> = LazyLock::new(|| {
    let new = "SELECT id FROM sender_log
        WHERE id IN (SELECT CAST(value ->> 'id' AS BIGINT) FROM {rows}) AND COALESCE(turn, '') = 'new' AND COALESCE(order_group, '') = ''";
    let update = |ids: &str| format!("UPDATE sender_log SET turn = 'first' WHERE id IN ({ids})");
    Sql::each(&update(&within_byte_limit(new)), &update(new))
});

pub(in crate::outbox) static ONLY_STANDINGS: LazyLock<Sql> = LazyLock::new(|| {
    Sql::new(&format!(
        "SELECT r.id, r.state, r.turn, r.target, r.order_group, f.id, f.state, f.due_at, COALESCE(f.lease_owner, ''), f.key,
            r.due_at, COALESCE(r.lease_owner, ''), o.id, o.state, o.due_at, COALESCE(o.lease_owner, ''), o.key
         FROM (SELECT CAST(value ->> 'id' AS BIGINT) AS of_id FROM {{rows}}) AS v
         JOIN sender_log AS r ON r.id = v.of_id
         LEFT JOIN sender_log AS f ON f.target = r.target AND f.order_group = r.order_group AND f.turn = 'first' AND r.turn IS NOT NULL
         LEFT JOIN sender_log AS o ON r.due_at = {UNTIL_RELEASED} AND o.target = r.target AND o.key = r.last_detail AND {HOLDS}
         ORDER BY r.id"
    ))
});

/// Brings the wanted ones' lines up, and tells where they stand. The ids that may be claimed for them.
pub(super) async fn standings(
    conn: &mut Conn<'_>,
    only: &[i64],
    now: i64,
    far: i64,
    done: &mut Stepped,
) -> Result<Vec<i64>, OutboxError> {
    if only.is_empty() {
        return Ok(Vec::new());
    }
    let only = ids(only);
    conn.defer(&ONLY_PLACE, &[Arg::Text(&only)]).await?;
    let mut found = conn.rows(&ONLY_STANDINGS, &[Arg::Text(&only)]).await?;
    let mut idle = HashSet::new();
    for row in &found {
        if let (Some(_), Some(group), None) =
            (row.text_or_null(2)?, row.text_or_null(4)?, row.int_or_null(5)?)
        {
            idle.insert(Line {
                target: row.text(3)?,
                group,
            });
        }
    }
    if !idle.is_empty() {
        write::move_up(conn, &idle.into_iter().collect::<Vec<_>>()).await?;
        found = conn.rows(&ONLY_STANDINGS, &[Arg::Text(&only)]).await?;
    }
    let due_in = |due_at: i64| match due_at.saturating_sub(now) {
        _ if due_at == UNTIL_RELEASED => UNTIL_RELEASED,
        // What is further ahead than any pause is going to be brought nearer.
        due_in if due_in > far => 0,
        due_in => due_in,
    };
    let mut candidates = Vec::with_capacity(found.len());
    for row in found {
        let id = row.int(0)?;
        let holder_at = |column: usize| -> Result<Option<Holder>, OutboxError> {
            Ok(match row.int_or_null(column)? {
                Some(other) if other != id => Some(Holder {
                    id: other,
                    key: row.text(column + 4)?,
                    state: parse_state(&row.text(column + 1)?)?,
                    due_in: due_in(row.int(column + 2)?),
                    leased: !row.text(column + 3)?.is_empty(),
                }),
                _ => None,
            })
        };
        let holder = holder_at(5)?;
        candidates.push(holder.as_ref().map_or(id, |holder| holder.id));
        done.standings.push(Standing {
            id,
            target: row.text(3)?,
            group: row.text_or_null(4)?,
            state: parse_state(&row.text(1)?)?,
            due_in: due_in(row.int(10)?),
            leased: !row.text(11)?.is_empty(),
            holder,
            original: holder_at(12)?,
        });
    }
    candidates.sort_unstable();
    candidates.dedup();
    Ok(candidates)
}
