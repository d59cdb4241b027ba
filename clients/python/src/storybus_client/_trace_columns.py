"""The W3C trace context that goes into the outbox with a message. It never fails a transaction."""

import time
from contextlib import suppress
from weakref import WeakKeyDictionary

from ._drivers import Database
from ._trace_context import current_context

_NAMES = "('traceparent', 'tracestate')"
_IN_SQLITE = f"SELECT 1 FROM pragma_table_info('sender_log') WHERE name IN {_NAMES}"
_IN_POSTGRES = (
    f"SELECT 1 FROM pg_attribute WHERE attrelid = to_regclass('sender_log') AND attname IN {_NAMES}"
    " AND has_column_privilege(attrelid, attnum, 'INSERT')"
)
_OTHER_IN_POSTGRES = (
    "SELECT 1 FROM pg_class WHERE relname = 'sender_log' AND oid <> to_regclass('sender_log')"
)
_IN_MYSQL = (
    "SELECT 1 FROM information_schema.columns WHERE table_schema = DATABASE()"
    f" AND table_name = 'storybus_outgoing' AND column_name IN {_NAMES}"
    " AND FIND_IN_SET('insert', privileges)"
)
_OTHER_IN_MYSQL = (
    "SELECT 1 FROM information_schema.tables WHERE table_schema <> DATABASE()"
    " AND table_name = 'storybus_outgoing'"
)

#: For each connection, whether its outbox has the columns, and until when that counts.
_known: WeakKeyDictionary[object, tuple[bool, float]] = WeakKeyDictionary()
#: A migration may add the columns.
_RECHECK_SECONDS = 60


async def trace_columns(database: Database) -> dict[str, str]:
    """The current context by its columns. It is empty if the outbox is of an earlier release."""
    context = current_context()
    return context if context and await _has_columns(database) else {}


async def _has_columns(database: Database) -> bool:
    """On PostgreSQL, a statement that names a missing column aborts the transaction."""
    if database.is_sqlite:
        return len(await database.query(_IN_SQLITE)) == 2
    # Some connections cannot be weak keys.
    with suppress(TypeError, KeyError):
        has_columns, until = _known[database.connection]
        if time.monotonic() < until:
            return has_columns
    is_mysql = database.is_mysql
    has_columns = len(await database.query(_IN_MYSQL if is_mysql else _IN_POSTGRES)) == 2
    with suppress(TypeError):
        _known.pop(database.connection, None)
        # With an outbox for each tenant, the connection may use another one next.
        if not await database.query(_OTHER_IN_MYSQL if is_mysql else _OTHER_IN_POSTGRES):
            _known[database.connection] = has_columns, time.monotonic() + _RECHECK_SECONDS
    return has_columns
