"""Saves stories through the outbox, and keeps their last snapshots in the program's database.

The table has a story's last delivered snapshot, and each later save. A new snapshot follows the
newest of them that the bus may have. So a refused one demands nothing of the next.
"""

from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from dataclasses import dataclass
from typing import Any, Literal, NamedTuple
from uuid import UUID

from . import som
from ._database import write_to_outbox
from ._drivers import Database, database_of
from ._errors import InvalidMessage, StoryConflict
from ._keys import story_key, uuid_key
from ._message import Message, MessageLike, as_message
from ._runtime import ASYNCIO, BLOCKING, complete
from ._story_state import snapshot_from_state, story_id_of
from ._transactions import create_tables, exclusive, joined_or_committed

_CREATE = (
    "CREATE TABLE IF NOT EXISTS storybus_stories (target TEXT NOT NULL, story_id TEXT NOT NULL,"
    " sequence_number BIGINT NOT NULL, message_id TEXT, refusal TEXT, refusal_rule TEXT,"
    " refusal_detail TEXT, snapshot TEXT, PRIMARY KEY (target, story_id, sequence_number))"
)
# It also locks a story that has no rows yet, and fails a transaction that would read old ones.
_LOCK = (
    "INSERT INTO storybus_stories (target, story_id, sequence_number) VALUES (?, ?, -1)"
    " ON CONFLICT (target, story_id, sequence_number) DO UPDATE SET message_id = NULL"
)
# The outbox's state, or `in_doubt` for a refused snapshot of which an attempt may have arrived.
_OUTCOME = (
    "CASE WHEN o.state = 'refused' AND o.unsure_since IS NOT NULL"
    " AND (o.last_rule = 'operator.dropped' OR COALESCE(o.last_status, 0) NOT IN (400, 409, 413))"
    " THEN 'in_doubt' ELSE COALESCE(o.state, s.refusal, 'delivered') END"
)
_SAVES = (
    f"SELECT s.snapshot, {_OUTCOME} AS outcome, COALESCE(o.last_rule, s.refusal_rule) AS rule,"
    " COALESCE(o.last_detail, s.refusal_detail) AS detail FROM storybus_stories AS s"
    " LEFT JOIN sender_log AS o ON o.target = s.target AND o.key = s.message_id"
    " WHERE s.target = ? AND s.story_id = ? AND s.sequence_number >= 0"
)
_LAST = f"{_SAVES} ORDER BY s.sequence_number DESC LIMIT 1"
_LAST_UNREFUSED = f"{_SAVES} AND {_OUTCOME} <> 'refused' ORDER BY s.sequence_number DESC LIMIT 1"
_INSERT = (
    "INSERT INTO storybus_stories (target, story_id, sequence_number, message_id, snapshot)"
    " VALUES (?, ?, ?, ?, ?)"
)
_DELETE = (
    "DELETE FROM storybus_stories WHERE target = ? AND story_id = ?"
    " AND sequence_number BETWEEN ? AND ?"
)
# JavaScript's largest exact integer: all libraries share the table.
_HIGHEST_NUMBER = 2**53 - 1


@dataclass(frozen=True)
class SaveStatus:
    """What has become of a story's last save."""

    #: The state of its message in the outbox.
    state: Literal["pending", "delivered", "refused", "parked"]
    snapshot: Message
    #: Why it is not delivered: the id of a rule, and a text for people.
    rule: str | None
    detail: str | None


class StoryOutbox:
    """Turns a story's present state into its next snapshot, in the program's own transaction.

    `create_table` and `status` also take a pool, an engine, or a function that connects.
    """

    def __init__(self, system: som.OriginatingSystem, *, target: str = "bus") -> None:
        self._outbox = _BlockingStoryOutbox(system, target=target)

    def create_table(self, connection: object) -> None:
        """Creates the table if it is missing. It commits, unless a transaction is open."""
        complete(self._outbox.create_table(connection))

    def save(
        self,
        connection: object,
        state: som.StoryState,
        *,
        cause: Message | None = None,
        topic: str | None = None,
        correlation_id: str | UUID | None = None,
    ) -> Message | None:
        """Enqueues the story's next snapshot and returns it, or None if nothing has changed.

        `topic` and `correlation_id` count only for a new story. After StoryConflict or
        InvalidMessage nothing is enqueued, and the transaction can go on.
        """
        return complete(
            self._outbox.save(
                connection, state, cause=cause, topic=topic, correlation_id=correlation_id
            )
        )

    def enqueue_event(
        self,
        connection: object,
        story_id: str,
        message_type: str,
        payload: Mapping[str, Any],
        *,
        cause: Message | None = None,
        topic: str | None = None,
    ) -> Message:
        """Enqueues an event that consumers get in order with the story's snapshots."""
        return complete(
            self._outbox.enqueue_event(
                connection, story_id, message_type, payload, cause=cause, topic=topic
            )
        )

    def status(self, connection: object, story_id: str) -> SaveStatus | None:
        """What has become of the story's last save. None for an unknown story."""
        return complete(self._outbox.status(connection, story_id))

    def adopt(self, connection: object, snapshot: MessageLike) -> bool:
        """Continues a story from the bus's last snapshot. False if the table is as far already."""
        return complete(self._outbox.adopt(connection, snapshot))

    def forget(self, connection: object, story_id: str) -> bool:
        """Makes the story's next save a first one. False for an unknown story."""
        return complete(self._outbox.forget(connection, story_id))


class _Save(NamedTuple):
    snapshot: Message
    outcome: Literal["pending", "delivered", "refused", "parked", "in_doubt"]
    rule: str | None
    detail: str | None


class _StoryRows:
    """The rows of one story."""

    def __init__(self, database: Database, target: str, story_id: str) -> None:
        self.database = database
        self.key = target, story_key(story_id)

    async def read(self, sql: str) -> _Save | None:
        for row in await self.database.query(sql, *self.key):
            snapshot, *rest = row.values() if isinstance(row, Mapping) else row
            return _Save(Message(snapshot), *rest)
        return None

    async def insert(self, snapshot: Message) -> None:
        key = uuid_key("message_id", snapshot.message_id)
        text = snapshot.body.decode()
        await self.database.query(_INSERT, *self.key, _number(snapshot), key, text)

    async def delete(self, first: int = 0, last: int = _HIGHEST_NUMBER) -> None:
        await self.database.query(_DELETE, *self.key, first, last)


class AsyncStoryOutbox:
    """`StoryOutbox` for an async connection or session."""

    _runtime = ASYNCIO

    def __init__(self, system: som.OriginatingSystem, *, target: str = "bus") -> None:
        self._system = system
        self._target = target

    async def create_table(self, connection: object) -> None:
        await create_tables(self._runtime, connection, {"storybus_stories": _CREATE})

    async def save(
        self,
        connection: object,
        state: som.StoryState,
        *,
        cause: Message | None = None,
        topic: str | None = None,
        correlation_id: str | UUID | None = None,
    ) -> Message | None:
        async with self._locked(connection, story_id_of(state)) as rows:
            base = last = await rows.read(_LAST)
            if last and last.outcome == "refused":
                base = await rows.read(_LAST_UNREFUSED)
                # Events may have joined a story whose first snapshot was refused.
                correlation_id = last.snapshot.correlation_id
            message = snapshot_from_state(
                base.snapshot if base else None,
                state,
                system=self._system,
                cause=cause,
                topic=topic,
                correlation_id=correlation_id,
            )
            if not message and base and base.outcome == "in_doubt":
                message = base.snapshot.next_snapshot({}, system=self._system, cause=cause)
            if base is not last:
                await rows.delete(first=_number(base.snapshot) + 1 if base else 0)
            if base and base.outcome == "delivered":
                await rows.delete(last=_number(base.snapshot) - 1)
            if message:
                await rows.insert(message)
                await write_to_outbox(rows.database, message, self._target)
            return message

    async def enqueue_event(
        self,
        connection: object,
        story_id: str,
        message_type: str,
        payload: Mapping[str, Any],
        *,
        cause: Message | None = None,
        topic: str | None = None,
    ) -> Message:
        if message_type == "story.context":
            raise InvalidMessage("a story.context is no event: save the story's state")
        async with self._locked(connection, story_id) as rows:
            last = await rows.read(_LAST)
            if not last:
                raise StoryConflict(
                    "the story is unknown, so an event cannot join it: save or adopt it first",
                    "story.not_found",
                )
            message = Message.create(
                message_type,
                payload,
                system=self._system,
                cause=cause,
                correlation_id=last.snapshot.correlation_id,
                topic=topic,
            )
            await write_to_outbox(rows.database, message, self._target)
            return message

    async def status(self, connection: object, story_id: str) -> SaveStatus | None:
        async with joined_or_committed(self._runtime, connection) as database:
            last = await _StoryRows(database, self._target, story_id).read(_LAST)
        if not last:
            return None
        if last.outcome == "delivered":
            return SaveStatus("delivered", last.snapshot, None, None)
        state = "refused" if last.outcome == "in_doubt" else last.outcome
        return SaveStatus(state, last.snapshot, last.rule, last.detail)

    async def adopt(self, connection: object, snapshot: MessageLike) -> bool:
        message = as_message(snapshot)
        number = _number(message)
        uuid_key("message_id", message.message_id)
        async with self._locked(connection, story_id_of(message.payload)) as rows:
            base = await rows.read(_LAST_UNREFUSED)
            if base and _number(base.snapshot) >= number:
                return False
            await rows.delete()
            await rows.insert(message)
            return True

    async def forget(self, connection: object, story_id: str) -> bool:
        async with self._locked(connection, story_id) as rows:
            is_known = await rows.read(_LAST) is not None
            await rows.delete(first=-1)
            return is_known

    @asynccontextmanager
    async def _locked(self, connection: object, story_id: str) -> AsyncIterator[_StoryRows]:
        """The database's lock does not hold back tasks that share the transaction."""
        database = database_of(self._runtime, connection)
        rows = _StoryRows(database, self._target, story_id)
        async with exclusive(database):
            await database.require_transaction()
            await database.query(_LOCK, *rows.key)
            yield rows


class _BlockingStoryOutbox(AsyncStoryOutbox):
    _runtime = BLOCKING


def _number(snapshot: Message) -> int:
    number = snapshot.payload.get("sequence_number") if snapshot.story else None
    if not isinstance(number, int | float) or not 0 <= number <= _HIGHEST_NUMBER:
        raise InvalidMessage(
            "the message must be a story.context with a sequence_number below 2^53:"
            " an operator can reset a story whose number is higher"
        )
    return int(number)
