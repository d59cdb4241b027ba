//! The status of saves and events.

use std::sync::LazyLock;

use super::error::SaveError;
use super::rows::{EVENT_ROW, SaveOutcome};
use super::state::ParsedSnapshot;
use crate::keys::story_key;
use crate::message::Target;
use crate::outbox::extension::{Arg, Row, Sql};
use crate::outbox::story_tables::OUTCOME;
use crate::outbox::{Conn, State};

/// Each row `s` with its message `o`, and the parked message `h` that holds that back.
const ROWS: &str = "storybus_stories AS s
    LEFT JOIN sender_log AS o ON o.target = s.target AND o.key = s.message_id
    LEFT JOIN sender_log AS h ON o.state = 'pending' AND h.target = o.target
        AND h.order_group = o.order_group AND h.turn = 'first' AND h.state = 'parked'";
const OWN_RULE: &str = "COALESCE(o.last_rule, s.refusal_rule)";
const DETAIL_AND_HOLDER: &str = "COALESCE(h.last_detail, o.last_detail, s.refusal_detail), h.key";
const SAVES_OF_STORY: &str =
    "FROM storybus_stories AS l WHERE l.target = s.target AND l.story_id = s.story_id
    AND l.sequence_number >= 0 ORDER BY l.sequence_number DESC LIMIT 1";

static STATUS: LazyLock<Sql> = LazyLock::new(|| {
    Sql::new(&format!(
        "SELECT {OUTCOME}, {OWN_RULE}, {DETAIL_AND_HOLDER}, s.snapshot FROM {ROWS}
         WHERE s.target = $1 AND s.story_id = $2 AND s.sequence_number >= 0
         ORDER BY s.sequence_number DESC LIMIT 1"
    ))
});
/// The key of a long id is its hash, so the id comes from a snapshot.
/// `CASE` keeps the search for the last save to the rows with a problem.
static PROBLEMS: LazyLock<Sql> = LazyLock::new(|| {
    Sql::new(&format!(
        "SELECT {OUTCOME}, COALESCE(h.last_rule, {OWN_RULE}), {DETAIL_AND_HOLDER},
            s.story_id, s.sequence_number, s.message_id,
            CASE WHEN substr(s.story_id, 1, 6) = 'sha256' THEN (SELECT l.snapshot {SAVES_OF_STORY}) END
         FROM {ROWS}
         WHERE s.target = $1 AND CASE WHEN {OUTCOME} NOT IN ('delivered', 'pending') OR h.key IS NOT NULL
            THEN s.sequence_number = {EVENT_ROW} AND EXISTS (SELECT 1 {SAVES_OF_STORY})
                OR s.sequence_number = (SELECT l.sequence_number {SAVES_OF_STORY}) END
         ORDER BY s.story_id, s.sequence_number DESC"
    ))
});

/// What has become of a story's last save.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct SaveStatus {
    /// The state of its message in the outbox.
    pub state: State,
    /// Its envelope.
    pub snapshot: Vec<u8>,
    /// Why it is not delivered: the id of a rule.
    pub rule: Option<String>,
    /// The same as a text for people.
    pub detail: Option<String>,
    /// The key of the parked message that a pending save waits for.
    pub held_by: Option<String>,
}

/// Which of a story's messages has a problem.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ProblemKind {
    /// Its last save.
    Save,
    /// Its last event.
    Event,
}

/// A story's last save or event that is refused, is parked, or waits for a parked message.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct StoryProblem {
    /// The story.
    pub story_id: String,
    /// Which of its messages.
    pub kind: ProblemKind,
    /// The message's id, which is its key in the outbox.
    pub message_id: String,
    /// The message's state in the outbox.
    pub state: State,
    /// Why it is not delivered: the id of a rule. With `held_by`, it is the parked message's.
    pub rule: Option<String>,
    /// The same as a text for people.
    pub detail: Option<String>,
    /// The key of the parked message that a pending one waits for.
    pub held_by: Option<String>,
}

/// The first four columns of both queries.
struct Delivery {
    state: State,
    rule: Option<String>,
    detail: Option<String>,
    held_by: Option<String>,
}

impl Delivery {
    fn read(row: &Row) -> Result<Self, sqlx::Error> {
        let state = match SaveOutcome::parse(&row.text(0)?) {
            SaveOutcome::Known(state) => state,
            SaveOutcome::InDoubt => State::Refused,
        };
        let rule = row.text_or_null(1)?.filter(|_| state != State::Delivered);
        let mut detail = row.text_or_null(2)?.filter(|_| state != State::Delivered);
        let held_by = row.text_or_null(3)?;
        if let Some(key) = &held_by {
            let why = detail.map(|it| format!(": {it}")).unwrap_or_default();
            detail = Some(format!("it waits for the parked message {key}{why}"));
        }
        Ok(Self {
            state,
            rule,
            detail,
            held_by,
        })
    }
}

pub(super) async fn status(
    conn: Conn<'_>,
    target: &Target,
    story_id: &str,
) -> Result<Option<SaveStatus>, SaveError> {
    let story = story_key(story_id);
    let rows = read(conn, &STATUS, &[Arg::Text(target.as_str()), Arg::Text(&story)]).await?;
    let Some(row) = rows.first() else {
        return Ok(None);
    };
    let delivery = Delivery::read(row)?;
    Ok(Some(SaveStatus {
        state: delivery.state,
        snapshot: row.text(4)?.into_bytes(),
        rule: delivery.rule,
        detail: delivery.detail,
        held_by: delivery.held_by,
    }))
}

pub(super) async fn problems(conn: Conn<'_>, target: &Target) -> Result<Vec<StoryProblem>, SaveError> {
    let mut problems = Vec::new();
    for row in read(conn, &PROBLEMS, &[Arg::Text(target.as_str())]).await? {
        let delivery = Delivery::read(&row)?;
        let story_id = match row.text_or_null(7)? {
            Some(snapshot) => ParsedSnapshot::parse(snapshot.as_bytes())?.story_id().to_owned(),
            None => row.text(4)?,
        };
        let is_event = row.int(5)? == EVENT_ROW;
        problems.push(StoryProblem {
            story_id,
            kind: if is_event {
                ProblemKind::Event
            } else {
                ProblemKind::Save
            },
            message_id: row.text(6)?,
            state: delivery.state,
            rule: delivery.rule,
            detail: delivery.detail,
            held_by: delivery.held_by,
        });
    }
    Ok(problems)
}

/// Works inside and outside of a transaction.
async fn read(mut conn: Conn<'_>, sql: &Sql, args: &[Arg<'_>]) -> Result<Vec<Row>, sqlx::Error> {
    // Otherwise the query would commit a transaction that the caller has begun by a statement.
    #[cfg(feature = "postgres")]
    if let Some(mut own) = conn.begin_if_outside().await? {
        let rows = Conn::from(&mut *own).rows(sql, args).await;
        own.rollback().await?;
        return rows;
    }
    conn.rows(sql, args).await
}
