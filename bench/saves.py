#!/usr/bin/env python3
"""Compares the relay's rates for ready messages, those with a trace, and saves, on Linux.

    bench/saves.py PROGRAM [ROWS [ROUNDS]]

It needs PostgreSQL. A proxy adds 20 ms to each round trip to the distant database.
"""

import contextlib
import json
import sqlite3
import statistics
import subprocess
import sys
import tempfile
import time
import uuid
from collections.abc import Callable, Iterator
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "tools"))
from devtools.delay import distant
from devtools.servers import postgres, postgres_program, serving

PROGRAM = Path(sys.argv[1]).resolve()
ROWS = int(sys.argv[2]) if len(sys.argv) > 2 else 10_000
ROUNDS = int(sys.argv[3]) if len(sys.argv) > 3 else 3
DELAY_SECONDS = 0.02
SYSTEM = {"system_id": "demo-ncs", "system_type": "ncs"}
TIME = "2026-10-05T07:10:00Z"


def sql(outbox: str, script: str) -> str:
    """Returns the first value of a query."""
    if outbox.startswith("postgres"):
        psql = [str(postgres_program("psql")), "-XAtq", "--set=ON_ERROR_STOP=1", outbox]
        return subprocess.check_output(psql, input=script, text=True).strip()
    with contextlib.closing(sqlite3.connect(outbox, timeout=60)) as db:
        if script.startswith("SELECT"):
            return str(db.execute(script).fetchone()[0])
        db.executescript(script)
        return ""


def state(story: str, number: int, story_type: str = "PLANNED") -> dict[str, object]:
    required = {"story_id": story, "slug": "S", "headline": str(number), "story_type": story_type}
    return {**required, "extensions": {"com.example.text": "x" * 600}}


def save(story: str, number: int, story_type: str = "PLANNED") -> str:
    values = f"'{story}', '{json.dumps(SYSTEM)}', '{json.dumps(state(story, number, story_type))}'"
    return f"INSERT INTO storybus_saves (story_id, originating_system, payload) VALUES ({values});"


def message(story: str, number: int, is_traced: bool) -> str:
    key = str(uuid.uuid4())
    envelope = {"som_version": "1.0.0", "message_id": key, "correlation_id": story}
    envelope |= {"message_type": "story.context", "timestamp": TIME, "topic": "som.story.context"}
    payload = state(story, number) | {"sequence_number": number, "updated_at": TIME}
    text = json.dumps({**envelope, "originating_system": SYSTEM, "payload": payload})
    parent = f"'00-{uuid.uuid4().hex}-00f067aa0ba902b7-01'" if is_traced else "NULL"
    columns = "target, key, order_group, payload, traceparent"
    values = f"'bus', '{key}', '{story}', '{text}', {parent}"
    return f"INSERT INTO sender_log ({columns}) VALUES ({values});"


def drain(folder: str, outbox: str, address: str, inserts: Iterator[str]) -> tuple[float, float]:
    """Returns the seconds until a new relay has delivered the rows, and its peak memory in MiB."""
    sql(outbox, f"BEGIN; {''.join(inserts)} COMMIT;")
    is_left = """SELECT CASE WHEN EXISTS (SELECT 1 FROM sender_log WHERE state = 'pending')
        OR EXISTS (SELECT 1 FROM storybus_saves WHERE state IN ('new', 'pending'))
        THEN 1 ELSE 0 END"""
    command = [str(PROGRAM), "relay", "--no-listen", "--log=error", f"--outbox={address}"]
    with subprocess.Popen(command, cwd=folder) as relay:
        began = time.monotonic()
        while sql(outbox, is_left) == "1" and relay.poll() is None:
            time.sleep(0.1)
        took, status = (time.monotonic() - began, Path(f"/proc/{relay.pid}/status").read_text())
        relay.terminate()
    for table in "sender_log", "storybus_saves":
        if sql(outbox, f"SELECT count(*) FROM {table} WHERE state <> 'delivered'") != "0":
            sys.exit(f"not every row of {table} is delivered")
    return took, int(status.partition("VmHWM:")[2].split()[0]) / 1024


def of_new_stories(row: Callable[[str], str]) -> Callable[[], Iterator[str]]:
    return lambda: (row(str(uuid.uuid4())) for _ in range(ROWS))


def edits_and_kill() -> Iterator[str]:
    return (save("story", it, "KILLED" if it == 200 else "PLANNED") for it in range(201))


WORK = [
    of_new_stories(lambda story: message(story, 1, is_traced=False)),
    of_new_stories(lambda story: message(story, 1, is_traced=True)),
    of_new_stories(lambda story: save(story, 1)),
]


def measure(servers: tuple[str, str] | None, inserts: Iterator[str]) -> tuple[float, float]:
    """`drain` with a new bus and a new outbox. The relay uses the second address of the server."""
    with (
        tempfile.TemporaryDirectory(dir=PROGRAM.parent) as folder,
        serving(PROGRAM, Path(folder), "--demo", "--log=error"),
    ):
        outbox = address = f"{folder}/outbox.db"
        if servers:
            sql(f"{servers[0]}/postgres", "DROP DATABASE IF EXISTS run; CREATE DATABASE run")
            outbox, address = (f"{it}/run" for it in servers)
        subprocess.check_output([PROGRAM, "outbox", "migrate", f"--outbox={outbox}"])
        return drain(folder, outbox, address, inserts)


def compare(name: str, servers: tuple[str, str] | None) -> None:
    # The kinds of work take turns, so that a change of the machine's speed affects them alike.
    rounds = [[measure(servers, work()) for work in WORK] for _ in range(ROUNDS)]
    kinds = list(zip(*rounds, strict=True))
    rates = (f"{ROWS / statistics.median(took for took, _ in it):,.0f}" for it in kinds)
    mib = max(mib for _, mib in kinds[-1])
    kill, _ = measure(servers, edits_and_kill())
    print(f"| {name} | {' | '.join(rates)} | {mib:.0f} | {kill:.1f} |", flush=True)


def main() -> None:
    with postgres(syncs=True) as server:
        rates = "messages a second | with a trace | saves a second"
        print(f"| outbox | {rates} | MiB | a kill behind 200 saves, s |")
        print("|---" * 6 + "|")
        compare("SQLite", None)
        compare("PostgreSQL", (server, server))
        compare("PostgreSQL at 20 ms", (server, distant(server, DELAY_SECONDS)))


if __name__ == "__main__":
    main()
