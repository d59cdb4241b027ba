//! What operators do with an outbox: list, show, resend, drop, count, purge.

use std::collections::BTreeMap;
use std::time::Duration;

use storybus_protocol::time::Millis;

use super::byte_limit::within_byte_limit;
use super::conn::{Arg, Conn, Row, Sql};
use super::enqueue::{parse_hash, parse_state};
use super::entry::{Confirmed, Count, Entry, Filter, LastAnswer, RULE_CONFIRMED, RULE_DROPPED, Stats};
use super::error::{OperatorError, OutboxError};
use super::evidence::{self, NewEvidence};
use super::lock::{self, Lock};
use super::step::{UNTIL_RELEASED, target_names};
use super::write::{self, Position, RowUpdate};
use super::{FAR, MessageStatus, ResendRisk, State};
use super::{migrate, saves};
use crate::answer::{Answer, Left};
use crate::message::{Key, Target};

/// The most rows of one list.
const MOST: i64 = 1_000;
/// How many rows a purge deletes in one transaction.
const PURGED_AT_ONCE: i64 = 500;

const COLUMNS: &str = "id, target, key, order_group, payload_hash, CAST(octet_length(payload) AS BIGINT), content_type, state, turn, attempts,
    due_at, enqueued_at, first_attempt_at, last_attempt_at, unsure_since, finished_at, COALESCE(lease_owner, ''), lease_until, last_status,
    last_outcome, last_rule, last_detail, fence, round_attempts, rounds_since, {now}";

/// A row with what only this module needs of it.
struct Found {
    entry: Entry,
    turn: Option<String>,
    owner: String,
    fence: i64,
    round_attempts: i64,
    rounds_since: Option<Millis>,
    now: i64,
}

impl Found {
    fn read(row: &Row, offset: i64) -> Result<Self, OutboxError> {
        let state = parse_state(&row.text(7)?)?;
        let turn = row.text_or_null(8)?;
        let owner = row.text(16)?;
        let lease_until = row.int_or_null(17)?;
        let now = row.int(25)? + offset;
        let (due_at, first_attempt_at) = (row.int(10)?, row.int_or_null(12)?);
        Ok(Self {
            entry: Entry {
                id: row.int(0)?,
                target: row.text(1)?,
                key: row.text(2)?,
                order_group: row.text_or_null(3)?,
                payload_hash: row
                    .bytes_or_null(4)?
                    .map(parse_hash)
                    .transpose()?
                    .map(|hash| hash.to_string()),
                size: unsigned(row.int(5)?),
                content_type: row.text_or_null(6)?,
                state,
                waiting: turn.as_deref() == Some("waiting") || due_at == UNTIL_RELEASED,
                attempts: unsigned(row.int(9)?),
                due_at: (state == State::Pending && due_at != UNTIL_RELEASED).then_some(due_at),
                enqueued_at: row.int(11)?,
                first_attempt_at,
                // A claim that was given back has left its time.
                last_attempt_at: row.int_or_null(13)?.filter(|_| first_attempt_at.is_some()),
                unsure_since: row.int_or_null(14)?,
                finished_at: row.int_or_null(15)?,
                under_way: !owner.is_empty() && lease_until.is_some_and(|until| leased(until, now)),
                last: LastAnswer {
                    status: row.int_or_null(18)?.and_then(|status| u16::try_from(status).ok()),
                    outcome: row.text_or_null(19)?,
                    rule: row.text_or_null(20)?,
                    detail: row.text_or_null(21)?,
                },
            },
            turn,
            owner,
            fence: row.int(22)?,
            round_attempts: row.int(23)?,
            rounds_since: row.int_or_null(24)?.map(Millis),
            now,
        })
    }

    /// An update that only ends the row's claim, for an operator's change to start from.
    fn update(&self) -> RowUpdate {
        RowUpdate {
            id: self.entry.id,
            fence: self.fence,
            first_claim: None,
            next_fence: self.fence + 1,
            owner: self.owner.clone(),
            state: self.entry.state,
            turn: match self.turn.as_deref() {
                Some("first") => Some(Position::First),
                Some(_) => Some(Position::New),
                None => None,
            },
            attempts: i64::try_from(self.entry.attempts).unwrap_or(i64::MAX),
            round_attempts: self.round_attempts,
            rounds_since: self.rounds_since,
            round_renewals: 0,
            due_at: Millis(self.now),
            unsure_since: self.entry.unsure_since.map(Millis),
            finished_at: Some(Millis(self.now)),
            last: self.entry.last.clone(),
        }
    }
}

/// Whether a lease runs. One that ends further ahead than any can is of a time that the database's clock has been set back from.
fn leased(until: i64, now: i64) -> bool {
    until > now && until.saturating_sub(now) <= millis(FAR)
}

pub(super) fn millis(span: Duration) -> i64 {
    i64::try_from(span.as_millis()).unwrap_or(i64::MAX)
}

fn unsigned(number: i64) -> u64 {
    u64::try_from(number).unwrap_or(0)
}

async fn find(conn: &mut Conn<'_>, target: &Target, key: &Key, offset: i64) -> Result<Found, OperatorError> {
    let sql = Sql::new(&format!(
        "SELECT {COLUMNS} FROM sender_log WHERE target = $1 AND key = $2"
    ));
    match conn
        .row(&sql, &[Arg::Text(target.as_str()), Arg::Text(key.as_str())])
        .await?
    {
        Some(row) => Ok(Found::read(&row, offset)?),
        None => Err(OperatorError::NotFound {
            target: target.clone(),
            key: key.clone(),
        }),
    }
}

/// Writes nothing, as whoever may write.
pub(crate) async fn probe(mut conn: Conn<'_>) -> Result<(), OutboxError> {
    migrate::suits(&mut conn).await?;
    conn.begin("BEGIN IMMEDIATE", "BEGIN").await?;
    let nobody = Sql::new("SELECT key, payload FROM sender_log WHERE id < 0");
    conn.rows(&nobody, &[]).await?;
    let nothing =
        Sql::new("UPDATE sender_log SET turn = turn, lease_owner = lease_owner, fence = fence WHERE id < 0");
    conn.run(&nothing, &[]).await?;
    conn.roll_back().await?;
    Ok(())
}

pub(crate) async fn show(
    mut conn: Conn<'_>,
    target: &Target,
    key: &Key,
    offset: i64,
) -> Result<Entry, OperatorError> {
    Ok(find(&mut conn, target, key, offset).await?.entry)
}

pub(crate) async fn show_all(
    mut conn: Conn<'_>,
    target: &Target,
    keys: &[&Key],
    offset: i64,
) -> Result<BTreeMap<String, Result<Entry, OutboxError>>, OutboxError> {
    let sql = Sql::new(&format!(
        "SELECT {COLUMNS} FROM sender_log WHERE target = $2 AND key IN (SELECT value ->> 0 FROM {{rows}})"
    ));
    let keys = write::rows(&Vec::from_iter(keys.iter().map(|key| [key.as_str()])));
    let rows = conn
        .rows(&sql, &[Arg::Text(&keys), Arg::Text(target.as_str())])
        .await?;
    let read = |row: &Row| Ok((row.text(2)?, Found::read(row, offset).map(|found| found.entry)));
    rows.iter().map(read).collect()
}

pub(crate) async fn payload(
    mut conn: Conn<'_>,
    target: &Target,
    key: &Key,
) -> Result<Vec<u8>, OperatorError> {
    let sql = Sql::new("SELECT payload FROM sender_log WHERE target = $1 AND key = $2").bound();
    match conn
        .row(&sql, &[Arg::Text(target.as_str()), Arg::Text(key.as_str())])
        .await?
    {
        Some(row) => Ok(row.bytes(0)?),
        None => Err(OperatorError::NotFound {
            target: target.clone(),
            key: key.clone(),
        }),
    }
}

pub(crate) async fn list(
    mut conn: Conn<'_>,
    filter: &Filter,
    limit: usize,
    offset: i64,
) -> Result<Vec<Entry>, OutboxError> {
    let (sql, args) = listing(filter, limit);
    let rows = conn.rows(&sql, &args).await?;
    rows.iter()
        .map(|row| Ok(Found::read(row, offset)?.entry))
        .collect()
}

/// The statement of a list. It chooses by the indexes, which hold no payloads, and reads the table for what it has chosen alone.
pub(super) fn listing(filter: &Filter, limit: usize) -> (Sql, Vec<Arg<'_>>) {
    let mut args = vec![Arg::Int(i64::try_from(limit).unwrap_or(MOST).clamp(1, MOST))];
    let mut conditions = String::new();
    let mut condition = |text: &str, arg| {
        args.push(arg);
        conditions.push_str(&format!(" AND {text} ${}", args.len()));
    };
    if let Some(target) = &filter.target {
        condition("c.target =", Arg::Text(target));
    }
    if let Some(group) = &filter.group {
        condition("c.turn IS NOT NULL AND c.order_group =", Arg::Text(group));
    }
    if let Some(after) = filter.after {
        condition(
            if filter.newest_first { "c.id <" } else { "c.id >" },
            Arg::Int(after),
        );
    }
    let order = if filter.newest_first { "DESC" } else { "ASC" };
    // Of a fixed set, and as literals, so that the index can be chosen by them.
    let states = match filter.state {
        Some(state) => vec![state],
        None => State::ALL.to_vec(),
    };
    let chosen = if filter.group.is_some() {
        let names: Vec<String> = states.iter().map(|state| format!("'{state}'")).collect();
        let lines = target_names(
            "lines",
            "sender_log_line",
            "s.turn IS NOT NULL AND s.order_group IS NOT NULL",
        );
        format!(
            "WITH RECURSIVE lines(target) AS ({lines})
             SELECT c.id FROM lines CROSS JOIN sender_log AS c
             WHERE c.target = lines.target AND c.state IN ({}){conditions} ORDER BY c.id {order} LIMIT $1",
            names.join(", ")
        )
    } else {
        let each = states.iter().map(|state| {
            format!(
                "SELECT * FROM (SELECT c.id FROM sender_log AS c WHERE c.state = '{state}'{conditions} ORDER BY c.id {order} LIMIT $1) AS {state}_ones"
            )
        });
        each.collect::<Vec<_>>().join(" UNION ALL ")
    };
    let sql = format!(
        "SELECT {COLUMNS} FROM sender_log WHERE id IN (SELECT id FROM ({chosen}) AS chosen ORDER BY id {order} LIMIT $1) ORDER BY id {order}"
    );
    (Sql::new(&sql), args)
}

pub(crate) async fn resend(
    mut conn: Conn<'_>,
    target: &Target,
    key: &Key,
    confirmed: Option<Confirmed>,
    offset: i64,
) -> Result<(), OperatorError> {
    let found = lock_unfinished(&mut conn, target, key, offset).await?;
    let risk = MessageStatus::of(&found.entry, None, Millis(found.now)).resend_risk;
    let may_have_arrived = risk.is_some() || found.entry.unsure_since.is_some();
    if let (Some(risk), None) = (risk, confirmed) {
        let key = key.clone();
        return Err(match risk {
            ResendRisk::NotRecognised { age } => OperatorError::MayRepeat {
                key,
                days: age.as_secs() / (24 * 3600),
            },
            ResendRisk::UnclearReceipt(rule) => OperatorError::MayBeProcessed { key, rule },
        });
    }
    // What is pending goes on in its round, only sooner.
    let rounds = match found.entry.state {
        State::Pending => (found.round_attempts, found.rounds_since),
        State::Parked | State::Delivered | State::Refused => (0, None),
    };
    let update = RowUpdate {
        state: State::Pending,
        // One that does not hold its group stands in line again; by its number before all that came later.
        turn: Some(found.update().turn.unwrap_or(Position::New)),
        round_attempts: rounds.0,
        rounds_since: rounds.1,
        finished_at: None,
        unsure_since: match confirmed {
            Some(Confirmed) => None,
            None => found.entry.unsure_since.map(Millis),
        },
        ..found.update()
    };
    let statement =
        (confirmed.is_some() && may_have_arrived).then_some("resent it, although it may have arrived");
    commit_change(conn, update, statement, found.now).await
}

pub(crate) async fn drop(
    mut conn: Conn<'_>,
    target: &Target,
    key: &Key,
    offset: i64,
) -> Result<(), OperatorError> {
    let found = lock_unfinished(&mut conn, target, key, offset).await?;
    let mut update = RowUpdate {
        state: State::Refused,
        turn: None,
        ..found.update()
    };
    update.last.rule = Some(RULE_DROPPED.to_owned());
    update.last.detail = Some(match found.entry.unsure_since {
        Some(_) => String::from("an operator dropped it; an earlier attempt may have arrived"),
        None => String::from("an operator dropped it; it never arrived"),
    });
    commit_change(conn, update, Some("dropped it"), found.now).await
}

#[cfg(feature = "relay")]
pub(crate) async fn refuse_unsent(
    mut conn: Conn<'_>,
    (target, key): (&Target, &Key),
    rule: &str,
    detail: &str,
    offset: i64,
) -> Result<bool, OperatorError> {
    lock::begin(&mut conn, Lock::Relays).await?;
    let found = find(&mut conn, target, key, offset).await?;
    // The doubt of a run's follower does not count, because the bus ends a run at its first refusal.
    let has_only_followed = found.fence > 0 && found.entry.attempts == 0 && found.entry.last.rule.is_none();
    if found.entry.state != State::Pending || (found.entry.unsure_since.is_some() && !has_only_followed) {
        conn.roll_back().await?;
        return Ok(false);
    }
    let update = RowUpdate {
        state: State::Refused,
        turn: None,
        unsure_since: None,
        last: LastAnswer {
            status: None,
            outcome: Some(crate::answer::Outcome::Refused.as_str().to_owned()),
            rule: Some(rule.to_owned()),
            detail: Some(detail.to_owned()),
        },
        ..found.update()
    };
    commit_change(conn, update, None, found.now).await?;
    Ok(true)
}

pub(crate) async fn confirm(
    mut conn: Conn<'_>,
    target: &Target,
    key: &Key,
    note: Option<&str>,
    offset: i64,
) -> Result<(), OperatorError> {
    let found = lock_unfinished(&mut conn, target, key, offset).await?;
    let note = note.map(|note| format!(": {note}")).unwrap_or_default();
    let statement = storybus_client::text::clean(&format!("confirmed that the partner has it{note}"));
    let update = RowUpdate {
        state: State::Delivered,
        turn: None,
        last: LastAnswer {
            rule: Some(RULE_CONFIRMED.to_owned()),
            detail: Some(format!("an operator {statement}")),
            ..LastAnswer::default()
        },
        ..found.update()
    };
    commit_change(conn, update, Some(&statement), found.now).await
}

/// Begins an operator's change of a message that is not final, and that no relay is sending.
async fn lock_unfinished(
    conn: &mut Conn<'_>,
    target: &Target,
    key: &Key,
    offset: i64,
) -> Result<Found, OperatorError> {
    lock::begin(conn, Lock::Relays).await?;
    let found = find(conn, target, key, offset).await?;
    let key = key.clone();
    match found.entry.state {
        State::Pending if found.entry.under_way => Err(OperatorError::UnderWay { key }),
        State::Parked | State::Pending => Ok(found),
        state @ (State::Delivered | State::Refused) => Err(OperatorError::Final { key, state }),
    }
}

async fn commit_change(
    mut conn: Conn<'_>,
    update: RowUpdate,
    statement: Option<&str>,
    now: i64,
) -> Result<(), OperatorError> {
    if let Some(statement) = statement
        && evidence::is_usable(&mut conn).await?
    {
        let record = NewEvidence::operator(update.id, update.next_fence, statement);
        evidence::insert(&mut conn, &[&record], now).await?;
    }
    write::write(&mut conn, &[update]).await?;
    Ok(conn.commit().await?)
}

/// What a receipt makes of a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Conclusion {
    /// It is delivered, also if it was parked.
    Delivered,
    /// It is parked.
    Parked {
        /// Whether it holds its order group.
        holds: bool,
    },
    /// If it is pending, it is due after this time.
    Again(Duration),
}

/// Applies an answer that arrived outside of an attempt, and ends any claim on the message. A final
/// state stays. Returns the state afterwards.
///
/// Call it in a transaction of a [`Session`](super::extension::Session), with that transaction's time.
pub async fn conclude(
    conn: &mut Conn<'_>,
    (target, key): (&Target, &Key),
    conclusion: Conclusion,
    answer: &Answer,
    now: i64,
) -> Result<State, OperatorError> {
    let found = Found {
        now,
        ..find(conn, target, key, 0).await?
    };
    if found.entry.state.is_final() {
        return Ok(found.entry.state);
    }
    let mut update = RowUpdate {
        unsure_since: found
            .entry
            .unsure_since
            .map(Millis)
            .filter(|_| answer.left == Left::Maybe),
        last: LastAnswer {
            status: answer.status,
            outcome: Some(answer.outcome.as_str().to_owned()),
            rule: answer.rule.clone(),
            detail: answer.detail.clone(),
        },
        ..found.update()
    };
    match conclusion {
        Conclusion::Delivered => (update.state, update.turn) = (State::Delivered, None),
        Conclusion::Parked { holds } => {
            (update.state, update.turn) = (State::Parked, update.turn.filter(|_| holds))
        }
        Conclusion::Again(after) => {
            update.due_at = Millis(now).plus(after);
            update.finished_at = found.entry.finished_at.map(Millis);
        }
    }
    let state = update.state;
    write::write(conn, &[update]).await?;
    Ok(state)
}

pub(crate) async fn stats(mut conn: Conn<'_>, offset: i64) -> Result<Stats, OutboxError> {
    let saves = saves::stats(&mut conn).await?;
    // A state at a time, so that the index of the states answers it.
    let each = State::ALL.map(|state| {
        let is_counted = match state {
            State::Refused | State::Parked if saves.is_some() => saves::IS_SETTLED,
            _ => "TRUE",
        };
        format!(
            "SELECT target, '{state}' AS state, count(*) FROM sender_log WHERE state = '{state}' AND {is_counted} GROUP BY target"
        )
    });
    let rows = conn
        .rows(
            &Sql::new(&format!("{} ORDER BY 1, 2", each.join(" UNION ALL "))),
            &[],
        )
        .await?;
    let counts = rows
        .iter()
        .map(|row| {
            Ok(Count {
                target: row.text(0)?,
                state: parse_state(&row.text(1)?)?,
                count: unsigned(row.int(2)?),
            })
        })
        .collect::<Result<_, OutboxError>>()?;
    let oldest = conn
        .row(
            &Sql::new(
                "SELECT {now} - enqueued_at FROM sender_log WHERE state = 'pending' ORDER BY id LIMIT 1",
            ),
            &[],
        )
        .await?;
    let held = conn
        .row(
            &Sql::new("SELECT count(*) FROM sender_log WHERE state = 'parked' AND turn = 'first' AND order_group IS NOT NULL"),
            &[],
        )
        .await?;
    let saves = saves.unwrap_or_default();
    Ok(Stats {
        counts,
        saves: saves.counts,
        oldest_pending_ms: oldest
            .map(|row| row.int(0))
            .transpose()?
            .max(saves.oldest_waiting_ms)
            .map(|age| unsigned(age + offset)),
        held_groups: held.map(|row| row.int(0)).transpose()?.map_or(0, unsigned),
    })
}

/// Deletes as many messages as one short transaction can. Returns their number.
pub(crate) async fn purge(
    mut conn: Conn<'_>,
    state: State,
    older: Duration,
    offset: i64,
) -> Result<u64, OutboxError> {
    let now = lock::begin(&mut conn, Lock::Relays).await? + offset;
    let before = now.saturating_sub(millis(older));
    let oldest = within_byte_limit(&format!(
        "SELECT p.id FROM sender_log AS p WHERE p.state = '{state}' AND p.finished_at < $1 ORDER BY p.id LIMIT $2"
    ));
    let sql = Sql::new(&format!("DELETE FROM sender_log WHERE id IN ({oldest})"));
    let purged = conn
        .run(&sql, &[Arg::Int(before), Arg::Int(PURGED_AT_ONCE)])
        .await?;
    conn.commit().await?;
    Ok(purged)
}
