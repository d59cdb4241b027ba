"""Every driver of the manual in each of its transaction modes.

A second connection counts what is committed. Each call has exactly one effect, or is refused before
anything is written.
"""

import asyncio
import contextlib
import inspect
import itertools
import os
import sqlite3
import subprocess
import types
from datetime import timedelta
from functools import partial

import aiosqlite
import anyio
import asyncpg
import peewee
import psycopg
import psycopg2
import pytest
import storybus
from adapter import Peewee
from opentelemetry.instrumentation.dbapi import instrument_connection
from sqlalchemy import NullPool, create_engine, event, orm
from sqlalchemy.ext.asyncio import AsyncSession, async_scoped_session, create_async_engine
from storybus_client import (
    AsyncInbox,
    AsyncStoryOutbox,
    DatabaseAdapter,
    Inbox,
    Message,
    StoryOutbox,
    TransactionError,
    enqueue,
    enqueue_async,
)
from support import SYSTEM, story

BOTH = ("handle", "own")
SQLITE_MODES = {
    "default": {},
    "IMMEDIATE": {"isolation_level": "IMMEDIATE"},
    "no isolation": {"isolation_level": None},
    "autocommit=True": {"autocommit": True},
    "autocommit=False": {"autocommit": False},
}


async def done(result):
    return await result if inspect.isawaitable(result) else result


@contextlib.asynccontextmanager
async def implicit(db):
    try:
        yield
    except Exception:
        await done(db.rollback())
        raise
    await done(db.commit())


@contextlib.asynccontextmanager
async def by_statements(db):
    await done(db.execute("BEGIN"))
    try:
        yield
    except Exception:
        await done(db.execute("ROLLBACK"))
        raise
    await done(db.execute("COMMIT"))


def native(db):
    return db.transaction()


def atomic(db):
    from django.db import transaction

    return transaction.atomic(db.alias)


def with_psycopg2(address, autocommit):
    db = psycopg2.connect(address)
    db.autocommit = autocommit
    return db


def with_sqlalchemy(address, driver, kind, listeners=(), **options):
    url = f"sqlite+{driver}:///{address}"
    if "://" in address:
        url = address.replace("postgres", f"postgresql+{driver}", 1)
    create = create_async_engine if "Async" in kind else create_engine
    engine = create(url, poolclass=NullPool, **options)
    for verb in listeners:
        target = getattr(engine, "sync_engine", engine)
        event.listen(target, verb, lambda it, verb=verb: it.exec_driver_sql(verb))
    if "Connection" in kind:
        return engine.connect()
    return AsyncSession(engine) if "Async" in kind else orm.Session(engine)


def with_django(address, **more):
    from django.conf import settings
    from django.db import ConnectionHandler, connections

    if not settings.configured:
        settings.configure()
    database = {"ENGINE": "django.db.backends.sqlite3", "NAME": address}
    if "://" in address:
        given = psycopg.conninfo.conninfo_to_dict(address)
        database = {name.removeprefix("db").upper(): value for name, value in given.items()}
        database["ENGINE"] = "django.db.backends.postgresql"
    connections["modes"] = ConnectionHandler({"default": {}, "modes": database | more})["modes"]
    return connections["modes"]


def with_peewee(address):
    return Peewee(peewee.PostgresqlDatabase(address.replace("postgres", "postgresql", 1)))


def row(name, connect, transaction, refused=()):
    """`transaction` is the program's own. `refused` has "handle", "own", or both."""
    return pytest.param(name, connect, transaction, refused, id=name)


def sqlite_rows():
    for mode, options in SQLITE_MODES.items():
        is_manual = mode in ("no isolation", "autocommit=True")
        transaction = by_statements if is_manual else implicit
        yield row(f"sqlite3, {mode}", partial(sqlite3.connect, **options), transaction)
        yield row(f"async aiosqlite, {mode}", partial(aiosqlite.connect, **options), transaction)
        for kind in ("Connection", "Session", "AsyncConnection", "AsyncSession"):
            driver = "aiosqlite" if "Async" in kind else "pysqlite"
            connect = partial(with_sqlalchemy, driver=driver, kind=kind, connect_args=options)
            name = f"{kind} on {driver}, {mode}"
            yield row(name, connect, implicit, BOTH if is_manual else ())
            if is_manual:
                begins = partial(connect, listeners=["begin"])
                ends = partial(connect, listeners=["begin", "commit", "rollback"])
                refused = BOTH if mode == "autocommit=True" else ()
                yield row(f"{name}, a listener begins", begins, implicit, refused)
                yield row(f"{name}, listeners begin and end", ends, implicit)
    # With autocommit=False, Django itself cannot begin a transaction.
    for mode, options, refused in [
        ("default", {}, ()),
        ("IMMEDIATE", {"transaction_mode": "IMMEDIATE"}, ()),
        ("autocommit=True", {"autocommit": True}, BOTH),
    ]:
        connect = partial(with_django, OPTIONS=options)
        yield row(f"Django on sqlite, {mode}", connect, atomic, refused)


def postgres_rows():
    for name, connect, block in [
        ("psycopg", psycopg.connect, native),
        ("async psycopg", psycopg.AsyncConnection.connect, native),
        ("psycopg2", with_psycopg2, lambda db: db),
    ]:
        yield row(name, partial(connect, autocommit=False), implicit)
        yield row(f"{name}, autocommit", partial(connect, autocommit=True), block)
    yield row("asyncpg", asyncpg.connect, native)
    for driver, kind in [
        ("psycopg", "Connection"),
        ("psycopg2", "Session"),
        ("psycopg", "AsyncSession"),
        ("asyncpg", "AsyncConnection"),
    ]:
        for level in ("READ COMMITTED", "SERIALIZABLE", "AUTOCOMMIT"):
            connect = partial(with_sqlalchemy, driver=driver, kind=kind, isolation_level=level)
            refused = BOTH if level == "AUTOCOMMIT" else ()
            yield row(f"{kind} on {driver}, {level}", connect, implicit, refused)
    yield row("Django", with_django, atomic)
    yield row("Django, no AUTOCOMMIT", partial(with_django, AUTOCOMMIT=False), implicit, ["handle"])
    yield row("Peewee", with_peewee, native)


def second_connection(address):
    return contextlib.closing((psycopg if "://" in address else sqlite3).connect(address))


def prepare(address="desk.db"):
    subprocess.run([storybus.binary(), "outbox", "migrate", "--outbox", address], check=True)
    with second_connection(address) as db:
        Inbox("desk").create_table(db)
        StoryOutbox(SYSTEM).create_table(db)
    return address


def committed(address):
    """The number of ids in the inbox, of messages in the outbox, and of saves."""
    tables = ["storybus_inbox", "sender_log", "storybus_stories WHERE sequence_number > 0"]
    with second_connection(address) as db:
        return [db.execute(f"SELECT count(*) FROM {it}").fetchone()[0] for it in tables]


class Program:
    """Each of its writes is a new one, so that a repetition shows."""

    def __init__(self, db, is_async):
        self.db = db
        self.is_async = is_async
        self.inbox = AsyncInbox("desk") if is_async else Inbox("desk")
        self.stories = (AsyncStoryOutbox if is_async else StoryOutbox)(SYSTEM)
        self.handler_calls = 0

    def record(self, tx):
        return self.inbox.record(tx, story())

    def enqueue(self, tx):
        return (enqueue_async if self.is_async else enqueue)(tx, story())

    def save(self, tx):
        return self.stories.save(tx, story(story().message_id).story)

    async def handle(self, message, fails=False):
        def blocking(tx, _):
            self.handler_calls += 1
            assert self.enqueue(tx) and self.save(tx)
            if fails:
                raise ZeroDivisionError

        async def not_blocking(tx, _):
            self.handler_calls += 1
            assert await self.enqueue(tx) and await self.save(tx)
            if fails:
                raise ZeroDivisionError

        handler = not_blocking if self.is_async else blocking
        return await done(self.inbox.handle(self.db, message, handler))

    async def write(self, transaction, call, fails=False):
        async with contextlib.AsyncExitStack() as stack:
            block = transaction(self.db)
            is_async = hasattr(block, "__aenter__")
            await done(stack.enter_async_context(block) if is_async else stack.enter_context(block))
            assert await done(call(self.db))
            if fails:
                raise ZeroDivisionError


async def check_handle(program, address, is_refused=False):
    message = story()
    with pytest.raises(TransactionError if is_refused else ZeroDivisionError):
        await program.handle(message, fails=True)
    assert committed(address) == [0, 0, 0]
    if not is_refused:
        for is_new in (True, False):
            assert await program.handle(message) == is_new
            assert committed(address) == [1, 2, 1]
    assert program.handler_calls == (0 if is_refused else 2)


async def check_own_transaction(program, address, transaction, call, effect, is_refused):
    before = committed(address)
    with pytest.raises(TransactionError if is_refused else ZeroDivisionError):
        await program.write(transaction, call, fails=True)
    if transaction is not implicit:
        with pytest.raises(TransactionError):
            await done(call(program.db))
    assert committed(address) == before
    if not is_refused:
        await program.write(transaction, call)
        assert [a - b for a, b in zip(committed(address), before, strict=True)] == effect


@pytest.mark.parametrize("name, connect, transaction, refused", [*sqlite_rows(), *postgres_rows()])
def test_one_effect_or_a_refusal(name, connect, transaction, refused, request, monkeypatch):
    monkeypatch.setenv("DJANGO_ALLOW_ASYNC_UNSAFE", "1")
    address = prepare("desk.db" if "sqlite" in name else request.getfixturevalue("postgres"))

    @contextlib.asynccontextmanager
    async def connected():
        db = await done(connect(address))
        try:
            yield Program(db, is_async=name.lower().startswith("async"))
        finally:
            await done(getattr(db, "db", db).close())

    async def work():
        async with connected() as program:
            await check_handle(program, address, "handle" in refused)
        for verb, effect in {"record": [1, 0, 0], "enqueue": [0, 1, 0], "save": [0, 1, 1]}.items():
            async with connected() as it:
                call = getattr(it, verb)
                await check_own_transaction(
                    it, address, transaction, call, effect, "own" in refused
                )

    asyncio.run(work())


@types.coroutine
def counting_waits(work, on_wait):
    """Runs a coroutine, and calls `on_wait(number)` whenever it is about to wait."""
    error = None
    for number in itertools.count():
        try:
            awaited = work.throw(error) if error else work.send(None)
        except StopIteration as end:
            return end.value
        on_wait(number)
        try:
            error = yield awaited
        except BaseException as thrown:
            error = thrown


async def is_cancelled(work, at, how):
    """Cancels the work at this wait. False if it has ended earlier."""
    waits = []

    def cancel(number):
        waits.append(number)
        if how == "anyio" and number == at:
            scope.cancel()
        elif (how == "once" and number == at) or (how == "repeatedly" and number >= at):
            asyncio.get_running_loop().call_soon(task.cancel)

    async def run():
        with scope:
            await counting_waits(work, cancel)

    scope = anyio.CancelScope()
    task = asyncio.create_task(run())
    await asyncio.wait([task])
    # A program's listener that fails in the rollback can replace the cancellation.
    assert task.cancelled() or task.exception() is None or at in waits
    return at in waits


def cancelled_rows():
    """SQLAlchemy waits very often, so only the long form has it in every mode."""
    is_long = "TEST_SCALE" in os.environ
    for it in [*sqlite_rows(), *postgres_rows()]:
        is_short = it.id.startswith("async") or "READ COMMITTED" in it.id
        if it.id.lower().startswith("async") and not it.values[3] and (is_short or is_long):
            yield it


@pytest.mark.parametrize("name, connect, transaction, refused", list(cancelled_rows()))
def test_a_cancelled_handle_keeps_all_or_nothing(name, connect, transaction, refused, request):
    address = prepare("desk.db" if "sqlite" in name else request.getfixturevalue("postgres"))
    rows = "SELECT (SELECT count(*) FROM storybus_inbox), (SELECT count(*) FROM sender_log)"

    async def store(tx, message):
        await asyncio.sleep(0)
        await enqueue_async(tx, message)

    async def cancel_at_each_wait(observer, how):
        db = await done(connect(address))
        try:
            for at in itertools.count():
                message = Message.create("a.b", {"story_id": "s"}, system=SYSTEM)
                handle = AsyncInbox("desk").handle(db, message, store)
                was_cancelled = await is_cancelled(handle, at, how)
                # psycopg closes its connection if a query is cancelled twice.
                if "async psycopg" in name and db.closed:
                    db = await connect(address)
                # The program goes on with its connection, and commits something else.
                await (db.execute("COMMIT") if name == "asyncpg" else db.commit())
                [(recorded, effects)] = observer.execute(rows).fetchall()
                assert recorded == effects, (how, at)
                if not was_cancelled:
                    ids = observer.execute("SELECT message_id FROM storybus_inbox").fetchall()
                    assert at > 3 and (message.message_id,) in ids
                    return
        finally:
            await db.close()

    with second_connection(address) as observer:
        for how in ("once", "repeatedly", "anyio"):
            asyncio.run(cancel_at_each_wait(observer, how))


def blocking_rows():
    def traced(address):
        return instrument_connection(__name__, sqlite3.connect(address), "database")

    for it in [*sqlite_rows(), *postgres_rows(), row("sqlite3, traced", traced, implicit)]:
        if not it.id.lower().startswith("async") and "handle" not in it.values[3]:
            yield it


@pytest.mark.parametrize("name, connect, transaction, refused", list(blocking_rows()))
def test_no_task_runs_while_a_blocking_connection_is_in_use(
    name, connect, transaction, refused, request, monkeypatch
):
    """That task could commit half of the work, or block the event loop on a lock or a pool."""
    monkeypatch.setenv("DJANGO_ALLOW_ASYNC_UNSAFE", "1")
    address = prepare("desk.db" if "sqlite" in name else request.getfixturevalue("postgres"))

    async def work():
        db, events = connect(address), []

        async def second_task():
            events.append("second task")

        beside = asyncio.create_task(second_task())
        await check_handle(Program(db, is_async=True), address)
        pool = types.SimpleNamespace(
            getconn=lambda: db, putconn=lambda _: events.append("returned")
        )
        assert await AsyncInbox("desk").handle(pool, story("another"), enqueue_async)
        await beside
        getattr(db, "db", db).close()
        assert events == ["returned", "second task"]

    asyncio.run(work())


@pytest.mark.parametrize("driver", [sqlite3, aiosqlite])
@pytest.mark.parametrize("mode", SQLITE_MODES)
def test_a_call_commits_on_a_connection_that_it_has_opened(driver, mode):
    address = prepare()
    connect = partial(driver.connect, address, **SQLITE_MODES[mode])
    program = Program(connect, is_async=driver is aiosqlite)
    asyncio.run(check_handle(program, address))
    assert asyncio.run(done(program.inbox.purge(connect, timedelta(days=-1)))) == 1
    assert committed(address)[0] == 0


@pytest.mark.parametrize("mode", SQLITE_MODES)
def test_handle_is_safe_without_the_private_names_of_aiosqlite(mode):
    class OnlyPublic:
        def __init__(self, db):
            self.db = db

        def __getattr__(self, name):
            if name.startswith("_"):
                raise AttributeError(name)
            return getattr(self.db, name)

    async def work(address):
        async with aiosqlite.connect(address, **SQLITE_MODES[mode]) as db:
            program = Program(OnlyPublic(db), is_async=True)
            await check_handle(program, address, is_refused=mode == "autocommit=False")

    asyncio.run(work(prepare()))


@pytest.mark.parametrize("given", ["the registry", "its session", "a function"])
def test_a_listener_writes_through_the_session_of_its_task(given):
    async def work(address):
        connect = partial(with_sqlalchemy, address, "aiosqlite", "AsyncSession")
        sessions = async_scoped_session(connect, asyncio.current_task)
        own = sessions()

        @event.listens_for(own.sync_session, "before_commit")
        def write_history(_):
            enqueue(sessions().sync_session, story())

        source = {"the registry": sessions, "its session": own, "a function": lambda: own}[given]
        assert await AsyncInbox("desk").handle(source, story(), enqueue_async)
        assert committed(address) == [1, 2, 0]

    asyncio.run(work(prepare()))


def test_blocking_calls_work_inside_run_sync():
    async def work(address):
        async with with_sqlalchemy(address, "aiosqlite", "AsyncSession") as session:
            assert await session.run_sync(Inbox("desk").handle, story(), enqueue)
        assert committed(address) == [1, 1, 0]

    asyncio.run(work(prepare()))


def test_nothing_commits_by_itself_after_sqlite_has_rolled_back():
    with contextlib.closing(sqlite3.connect(prepare(), autocommit=False)) as db:
        conflict = "INSERT OR ROLLBACK INTO storybus_inbox SELECT * FROM storybus_inbox"
        with pytest.raises(sqlite3.IntegrityError):
            Inbox("desk").handle(db, story(), lambda tx, _: tx.execute(conflict))
        enqueue(db, story())
        db.rollback()
        db.execute("ROLLBACK")
        with pytest.raises(TransactionError):
            enqueue(db, story())
        asyncio.run(check_handle(Program(db, is_async=False), "desk.db"))


def test_a_listener_that_does_not_commit_is_no_success():
    options = {"listeners": ["begin"], "connect_args": {"autocommit": True}}
    with with_sqlalchemy(prepare(), "pysqlite", "Connection", **options) as db:
        event.listen(db, "commit", lambda _: None)
        with pytest.raises(TransactionError, match="still open"):
            Inbox("desk").handle(db, story(), enqueue)


def test_an_adapter_that_does_not_commit_is_no_success():
    class Forgetful(DatabaseAdapter):
        dialect = "sqlite"

        def query(self, sql, values):
            return db.execute(sql, values).fetchall()

        def in_transaction(self):
            return db.in_transaction

        def transaction(self):
            return contextlib.nullcontext(db.execute("BEGIN"))

    with second_connection(prepare()) as db, pytest.raises(TransactionError, match="still open"):
        Inbox("desk").handle(Forgetful(), story(), enqueue)
