"""Runs a statement on the connection of one of the usual database drivers."""

import re
from collections.abc import Sequence
from typing import Any

from ._errors import ConfigError

_BLOCKING = ("sqlite3", "psycopg", "psycopg2")
_ASYNC = ("aiosqlite", "psycopg", "asyncpg")
# PQTRANS_IDLE of libpq.
_IDLE = 0


def is_sqlite(connection: object) -> bool:
    return _driver(connection, (*_BLOCKING, *_ASYNC)).endswith(("sqlite3", "sqlite"))


def execute(connection: Any, sql: str, values: Sequence[object] = ()) -> int:
    """How many rows the statement changed or found. Its placeholders are `?`."""
    if _driver(connection, _BLOCKING) != "sqlite3":
        sql = sql.replace("?", "%s")
    if hasattr(connection, "__aenter__"):
        raise TypeError("the connection is async: use enqueue_async or AsyncInbox")
    cursor = connection.cursor()
    try:
        cursor.execute(sql, values)
        return len(cursor.fetchall()) if cursor.description else int(cursor.rowcount)
    finally:
        cursor.close()


async def execute_async(connection: Any, sql: str, values: Sequence[object] = ()) -> int:
    driver = _driver(connection, _ASYNC)
    if driver == "asyncpg":
        numbers = iter(range(1, len(values) + 1))
        tag = await connection.execute(re.sub(r"\?", lambda _: f"${next(numbers)}", sql), *values)
        count = tag.rpartition(" ")[2]
        return int(count) if count.isdigit() else 0
    if not hasattr(connection, "__aenter__"):
        raise TypeError("the connection is not async: use enqueue or Inbox")
    cursor = await connection.execute(
        sql.replace("?", "%s") if driver == "psycopg" else sql, values
    )
    try:
        return len(await cursor.fetchall()) if cursor.description else int(cursor.rowcount)
    finally:
        await cursor.close()


def require_transaction(connection: Any) -> None:
    """A row that commits by itself would outlive a failure of the program's own work."""
    driver = _driver(connection, (*_BLOCKING, *_ASYNC))
    if driver == "asyncpg":
        is_open = hasattr(connection, "is_in_transaction") and connection.is_in_transaction()
    elif driver in ("sqlite3", "aiosqlite"):
        commits = connection.isolation_level is None or getattr(connection, "autocommit", 0) is True
        is_open = connection.in_transaction or not commits
    else:
        if driver == "psycopg2" and connection.autocommit:
            # Inside `with connection`, the first statement begins the transaction.
            execute(connection, "SELECT 1")
        is_open = not connection.autocommit or connection.info.transaction_status != _IDLE
    if not is_open:
        raise ConfigError(
            "the connection has no open transaction: begin one, and do your own work in it too"
        )


def _driver(connection: object, drivers: Sequence[str]) -> str:
    for base in type(connection).__mro__:
        package = base.__module__.partition(".")[0]
        if package in drivers and "cursor" not in base.__name__.lower():
            return package
    names = ", ".join(dict.fromkeys(drivers))
    raise TypeError(f"a {type(connection).__name__} cannot be used: give a connection of {names}")
