#!/usr/bin/env python3
"""Measures a relay whose PostgreSQL is 0, 1 and 20 ms away, next to pg-boss. It needs Linux.

    bench/distance.py PROGRAM FOLDER

In FOLDER, run `npm install pg-boss@10` first. Both deliver the same snapshots to one bus, with 64
under way. The time is from the first delivery to the last, as their own tables have it.
"""

import asyncio
import json
import os
import subprocess
import sys
import tempfile
import threading
import uuid
from collections.abc import Callable
from pathlib import Path
from urllib.parse import urlsplit

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "tools"))
from devtools.servers import postgres, postgres_program, serving

PROGRAM, NODE_FOLDER = (Path(it).resolve() for it in sys.argv[1:3])
WORKER = (Path(__file__).parent / "peers/pg-boss.mjs").read_text()
ROUND_TRIPS = [0, 0.001, 0.020]
MESSAGES, OF_ONE_STORY = 2000, 100
LOOP = asyncio.new_event_loop()


def distant(server: str, round_trip: float) -> str:
    """The address of the same server through a proxy that delays each direction."""
    port = urlsplit(server).port

    async def carry(source: asyncio.StreamReader, sink: asyncio.StreamWriter) -> None:
        while data := await source.read(1 << 20):
            LOOP.call_later(round_trip / 2, sink.write, data)
        LOOP.call_later(round_trip, sink.close)

    async def serve(client_in: asyncio.StreamReader, client_out: asyncio.StreamWriter) -> None:
        server_in, server_out = await asyncio.open_connection("127.0.0.1", port)
        both = carry(client_in, server_out), carry(server_in, client_out)
        await asyncio.gather(*both, return_exceptions=True)

    if not round_trip:
        return server
    starting = asyncio.start_server(serve, "127.0.0.1", 0)
    proxy = asyncio.run_coroutine_threadsafe(starting, LOOP).result()
    return server.replace(f":{port}", f":{proxy.sockets[0].getsockname()[1]}")


def sql(database: str, statement: str) -> str:
    """The answer of a statement."""
    psql = [str(postgres_program("psql")), database, "-XAtq", "--set=ON_ERROR_STOP=1"]
    return subprocess.check_output(psql, input=statement, text=True)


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


def relay(near: str, far: str, count: int, stories: int) -> float:
    """Messages a second."""
    subprocess.check_output([PROGRAM, "outbox", "migrate", "--outbox", near])
    values = ", ".join(
        f"('bus', '{key}', '{story}', '\\x{text.encode().hex()}')"
        for key, story, text in snapshots(count, stories)
    )
    sql(near, f"INSERT INTO sender_log (target, key, order_group, payload) VALUES {values}")
    flags = ["--no-listen", "--until-empty", "--log=error", "--outbox", far]
    subprocess.check_output([str(PROGRAM), "relay", *flags])
    times = sql(near, "SELECT finished_at FROM sender_log WHERE state = 'delivered'")
    return rate(times, count)


def pg_boss(near: str, far: str, mode: str) -> float:
    """Messages a second."""
    lines = "\n".join(text for _, _, text in snapshots(MESSAGES, MESSAGES))
    command = ["node", "--input-type=module", "--eval", WORKER, near, far, mode]
    with tempfile.TemporaryFile("w+") as file:
        file.write(lines)
        file.seek(0)
        subprocess.run(command, stdin=file, cwd=NODE_FOLDER, check=True, timeout=300)
    completed = "extract(epoch FROM completed_on) * 1000 FROM pgboss.job WHERE state = 'completed'"
    return rate(sql(near, f"SELECT {completed} AND name = 'bus'"), MESSAGES)


def rate(milliseconds: str, count: int) -> float:
    """Deliveries a second after the first ones."""
    times = sorted(map(float, milliseconds.split()))
    if len(times) != count:
        sys.exit(f"only {len(times)} of {count} messages were delivered")
    return 1000 * sum(time > times[0] for time in times) / (times[-1] - times[0])


WORK: dict[str, Callable[[str, str], float]] = {
    "storybus": lambda near, far: relay(near, far, MESSAGES, MESSAGES),
    "pg-boss, `work`": lambda near, far: pg_boss(near, far, "work"),
    "pg-boss, `fetch` and `complete` in a loop": lambda near, far: pg_boss(near, far, "loop"),
    "storybus, one story in order": lambda near, far: relay(near, far, OF_ONE_STORY, 1),
}


def main() -> None:
    """Prints the table."""
    threading.Thread(target=LOOP.run_forever, daemon=True).start()
    with (
        tempfile.TemporaryDirectory(dir=PROGRAM.parent) as folder,
        serving(PROGRAM, Path(folder), "--demo", "--log=error"),
        postgres(syncs=True) as server,
    ):
        os.environ["STORYBUS_CREDENTIALS"] = f"{folder}/storybus-data/credentials.json"
        print("| messages a second |", *(f"{it * 1000:.0f} ms |" for it in ROUND_TRIPS))
        print("|---" * (len(ROUND_TRIPS) + 1) + "|")
        for name, work in WORK.items():
            rates = []
            for round_trip in ROUND_TRIPS:
                database = f"run_{uuid.uuid4().hex}"
                sql(f"{server}/postgres", f"CREATE DATABASE {database}")
                far = distant(server, round_trip)
                rates.append(work(f"{server}/{database}", f"{far}/{database}"))
            print(f"| {name} |", *(f"{it:,.0f} |" for it in rates), flush=True)


if __name__ == "__main__":
    main()
