import asyncio
import contextlib
import json
import os
import queue
import sqlite3
import subprocess
import threading
from datetime import UTC, datetime, timedelta
from http.server import BaseHTTPRequestHandler, HTTPServer

import aiosqlite
import asyncpg
import psycopg
import psycopg2
import pytest
import sqlalchemy
import storybus
from psycopg.rows import dict_row
from standardwebhooks import Webhook
from storybus_client import (
    AsyncInbox,
    ConfigError,
    Consumer,
    Inbox,
    KeyReused,
    Message,
    SignatureError,
    enqueue,
    enqueue_async,
    verify_webhook,
)
from support import snapshots, story, untidy

FIRST, SECOND = map(untidy, snapshots(2))
CHANGED = Message({**FIRST.envelope, "topic": "som.changed"})


def migrated(driver, request):
    address = "outbox.db" if "sqlite" in driver else request.getfixturevalue("postgres")
    subprocess.run([storybus.binary(), "outbox", "migrate", "--outbox", address], check=True)
    return address


def relayed(bus, address):
    """The bytes that a consumer gets from the relay."""
    command = [storybus.binary(), "relay", "--no-listen", "--outbox", address]
    relay, bodies = subprocess.Popen(command, env=os.environ | bus.producer.env), []

    def handle(message):
        bodies.append(message.body)
        if message == SECOND:
            consumer.stop()

    try:
        with Consumer(**bus.consumer.login) as consumer:
            consumer.run(handle)
    finally:
        relay.kill()
        relay.wait()
    return bodies


@pytest.mark.parametrize("driver", ["sqlite3", "psycopg", "psycopg2"])
def test_rows_commit_and_roll_back_with_the_transaction(driver, request, bus):
    address, inbox = migrated(driver, request), Inbox("desk")
    connect = {
        "sqlite3": sqlite3.connect,
        "psycopg": lambda it: psycopg.connect(it, row_factory=dict_row),
        "psycopg2": psycopg2.connect,
    }
    with contextlib.closing(connect[driver](address)) as db:
        inbox.create_table(db)
        db.commit()
        assert enqueue(db, story("rolled-back")) and inbox.record(db, FIRST)
        db.rollback()
        assert [enqueue(db, it) for it in (FIRST, FIRST, SECOND)] == [True, False, True]
        for changed in (CHANGED, FIRST.envelope):
            with pytest.raises(KeyReused, match="or to correct one"):
                enqueue(db, changed)
        upper = Message({"message_id": FIRST.message_id.upper()})
        assert [inbox.record(db, it) for it in (FIRST, upper)] == [True, False]
        assert Inbox("other").record(db, FIRST)
        assert [inbox.purge(db, timedelta(days=days)) for days in (0.001, -0.001)] == [0, 1]
        db.commit()

        setattr(db, *(("isolation_level", None) if driver == "sqlite3" else ("autocommit", True)))
        for write in (enqueue, inbox.record):
            with pytest.raises(ConfigError, match="no open transaction"):
                write(db, story())
        if driver == "sqlite3":
            db.execute("BEGIN")
        with db.transaction() if driver == "psycopg" else db:
            assert inbox.record(db, SECOND)
    assert relayed(bus, address) == [FIRST.body, SECOND.body]


@pytest.mark.parametrize("driver", ["aiosqlite", "psycopg", "asyncpg"])
def test_the_same_with_asyncio(driver, request, bus):
    address, inbox = migrated(driver, request), AsyncInbox("desk")

    @contextlib.asynccontextmanager
    async def connection():
        if driver == "asyncpg":
            async with asyncpg.create_pool(address, min_size=1) as pool, pool.acquire() as db:
                with pytest.raises(ConfigError, match="no open transaction"):
                    await enqueue_async(pool, FIRST)
                yield db
        elif driver == "psycopg":
            async with await psycopg.AsyncConnection.connect(address, autocommit=True) as db:
                yield db
        else:
            async with aiosqlite.connect(address, isolation_level=None) as db:
                yield db

    async def work():
        async with connection() as db:
            await inbox.create_table(db)
            with pytest.raises(ConfigError, match="no open transaction"):
                await inbox.record(db, FIRST)
            await db.execute("BEGIN")
            with pytest.raises(TypeError):
                enqueue(db, FIRST)
            assert await enqueue_async(db, story("rolled-back")) and await inbox.record(db, FIRST)
            await db.execute("ROLLBACK")
            await db.execute("BEGIN")
            added = [await enqueue_async(db, it) for it in (FIRST, FIRST, SECOND)]
            assert added == [True, False, True]
            with pytest.raises(KeyReused):
                await enqueue_async(db, CHANGED)
            assert [await inbox.record(db, FIRST) for _ in range(2)] == [True, False]
            assert await inbox.purge(db, timedelta(days=-1)) == 1
            await db.execute("COMMIT")

    asyncio.run(work())
    assert relayed(bus, address) == [FIRST.body, SECOND.body]


def test_sqlalchemy_commits_the_rows_of_its_driver_connection(request):
    engine = sqlalchemy.create_engine(f"sqlite:///{migrated('sqlite3', request)}")
    for is_new in (True, False):
        with engine.begin() as connection:
            assert enqueue(connection.connection.driver_connection, FIRST) == is_new


def test_of_two_processes_with_one_message_only_one_has_an_effect(postgres):
    async def work():
        one, two, inbox = (
            await asyncpg.connect(postgres),
            await asyncpg.connect(postgres),
            AsyncInbox("desk"),
        )
        await inbox.create_table(one)

        async def handle(db):
            async with db.transaction():
                return await inbox.record(db, FIRST)

        assert sorted(await asyncio.gather(handle(one), handle(two))) == [False, True]
        await asyncio.gather(one.close(), two.close())

    asyncio.run(work())


@pytest.mark.storybus(args=["--push-allow", "127.0.0.1"])
def test_a_webhook_that_comes_twice_has_one_effect(bus):
    inbox, results = Inbox("desk"), queue.Queue()
    db = sqlite3.connect(":memory:", check_same_thread=False)
    inbox.create_table(db)

    class Endpoint(BaseHTTPRequestHandler):
        def do_POST(self):
            body = self.rfile.read(int(self.headers["content-length"]))
            message = verify_webhook(body, self.headers, secret)
            assert self.headers["user-agent"].startswith("storybus/")
            with db:
                is_new = inbox.record(db, message)
            results.put((message.body, is_new))
            self.send_response(500 if is_new else 204)
            self.end_headers()

    with HTTPServer(("127.0.0.1", 0), Endpoint) as server:
        name, url = bus.consumer.client_id, f"http://127.0.0.1:{server.server_port}/"
        bus.operator.run("consumers", "update", name, "--push", url)
        listed = json.loads(bus.operator.run("secrets", "list", name, "--push", "--json"))
        secret = listed["secrets"][0]["secret"]
        threading.Thread(target=server.serve_forever, daemon=True).start()
        bus.producer.publish(FIRST.body)
        assert [results.get(timeout=50) for _ in "12"] == [(FIRST.body, True), (FIRST.body, False)]
        server.shutdown()


def test_a_webhook_without_its_signature_is_refused():
    secret, now = "whsec_" + "a" * 32, datetime.now(UTC)

    def signed(at):
        signature = Webhook(secret).sign("id", at, FIRST.body.decode())
        stamp = str(int(at.timestamp()))
        return {"Webhook-Id": "id", "Webhook-Timestamp": stamp, "Webhook-Signature": signature}

    headers = {**signed(now - timedelta(minutes=4)), "Storybus-Redelivery": "replay:j1"}
    assert verify_webhook(FIRST.body, headers, secret).redelivery == "replay:j1"
    for body, wrong in [
        (SECOND.body, headers),
        (b"\xff", headers),
        (FIRST.body, {}),
        (FIRST.body, {**headers, "Webhook-Signature": "é"}),
        (FIRST.body, signed(now - timedelta(minutes=6))),
        (FIRST.body, signed(now + timedelta(minutes=6))),
        (Message(FIRST.envelope).body, headers),
    ]:
        with pytest.raises(SignatureError):
            verify_webhook(body, wrong, secret)
    with pytest.raises(TypeError, match="JSON parser"):
        verify_webhook(FIRST.envelope, headers, secret)
    with pytest.raises(ConfigError, match="whsec_"):
        verify_webhook(FIRST.body, headers, "")
