"""The story outbox. The scenarios also test the libraries for TypeScript and Rust."""

import asyncio
import contextlib
import copy
import json
import os
import runpy
import sqlite3
import subprocess
import traceback
import uuid
from datetime import UTC, datetime, timedelta
from pathlib import Path

import aiosqlite
import psycopg
import pytest
import storybus
from storybus_client import (
    AsyncStoryOutbox,
    DatabaseAdapter,
    InvalidMessage,
    Producer,
    RuleViolation,
    StoryConflict,
    StoryOutbox,
    TransactionError,
    snapshot_from_state,
)
from support import SYSTEM, story

CASES = json.loads(Path(os.environ["TEST_STORY_SCENARIOS"]).read_bytes())
STATE = CASES["state"]


def outbox(address, *arguments):
    command = [storybus.binary(), "outbox", *arguments, "--outbox", address]
    subprocess.run(command, check=True, capture_output=True)
    return address


class Scenario:
    def __init__(self, db, address, target, caplog):
        self.db, self.address, self.target = db, address, target
        self.stories = StoryOutbox(SYSTEM, target=target, validate=False)
        self.validating = StoryOutbox(SYSTEM, target=target)
        self.caplog = caplog
        self.stories.create_table(db)

    def count(self, table, condition="1 = 1"):
        sql = f"SELECT count(*) FROM {table} WHERE target = '{self.target}' AND {condition}"
        return self.db.execute(sql).fetchone()[0]

    def call(self, step):
        """Returns the message that the step has enqueued."""
        stories, db = self.validating if "validate" in step else self.stories, self.db
        if "save" in step:
            return stories.save(db, STATE | step["save"], **step.get("options", {}))
        if "event" in step:
            return stories.enqueue_event(db, "harbour", step["event"], step.get("with", {}))
        if "adopt" in step:
            payload = CASES["adopted"]["payload"] | STATE | step["adopt"]
            members = {"payload": payload, "som_version": step.get("som_version", "1.0.0")}
            assert stories.adopt(db, CASES["adopted"] | members) is step["gives"]
        elif "forget" in step:
            assert stories.forget(db, "harbour") is step["forget"]
        elif "status" in step:
            it, rule = stories.status(db, "harbour"), step.get("rule")
            found = it and (it.state, it.snapshot.payload["sequence_number"], it.rule, it.detail)
            detail, holder = rule and "why", None
            if "held" in step:
                parked = "SELECT key FROM sender_log WHERE turn = 'first' AND target"
                [holder] = db.execute(f"{parked} = '{self.target}'").fetchone()
                detail = f"it waits for the parked message {holder}: why"
            assert found == (step["status"] and (step["status"], step["number"], rule, detail))
            assert (it and it.held_by) == holder
        elif "problems" in step:
            found = [[it.story_id, it.kind, it.state, it.rule] for it in stories.problems(db)]
            assert found == step["problems"]
        elif "rows" in step:
            assert self.count("storybus_stories", "snapshot IS NOT NULL") == step["rows"]
        else:
            for outcome in step["outbox"]:
                turn = "'first'" if outcome == "parked and holding" else "NULL"
                db.execute(
                    f"UPDATE sender_log SET {CASES['outcomes'][outcome]}, turn = {turn},"
                    " finished_at = 1, last_detail = 'why' WHERE id = (SELECT min(id)"
                    f" FROM sender_log WHERE target = '{self.target}' AND state = 'pending')"
                )

    def step(self, step):
        if "purge" in step:
            outbox(self.address, "purge", "--older-than", "7d")
            assert self.count("sender_log") == 0
            return
        before, message = self.count("sender_log"), None
        self.caplog.clear()
        if "raises" in step:
            with pytest.raises((InvalidMessage, StoryConflict), match=step["says"]) as caught:
                self.call(step)
            assert getattr(caught.value, "rule", "invalid") == step["raises"]
            assert getattr(caught.value, "path", None) == step.get("path")
        else:
            message = self.call(step)
            assert bool(message) == ("event" in step or {"save", "number"} <= step.keys())
        assert self.count("sender_log") == before + bool(message)
        warned = [step.get("warns", "?") in it for it in self.caplog.messages]
        assert warned == ([True] if "warns" in step else [])
        self.db.rollback() if "rollback" in step else self.db.commit()
        if message:
            expected = step.get("envelope", {}) | {"originating_system": SYSTEM}
            assert message.envelope == message.envelope | expected
        if message and "save" in step:
            stamps = {"sequence_number": step["number"], "updated_at": message.story["updated_at"]}
            assert message.payload == STATE | step.get("payload", step["save"]) | stamps


@pytest.mark.parametrize("driver", [sqlite3, psycopg], ids=lambda it: it.__name__)
def test_the_scenarios_hold(driver, request, caplog):
    address = "outbox.db" if driver is sqlite3 else request.getfixturevalue("postgres")
    with contextlib.closing(driver.connect(outbox(address, "migrate"))) as db:
        for number, (name, steps) in enumerate(CASES["scenarios"].items()):
            scenario = Scenario(db, address, f"bus-{number}", caplog)
            for step in steps:
                print(name, step)
                scenario.step(step)


def test_a_story_is_taken_over_and_a_refusal_is_told(bus):
    db = sqlite3.connect(outbox("outbox.db", "migrate"))
    stories = StoryOutbox(SYSTEM, validate=False)
    db.executescript(Path(__file__).parents[1].joinpath("stories.sql").read_text())
    relay = [storybus.binary(), "relay", "--no-listen", "--until-empty", "--outbox", "outbox.db"]

    def saved(members):
        with db:
            stories.save(db, STATE | members)
        subprocess.run(relay, env=os.environ | bus.producer.env, capture_output=True)
        return stories.status(db, "harbour")

    with Producer(**bus.producer.login) as producer:
        asset = {"asset_id": "a", "asset_type": "STILL", "status": "READY"}
        producer.publish(story(sequence_number=7, assets=[asset]))
        assert saved({}).rule == "sequence_number.not_increasing"
        with db:
            assert stories.adopt(db, producer.snapshot("harbour"))
        status = saved({"assets": [asset | {"asset_id": "b", "status": "REDY"}]})
        assert status.state == "refused" and "/payload/assets/0/status" in status.detail
        assert saved({"story_type": "KILLED"}).state == "delivered"
        assert producer.snapshot("harbour").story["assets"] == [asset | {"status": "INVALIDATED"}]
    db.isolation_level = None
    with pytest.raises(TransactionError):
        stories.save(db, STATE)


def test_a_transaction_that_would_read_an_old_snapshot_fails(postgres):
    stories = StoryOutbox(SYSTEM)
    with psycopg.connect(outbox(postgres, "migrate")) as db, psycopg.connect(postgres) as late:
        stories.create_table(db)
        stories.save(db, STATE)
        db.commit()
        late.isolation_level = psycopg.IsolationLevel.REPEATABLE_READ
        late.execute("SELECT 1")
        stories.save(db, STATE | {"headline": "New"})
        db.commit()
        # Against the old snapshot it would count as unchanged, and be lost.
        with pytest.raises(psycopg.errors.SerializationFailure):
            stories.save(late, STATE)
        late.rollback()


def test_tasks_that_share_a_transaction_take_turns(postgres):
    async def work():
        stories = AsyncStoryOutbox(SYSTEM)
        async with await psycopg.AsyncConnection.connect(outbox(postgres, "migrate")) as db:
            await stories.create_table(db)
            return await asyncio.gather(*(stories.save(db, STATE | {"slug": it}) for it in "ABC"))

    assert [it.story["sequence_number"] for it in asyncio.run(work())] == [1, 2, 3]


class AsyncAdapter(DatabaseAdapter):
    def __init__(self, db):
        self.db = db
        self.dialect = "sqlite" if isinstance(db, aiosqlite.Connection) else "postgresql"

    async def query(self, sql, values):
        sql = sql if self.dialect == "sqlite" else sql.replace("?", "%s")
        cursor = await self.db.execute(sql, values)
        return await cursor.fetchall() if cursor.description else []

    def in_transaction(self):
        return True

    def transaction(self):
        raise NotImplementedError


@pytest.mark.parametrize("is_sqlite", [True, False])
def test_adapters_take_turns_by_their_transaction(is_sqlite, request):
    address = outbox("outbox.db" if is_sqlite else request.getfixturevalue("postgres"), "migrate")
    connect = aiosqlite.connect if is_sqlite else psycopg.AsyncConnection.connect
    stories = AsyncStoryOutbox(SYSTEM)

    async def transaction():
        db = await connect(address)
        try:
            await stories.create_table(db)
            saves = (stories.save(AsyncAdapter(db), STATE | {"slug": slug}) for slug in "ABC")
            numbers = [message.story["sequence_number"] for message in await asyncio.gather(*saves)]
            await db.commit()
            return sorted(numbers)
        finally:
            await db.close()

    async def work():
        return await asyncio.gather(transaction(), transaction())

    assert sorted(asyncio.run(work())) == [[1, 2, 3], [4, 5, 6]]


def test_the_example_keeps_the_parts_of_another_system(bus, caplog):
    example = Path(os.environ["TEST_EXAMPLES"], "shared-story/shared_story.py")
    save_shared = runpy.run_path(example)["save_shared"]
    db = sqlite3.connect(outbox("outbox.db", "migrate"))
    stories = StoryOutbox(SYSTEM, validate=True)
    stories.create_table(db)
    relay = [storybus.binary(), "relay", "--no-listen", "--until-empty", "--outbox", "outbox.db"]
    asset = {"asset_type": "STILL", "status": "READY"}
    theirs = {
        "editorial_gates": [{"gate_id": "legal-1", "gate_type": "LEGAL", "status": "PENDING"}],
        "priority": {"level": "HIGH"},
        "assets": [asset | {"asset_id": "photo-1"}],
    }
    with Producer(**bus.producer.login) as producer:
        producer.publish(story(**theirs))
        for own in (["ncs-1"], ["ncs-1", "ncs-2"]):
            assets = [asset | {"asset_id": it} for it in own]
            with db:
                save_shared(stories, db, producer.snapshot("harbour"), STATE | {"assets": assets})
            subprocess.run(relay, env=os.environ | bus.producer.env, check=True)
            payload = producer.snapshot("harbour").payload
            assert payload == payload | STATE | theirs | {"assets": theirs["assets"] + assets}
    assert not caplog.messages


def test_a_uuid_is_an_id_like_its_text():
    db = sqlite3.connect(outbox("outbox.db", "migrate"))
    stories, story_id, asset_id = StoryOutbox(SYSTEM, validate=True), uuid.uuid4(), uuid.uuid4()
    stories.create_table(db)

    def state(convert):
        asset = {"asset_id": convert(asset_id), "asset_type": "STILL", "status": "READY"}
        return STATE | {"story_id": convert(story_id), "assets": [asset]}

    first = stories.save(db, state(lambda it: it))
    assert not stories.save(db, state(str)) and not stories.save(db, state(lambda it: it))
    assert stories.enqueue_event(db, story_id, "a.b", {}).correlation_id == first.correlation_id
    assert stories.status(db, story_id).snapshot == first and stories.forget(db, story_id)
    with pytest.raises(InvalidMessage, match="Unicode"):
        stories.save(db, STATE | {"story_id": "\ud83d"})


def test_validation_is_the_default_and_shows_no_value():
    secret = STATE | {"story_meaning": {"who": "".join(["source"] * 100)}}
    with pytest.raises(RuleViolation, match="/payload/story_meaning/who") as caught:
        snapshot_from_state(None, secret, system=SYSTEM)
    assert "sourcesource" not in "".join(traceback.format_exception(caught.value))
    assert snapshot_from_state(None, secret, system=SYSTEM, validate=False)


def test_the_pure_step_takes_datetimes_leaves_the_state_alone_and_refuses_too_much():
    ahead = (datetime.now(UTC) + timedelta(days=1)).isoformat()
    asset = {"asset_id": "a", "asset_type": "STILL", "status": "READY"}
    last = story(assets=[asset], updated_at=ahead)
    lifecycle = {"phase": "BREAKING", "phase_entered_at": datetime.now(UTC)}
    active = STATE | {"story_type": "ACTIVE", "lifecycle": lifecycle, "assets": []}
    before = copy.deepcopy(active)
    following = snapshot_from_state(last, active, system=SYSTEM)
    assert following.story["updated_at"] == ahead and active == before
    assert snapshot_from_state(following, active, system=SYSTEM) is None
    for members in ({"headline": "é" * 120_000}, {"story_id": "other"}):
        with pytest.raises(InvalidMessage):
            snapshot_from_state(last, STATE | members, system=SYSTEM)


@pytest.mark.parametrize(
    ("topic", "inherited"),
    [
        ("som.sport\x0b", "som.story.context"),
        ("som.sport\uffff", "som.story.context"),
        ("som.sport\t🔥", "som.sport\t🔥"),
    ],
)
def test_a_refused_first_save_passes_on_only_a_topic_that_a_bus_takes(topic, inherited):
    db = sqlite3.connect(outbox("outbox.db", "migrate"))
    stories = StoryOutbox(SYSTEM, validate=False)
    stories.create_table(db)
    stories.save(db, STATE, topic=topic)
    db.execute(f"UPDATE sender_log SET {CASES['outcomes']['refused']}, turn = NULL")
    assert stories.save(db, STATE).envelope["topic"] == inherited


def test_the_size_counts_only_for_a_snapshot_that_is_sent():
    db, stories = sqlite3.connect(outbox("outbox.db", "migrate")), StoryOutbox(SYSTEM)
    stories.create_table(db)
    room = 240_000 - len(snapshot_from_state(None, STATE, system=SYSTEM).body)
    full = STATE | {"slug": STATE["slug"] + "x" * (room - 10)}
    first = stories.save(db, full)
    # A cause makes the envelope longer.
    assert snapshot_from_state(first, full, system=SYSTEM, cause=first) is None
    assert stories.save(db, full, cause=first) is None
    with pytest.raises(InvalidMessage, match="bytes"):
        stories.save(db, full | {"story_type": "KILLED"}, cause=first)
