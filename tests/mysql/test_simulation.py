"""Kills the relay at each of its steps, with settings and faults that a seed draws.

Meanwhile an application commits late, rolls back, and enqueues large files. The server may limit a
transaction's size, or be too slow for a statement that reads many bytes. In the end, an operator
settles what is parked by asking the partner. Then each committed row must have arrived, in its
group's order, only once at a partner without a memory, and no other row.
"""

import contextlib
import json
import os
import random
import re
import sqlite3
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from devtools.mysql import mysql
from devtools.servers import postgres, postgres_program
from vendor import INSERT, block, until, vendor_on
from wire import Wire

# A query of each step.
STEPS = {
    "become the owner": "REPLACE INTO",
    "recover": "UNION ALL",
    "lock new rows": "START TRANSACTION.*state = 'new'",
    "mark them": "SET state = 'taking'",
    "read their payloads": "SELECT id, content_type",
    "lock them for their results": "START TRANSACTION.*state IN",
    "write pending": "SET state = 'pending', finished_at",
    "write a final state": "SET state = 'delivered'",
}
FAULTS = ["lost outbox", "restored outbox", "failover"]
STORIES = 30
FILE = 500_000
MOST_FILES = 14
# The bytes that a transaction may log, and those that a statement can read in time.
LIMITS = [(None, None), (5 * FILE, None), (None, 3 * FILE), (9 * FILE, 2 * FILE)]
# The test's own statements may have any size.
UNLOGGED = "SET sql_log_bin = 0;"
OWN_COLUMNS = ["state", "taken_at", "finished_at", "may_have_arrived", "last_status", "last_rule"]


class SqliteOutbox:
    def __init__(self, vendor):
        self.vendor = vendor

    def _copy(self, source, copy):
        with (
            contextlib.closing(sqlite3.connect(self.vendor.folder / source)) as old,
            contextlib.closing(sqlite3.connect(self.vendor.folder / copy)) as new,
        ):
            old.backup(new)

    def lose(self):
        self.vendor.remove_outbox()

    def back_up(self):
        self._copy(self.vendor.outbox, "backup.db")

    def restore(self):
        """The relay notices the new file."""
        self.lose()
        self._copy("backup.db", self.vendor.outbox)


class PostgresOutbox:
    def __init__(self, vendor, server):
        self.vendor, self.server = vendor, server
        vendor.outbox = f"{server}/outbox"
        self._create("outbox", "template0")

    def _create(self, name, template):
        others = (
            "SELECT pg_terminate_backend(pid, 90000) FROM pg_stat_activity"
            f" WHERE datname IN ('{template}', '{name}')"
        )
        drop = f"DROP DATABASE IF EXISTS {name} WITH (FORCE)"
        statements = ["-c", others, "-c", drop, "-c", f"CREATE DATABASE {name} TEMPLATE {template}"]
        psql = [postgres_program("psql"), "-Xq", f"{self.server}/postgres"]
        subprocess.run([*psql, *statements], check=True, capture_output=True)

    def lose(self):
        self._create("outbox", "template0")

    def back_up(self):
        self._create("backup", "outbox")

    def restore(self):
        """As with a disk's snapshot, the relay cannot notice it."""
        self._create("outbox", "backup")
        self.vendor.operate("restored", "--yes")


def edit(vendor, dice, ending, file_ids):
    """Returns the keys that it has committed: TARGET.STORY.NUMBER, and a letter for a refusal."""
    committed = []
    with vendor.connect(init_command="SET innodb_lock_wait_timeout = 30") as db, db.cursor() as sql:
        while not ending.wait(0.03):
            story = dice.randrange(STORIES)
            target = "careful" if story % 2 else "forgetful"
            sql.execute(f"SELECT number + 1 FROM stories WHERE id = {story} FOR UPDATE")
            [number] = sql.fetchone()
            is_undone = dice.random() < 0.15
            key = (
                f"{target}.{story}.{number}.{'undone' if is_undone else dice.choice('aaaaaaaaar')}"
            )
            sql.execute(f"UPDATE stories SET number = {number} WHERE id = {story}")
            is_file = len(file_ids) < MOST_FILES and dice.random() < 0.05
            sql.execute(INSERT, (target, key, story, b"x" * FILE if is_file else b"{}"))
            file_ids |= {sql.lastrowid} if is_file else set()
            ending.wait(dice.choice([0, 0, 0, 0, 0.05, 0.6]))
            db.rollback() if is_undone else db.commit()
            committed += [] if is_undone else [key]
    return committed


def slow_disk(file_ids, most):
    """Whether a query reads too many payloads to be answered in time. A cut stands for the wait."""

    def is_too_slow(query):
        ids = re.findall(r"\bid IN \(([\d,]+)\)", query)
        if not most or not ids or not re.search("payload|UPDATE|DELETE", query):
            return False
        return FILE * sum(int(it) in file_ids for it in ",".join(ids).split(",")) > most

    return is_too_slow


def interrupt(vendor, wire, dice, step, flags, is_too_slow):
    """Runs a relay until it comes to a step. Returns whether it has."""
    is_forwarded, pause = dice.random() < 0.5, dice.choice([0, 0.5])
    is_cut_first = dice.random() < 0.3
    skipped = 0 if step in ("become the owner", "recover") else dice.randrange(3)
    arrived, killed = threading.Event(), threading.Event()

    def intercept(query, forward):
        nonlocal skipped, is_cut_first
        if not re.search(STEPS[step], query, re.S):
            return is_too_slow(query)
        if (skipped := skipped - 1) >= 0:
            return False
        if is_cut_first:
            is_cut_first = False
            return True
        if is_forwarded:
            forward()
        # The relay goes on sending what its outbox has.
        time.sleep(0.05 + pause)
        arrived.set()
        return killed.wait()

    wire.intercept = intercept
    relay = vendor.relay(*flags, url=wire.url)
    has_arrived = arrived.wait(90)
    assert relay.process.poll() is None
    relay.kill()
    killed.set()
    return has_arrived


def fail_over(vendor):
    """The new primary lacks what the relay has written since `remember`."""
    changes = ", ".join(f"it.{name} = was.{name}" for name in OWN_COLUMNS[1:])
    rows = vendor.sql("SELECT id FROM storybus_outgoing")
    ids = ",".join(str(row) for (row,) in [*rows, (0,)])
    vendor.script(
        f"{UNLOGGED} SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED;"
        "UPDATE storybus_outgoing AS it LEFT JOIN remembered AS was USING (id)"
        f" SET it.state = COALESCE(was.state, 'new'), {changes} WHERE it.id IN ({ids})"
    )


def remember(vendor):
    vendor.script(
        "DROP TABLE IF EXISTS remembered; SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED;"
        "CREATE TABLE remembered (PRIMARY KEY (id))"
        f" SELECT id, {', '.join(OWN_COLUMNS)} FROM storybus_outgoing"
    )


def settle(vendor, causes):
    """Does what the partner's books say with each parked message. True when no row is left."""
    listed = vendor.operate("list", "--state=parked", "--json")
    vendor.partner.catch_up()
    for entry in json.loads(listed)["messages"]:
        key = entry["key"]
        causes.add(entry["cause"])
        verb = "resend" if key not in vendor.partner.booked else "confirm"
        vendor.operate(verb, key, f"--target={entry['target']}", "--yes")
    return set(vendor.counts()) <= {"delivered", "refused"}


@pytest.mark.parametrize("seed", range(int(os.environ.get("STORYBUS_SEEDS", "3"))))
def test_each_committed_row_arrives_once_and_in_order(request, tmp_path, seed):
    most_logged, most_read = LIMITS[(seed + seed // 12 + 1) % len(LIMITS)]
    with contextlib.ExitStack() as stack:
        if most_logged:
            log = ["--log-bin=log", "--server-id=1", "--binlog-format=ROW"]
            server = stack.enter_context(mysql(*log, f"--max-binlog-cache-size={most_logged}"))
        else:
            server = request.getfixturevalue("server")
        simulate(stack.enter_context(vendor_on(server, tmp_path)), seed, most_read)


def simulate(vendor, seed, most_read):
    dice, began = random.Random(seed), time.strftime("%Y-%m-%d %H:%M:%S")
    # Each third run has only kills, which must put no message in doubt that was not being sent.
    faults = dice.sample(FAULTS, dice.randint(2, 3)) if seed % 3 else []
    flags = [f"--concurrency={dice.choice([2, 8, 64])}"]
    vendor.write_partners("3s")
    vendor.partner.respond = lambda key: 402 if key.endswith(".r") else 200
    vendor.sql("CREATE TABLE stories (id INT PRIMARY KEY, number INT)")
    vendor.sql(f"INSERT INTO stories VALUES {','.join(f'({it}, 0)' for it in range(STORIES))}")
    files = [f"forgetful.files.{number}.a" for number in range(dice.randint(6, 10))]
    for key in files:
        vendor.insert(key, group="files", payload=b"x" * FILE)
    file_ids = {row for (row,) in vendor.sql("SELECT id FROM storybus_outgoing")}
    is_too_slow = slow_disk(file_ids, most_read)
    ending, happened, causes = threading.Event(), set(), set()
    with contextlib.ExitStack() as stack:
        is_sqlite = seed % 2 == 0
        server = None if is_sqlite else stack.enter_context(postgres())
        outbox = SqliteOutbox(vendor) if is_sqlite else PostgresOutbox(vendor, server)
        wire = stack.enter_context(contextlib.closing(Wire(vendor)))
        threads = stack.enter_context(ThreadPoolExecutor())
        stack.callback(ending.set)
        editors = [
            threads.submit(edit, vendor, random.Random(dice.random()), ending, file_ids)
            for _ in range(3)
        ]
        first, *others = STEPS
        for step in [first, *dice.sample(others, len(others))]:
            vendor.operate("migrate")
            outbox.back_up()
            remember(vendor)
            assert interrupt(vendor, wire, dice, step, flags, is_too_slow), step
            fault = dice.choice([None, *faults])
            print(f"killed at: {step}; then: {fault}")
            {
                None: lambda: None,
                "lost outbox": outbox.lose,
                "restored outbox": outbox.restore,
                "failover": lambda: fail_over(vendor),
            }[fault]()
            happened |= {fault} - {None}
            if fault and "failover" in happened and len(happened) > 1:
                restored = block("mysql-restored.sql").replace("2026-09-11 02:25:00", began)
                vendor.script(UNLOGGED + restored)
        ending.set()
        committed = files + [key for editor in editors for key in editor.result()]
        wire.intercept = lambda query, _: is_too_slow(query)
        vendor.relay(*flags, url=wire.url)
        until(lambda: settle(vendor, causes), 600)
        vendor.relays[-1].kill()

    booked = vendor.partner.booked
    assert set(booked) == set(committed)
    paid = [key for key in booked if key.startswith("forgetful")]
    assert len(paid) == len(set(paid)), {key for key in paid if paid.count(key) > 1}
    for story in [*range(STORIES), "files"]:
        parts = [key.split(".") for key in dict.fromkeys(booked)]
        numbers = [int(number) for _, of, number, _ in parts if of == str(story)]
        assert numbers == sorted(numbers), story
    rows = vendor.sql("SELECT message_key FROM storybus_outgoing WHERE state = 'refused'")
    assert rows and all(key.endswith(b".r") for (key,) in rows)
    assert happened or "sender.database_changed" not in causes
