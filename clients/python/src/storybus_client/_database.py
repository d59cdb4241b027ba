"""The outbox and the inbox: rows that commit or roll back with the program's own work."""

import time
from datetime import timedelta

from ._drivers import execute, execute_async, is_sqlite, require_transaction
from ._errors import InvalidMessage, KeyReused
from ._message import UUID_PATTERN, Message, MessageLike, as_message

_ENQUEUE = (
    "INSERT INTO sender_log (target, key, payload, order_group) VALUES (?, ?, ?, ?)"
    " ON CONFLICT (target, key) DO NOTHING"
)
_CREATE = (
    "CREATE TABLE IF NOT EXISTS storybus_inbox (consumer TEXT NOT NULL, message_id TEXT NOT NULL,"
    " recorded_at BIGINT NOT NULL, PRIMARY KEY (consumer, message_id))"
)
_RECORD = (
    "INSERT INTO storybus_inbox (consumer, message_id, recorded_at) VALUES (?, ?, ?)"
    " ON CONFLICT (consumer, message_id) DO NOTHING"
)
_PURGE = "DELETE FROM storybus_inbox WHERE consumer = ? AND recorded_at < ?"


def enqueue(connection: object, message: MessageLike, *, target: str = "bus") -> bool:
    """Writes a message into the outbox, in the open transaction. `storybus relay` sends it.

    Returns False if the outbox has these bytes already. Raises KeyReused if it has others.
    """
    row = _outbox_row(connection, message, target)
    if execute(connection, _ENQUEUE, row):
        return True
    if execute(connection, _same_bytes(connection), row[:3]):
        return False
    raise _reused(row[1])


async def enqueue_async(connection: object, message: MessageLike, *, target: str = "bus") -> bool:
    """`enqueue` for asyncpg, aiosqlite and psycopg's AsyncConnection."""
    row = _outbox_row(connection, message, target)
    if await execute_async(connection, _ENQUEUE, row):
        return True
    if await execute_async(connection, _same_bytes(connection), row[:3]):
        return False
    raise _reused(row[1])


class Inbox:
    """Remembers the ids of handled messages. Consumers that share a database need a `name` each."""

    def __init__(self, name: str = "default") -> None:
        self._name = name

    def create_table(self, connection: object) -> None:
        """Creates the table if it is missing. The caller commits."""
        execute(connection, _CREATE)

    def record(self, connection: object, message: Message) -> bool:
        """Records the message in the open transaction. False if it was handled before."""
        return execute(connection, _RECORD, _inbox_row(connection, self._name, message)) > 0

    def purge(self, connection: object, older_than: timedelta) -> int:
        """Forgets old ids, and returns their number. The caller commits."""
        return execute(connection, _PURGE, (self._name, _millis(older_than)))


class AsyncInbox:
    """`Inbox` for asyncpg, aiosqlite and psycopg's AsyncConnection."""

    def __init__(self, name: str = "default") -> None:
        self._name = name

    async def create_table(self, connection: object) -> None:
        await execute_async(connection, _CREATE)

    async def record(self, connection: object, message: Message) -> bool:
        row = _inbox_row(connection, self._name, message)
        return await execute_async(connection, _RECORD, row) > 0

    async def purge(self, connection: object, older_than: timedelta) -> int:
        return await execute_async(connection, _PURGE, (self._name, _millis(older_than)))


def _outbox_row(
    connection: object, content: MessageLike, target: str
) -> tuple[str, str, bytes, str]:
    message = as_message(content)
    key = _uuid("message_id", message.message_id)
    order_group = _uuid("correlation_id", message.correlation_id)
    require_transaction(connection)
    return target, key, message.body, order_group


def _inbox_row(connection: object, name: str, message: Message) -> tuple[str, str, int]:
    message_id = _uuid("message_id", message.message_id)
    require_transaction(connection)
    return name, message_id, _millis(timedelta())


def _same_bytes(connection: object) -> str:
    # In SQLite another program may have inserted the payload as text.
    payload = "CAST(payload AS BLOB)" if is_sqlite(connection) else "payload"
    return f"SELECT 1 FROM sender_log WHERE target = ? AND key = ? AND {payload} = ?"


def _reused(key: str) -> KeyReused:
    return KeyReused(f"the outbox has {key} with other bytes: a changed message needs a new id")


def _uuid(member: str, text: str) -> str:
    if not UUID_PATTERN.fullmatch(text):
        raise InvalidMessage(f"{member} must be a UUID")
    return text.lower()


def _millis(ago: timedelta) -> int:
    return int((time.time() - ago.total_seconds()) * 1000)
