"""Saves stories through the outbox, and keeps their last snapshots in the program's database.

The table has a story's last delivered snapshot, and each later save. A new snapshot follows the
newest of them that the bus may have. So a refused one demands nothing of the next.

The row of an adopted snapshot has `delivered` as its `refusal`. If it has replaced an undelivered
save, its `refusal_detail` says so.
"""

from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from typing import Any, Literal, NamedTuple
from uuid import UUID

from . import som
from ._database import write_to_outbox
from ._drivers import Database, database_of
from ._errors import ConfigError, InvalidMessage, StoryConflict
from ._keys import story_key, uuid_key
from ._message import Message, MessageLike, as_message
from ._retry import log
from ._runtime import ASYNCIO, BLOCKING, complete
from ._story_state import (
    following_snapshot,
    is_same_state,
    quoted,
    refuse_oversized,
    removed_entries,
    story_id_of,
)
from ._story_status import (
    EVENT_ROW,
    OUTCOME,
    SaveStatus,
    StoryProblem,
    read_problems,
    read_status,
    values_of,
)
from ._transactions import create_tables, exclusive_transaction, joined_or_committed
from ._validation import NOT_IN_ATTRIBUTES, check_built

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
_SAVES = (
    f"SELECT s.snapshot, {OUTCOME} AS outcome, s.refusal, s.refusal_detail"
    " FROM storybus_stories AS s"
    " LEFT JOIN sender_log AS o ON o.target = s.target AND o.key = s.message_id"
    " WHERE s.target = ? AND s.story_id = ? AND s.sequence_number >= 0"
)
_LAST = f"{_SAVES} ORDER BY s.sequence_number DESC LIMIT 1"
_LAST_UNREFUSED = f"{_SAVES} AND {OUTCOME} <> 'refused' ORDER BY s.sequence_number DESC LIMIT 1"
_INSERT = (
    "INSERT INTO storybus_stories (target, story_id, sequence_number, message_id, snapshot)"
    " VALUES (?, ?, ?, ?, ?)"
)
_ADOPT = (
    "INSERT INTO storybus_stories (target, story_id, sequence_number, message_id, snapshot,"
    " refusal, refusal_detail) VALUES (?, ?, ?, ?, ?, 'delivered', NULLIF(?, ''))"
)
_NOTE_EVENT = (
    "INSERT INTO storybus_stories (target, story_id, sequence_number, message_id)"
    f" VALUES (?, ?, {EVENT_ROW}, ?) ON CONFLICT (target, story_id, sequence_number) DO UPDATE SET"
    " message_id = excluded.message_id, refusal = NULL, refusal_rule = NULL, refusal_detail = NULL"
)
_DELETE = (
    "DELETE FROM storybus_stories WHERE target = ? AND story_id = ?"
    " AND sequence_number BETWEEN ? AND ?"
)
# JavaScript's largest exact integer: all libraries share the table.
_HIGHEST_NUMBER = 2**53 - 1


class StoryOutbox:
    """Turns a story's present state into its next snapshot, in the program's own transaction.

    A snapshot or an event that a bus would refuse raises RuleViolation, unless `validate` is False.
    `create_table`, `status` and `problems` also take a pool, an engine or a function that connects.
    """

    def __init__(
        self, system: som.OriginatingSystem, *, target: str = "bus", validate: bool = True
    ) -> None:
        self._outbox = _BlockingStoryOutbox(system, target=target, validate=validate)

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

        After a refusal it always enqueues one. `topic` and `correlation_id` count only for a new
        story. After StoryConflict or InvalidMessage nothing is enqueued, and the transaction can
        go on.
        """
        return complete(
            self._outbox.save(
                connection, state, cause=cause, topic=topic, correlation_id=correlation_id
            )
        )

    def enqueue_event(
        self,
        connection: object,
        story_id: str | UUID,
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

    def status(self, connection: object, story_id: str | UUID) -> SaveStatus | None:
        """What has become of the story's last save. None for an unknown story."""
        return complete(self._outbox.status(connection, story_id))

    def problems(self, connection: object) -> list[StoryProblem]:
        """Each story's last save and last event, if it is refused, parked or held back."""
        return complete(self._outbox.problems(connection))

    def adopt(self, connection: object, snapshot: MessageLike) -> bool:
        """Continues a story from the bus's last snapshot. False if the table is as far already."""
        return complete(self._outbox.adopt(connection, snapshot))

    def forget(self, connection: object, story_id: str | UUID) -> bool:
        """Makes the story's next save a first one. False for an unknown story."""
        return complete(self._outbox.forget(connection, story_id))


class _Save(NamedTuple):
    snapshot: Message
    outcome: Literal["pending", "delivered", "refused", "parked", "in_doubt"]
    refusal: str | None
    refusal_detail: str | None

    @property
    def is_adopted(self) -> bool:
        return self.refusal == "delivered"

    @property
    def needs_successor(self) -> bool:
        """The bus warns of a refusal until it accepts a snapshot, even an unchanged one."""
        has_replaced_save = self.is_adopted and self.refusal_detail is not None
        return has_replaced_save or self.outcome in ("refused", "in_doubt")


class _StoryRows:
    """The rows of one story."""

    def __init__(self, database: Database, target: str, story_id: str | UUID) -> None:
        self.database = database
        self.key = target, story_key(story_id)

    async def read(self, sql: str) -> _Save | None:
        for row in await self.database.query(sql, *self.key):
            snapshot, *rest = values_of(row)
            return _Save(Message(snapshot), *rest)
        return None

    async def insert(self, snapshot: Message, sql: str = _INSERT, *more: str) -> None:
        key = uuid_key("message_id", snapshot.message_id)
        text = snapshot.body.decode()
        await self.database.query(sql, *self.key, _number(snapshot), key, text, *more)

    async def delete(self, first: int = 0, last: int = _HIGHEST_NUMBER) -> None:
        await self.database.query(_DELETE, *self.key, first, last)


class AsyncStoryOutbox:
    """`StoryOutbox` for an async connection or session."""

    _runtime = ASYNCIO

    def __init__(
        self, system: som.OriginatingSystem, *, target: str = "bus", validate: bool = True
    ) -> None:
        self._system = system
        self._target = target
        self._validate = validate

    async def create_table(self, connection: object) -> None:
        async with joined_or_committed(self._runtime, connection, is_setup=True) as database:
            await create_tables(_supported(database), {"storybus_stories": _CREATE})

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
                topic = topic if topic is not None else _acceptable_topic(last.snapshot)
            message = following_snapshot(
                base.snapshot if base else None,
                state,
                system=self._system,
                cause=cause,
                topic=topic,
                correlation_id=correlation_id,
                validate=self._validate,
            )
            may_skip = last and not last.needs_successor
            is_skipped = base and may_skip and is_same_state(base.snapshot.payload, message.payload)
            if not is_skipped:
                refuse_oversized(message)
            if base is not last:
                await rows.delete(first=_number(base.snapshot) + 1 if base else 0)
            if base and base.outcome == "delivered":
                await rows.delete(last=_number(base.snapshot) - 1)
            if is_skipped:
                return None
            await rows.insert(message)
            await write_to_outbox(rows.database, message, self._target)
            if base and base.is_adopted:
                _warn_of_removals(base.snapshot, state)
            return message

    async def enqueue_event(
        self,
        connection: object,
        story_id: str | UUID,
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
            if self._validate:
                check_built(message)
            await write_to_outbox(rows.database, message, self._target)
            await rows.database.query(_NOTE_EVENT, *rows.key, message.message_id)
            return message

    async def status(self, connection: object, story_id: str | UUID) -> SaveStatus | None:
        async with joined_or_committed(self._runtime, connection) as database:
            return await read_status(_supported(database), self._target, story_id)

    async def problems(self, connection: object) -> list[StoryProblem]:
        async with joined_or_committed(self._runtime, connection) as database:
            return await read_problems(_supported(database), self._target)

    async def adopt(self, connection: object, snapshot: MessageLike) -> bool:
        message = as_message(snapshot)
        number = _number(message)
        uuid_key("message_id", message.message_id)
        async with self._locked(connection, story_id_of(message.payload)) as rows:
            base = await rows.read(_LAST_UNREFUSED)
            if base and _number(base.snapshot) >= number:
                return False
            last = await rows.read(_LAST)
            is_settled = not last or (last.outcome == "delivered" and not last.needs_successor)
            await rows.delete()
            detail = "" if is_settled else "it has replaced an undelivered save"
            await rows.insert(message, _ADOPT, detail)
            return True

    async def forget(self, connection: object, story_id: str | UUID) -> bool:
        async with self._locked(connection, story_id) as rows:
            is_known = await rows.read(_LAST) is not None
            await rows.delete(first=EVENT_ROW)
            return is_known

    @asynccontextmanager
    async def _locked(self, connection: object, story_id: str | UUID) -> AsyncIterator[_StoryRows]:
        """The database's lock does not hold back tasks that share the transaction."""
        database = _supported(database_of(self._runtime, connection))
        rows = _StoryRows(database, self._target, story_id)
        async with exclusive_transaction(database):
            await database.query(_LOCK, *rows.key)
            yield rows


class _BlockingStoryOutbox(AsyncStoryOutbox):
    _runtime = BLOCKING


def _acceptable_topic(refused: Message) -> str | None:
    """The bus may have refused the snapshot for its topic."""
    topic = refused.envelope["topic"]
    return None if NOT_IN_ATTRIBUTES.search(topic) else topic


def _warn_of_removals(adopted: Message, state: som.StoryState) -> None:
    if removed := removed_entries(adopted.payload, state):
        log.warning(
            "storybus: the save removes %s from the adopted story %s: a save replaces the whole"
            " story, so merge the other system's parts into your state",
            ", ".join(removed),
            quoted(story_id_of(state)),
        )


def _number(snapshot: Message) -> int:
    number = snapshot.payload.get("sequence_number") if snapshot.story else None
    if not isinstance(number, int | float) or not 0 <= number <= _HIGHEST_NUMBER:
        raise InvalidMessage(
            "the message must be a story.context with a sequence_number below 2^53:"
            " an operator can reset a story whose number is higher"
        )
    return int(number)


def _supported(database: Database) -> Database:
    if database.is_mysql:
        raise ConfigError(
            "StoryOutbox needs PostgreSQL or SQLite. On MySQL, lock the story's row, build its next"
            " snapshot with next_snapshot, and call enqueue"
        )
    return database
