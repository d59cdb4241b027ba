"""The programs in examples/, against a bus and PostgreSQL."""

import contextlib
import os
import socket
import subprocess
import sys
import time
from pathlib import Path

import httpx
import psycopg
import pytest
import storybus
from support import story

EXAMPLES = Path(os.environ["TEST_EXAMPLES"])


def until(condition):
    """Another process does the work, so there is no clock to move."""
    end = time.monotonic() + 100
    while not condition():
        assert time.monotonic() < end
        time.sleep(0.05)


@pytest.fixture
def db(bus, storybus_env, postgres, monkeypatch):
    storybus_env(bus.consumer)
    for name, value in psycopg.conninfo.conninfo_to_dict(postgres).items():
        monkeypatch.setenv(f"PG{name.replace('dbname', 'database').upper()}", value)
    monkeypatch.setenv("DATABASE_URL", postgres.replace("postgres", "postgresql+asyncpg", 1))
    with psycopg.connect(postgres, autocommit=True) as connection:
        yield connection


@contextlib.contextmanager
def running(*arguments, **options):
    process = subprocess.Popen([sys.executable, *arguments], stderr=subprocess.PIPE, **options)
    try:
        yield
        process.terminate()
        log = process.communicate(timeout=100)[1].decode()
        assert "Traceback" not in log and process.returncode in (0, -15), log
    finally:
        process.kill()


def follow_a_story_across_a_lost_connection(bus, db, headline):
    bus.producer.publish((first := story(headline="first")).body)
    until(lambda: headline() == "first")
    db.execute(
        "SELECT pg_terminate_backend(pid, 50000) FROM pg_stat_activity"
        " WHERE datname = current_database() AND pid <> pg_backend_pid()"
    )
    bus.producer.publish(first.next_snapshot({"headline": "second"}).body)
    until(lambda: headline() == "second")


def test_django(bus, db, postgres):
    manage = EXAMPLES / "django/manage.py"
    subprocess.run([sys.executable, manage, "migrate"], check=True)
    query = "SELECT max(headline) FROM desk_story"
    with running(manage, "consume"):
        follow_a_story_across_a_lost_connection(bus, db, lambda: db.execute(query).fetchone()[0])

    def plan(*arguments):
        command = [sys.executable, manage, "plan", "regatta", *arguments]
        return subprocess.run(command, capture_output=True, text=True).stderr

    variables = os.environ | bus.producer.env | {"STORYBUS_OUTBOX": postgres}
    subprocess.run([storybus.binary(), "outbox", "migrate"], env=variables, check=True)
    assert not plan("On", "--picture", "start-1") and not plan("Off", "--kill")
    assert "new story_id" in plan("On again")
    assert db.execute("SELECT headline FROM desk_plan").fetchall() == [("Off",)]
    relay = [storybus.binary(), "relay", "--no-listen", "--until-empty"]
    subprocess.run(relay, env=variables, check=True)
    assert db.execute("SELECT state FROM sender_log").fetchall() == [("delivered",)] * 2


def test_fastapi(bus, db):
    with socket.create_server(("127.0.0.1", 0)) as listener:
        url, fd = f"http://127.0.0.1:{listener.getsockname()[1]}", listener.fileno()
        get = httpx.Client(base_url=url, timeout=100, trust_env=False).get
        server = ["-m", "uvicorn", "--app-dir", EXAMPLES / "fastapi", "--fd", str(fd), "app:app"]
        with running(*server, pass_fds=[fd]):
            follow_a_story_across_a_lost_connection(
                bus, db, lambda: get("/stories/harbour").json().get("headline")
            )
            assert get("/health").raise_for_status().json()["state"] == "running"
