"""One interface over database drivers and frameworks, blocking or async.

They are told apart by their attributes, since tracers wrap them in classes of their own.
"""

import contextlib
import inspect
import itertools
import math
import re
import sys
from abc import ABC, abstractmethod
from collections.abc import AsyncIterator, Awaitable, Coroutine, Mapping, Sequence
from contextlib import AbstractAsyncContextManager, AbstractContextManager, asynccontextmanager
from typing import Any, Literal

from ._errors import ConfigError, TransactionError
from ._runtime import Runtime, uninterrupted

# PQTRANS_IDLE and PQTRANS_UNKNOWN of libpq.
_NO_TRANSACTION = (0, 4)
# The SQLSTATE of a write on a standby.
_READ_ONLY = "25006"
# MySQL's codes for the same.
_MYSQL_READ_ONLY = (1290, 1792, 1836)
# SERVER_STATUS_IN_TRANS, among the status flags of MySQL's answers.
_MYSQL_IN_TRANSACTION = 1
# How long a cancellation waits for a server to begin or end a transaction. It may never answer.
_CANCEL_SECONDS = 10
_IS_ASYNC = (
    "the connection or the handler is async: use enqueue_async or AsyncInbox, or AsyncStoryOutbox"
)
_CANNOT_COMMIT = (
    "{} cannot commit or roll back a connection of SQLite that has autocommit=True: remove that"
    " option"
)
_STILL_OPEN = "the transaction is still open after its end, so its work is not committed: {}"


class DatabaseAdapter(ABC):
    """Connects the inbox and the outbox to another framework. Its methods may be async."""

    dialect: Literal["postgresql", "sqlite"] = "postgresql"

    @abstractmethod
    def query(self, sql: str, values: Sequence[object]) -> Sequence[Any] | Awaitable[Sequence[Any]]:
        """Runs a statement with `?` as its placeholder. Returns its rows, if it has any."""

    @abstractmethod
    def in_transaction(self) -> bool | Awaitable[bool]: ...

    @abstractmethod
    def transaction(self) -> AbstractContextManager[Any] | AbstractAsyncContextManager[Any]:
        """A block that commits at its end, and rolls back after an exception."""


class Database(ABC):
    is_sqlite = False
    is_mysql = False
    #: Whether other objects can stand for the same connection.
    is_adapted = False

    def __init__(self, runtime: Runtime, connection: Any) -> None:
        self.runtime = runtime
        self.connection = connection
        self._is_blocking_driver = False

    @property
    def is_in_test_case(self) -> bool:
        """Whether a framework has put a transaction around the present test."""
        return False

    @abstractmethod
    async def query(self, sql: str, *values: object) -> Sequence[Any]:
        """Runs a statement with `?` as its placeholder."""

    @abstractmethod
    async def is_open(self) -> bool:
        """Whether a transaction has begun."""

    async def has_work(self) -> bool:
        """Whether the program has begun a transaction, and so must end it."""
        return await self.is_open()

    async def is_transactional(self) -> bool:
        """Whether a write would be part of a transaction. Many drivers begin one with it."""
        return await self.is_open()

    def transaction(self) -> AbstractAsyncContextManager[None]:
        return self._entered(self.connection.transaction())

    async def rollback(self) -> None:
        await self.query("ROLLBACK")

    async def discard(self) -> None:
        """Keeps a pool from lending this connection again."""
        await self._done(self.connection.close())

    async def uninterrupted[T](self, work: Coroutine[Any, Any, T]) -> T:
        """For the begin and the end of a transaction.

        If a cancellation skipped a rollback, the program's next commit would keep half of the work.
        """
        if self._is_blocking_driver:
            # Nothing can cancel it. A wait would let other tasks run inside the transaction.
            return await work
        seconds = math.inf if self.is_sqlite else _CANCEL_SECONDS
        return await uninterrupted(self.runtime, work, seconds)

    async def require_transaction(self) -> None:
        """A row that commits by itself would outlive a failure of the program's own work."""
        if not await self.is_transactional():
            raise TransactionError(
                "the connection has no open transaction: begin one, and do your own work in it too"
            )

    async def change(self, sql: str, *values: object) -> int:
        """Asks the database how many rows have changed. `rowcount` may not know yet."""
        if self.is_sqlite or self.is_mysql:
            await self.query(sql, *values)
            [row] = await self.query("SELECT changes()" if self.is_sqlite else "SELECT ROW_COUNT()")
        else:
            counted = f"WITH changed AS ({sql} RETURNING 1) SELECT count(*) AS count FROM changed"
            [row] = await self.query(counted, *values)
        return int(first_value(row))

    async def release_savepoint(self, name: str) -> bool:
        """Whether the transaction had it. On PostgreSQL, a missing one would abort that."""
        try:
            await self.query(f"RELEASE SAVEPOINT {name}")
        except Exception:
            return False
        return True

    def _set_dialect(self, name: str) -> None:
        self.is_mysql = name in ("mysql", "mariadb")
        self.is_sqlite = not self.is_mysql and _is_sqlite(name)

    def _bound(self, sql: str, values: Sequence[object]) -> tuple[str, Sequence[object]]:
        """MySQL gets texts and bytes as hexadecimal digits, which no character set changes."""
        if not self.is_mysql:
            return sql, values
        data = [it.encode() if isinstance(it, str) else it for it in values]
        bound = [it.hex() if isinstance(it, bytes | bytearray) else it for it in data]
        marks = ("UNHEX(?)" if isinstance(it, str) else "?" for it in bound)
        return re.sub(r"\?", lambda _: next(marks), sql), bound

    async def _has_mysql_autocommit(self) -> bool:
        return bool(await self.query("SELECT 1 FROM DUAL WHERE @@autocommit"))

    async def _done(self, result: Any) -> Any:
        return await awaited(self.runtime, result)

    async def _executed(self, result: Any) -> Any:
        """Only a statement shows whether a driver blocks, because a tracer hides its class."""
        self._is_blocking_driver = not inspect.isawaitable(result)
        return await self._done(result)

    async def _fetch(self, cursor: Any, sql: str, values: Sequence[object]) -> Any:
        try:
            await self._executed(cursor.execute(sql, values))
            return await self._done(cursor.fetchall()) if sql.startswith(("SELECT", "WITH")) else []
        finally:
            await self._done(cursor.close())

    @asynccontextmanager
    async def _entered(self, block: Any) -> AsyncIterator[None]:
        if not self.runtime.is_blocking and hasattr(block, "__aenter__"):
            stack = contextlib.AsyncExitStack()
            try:
                await self.uninterrupted(stack.enter_async_context(block))
                yield
            except BaseException as error:
                end = stack.__aexit__(type(error), error, error.__traceback__)
                if not await self.uninterrupted(end):
                    raise
            else:
                await self._commit(stack)
        elif hasattr(block, "__enter__"):
            with block:
                yield
        else:
            raise TypeError(_IS_ASYNC)

    async def _commit(self, block: contextlib.AsyncExitStack) -> None:
        await self.uninterrupted(block.aclose())


class _Adapted(Database):
    is_adapted = True

    def __init__(self, runtime: Runtime, connection: DatabaseAdapter) -> None:
        super().__init__(runtime, connection)
        self.is_sqlite = _is_sqlite(connection.dialect)

    async def query(self, sql: str, *values: object) -> Sequence[Any]:
        return list(await self._done(self.connection.query(sql, values)) or ())

    async def is_open(self) -> bool:
        return bool(await self._done(self.connection.in_transaction()))

    async def uninterrupted[T](self, work: Coroutine[Any, Any, T]) -> T:
        # A framework may keep its transaction in the present task or context.
        return await work

    @asynccontextmanager
    async def transaction(self) -> AsyncIterator[None]:
        async with super().transaction():
            yield
        if await self.is_open():
            raise TransactionError(_STILL_OPEN.format("let the adapter's `transaction` commit"))


class _Sqlite(Database):
    """sqlite3 and aiosqlite."""

    is_sqlite = True

    async def autocommit(self) -> bool | None:
        """The connection's mode, or None if `isolation_level` decides.

        With False a transaction is always open. With True, `commit` and `rollback` do nothing.
        """
        connection = self.connection
        mode = getattr(connection, "autocommit", None)
        if mode is None:
            # aiosqlite does not pass it on, and only its thread may read it.
            with contextlib.suppress(AttributeError):
                read = connection._execute(getattr, connection._conn, "autocommit")
                mode = _await_in_greenlet(read) if self.runtime.is_blocking else await read
        return mode if isinstance(mode, bool) else None

    async def query(self, sql: str, *values: object) -> Any:
        cursor = await self._done(self.connection.cursor())
        cursor.row_factory = None
        return await self._fetch(cursor, sql, values)

    async def is_open(self) -> bool:
        return bool(self.connection.in_transaction)

    async def has_work(self) -> bool:
        return await self.is_open() and await self.autocommit() is not False

    async def is_transactional(self) -> bool:
        if await self.is_open():
            return True
        return self.connection.isolation_level is not None and await self.autocommit() is None

    @asynccontextmanager
    async def transaction(self) -> AsyncIterator[None]:
        try:
            if not await self.is_open():
                await self.query("BEGIN IMMEDIATE")
            yield
            await self.uninterrupted(self._end("commit"))
        except BaseException:
            await self.rollback()
            raise

    async def rollback(self) -> None:
        await self.uninterrupted(self._end("rollback"))

    async def _end(self, verb: str) -> None:
        mode = await self.autocommit()
        if mode is False and not await self.is_open():
            # SQLite has rolled back by itself. Without a transaction, the method would fail.
            await self.query("BEGIN")
        await self._done(getattr(self.connection, verb)())
        # The state decides, because a wrapper can hide that the mode is True.
        if mode is not False and await self.is_open():
            await self.query(verb)


class _Psycopg(Database):
    async def query(self, sql: str, *values: object) -> Any:
        cursor = self.connection.cursor(row_factory=lambda _: tuple)
        return await self._fetch(cursor, sql.replace("?", "%s"), values)

    async def is_open(self) -> bool:
        if getattr(self.connection.info, "pipeline_status", 0):
            # The status is known only after a synchronisation, which a nested pipeline makes.
            async with self._entered(self.connection.pipeline()):
                pass
        return self.connection.info.transaction_status not in _NO_TRANSACTION

    async def is_transactional(self) -> bool:
        return not self.connection.autocommit or await self.is_open()

    async def rollback(self) -> None:
        await self._done(self.connection.rollback())

    async def discard(self) -> None:
        # In a pool with `close_returns`, `close` would only return the connection.
        self.connection.pgconn.finish()


class _Psycopg2(_Psycopg):
    async def query(self, sql: str, *values: object) -> Any:
        return await self._fetch(self.connection.cursor(), sql.replace("?", "%s"), values)

    async def has_work(self) -> bool:
        if self.connection.autocommit:
            # Inside `with connection`, the first statement begins the transaction.
            await self.query("SELECT 1")
        return await self.is_open()

    async def is_transactional(self) -> bool:
        return not self.connection.autocommit or await self.has_work()

    @asynccontextmanager
    async def transaction(self) -> AsyncIterator[None]:
        # The program may be inside `with connection`, which cannot be nested.
        is_manual = self.connection.autocommit
        try:
            if is_manual:
                await self.query("BEGIN")
            yield
            if is_manual:
                await self.query("COMMIT")
            self.connection.commit()
        except BaseException:
            if not self.connection.closed:
                await self.rollback()
            raise

    async def rollback(self) -> None:
        self.connection.rollback()
        if await self.is_open():
            await self.query("ROLLBACK")

    async def discard(self) -> None:
        self.connection.close()


class _Asyncpg(Database):
    async def query(self, sql: str, *values: object) -> Any:
        return await self._done(self.connection.fetch(_numbered(sql, "$"), *values))

    async def is_open(self) -> bool:
        return not self.connection.is_closed() and bool(self.connection.is_in_transaction())


class _MySql(Database):
    """PyMySQL and aiomysql."""

    is_mysql = True

    async def query(self, sql: str, *values: object) -> Any:
        sql, bound = self._bound(sql, values)
        cursor = await self._done(self.connection.cursor())
        return await self._fetch(cursor, sql.replace("?", "%s"), bound)

    async def is_open(self) -> bool:
        # The driver keeps the flags only of an answer without rows, so they miss a SELECT.
        await self.query("DO 0")
        return bool(self.connection.server_status & _MYSQL_IN_TRANSACTION)

    async def is_transactional(self) -> bool:
        return not await self._has_mysql_autocommit() or await self.is_open()

    @asynccontextmanager
    async def transaction(self) -> AsyncIterator[None]:
        # After BEGIN and a deadlock that the handler has caught, each statement would commit.
        has_autocommit = await self._has_mysql_autocommit()

        async def end(verb: str) -> None:
            await self.query(verb)
            if has_autocommit:
                await self.query("SET autocommit = 1")

        try:
            if has_autocommit:
                await self.query("SET autocommit = 0")
            yield
            await self.uninterrupted(end("COMMIT"))
        except BaseException:
            # A lost connection has rolled back, and the first error says more.
            with contextlib.suppress(Exception):
                await self.uninterrupted(end("ROLLBACK"))
            raise


class _SqlAlchemy(Database):
    """A Connection or a Session. SQLAlchemy commits only if it has seen a statement."""

    def __init__(self, runtime: Runtime, connection: Any) -> None:
        super().__init__(runtime, connection)
        self._is_session = hasattr(connection, "get_bind")
        bind = connection.get_bind() if self._is_session else connection
        self._set_dialect(bind.dialect.name)

    async def query(self, sql: str, *values: object) -> Any:
        from sqlalchemy import text

        sql, bound = self._bound(sql, values)
        named = {f"v{number}": value for number, value in enumerate(bound, 1)}
        result = await self._executed(self.connection.execute(text(_numbered(sql, ":v")), named))
        return result.all() if result.returns_rows else []

    async def is_open(self) -> bool:
        return bool(self.connection.in_transaction())

    async def has_work(self) -> bool:
        # A session joins the transaction of the connection that it is bound to.
        return await self.is_open() or bool(getattr(self._bind(), "in_transaction", bool)())

    async def is_transactional(self) -> bool:
        """With the isolation level AUTOCOMMIT, SQLAlchemy's transactions do nothing."""
        if self.is_sqlite:
            return await (await self._sqlite_driver()).is_transactional()
        if self.is_mysql:
            return not await self._has_mysql_autocommit()
        return not (await self._sync_connection()).connection.dbapi_connection.autocommit

    @asynccontextmanager
    async def transaction(self) -> AsyncIterator[None]:
        async with self._entered(self.connection.begin()):
            driver = await self._sqlite_driver() if self.is_sqlite else None
            relies_on_listener = driver is not None and await driver.autocommit()
            try:
                yield
            except Exception as error:
                # A session returns its connection to the engine's pool with the rollback.
                if _is_read_only(error) and hasattr(self._bind(), "pool"):
                    with contextlib.suppress(Exception):
                        await self.discard()
                raise
        if driver and relies_on_listener and await _is_left_open(driver):
            raise TransactionError(_STILL_OPEN.format(_CANNOT_COMMIT.format("SQLAlchemy")))

    async def _commit(self, block: contextlib.AsyncExitStack) -> None:
        # In another task, a listener would get another session from an `async_scoped_session`.
        # If the commit is cancelled, SQLAlchemy itself drops the connection.
        await (block.aclose() if self._is_session else super()._commit(block))

    async def discard(self) -> None:
        if not self._is_session or await self.is_open():
            await self._done((await self._connection()).invalidate())

    def _bind(self) -> Any:
        """The engine or the connection of a session."""
        return self.connection.get_bind() if self._is_session else None

    async def _connection(self) -> Any:
        if self._is_session:
            return await self._done(self.connection.connection())
        return self.connection

    async def _sync_connection(self) -> Any:
        connection = await self._connection()
        return getattr(connection, "sync_connection", connection)

    async def _sqlite_driver(self) -> _Sqlite:
        """Raises TransactionError if it has a transaction that SQLAlchemy cannot end."""
        connection = await self._sync_connection()
        # Listeners of the program may send BEGIN before the first statement, and COMMIT.
        await self.query("SELECT 1")
        driver = _Sqlite(self.runtime, connection.connection.driver_connection)
        if await driver.is_open() and await driver.autocommit() and not connection.dispatch.commit:
            raise TransactionError(_CANNOT_COMMIT.format("SQLAlchemy"))
        return driver

    async def rollback(self) -> None:
        await self._done(self.connection.rollback())


class _Django(Database):
    def __init__(self, runtime: Runtime, connection: Any) -> None:
        from django.db import connections

        # `django.db.connection` stands for another connection in each thread.
        super().__init__(runtime, connections[connection.alias])
        self._set_dialect(connection.vendor)
        if self.is_sqlite and connection.settings_dict["OPTIONS"].get("autocommit") is True:
            raise TransactionError(_CANNOT_COMMIT.format("Django"))

    async def query(self, sql: str, *values: object) -> Any:
        sql, bound = self._bound(sql, values)
        return await self._fetch(self.connection.cursor(), sql.replace("?", "%s"), bound)

    async def is_open(self) -> bool:
        return self.connection.in_atomic_block or not self.connection.get_autocommit()

    @property
    def is_in_test_case(self) -> bool:
        return any(getattr(it, "_from_testcase", False) for it in self.connection.atomic_blocks)

    async def has_work(self) -> bool:
        # As for a durable `atomic`, the transaction around a TestCase does not count.
        blocks = self.connection.atomic_blocks
        is_test = blocks and getattr(blocks[-1], "_from_testcase", False)
        return not is_test and await self.is_open()

    @asynccontextmanager
    async def transaction(self) -> AsyncIterator[None]:
        from django.db.transaction import atomic

        try:
            with atomic(self.connection.alias):
                yield
        except Exception:
            # Django replaces a broken connection only between web requests.
            if not self.connection.in_atomic_block:
                self.connection.close_if_unusable_or_obsolete()
            raise

    async def rollback(self) -> None:
        self.connection.rollback()


# The first attribute that a connection has decides.
_DRIVERS: dict[str, type[Database]] = {
    "exec_driver_sql": _SqlAlchemy,
    "get_bind": _SqlAlchemy,
    "in_atomic_block": _Django,
    "is_in_transaction": _Asyncpg,
    "total_changes": _Sqlite,
    "get_dsn_parameters": _Psycopg2,
    "add_notice_handler": _Psycopg,
    "server_status": _MySql,
}
# How to take a connection from a pool, and how to return it if not by closing it.
_POOLS = {"getconn": "putconn", "acquire": "release", "connect": None, "__call__": None}


def database_of(runtime: Runtime, connection: Any) -> Database:
    """For a connection, not for a pool."""
    if database := _recognise(runtime, connection):
        return database
    _pool_method(connection)
    raise _NoConnection(
        "a pool or an engine has no open transaction: give the connection that does your own work"
    )


@asynccontextmanager
async def connected(runtime: Runtime, source: Any) -> AsyncIterator[Database]:
    """For a connection, a pool, an engine, or a function that connects."""
    if database := _recognise(runtime, source):
        yield database
        return
    take = _pool_method(source)
    connection = await awaited(runtime, getattr(source, take)())
    is_stale = False

    async def give_back() -> None:
        # The transaction has ended, and a failure here must not hide how.
        if database and is_stale:
            with contextlib.suppress(Exception):
                await database.discard()
        with contextlib.suppress(Exception):
            give = _POOLS[take]
            await awaited(
                runtime, getattr(source, give)(connection) if give else connection.close()
            )

    try:
        database = database_of(runtime, connection)
        yield database
    except Exception as error:
        # After a failover, only a new connection reaches the new primary.
        is_stale = _is_read_only(error)
        raise
    finally:
        await (database.uninterrupted(give_back()) if database else give_back())


async def awaited(runtime: Runtime, result: Any) -> Any:
    if not inspect.isawaitable(result):
        return result
    if runtime.is_blocking:
        if isinstance(result, Coroutine):
            # That of aiomysql may wrap a future, which cannot be closed.
            with contextlib.suppress(AttributeError):
                result.close()
        raise TypeError(_IS_ASYNC)
    return await result


def first_value(row: Any) -> Any:
    return next(iter(row.values())) if isinstance(row, Mapping) else row[0]


def mysql_code(error: BaseException) -> object:
    # SQLAlchemy has the driver's error in `orig`, and Django copies its arguments.
    return next(iter(getattr(getattr(error, "orig", error), "args", ())), None)


class _NoConnection(TransactionError, TypeError):
    """Programs catch a pool as either of these."""


def _recognise(runtime: Runtime, connection: Any) -> Database | None:
    if isinstance(connection, DatabaseAdapter):
        return _Adapted(runtime, connection)
    if hasattr(connection, "dbapi_connection"):
        raise TypeError(
            "SQLAlchemy may not commit a raw connection: give its Connection or Session"
        )
    if hasattr(connection, "session_factory"):
        connection = connection()
    driver = next((it for name, it in _DRIVERS.items() if hasattr(connection, name)), None)
    return driver(runtime, connection) if driver else None


def _await_in_greenlet(result: Any) -> Any:
    """A blocking call can use aiosqlite only inside SQLAlchemy's `run_sync`."""
    if concurrency := sys.modules.get("sqlalchemy.util.concurrency"):
        with contextlib.suppress(sys.modules["sqlalchemy.exc"].MissingGreenlet):
            return concurrency.await_only(result)
    result.close()
    raise TypeError(_IS_ASYNC)


async def _is_left_open(driver: _Sqlite) -> bool:
    try:
        return await driver.is_open()
    except Exception:
        # A session has returned the connection, and its pool has closed it.
        return False


def _is_read_only(error: Exception) -> bool:
    # SQLAlchemy has the driver's error in `orig`. psycopg2 calls the code `pgcode`.
    of_driver = getattr(error, "orig", error)
    states = (getattr(of_driver, name, None) for name in ("sqlstate", "pgcode"))
    return _READ_ONLY in states or mysql_code(error) in _MYSQL_READ_ONLY


def _pool_method(source: object) -> str:
    for name in _POOLS:
        if hasattr(source, name) and not hasattr(source, "cursor"):
            return name
    raise TypeError(
        f"a {type(source).__name__} cannot be used: give a connection of sqlite3, aiosqlite,"
        " psycopg, psycopg2, asyncpg, PyMySQL, aiomysql, SQLAlchemy or Django, or write a"
        " DatabaseAdapter"
    )


def _is_sqlite(dialect: str) -> bool:
    if dialect not in ("sqlite", "postgresql"):
        raise ConfigError(
            f"the inbox and the outbox need PostgreSQL or SQLite here, not {dialect}. For MySQL,"
            " give a connection of PyMySQL, aiomysql, SQLAlchemy or Django"
        )
    return dialect == "sqlite"


def _numbered(sql: str, prefix: str) -> str:
    numbers = itertools.count(1)
    return re.sub(r"\?", lambda _: f"{prefix}{next(numbers)}", sql)
