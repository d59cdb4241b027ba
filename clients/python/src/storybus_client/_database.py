"""The outbox and the inbox: rows that commit or roll back with the program's own work."""

import time
from collections.abc import Callable
from contextlib import AsyncExitStack, suppress
from datetime import timedelta
from typing import Any
from uuid import UUID

from . import _mysql
from ._commit_guard import note_record
from ._drivers import Database, awaited, connected, database_of
from ._errors import KeyReused, Reject, TransactionError
from ._keys import (
    SnapshotVersion,
    inbox_name,
    report_outdated,
    report_skipped_replay,
    snapshot_version,
    story_key,
    uuid_key,
)
from ._message import Message, MessageLike, as_message
from ._runtime import ASYNCIO, BLOCKING, complete
from ._trace_columns import trace_columns
from ._transactions import create_tables, exclusive, joined_or_committed
from ._unfinished import finish

_CREATE = (
    "CREATE TABLE IF NOT EXISTS storybus_inbox (consumer TEXT NOT NULL, message_id TEXT NOT NULL,"
    " recorded_at BIGINT NOT NULL, PRIMARY KEY (consumer, message_id))"
)
_CREATE_STORIES = (
    "CREATE TABLE IF NOT EXISTS storybus_inbox_stories (consumer TEXT NOT NULL,"
    " story_id TEXT NOT NULL, sequence_number BIGINT NOT NULL, PRIMARY KEY (consumer, story_id))"
)
_TABLES = {"storybus_inbox": _CREATE, "storybus_inbox_stories": _CREATE_STORIES}
# A story's epoch is the number of a second row, so that the tables of every release serve.
_EPOCHS = "{}#story_epoch"
_UPSERT = (
    "INSERT INTO storybus_inbox_stories (consumer, story_id, sequence_number) VALUES (?, ?, ?)"
    " ON CONFLICT (consumer, story_id) DO UPDATE SET sequence_number ="
)
_LOCK_STORY = f"{_UPSERT} storybus_inbox_stories.sequence_number"
_RAISE_EPOCH = (
    f"{_UPSERT} excluded.sequence_number"
    " WHERE storybus_inbox_stories.sequence_number < excluded.sequence_number"
)
_SET_NUMBER = (
    "UPDATE storybus_inbox_stories SET sequence_number = ? WHERE consumer = ? AND story_id = ?"
)
_ADVANCE = (
    f"{_SET_NUMBER} AND sequence_number <= ? AND NOT EXISTS (SELECT 1 FROM storybus_inbox_stories"
    " WHERE consumer = ? AND story_id = ? AND sequence_number > ?)"
)
_RESET = "DELETE FROM storybus_inbox_stories WHERE consumer IN (?, ?) AND story_id = ?"
_OWN_ROW = "FROM storybus_inbox WHERE consumer = ? AND message_id = ?"
_IS_OWN_ROW = f"SELECT 1 {_OWN_ROW} AND recorded_at = ?"
_RECORD = (
    "INSERT INTO storybus_inbox (consumer, message_id, recorded_at) VALUES (?, ?, ?)"
    " ON CONFLICT (consumer, message_id) DO NOTHING"
)
_PURGE = "DELETE FROM storybus_inbox WHERE consumer = ? AND recorded_at < ?"


def enqueue(connection: object, message: MessageLike, *, target: str = "bus") -> bool:
    """Writes a message into the outbox, in the open transaction. `storybus relay` sends it.

    Returns False if the outbox has these bytes already. Raises KeyReused if it has others.
    """
    return complete(write_to_outbox(database_of(BLOCKING, connection), as_message(message), target))


async def enqueue_async(connection: object, message: MessageLike, *, target: str = "bus") -> bool:
    """`enqueue` for an async connection or session."""
    return await write_to_outbox(database_of(ASYNCIO, connection), as_message(message), target)


class Inbox:
    """Gives each message one effect.

    `name` is required, and no other consumer of the database may have it: take the consumer's
    `client_id`.

    Except for `record`, each method also takes a pool, an engine, or a function that connects.
    """

    def __init__(self, name: str = "") -> None:
        self._inbox = _BlockingInbox(name)

    def create_table(self, connection: object) -> None:
        """Creates the tables if they are missing. It commits, unless a transaction is open."""
        complete(self._inbox.create_table(connection))

    def handle[M: Message](
        self, connection: object, message: M, handler: Callable[[Any, M], object]
    ) -> bool:
        """Calls `handler(connection, message)` in a transaction, and commits or rolls back.

        Returns False, without calling it, for a duplicate or an outdated snapshot.
        """
        return complete(self._inbox.handle(connection, message, handler))

    def record(self, connection: object, message: Message) -> bool:
        """Records the message in the open transaction. False if it was handled before."""
        return complete(self._inbox.record(connection, message))

    def reset_story(self, connection: object, story_id: str | UUID) -> bool:
        """Lets `handle` take the story's next snapshot as a first one. False if it is unknown."""
        return complete(self._inbox.reset_story(connection, story_id))

    def purge(self, connection: object, older_than: timedelta) -> int:
        """Forgets old ids, and returns their number. It commits, unless a transaction is open."""
        return complete(self._inbox.purge(connection, older_than))


class AsyncInbox:
    """`Inbox` for an async connection or session."""

    _runtime = ASYNCIO

    def __init__(self, name: str = "") -> None:
        self._name = inbox_name(name, 'Inbox("default")')

    async def create_table(self, connection: object) -> None:
        async with joined_or_committed(self._runtime, connection, is_setup=True) as database:
            if database.is_mysql:
                await _mysql.create_tables(database)
            else:
                await create_tables(database, _TABLES)

    async def handle[M: Message](
        self, connection: object, message: M, handler: Callable[[Any, M], object]
    ) -> bool:
        key = self._name, uuid_key("message_id", message.message_id)
        async with (
            connected(self._runtime, connection) as database,
            exclusive(database) as is_nested,
        ):
            if is_nested or await database.has_work():
                raise TransactionError(
                    "inbox.handle cannot commit, since the connection is in a transaction already:"
                    " commit first (a SELECT can begin one), or give it a pool or an engine"
                )
            is_handled, now = False, _millis(timedelta())
            async with AsyncExitStack() as afterwards, database.transaction():
                if not await self._insert(database, message, now):
                    return False
                version = snapshot_version(message)
                if version and not await self._advance(database, version):
                    # Without its id, a replay can bring it back after `reset_story`.
                    await database.query(f"DELETE {_OWN_ROW}", *key)
                    report_outdated(message)
                    return False
                try:
                    result = await awaited(self._runtime, handler(database.connection, message))
                    await finish(self._runtime, result)
                except Exception:
                    afterwards.push_async_callback(_reject_if_committed, database, key, now)
                    raise
                # This fails in an aborted transaction, whose COMMIT would roll back in silence.
                # After a deadlock that the handler has caught, MySQL may have another copy's row.
                is_handled = bool(await database.query(_IS_OWN_ROW, *key, now))
                if not is_handled:
                    raise _rolled_back()
            # A block can swallow an exception, such as psycopg's Rollback.
            if not is_handled:
                raise _rolled_back()
            return True

    async def record(self, connection: object, message: Message) -> bool:
        database = database_of(self._runtime, connection)
        is_new = await self._insert(database, message, _millis(timedelta()))
        await note_record(database, message, is_new=is_new)
        return is_new

    async def reset_story(self, connection: object, story_id: str | UUID) -> bool:
        async with joined_or_committed(self._runtime, connection) as database:
            if database.is_mysql:
                return await _mysql.reset_story(database, self._name, story_key(story_id))
            names = self._name, _EPOCHS.format(self._name)
            return await database.change(_RESET, *names, story_key(story_id)) > 0

    async def purge(self, connection: object, older_than: timedelta) -> int:
        async with joined_or_committed(self._runtime, connection) as database:
            if database.is_mysql:
                return await _mysql.purge(database, self._name, _millis(older_than))
            return await database.change(_PURGE, self._name, _millis(older_than))

    async def _advance(self, database: Database, version: SnapshotVersion) -> bool:
        """Notes the snapshot as its story's newest. False if the inbox has a newer one."""
        if database.is_mysql:
            return await _mysql.advance(database, self._name, version)
        story, epoch, number = version
        own, epochs = (self._name, story), (_EPOCHS.format(self._name), story)
        # The next statements then see what a concurrent transaction has committed.
        await database.change(_LOCK_STORY, *own, -1)
        if epoch and await database.change(_RAISE_EPOCH, *epochs, epoch):
            return await database.change(_SET_NUMBER, number, *own) > 0
        return await database.change(_ADVANCE, number, *own, number, *epochs, epoch) > 0

    async def _insert(self, database: Database, message: Message, now: int) -> bool:
        message_id = uuid_key("message_id", message.message_id)
        await database.require_transaction()
        if database.is_mysql:
            is_new = await _mysql.record(database, self._name, message_id, now)
        else:
            is_new = await database.change(_RECORD, self._name, message_id, now) > 0
        if not is_new:
            report_skipped_replay(message)
        return is_new


class _BlockingInbox(AsyncInbox):
    _runtime = BLOCKING


async def write_to_outbox(database: Database, message: Message, target: str) -> bool:
    key = uuid_key("message_id", message.message_id)
    order_group = uuid_key("correlation_id", message.correlation_id)
    await database.require_transaction()
    write = _mysql.enqueue if database.is_mysql else _enqueue
    others = {"order_group": order_group, **await trace_columns(database)}
    if (is_new := await write(database, target, key, message.body, others)) is not None:
        return is_new
    raise KeyReused(
        f"the outbox has {key} with other bytes; a new timestamp counts as different."
        " To retry, use the original bytes, or consumers may get the message twice."
        " Use a new id only for a new message, or to correct one after the receiver has"
        " confirmed that it has not processed it"
    )


async def _enqueue(
    database: Database, target: str, key: str, body: bytes, others: dict[str, str]
) -> bool | None:
    """True for a new message, False for a known one, and None if its key has other bytes."""
    insert = (
        f"INSERT INTO sender_log (target, key, payload, {', '.join(others)})"
        f" VALUES (?, ?, ?{', ?' * len(others)}) ON CONFLICT (target, key) DO NOTHING"
    )
    if await database.change(insert, target, key, body, *others.values()):
        return True
    # In SQLite another program may have inserted the payload as text.
    payload = "CAST(payload AS BLOB)" if database.is_sqlite else "payload"
    same = f"SELECT 1 FROM sender_log WHERE target = ? AND key = ? AND {payload} = ?"
    return False if await database.query(same, target, key, body) else None


async def _reject_if_committed(database: Database, key: tuple[str, str], recorded_at: int) -> None:
    """A row that has survived the rollback would make the retry a duplicate, in silence."""
    rows = None
    with suppress(Exception):
        async with database.transaction():
            rows = await database.query(_IS_OWN_ROW, *key, recorded_at)
    if rows:
        raise Reject(
            "the handler has committed and then failed, so its work may be incomplete: leave the"
            " commit to inbox.handle, and do not use `with` on its connection"
        )


def _rolled_back() -> TransactionError:
    return TransactionError(
        "the handler has rolled back, or has caught a deadlock or MariaDB's error 1020: to skip a"
        " message, return or raise Reject"
    )


def _millis(ago: timedelta) -> int:
    return int((time.time() - ago.total_seconds()) * 1000)
