"""The status of saves and events."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Literal, NamedTuple
from uuid import UUID

from ._drivers import Database
from ._keys import story_key
from ._message import Message

#: The number of the row with the id of a story's last event.
EVENT_ROW = -2
#: The outbox's state, or `in_doubt` for a refused snapshot of which an attempt may have arrived.
OUTCOME = (
    "CASE WHEN o.state = 'refused' AND o.unsure_since IS NOT NULL"
    " AND (o.last_rule = 'operator.dropped' OR COALESCE(o.last_status, 0) NOT IN (400, 409, 413))"
    " THEN 'in_doubt' ELSE COALESCE(o.state, s.refusal, 'delivered') END"
)
# Each row `s` with its message `o`, and the parked message `h` that holds that back.
_ROWS = (
    "storybus_stories AS s"
    " LEFT JOIN sender_log AS o ON o.target = s.target AND o.key = s.message_id"
    " LEFT JOIN sender_log AS h ON o.state = 'pending' AND h.target = o.target"
    " AND h.order_group = o.order_group AND h.turn = 'first' AND h.state = 'parked'"
)
_OWN_RULE = "COALESCE(o.last_rule, s.refusal_rule)"
_DELIVERY = (
    f"{OUTCOME} AS outcome,"
    " COALESCE(h.last_detail, o.last_detail, s.refusal_detail) AS detail, h.key AS held_by"
)
_LAST_SAVE = (
    "FROM storybus_stories AS l WHERE l.target = s.target AND l.story_id = s.story_id"
    " AND l.sequence_number >= 0 ORDER BY l.sequence_number DESC LIMIT 1"
)
_STATUS = (
    f"SELECT s.snapshot, {_OWN_RULE} AS rule, {_DELIVERY} FROM {_ROWS}"
    " WHERE s.target = ? AND s.story_id = ?"
    " AND s.sequence_number >= 0 ORDER BY s.sequence_number DESC LIMIT 1"
)
# The key of a long id is its hash, so the id comes from a snapshot.
# CASE keeps the search for the last save to the rows with a problem.
_PROBLEMS = (
    "SELECT s.story_id, s.sequence_number, s.message_id,"
    f" CASE WHEN substr(s.story_id, 1, 6) = 'sha256' THEN (SELECT l.snapshot {_LAST_SAVE}) END"
    f" AS snapshot, COALESCE(h.last_rule, {_OWN_RULE}) AS rule, {_DELIVERY}"
    f" FROM {_ROWS} WHERE s.target = ?"
    f" AND CASE WHEN {OUTCOME} NOT IN ('delivered', 'pending') OR h.key IS NOT NULL"
    f" THEN s.sequence_number = {EVENT_ROW} AND EXISTS (SELECT 1 {_LAST_SAVE})"
    f" OR s.sequence_number = (SELECT l.sequence_number {_LAST_SAVE}) END"
    " ORDER BY s.story_id, s.sequence_number DESC"
)


@dataclass(frozen=True)
class SaveStatus:
    """What has become of a story's last save."""

    #: The state of its message in the outbox.
    state: Literal["pending", "delivered", "refused", "parked"]
    snapshot: Message
    #: Why it is not delivered: the id of a rule, and a text for people.
    rule: str | None
    detail: str | None
    #: The key of the parked message that a pending save waits for.
    held_by: str | None = None


@dataclass(frozen=True)
class StoryProblem:
    """A story's last save or event that is refused, is parked, or waits for a parked message."""

    story_id: str
    kind: Literal["save", "event"]
    message_id: str
    #: These are as in `SaveStatus`, but with `held_by`, the rule is that of the parked message.
    state: Literal["pending", "delivered", "refused", "parked"]
    rule: str | None
    detail: str | None
    held_by: str | None


class _Delivery(NamedTuple):
    state: Literal["pending", "delivered", "refused", "parked"]
    rule: str | None
    detail: str | None
    held_by: str | None


async def read_status(database: Database, target: str, story_id: str | UUID) -> SaveStatus | None:
    for row in await database.query(_STATUS, target, story_key(story_id)):
        snapshot, *columns = values_of(row)
        it = _delivery(columns)
        return SaveStatus(it.state, Message(snapshot), it.rule, it.detail, it.held_by)
    return None


async def read_problems(database: Database, target: str) -> list[StoryProblem]:
    problems = []
    for row in await database.query(_PROBLEMS, target):
        key, number, message_id, snapshot, *columns = values_of(row)
        story_id = Message(snapshot).payload["story_id"] if snapshot else key
        kind: Literal["save", "event"] = "event" if number == EVENT_ROW else "save"
        problems.append(StoryProblem(story_id, kind, message_id, *_delivery(columns)))
    return problems


def values_of(row: Any) -> list[Any]:
    return list(row.values() if isinstance(row, Mapping) else row)


def _delivery(columns: Sequence[Any]) -> _Delivery:
    rule, outcome, detail, held_by = columns
    if outcome == "delivered":
        return _Delivery("delivered", None, None, None)
    if held_by:
        detail = f"it waits for the parked message {held_by}" + (f": {detail}" if detail else "")
    return _Delivery("refused" if outcome == "in_doubt" else outcome, rule, detail, held_by)
