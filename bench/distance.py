#!/usr/bin/env python3
"""Measures a relay whose PostgreSQL is 0, 1 and 20 ms away, next to pg-boss. It needs Linux.

    bench/distance.py PROGRAM FOLDER [ROUNDS]

In FOLDER, run `npm install pg-boss@12` first. Both deliver the same snapshots to one bus, in
batches. The time is from the first attempt to the last settlement, as their own tables have it.
"""

import json
import os
import statistics
import subprocess
import sys
import tempfile
import uuid
from collections.abc import Callable
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "tools"))
from devtools.delay import distant
from devtools.servers import postgres, postgres_program, serving

PROGRAM, NODE_FOLDER = (Path(it).resolve() for it in sys.argv[1:3])
ROUNDS = int(sys.argv[3]) if len(sys.argv) > 3 else 3
WORKER = (Path(__file__).parent / "peers/pg-boss.mjs").read_text()
DELAYS = [0, 0.001, 0.020]
MESSAGES, OF_ONE_STORY = 10_000, 500


def sql(database: str, statement: str) -> str:
    """The answer of a statement."""
    psql = [str(postgres_program("psql")), database, "-XAtq", "--set=ON_ERROR_STOP=1"]
    return subprocess.check_output(psql, input=statement, text=True)


def round_trip(server: str) -> float:
    """The median time of an empty query, in milliseconds."""
    lines = sql(f"{server}/postgres", "\\timing on\n" + "SELECT;\n" * 50).splitlines()
    return statistics.median(float(it.split()[1]) for it in lines if it.startswith("Time:"))


def snapshots(count: int, stories: int) -> list[tuple[str, str, str]]:
    """The key, the story and the text of each."""
    message = json.loads(subprocess.check_output([PROGRAM, "example", "story.context"]))
    ids, rows = [str(uuid.uuid4()) for _ in range(stories)], []
    for n in range(count):
        key, story = str(uuid.uuid4()), ids[n % stories]
        message |= {"message_id": key, "correlation_id": story}
        message["payload"] |= {"story_id": story, "sequence_number": n // stories + 1}
        rows.append((key, story, json.dumps(message)))
    return rows


def rate(database: str, count: int, query: str) -> float:
    """Messages a second, from a query for their number and their milliseconds."""
    delivered, milliseconds = map(float, sql(database, query).split("|"))
    if delivered != count:
        sys.exit(f"only {delivered:.0f} of {count} messages were delivered")
    return 1000 * count / milliseconds


def relay(near: str, far: str, count: int, stories: int) -> float:
    """Messages a second."""
    subprocess.check_output([PROGRAM, "outbox", "migrate", "--outbox", near])
    values = ", ".join(
        f"('bus', '{key}', '{story}', '\\x{text.encode().hex()}')"
        for key, story, text in snapshots(count, stories)
    )
    sql(
        near, f"INSERT INTO sender_log (target, key, order_group, payload) VALUES {values}; ANALYZE"
    )
    flags = ["--no-listen", "--until-empty", "--log=error", "--outbox", far]
    subprocess.check_output([str(PROGRAM), "relay", *flags])
    span = "max(finished_at) - min(first_attempt_at)"
    return rate(near, count, f"SELECT count(*), {span} FROM sender_log WHERE state = 'delivered'")


def pg_boss(near: str, far: str, policy: str, workers: int) -> float:
    """Messages a second."""
    count, stories = (MESSAGES, MESSAGES) if policy == "standard" else (OF_ONE_STORY, 1)
    command = ["node", "--input-type=module", "--eval", WORKER, near, far, policy, str(workers)]
    with tempfile.TemporaryFile("w+") as file:
        file.write("\n".join(text for _, _, text in snapshots(count, stories)))
        file.seek(0)
        subprocess.run(command, stdin=file, cwd=NODE_FOLDER, check=True, timeout=300)
    span = "extract(epoch FROM max(completed_on) - min(started_on)) * 1000"
    jobs = "pgboss.job WHERE state = 'completed' AND name = 'bus'"
    return rate(near, count, f"SELECT count(*), {span} FROM {jobs}")


WORK: dict[str, Callable[[str, str], float]] = {
    "storybus": lambda near, far: relay(near, far, MESSAGES, MESSAGES),
    "pg-boss": lambda near, far: pg_boss(near, far, "standard", 1),
    "pg-boss, `localConcurrency: 4`": lambda near, far: pg_boss(near, far, "standard", 4),
    "one story: storybus": lambda near, far: relay(near, far, OF_ONE_STORY, 1),
    "one story: pg-boss, `key_strict_fifo`": lambda near, far: pg_boss(
        near, far, "key_strict_fifo", 1
    ),
}


def measure(work: Callable[[str, str], float], near: str, far: str) -> float:
    """One round, with a new database and a new bus."""
    database = f"run_{uuid.uuid4().hex}"
    sql(f"{near}/postgres", f"CREATE DATABASE {database}")
    with (
        tempfile.TemporaryDirectory(dir=PROGRAM.parent) as folder,
        serving(PROGRAM, Path(folder), "--demo", "--log=error"),
    ):
        os.environ["STORYBUS_CREDENTIALS"] = f"{folder}/storybus-data/credentials.json"
        result = work(f"{near}/{database}", f"{far}/{database}")
    sql(f"{near}/postgres", f"DROP DATABASE {database} WITH (FORCE)")
    return result


def main() -> None:
    """Prints the table."""
    with postgres(syncs=True) as server:
        addresses = [distant(server, delay) for delay in DELAYS]
        rates: dict[tuple[str, str], list[float]] = {}
        print("| messages a second |", *(f"{round_trip(it):.1f} ms |" for it in addresses))
        print("|---" * (len(DELAYS) + 1) + "|", flush=True)
        # The senders take turns, so that a change of the machine's speed affects them alike.
        for far in addresses * ROUNDS:
            for name, work in WORK.items():
                rates.setdefault((name, far), []).append(measure(work, server, far))
        for name in WORK:
            medians = (statistics.median(rates[name, far]) for far in addresses)
            print(f"| {name} |", *(f"{it:,.0f} |" for it in medians))


if __name__ == "__main__":
    main()
