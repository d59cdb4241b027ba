"""A consumer in a command of Flask, whose `db.session` belongs to the application context."""

import contextlib
import threading
import time

import psycopg
import pytest
from sqlalchemy import text
from storybus_client import Consumer, Inbox, Reject, TransactionError
from support import flask_site, story


@pytest.fixture
def site(postgres):
    app, db = flask_site(postgres.replace("postgres", "postgresql+psycopg", 1))
    # Flask does this for each command.
    with app.app_context():
        db.session.execute(text("CREATE TABLE effects (id TEXT)"))
        Inbox("desk").create_table(db.session)
        db.session.commit()
        yield app, db


def store(tx, message):
    effect = f"{message.story['story_id']} {message.story['story_type']}"
    tx.execute(text("INSERT INTO effects VALUES (:id)"), {"id": effect})


def effects(postgres):
    with psycopg.connect(postgres) as db:
        return sorted(it for [it] in db.execute("SELECT id FROM effects"))


def test_the_handler_of_the_guide_keeps_its_messages_apart(bus, site, postgres):
    (app, db), inbox, consumer = site, Inbox("desk"), Consumer(**bus.consumer.login)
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
    assert effects(postgres) == ["good KILLED"]


@pytest.mark.parametrize(
    "options, has_own_context, is_refused",
    [
        ({"concurrency": 2}, False, True),
        ({"handler_timeout": 60}, False, False),
        ({"concurrency": 2}, True, False),
        ({}, False, False),
    ],
)
def test_threads_may_not_commit_a_shared_session(
    bus, site, postgres, options, has_own_context, is_refused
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

    refusal = pytest.raises(TransactionError, match="app_context")
    with refusal if is_refused else contextlib.nullcontext():
        consumer.run(handle, **options)
    assert len(effects(postgres)) == (0 if is_refused else 2)


def test_a_session_stays_shared_after_a_late_handler_has_ended(bus, site, postgres):
    (_, db), consumer = site, Consumer(**bus.consumer.login)
    has_written, has_rolled_back, seen = threading.Event(), threading.Event(), []
    for name in "ab":
        bus.producer.publish(story(name).body)

    def handle(message):
        seen.append(message)
        if len(seen) == 1:
            has_written.wait(60)
            db.session.rollback()
            has_rolled_back.set()
            return
        store(db.session, message)
        has_written.set()
        has_rolled_back.wait(60)
        # The late handler returns meanwhile.
        time.sleep(0.2)
        consumer.stop()
        db.session.commit()

    with pytest.raises(TransactionError, match="app_context"):
        consumer.run(handle, handler_timeout=2)


@pytest.mark.parametrize("commits_each", [True, False])
def test_a_failure_is_rolled_back_unless_that_loses_earlier_work(bus, site, postgres, commits_each):
    (_, db), consumer, seen = site, Consumer(**bus.consumer.login), []
    for name in "abc":
        bus.producer.publish(story(name).body)

    def handle(message):
        seen.append(message.story["story_id"])
        store(db.session, message)
        if len(seen) == 2:
            raise Reject("half done")
        if commits_each:
            db.session.commit()
        if len(seen) == 3:
            consumer.stop()

    consumer.run(handle)
    db.session.commit()
    kept = {it.split()[0] for it in effects(postgres)}
    assert kept == ({seen[0], seen[2]} if commits_each else set(seen))
