"""How the inbox and the story outbox share a connection with the program."""

from collections.abc import AsyncIterator, Mapping
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from contextvars import ContextVar
from typing import Any
from uuid import uuid4

from ._drivers import Database, connected
from ._runtime import Future, Runtime

# In PostgreSQL, `IF NOT EXISTS` fails if two processes start at once.
_LOCK_CREATION = "SELECT 1 FROM pg_advisory_xact_lock(7310869571)"
# PostgreSQL asks for the right to create a table before it looks at `IF NOT EXISTS`.
_IS_PROVIDED = (
    "SELECT 1 WHERE to_regclass(?) IS NOT NULL"
    " AND NOT has_schema_privilege(current_schema(), 'CREATE')"
)
# A local setting ends with its transaction.
_NAME_TRANSACTION = (
    "SELECT set_config('storybus.turn',"
    " COALESCE(NULLIF(current_setting('storybus.turn', true), ''), ?), true) AS name"
)

# The connections on which a call runs, and those on which it runs around the present code.
_in_use: dict[tuple[object, object], Future[None]] = {}
_enclosing: ContextVar[tuple[Future[None], ...]] = ContextVar("storybus_enclosing", default=())


async def create_tables(database: Database, tables: Mapping[str, str]) -> None:
    """`tables` has the statement that creates each table, by its name."""
    if not database.is_sqlite:
        await database.query(_LOCK_CREATION)
    for table, create in tables.items():
        if database.is_sqlite or not await database.query(_IS_PROVIDED, table):
            await database.query(create)


@asynccontextmanager
async def joined_or_committed(
    runtime: Runtime, source: object, *, is_setup: bool = False
) -> AsyncIterator[Database]:
    """Leaves no transaction open: the program's next one would be only a savepoint in it."""
    async with connected(runtime, source) as database, exclusive(database):
        # sqlite3 can be in a transaction at all times. Then only the setup may commit it, unless
        # this call has opened the connection, and will close it.
        may_commit = is_setup or database.connection is not source
        # MySQL creates tables outside of transactions.
        is_outside = is_setup and database.is_mysql
        if is_outside or await database.has_work() or (not may_commit and await database.is_open()):
            yield database
        else:
            async with database.transaction():
                yield database


def exclusive(database: Database) -> AbstractAsyncContextManager[bool]:
    """Lets threads or tasks that share a connection take turns. True inside the own turn."""
    return _turn(database.runtime, id(database.connection))


def has_turn(runtime: Runtime, connection: object) -> bool:
    """Whether the present code runs inside `exclusive` for this connection."""
    return _in_use.get((runtime.owner(), id(connection))) in _enclosing.get()


@asynccontextmanager
async def exclusive_transaction(database: Database) -> AsyncIterator[None]:
    """Lets the story outbox's calls in an open transaction take turns, through any adapter."""
    async with exclusive(database):
        await database.require_transaction()
        if not database.is_adapted:
            yield
            return
        async with _turn(database.runtime, await _name_transaction(database)):
            yield


async def _name_transaction(database: Database) -> Any:
    if database.is_sqlite:
        # SQLite has one writer, so a call with the write lock never waits for another transaction.
        await database.query("DELETE FROM storybus_stories WHERE 0")
        return "sqlite"
    [row] = await database.query(_NAME_TRANSACTION, str(uuid4()))
    return row["name"] if isinstance(row, Mapping) else row[0]


@asynccontextmanager
async def _turn(runtime: Runtime, name: object) -> AsyncIterator[bool]:
    key, own = (runtime.owner(), name), runtime.future()
    if _in_use.get(key) in _enclosing.get():
        yield True
        return
    while (other := _in_use.setdefault(key, own)) is not own:
        await runtime.wait([other])
    token = _enclosing.set((*_enclosing.get(), own))
    try:
        yield False
    finally:
        _enclosing.reset(token)
        del _in_use[key]
        own.set_result(None)
