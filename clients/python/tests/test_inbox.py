"""`Inbox.handle` with each driver and framework, and the safety of `record`."""

import asyncio
import contextlib
import hashlib
import inspect
import sqlite3
import subprocess
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime, timedelta
from pathlib import Path
from types import SimpleNamespace

import aiomysql
import aiosqlite
import anyio
import asyncpg
import psycopg
import psycopg2.extras
import psycopg2.pool
import pymysql
import pytest
import storybus
from opentelemetry.instrumentation.dbapi import instrument_connection
from sqlalchemy import create_engine, orm
from sqlalchemy.ext.asyncio import AsyncSession, async_sessionmaker, create_async_engine
from standardwebhooks import Webhook
from storybus_client import (
    AsyncInbox,
    AsyncStoryOutbox,
    ConfigError,
    Consumer,
    DatabaseAdapter,
    Inbox,
    Received,
    Reject,
    StoryOutbox,
    TransactionError,
    enqueue,
    enqueue_async,
    verify_webhook,
)
from storybus_client.aws import sqs_handler
from support import (
    SYSTEM,
    around_resets,
    connect_mysql,
    flask_site,
    mysql_login,
    now,
    simulate,
    snapshots,
    story,
)

FIRST, SECOND, THIRD = snapshots(3, "it's 100% :a ? \0" + "é" * 5000)
inbox = Inbox("desk")
until_the_test_ends = contextlib.ExitStack()


@pytest.fixture(autouse=True)
def contexts():
    with until_the_test_ends:
        yield


class Adapter(DatabaseAdapter):
    def __init__(self, address):
        self.db = psycopg.connect(address)

    def query(self, sql, values):
        cursor = self.db.execute(sql.replace("?", "%s"), values)
        return cursor.description and cursor.fetchall()

    def in_transaction(self):
        return self.db.info.transaction_status != 0

    def transaction(self):
        return self.db.transaction()


def url(address, driver="psycopg"):
    return address.replace("postgres", f"postgresql+{driver}", 1)


def django(address):
    from django.conf import settings
    from django.db import connection

    given = psycopg.conninfo.conninfo_to_dict(address)
    database = {name.removeprefix("db").upper(): value for name, value in given.items()}
    settings.configure(
        DATABASES={"default": {"ENGINE": "django.db.backends.postgresql", **database}}
    )
    return connection


def django_on_mysql(address):
    from django.conf import settings
    from django.db import connections

    pymysql.install_as_MySQLdb()
    if not settings.configured:
        settings.configure()
    login, name = mysql_login(address)
    database = {key.upper(): value for key, value in login.items()}
    database |= {"ENGINE": "django.db.backends.mysql", "NAME": name}
    connections.settings[name] = connections.configure_settings({"default": database})["default"]
    return connections[name]


def mysql_url(address, driver="pymysql"):
    return address.replace("mysql", f"mysql+{driver}", 1)


def with_aiomysql(connect):
    return lambda it: connect(**mysql_login(it)[0], db=mysql_login(it)[1])


@contextlib.contextmanager
def flask_session(address):
    app, db = flask_site(url(address))
    with app.app_context():
        yield db.session


def traced(connection):
    return instrument_connection(__name__, connection, "database")


def pipeline(address):
    db = psycopg.connect(address, autocommit=True)
    db.block = db.pipeline()
    db.block.__enter__()
    return db


def psycopg2_autocommit(address):
    db = psycopg2.connect(address, cursor_factory=psycopg2.extras.RealDictCursor)
    db.autocommit = True
    return db


SOURCES = {
    "sqlite3": sqlite3.connect,
    "sqlite3 traced": lambda it: traced(sqlite3.connect(it)),
    "sqlite3 SQLAlchemy": lambda it: create_engine(f"sqlite:///{it}"),
    "psycopg": psycopg.connect,
    "psycopg traced": lambda it: traced(psycopg.connect(it)),
    "psycopg pipeline": pipeline,
    "psycopg function": lambda it: lambda: psycopg.connect(it, row_factory=psycopg.rows.scalar_row),
    "psycopg2 traced": lambda it: traced(psycopg2.connect(it)),
    "psycopg2 autocommit": psycopg2_autocommit,
    "psycopg2 pool": lambda it: psycopg2.pool.SimpleConnectionPool(1, 1, it),
    "Connection": lambda it: create_engine(url(it, "psycopg2")).connect(),
    "sessionmaker": lambda it: orm.sessionmaker(create_engine(url(it))),
    "scoped_session": lambda it: orm.scoped_session(orm.sessionmaker(create_engine(url(it)))),
    "Django": django,
    "Flask-SQLAlchemy": lambda it: until_the_test_ends.enter_context(flask_session(it)),
    "adapter": Adapter,
    "PyMySQL": connect_mysql,
    "PyMySQL traced": lambda it: traced(connect_mysql(it)),
    "PyMySQL autocommit": lambda it: connect_mysql(
        it, autocommit=True, charset="latin1", cursorclass=pymysql.cursors.DictCursor
    ),
    "MySQL Engine": lambda it: create_engine(mysql_url(it)),
    "MySQL Session": lambda it: orm.Session(create_engine(mysql_url(it))),
    "MySQL Django": django_on_mysql,
}
ASYNC_SOURCES = {
    "aiosqlite": lambda it: lambda: aiosqlite.connect(it),
    "psycopg": psycopg.AsyncConnection.connect,
    "asyncpg pool": lambda it: asyncpg.create_pool(it, min_size=1),
    "AsyncEngine": lambda it: create_async_engine(url(it)),
    "AsyncSession": lambda it: AsyncSession(create_async_engine(url(it, "asyncpg"))),
    "async_sessionmaker": lambda it: async_sessionmaker(create_async_engine(url(it, "asyncpg"))),
    "MySQL aiomysql": with_aiomysql(aiomysql.connect),
    "MySQL aiomysql pool": with_aiomysql(aiomysql.create_pool),
    "MySQL AsyncEngine": lambda it: create_async_engine(mysql_url(it, "aiomysql")),
}


@pytest.fixture
def address(name, request):
    if "MySQL" in name:
        return request.getfixturevalue("mysql")
    address = "desk.db" if "sqlite" in name else request.getfixturevalue("postgres")
    subprocess.run([storybus.binary(), "outbox", "migrate", "--outbox", address], check=True)
    return address


def webhook(message, headers=()):
    secret, now = "whsec_" + "a" * 32, datetime.now(UTC)
    signed = {"webhook-id": "id", "webhook-timestamp": str(int(now.timestamp())), **dict(headers)}
    signed["webhook-signature"] = Webhook(secret).sign("id", now, message.body.decode())
    return verify_webhook(message.body, signed, secret)


def committed(address):
    """The ids in the outbox, as another connection sees them."""
    if address.startswith("mysql"):
        with connect_mysql(address) as db, db.cursor() as cursor:
            cursor.execute("SELECT message_key FROM storybus_outgoing ORDER BY 1")
            return [key.decode() for [key] in cursor]
    with contextlib.closing((psycopg if "://" in address else sqlite3).connect(address)) as db:
        return [key for [key] in db.execute("SELECT key FROM sender_log ORDER BY key")]


@pytest.mark.parametrize("name", SOURCES)
def test_each_message_has_one_committed_effect(name, address, caplog):
    db = SOURCES[name](address)
    inbox.create_table(db)
    with pytest.raises(ZeroDivisionError):
        inbox.handle(db, THIRD, lambda tx, it: enqueue(tx, it) / 0)
    assert [inbox.handle(db, it, enqueue) for it in (SECOND, SECOND, FIRST)] == [True, False, False]
    assert committed(address) == [SECOND.message_id] and "reset_story" in caplog.text
    assert inbox.reset_story(db, FIRST.story["story_id"])
    assert inbox.handle(db, FIRST, enqueue) and inbox.handle(db, THIRD, enqueue)
    assert inbox.handle(db, story(sequence_number=10**30), enqueue)
    assert len(committed(address)) == 4
    for number, epoch, is_taken in around_resets():
        headers = {"Storybus-Story-Epoch": epoch} if epoch else {}
        message = webhook(story("b", sequence_number=number), headers)
        assert inbox.handle(db, message, enqueue) == is_taken, number
    assert inbox.reset_story(db, "b") and inbox.handle(db, story("b", sequence_number=2), enqueue)
    assert all(inbox.handle(db, story(it), enqueue) for it in ("B", "b ", "ḃ", "📰", "🗞"))
    assert inbox.purge(db, timedelta(days=1)) == 0 and inbox.purge(db, timedelta(days=-1)) == 14

    stories = StoryOutbox(SYSTEM)
    if "MySQL" in name:
        with pytest.raises(ConfigError, match="On MySQL, lock the story"):
            inbox.handle(db, story("c"), lambda tx, it: stories.save(tx, it.story))
        return
    stories.create_table(db)
    for it in snapshots(2, "c"):
        inbox.handle(db, it, lambda tx, it: stories.save(tx, FIRST.story | {"slug": it.message_id}))
    status = stories.status(db, FIRST.story["story_id"])
    assert status.snapshot.story["sequence_number"] == 2 and status.state == "pending"
    assert status.snapshot.message_id in committed(address) and stories.problems(db) == []


@pytest.mark.parametrize("name", ASYNC_SOURCES)
def test_the_same_with_tasks_that_share_the_database(name, address):
    async def cancelled(tx, message):
        await enqueue_async(tx, message)
        raise asyncio.CancelledError

    async def work():
        db, inbox = ASYNC_SOURCES[name](address), AsyncInbox("desk")
        db = await db if inspect.isawaitable(db) else db
        await asyncio.gather(*(inbox.create_table(db) for _ in range(3)))
        with pytest.raises(asyncio.CancelledError):
            await inbox.handle(db, THIRD, cancelled)
        results = await asyncio.gather(*(inbox.handle(db, SECOND, enqueue_async) for _ in range(3)))
        assert sum(results) == 1 and not await inbox.handle(db, FIRST, enqueue_async)
        with pytest.raises(TypeError, match="async"):
            Inbox("desk").handle(db, THIRD, enqueue)
        assert committed(address) == [SECOND.message_id]

        stories = AsyncStoryOutbox(SYSTEM)
        if "MySQL" in name:
            with pytest.raises(ConfigError, match="On MySQL, lock the story"):
                await stories.create_table(db)
            return
        await stories.create_table(db)
        for it in snapshots(2, "c"):
            await inbox.handle(
                db, it, lambda tx, it: stories.save(tx, it.story | {"slug": it.message_id})
            )
        status = await stories.status(db, "c")
        assert status.snapshot.story["sequence_number"] == 2
        assert status.snapshot.message_id in committed(address) and await stories.problems(db) == []

    asyncio.run(work())


def set_read_only(address, value):
    """Sessions that begin while this is on stand for connections to a former primary."""
    with psycopg.connect(address, autocommit=True) as db:
        db.execute("SET default_transaction_read_only = off")
        db.execute(f"ALTER DATABASE {db.info.dbname} SET default_transaction_read_only = {value}")


POOLS = {
    "Engine": lambda it: create_engine(url(it)),
    "Engine on psycopg2": lambda it: create_engine(url(it, "psycopg2")),
    **{name: SOURCES[name] for name in ("psycopg2 pool", "sessionmaker", "scoped_session")},
    "asyncpg pool": lambda it: asyncpg.create_pool(it, min_size=1, max_size=1),
    "async Engine": ASYNC_SOURCES["AsyncEngine"],
    "async Session": ASYNC_SOURCES["AsyncSession"],
    "async sessionmaker": ASYNC_SOURCES["async_sessionmaker"],
}


@pytest.mark.parametrize("name", POOLS)
def test_a_pool_loses_a_read_only_connection_and_keeps_a_healthy_one(name, postgres):
    async def done(result):
        return await result if inspect.isawaitable(result) else result

    def sessions():
        # The view also lists the server's own workers, such as autovacuum's.
        query = (
            "SELECT max(backend_start) FROM pg_stat_activity WHERE datname = current_database()"
            " AND backend_type = 'client backend' AND pid <> pg_backend_pid()"
        )
        return observer.execute(query).fetchone()

    async def work():
        db = await done(POOLS[name](postgres))
        own = AsyncInbox("desk") if name.startswith("async") else inbox
        with pytest.raises(Exception, match="read-only"):
            await done(own.handle(db, FIRST, print))
        set_read_only(postgres, "off")
        assert await done(own.handle(db, FIRST, print))
        before = sessions()
        with pytest.raises(ZeroDivisionError):
            await done(own.handle(db, SECOND, lambda *_: 1 / 0))
        assert await done(own.handle(db, SECOND, print)) and sessions() == before

    with psycopg.connect(postgres, autocommit=True) as observer:
        inbox.create_table(observer)
        set_read_only(postgres, "on")
        asyncio.run(work())


def test_a_read_only_connection_of_the_program_stays_open(postgres):
    inbox.create_table(lambda: psycopg.connect(postgres))
    set_read_only(postgres, "on")
    with psycopg.connect(postgres) as plain, create_engine(url(postgres)).connect() as connection:
        for db in (plain, connection, orm.Session(connection)):
            with pytest.raises(Exception, match="read-only"):
                inbox.handle(db, FIRST, print)
        assert not plain.closed and not connection.invalidated


def test_a_cancelled_handle_returns_its_connection_to_the_pool(postgres):
    async def work():
        engine = create_async_engine(url(postgres))
        await AsyncInbox("desk").create_table(engine)
        with anyio.CancelScope() as scope:
            await AsyncInbox("desk").handle(
                engine, FIRST, lambda *_: scope.cancel() or anyio.sleep(60)
            )
        assert scope.cancelled_caught and engine.pool.checkedin() == 1
        assert await AsyncInbox("desk").handle(engine, FIRST, print)

    asyncio.run(work())


def test_a_cancellation_waits_10_seconds_for_a_server_that_does_not_answer():
    @contextlib.asynccontextmanager
    async def transaction():
        yield await asyncio.sleep(1000)

    # It has the members by which the inbox knows asyncpg.
    frozen = SimpleNamespace(is_closed=bool, is_in_transaction=bool, transaction=transaction)

    async def work():
        with anyio.move_on_after(1):
            await AsyncInbox("desk").handle(frozen, FIRST, print)
        return now()

    assert simulate(work()) == 11


def test_what_is_not_committed_is_an_error(postgres):
    db = psycopg.connect(postgres)
    db.execute("CREATE TABLE once (n INT UNIQUE DEFERRABLE INITIALLY DEFERRED)")
    inbox.create_table(db)
    with pytest.raises(TransactionError, match="in a transaction already"):
        inbox.handle(db, FIRST, print)
    db.commit()

    def swallows(tx, _):
        with contextlib.suppress(psycopg.Error):
            tx.execute("SELECT 1 / 0")

    def rolls_back(*_):
        raise psycopg.Rollback

    for handler, text in [
        (swallows, "aborted"),
        (rolls_back, "rolled back"),
        (lambda tx, _: tx.execute("INSERT INTO once VALUES (1), (1)"), "duplicate key"),
        (lambda tx, it: inbox.handle(tx, it, print), "already"),
        (enqueue_async, "async"),
    ]:
        with pytest.raises(Exception, match=text):
            inbox.handle(db, FIRST, handler)
    with pytest.raises(TransactionError, match="no open transaction"):
        inbox.handle(create_engine(url(postgres), isolation_level="AUTOCOMMIT"), FIRST, print)
    with pytest.raises(TypeError, match="DatabaseAdapter"):
        inbox.handle(db.cursor(), FIRST, print)
    with ThreadPoolExecutor(8) as threads:
        assert sum(threads.map(lambda it: inbox.handle(db, it, print), [FIRST] * 20)) == 1


@pytest.mark.parametrize("name", ["Connection"])
def test_sqlalchemy_commits_a_transaction_that_has_only_a_message(name, address):
    with SOURCES[name](address) as connection:
        enqueue(connection, FIRST)
        connection.commit()
    assert committed(address) == [FIRST.message_id]


WITH_OWN_TRANSACTIONS = ["sqlite3", "psycopg", "psycopg2 traced", "scoped_session"]
WITH_OWN_TRANSACTIONS += ["PyMySQL", "MySQL Session"]


@pytest.mark.parametrize("name", WITH_OWN_TRANSACTIONS)
def test_record_does_not_take_its_own_uncommitted_row_for_an_effect(name, address):
    db = SOURCES[name](address)
    inbox.create_table(db)

    def is_acknowledged(end):
        handler = sqs_handler(lambda it: inbox.record(db, it) and enqueue(db, it) and end())
        event = {"Records": [{"messageId": "1", "body": FIRST.body.decode()}]}
        return not handler(event, None)["batchItemFailures"]

    assert not is_acknowledged(lambda: 1 / 0) and not is_acknowledged(lambda: None)
    # A later transaction on the same connection is not the handler's.
    assert is_acknowledged(lambda: db.commit() or enqueue(db, SECOND))
    db.commit()
    assert committed(address) == [FIRST.message_id, SECOND.message_id]

    # There is no loop around a webhook.
    of_the_bus = {"User-Agent": "storybus/0.4.0"}
    assert inbox.record(db, webhook(THIRD, of_the_bus))
    with pytest.raises(TransactionError, match="earlier attempt"):
        inbox.record(db, webhook(THIRD, of_the_bus))
    assert inbox.record(db, webhook(THIRD, of_the_bus))


@pytest.mark.parametrize("name", WITH_OWN_TRANSACTIONS)
@pytest.mark.parametrize("deliver", [webhook, Received])
def test_a_test_delivers_twice_inside_its_own_transaction(name, address, deliver):
    db = SOURCES[name](address)
    inbox.create_table(db)
    assert [inbox.record(db, deliver(FIRST)) for _ in "123"] == [True, False, False]
    db.rollback()
    assert inbox.record(db, deliver(FIRST))


def test_a_role_that_cannot_create_uses_the_tables_of_a_migration(postgres):
    db = psycopg.connect(postgres, autocommit=True)
    db.execute("CREATE ROLE python_desk; REVOKE CREATE ON SCHEMA public FROM PUBLIC")
    db.execute("SET ROLE python_desk")
    with pytest.raises(psycopg.errors.InsufficientPrivilege):
        inbox.create_table(db)
    db.execute(f"RESET ROLE; {(Path(__file__).parents[1] / 'inbox.sql').read_text()}")
    db.execute("GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA public TO python_desk")
    db.execute("SET ROLE python_desk")
    inbox.create_table(db)
    assert inbox.handle(db, FIRST, print)
    # A schema that comes first in the path still gets tables of its own.
    db.execute("RESET ROLE; CREATE SCHEMA other; SET search_path = other, public")
    inbox.create_table(db)
    assert inbox.handle(db, FIRST, print)


def test_a_replay_that_is_skipped_is_logged_once(caplog):
    db = sqlite3.connect(":memory:")
    inbox.create_table(db)
    for job in ("replay:new", None, "redrive:1", "replay:handle", "replay:handle"):
        inbox.handle(db, Received(SECOND, {"redelivery": job}), print)
    inbox.handle(db, Received(FIRST, {"redelivery": "replay:outdated"}), print)
    inbox.record(db, Received(SECOND, {"redelivery": "replay:record"}))
    assert [it.split("'")[1] for it in caplog.messages if "new name" in it] == [
        *("replay:handle", "replay:outdated", "replay:record")
    ]


def test_the_loop_does_not_acknowledge_a_savepoint(bus, postgres):
    db, consumer = psycopg.connect(postgres), Consumer(**bus.consumer.login)
    inbox.create_table(db)
    db.execute("SELECT 1")
    bus.producer.publish(story().body)

    def handle(message):
        consumer.stop()
        with db.transaction():
            inbox.record(db, message)

    consumer.run(handle, retry_delay=0)
    assert len(bus.consumer.pull()) == 1


@pytest.mark.parametrize("name", ["sqlite3", "psycopg2 pool", "sessionmaker", "PyMySQL"])
def test_a_handler_that_commits_and_then_fails_is_rejected(name, address):
    db = SOURCES[name](address)
    inbox.create_table(db)
    with pytest.raises(Reject, match="committed and then failed"):
        inbox.handle(db, FIRST, lambda tx, _: tx.commit() or 1 / 0)


def test_a_message_that_is_rebuilt_from_its_body_keeps_its_epoch_or_says_so(caplog):
    db = sqlite3.connect(":memory:")
    inbox.create_table(db)
    assert inbox.handle(db, story(sequence_number=200), print)
    received = webhook(story(sequence_number=1), {"Storybus-Story-Epoch": "1790000000000"})
    assert inbox.handle(db, Received(received.body), print)
    assert not inbox.handle(db, Received(story(sequence_number=2).body), print)
    assert "made from a body" in caplog.text and "restored" not in caplog.text
    assert not inbox.handle(db, webhook(story(sequence_number=3)), print)
    assert "restored" in caplog.text


def test_an_epoch_outlasts_its_message_within_a_bound():
    db = sqlite3.connect(":memory:")
    inbox.create_table(db)
    assert inbox.handle(db, story(sequence_number=200), print)
    forgotten, elsewhere, kept = (story(sequence_number=it).body for it in (2, 3, 1))
    for body in (forgotten, kept, elsewhere):
        Received(body, {"story_epoch": 7})
    for number in range(100_000 - 2):
        Received(f'{{"message_id": "{number}"}}', {"story_epoch": 7})
    # A second bus delivers the same message without an epoch.
    Received(elsewhere, {"receipt_handle": "h"})
    applied = [inbox.handle(db, Received(it), print) for it in (forgotten, elsewhere, kept)]
    assert applied == [False, False, True]


def test_a_story_id_of_more_than_256_bytes_has_the_key_that_all_libraries_give_it():
    longest = "é" * 128
    with contextlib.closing(sqlite3.connect(":memory:")) as db:
        inbox.create_table(db)
        for story_id in (longest, f"{longest}a"):
            inbox.handle(db, story(story_id), print)
        keys = db.execute("SELECT story_id FROM storybus_inbox_stories ORDER BY 1").fetchall()
    digest = hashlib.sha256(f"{longest}a".encode()).hexdigest()
    assert keys == [(f"sha256:{digest}",), (longest,)]
