"""A consumer in a command of Flask, whose `db.session` belongs to the application context."""

import contextlib
import threading

import psycopg
import pytest
from sqlalchemy import text
from storybus_client import Consumer, Inbox, Reject
from support import flask_site, story


@pytest.fixture
def site(postgres):
    app, db = flask_site(postgres.replace("postgres", "postgresql+psycopg", 1))
    # Flask does this for each command.
    with app.app_context():
        db.session.execute(text("CREATE TABLE effects (id TEXT)"))
        Inbox().create_table(db.session)
        db.session.commit()
        yield app, db


def store(tx, message):
    effect = f"{message.story['story_id']} {message.story['story_type']}"
    tx.execute(text("INSERT INTO effects VALUES (:id)"), {"id": effect})


def effects(postgres):
    with psycopg.connect(postgres) as db:
        return sorted(it for [it] in db.execute("SELECT id FROM effects"))


def test_the_handler_of_the_guide_keeps_its_messages_apart(bus, site, postgres, caplog):
    (app, db), inbox, consumer = site, Inbox(), Consumer(**bus.consumer.login)
    both_have_written, ended = threading.Barrier(2, timeout=60), []
    first = story("good")
    kill = first.next_snapshot({"story_type": "KILLED"})

    def work(tx, message):
        store(tx, message)
        both_have_written.wait()
        if message.story["story_id"] == "bad":
            raise Reject("no template")

    def handle(message):
        try:
            with app.app_context():
                inbox.handle(db.session, message, work)
        finally:
            ended.append(message)
            if len(ended) == 2:
                consumer.stop()

    for message in (kill, story("bad")):
        bus.producer.publish(message.body)
    consumer.run(handle, concurrency=2)
    assert [inbox.handle(db.session, it, store) for it in (kill, first)] == [False, False]
    assert effects(postgres) == ["good KILLED"] and "app_context" not in caplog.text


@pytest.mark.parametrize(
    "options, has_own_context, warnings",
    [
        ({"concurrency": 2}, False, 1),
        ({"handler_timeout": 60}, False, 1),
        ({"concurrency": 2}, True, 0),
        ({}, False, 0),
    ],
)
def test_threads_that_commit_the_shared_session_get_one_warning(
    bus, site, postgres, caplog, options, has_own_context, warnings
):
    (app, db), consumer = site, Consumer(**bus.consumer.login)
    first = story("a")
    for message in (first, first.next_snapshot({"story_type": "KILLED"})):
        bus.producer.publish(message.body)

    def handle(message):
        with app.app_context() if has_own_context else contextlib.nullcontext():
            store(db.session, message)
            db.session.commit()
        if message.story["story_type"] == "KILLED":
            consumer.stop()

    consumer.run(handle, **options)
    db.session.commit()
    assert caplog.text.count("app.app_context()") == warnings and len(effects(postgres)) == 2
