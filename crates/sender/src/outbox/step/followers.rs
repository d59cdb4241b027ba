//! Chooses the followers of a run: the untried messages that come next after a claimed first message.

use std::sync::LazyLock;

use storybus_protocol::time::Millis;

use super::super::conn::{Row, Sql};
use super::super::write::{rows, unfinished_of_group};
use super::due::{COLUMNS, DueMessage, MAX_UNCOUNTED_CLAIMS};
use super::lease::ChosenMessage;
use super::{ClaimKind, ClaimRequest, StepRequest};

/// Of how many first messages a step asks whether they have followers.
const MAX_CANDIDATES: usize = 256;

/// Of the first messages `$1` of the target `$2`, it takes `$4` that have a follower at the time `$3`, and reads the next
/// `$5` messages of their groups. After the columns of a [`DueMessage`] come the first message's id, and whether this one
/// may follow.
pub(in crate::outbox) static FOLLOWERS: LazyLock<Sql> = LazyLock::new(|| {
    let may_follow = format!(
        "CASE WHEN state = 'pending' AND attempts = 0 AND fence < {MAX_UNCOUNTED_CLAIMS} AND due_at <= $3 THEN 1 ELSE 0 END"
    );
    let others = unfinished_of_group("$2", "v.of_group", "AND l.id <> v.first_id");
    Sql::new(&format!(
        "SELECT {COLUMNS}, v.first_id, CAST({may_follow} AS BIGINT)
         FROM (SELECT * FROM (SELECT CAST(value ->> 0 AS BIGINT) AS first_id, value ->> 1 AS of_group FROM {{rows}}) AS v
               WHERE (SELECT {may_follow} {others} LIMIT 1) = 1 LIMIT $4) AS v
         CROSS JOIN sender_log WHERE id {{in}} SELECT l.id {others} LIMIT $5 {{end}}
         ORDER BY v.first_id, id"
    ))
});

/// The parameter `$1` of [`FOLLOWERS`], if any of these messages may begin a run. A retry goes alone.
pub(super) fn candidates(step: &StepRequest<'_>, chosen: &[ChosenMessage]) -> Option<String> {
    let messages = chosen.iter().map(|it| &it.message);
    let untried = messages.filter(|it| it.attempts == 0 && step.includes(it.id));
    let grouped = untried.filter_map(|it| Some((it.id, it.group.as_ref()?)));
    let candidates = Vec::from_iter(grouped.take(MAX_CANDIDATES));
    (!candidates.is_empty()).then(|| rows(&candidates))
}

/// Reads the rows of [`FOLLOWERS`]. Returns each run's first id with its followers, and takes their sizes from
/// `bytes_left`. A run ends before the first message that cannot follow, so it has no gap.
pub(super) fn choose(
    step: &StepRequest<'_>,
    request: &ClaimRequest<'_>,
    now: Millis,
    found: &[Row],
    bytes_left: &mut u64,
) -> Result<Vec<(i64, ChosenMessage)>, sqlx::Error> {
    let (mut chosen, mut ended_run) = (Vec::with_capacity(found.len()), None);
    for row in found {
        let (message, first_id) = (DueMessage::read(row)?, row.int(16)?);
        let follows = ended_run != Some(first_id)
            && row.int(17)? == 1
            && message.size <= *bytes_left
            && step.includes(message.id)
            && message.reason_to_park(step, request, now).is_none();
        if follows {
            *bytes_left -= message.size;
            let kind = ClaimKind::Follower;
            chosen.push((first_id, ChosenMessage { message, kind }));
        } else {
            ended_run = Some(first_id);
        }
    }
    Ok(chosen)
}
