#!/usr/bin/env python3
"""Measures `relay --from-table` with an outbox on SQLite, on Linux: bench/table.py PROGRAM [ROWS]

It needs MariaDB or MySQL, as in STORYBUS_MYSQLD, and the client `mariadb`.
"""

import contextlib
import json
import os
import re
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "tools"))
from devtools.mysql import MySqlServer, mysql
from devtools.servers import processor_seconds, serving

PROGRAM = Path(sys.argv[1]).resolve()
ROWS = int(sys.argv[2]) if len(sys.argv) > 2 else 1_000_000
STORIES, IDLE_SECONDS = 2_000, 60


def peak_mib(pid: int) -> float:
    [kib] = re.findall(r"VmHWM:\s*(\d+)", Path(f"/proc/{pid}/status").read_text())
    return int(kib) / 1024


def sql(server: MySqlServer, statements: str) -> str:
    login = ["--no-defaults", "--host=127.0.0.1", f"--port={server.port}", "--user=root"]
    return subprocess.check_output(["mariadb", *login, "-N"], input=statements, text=True)


def fill(server: MySqlServer, rows: int, target: str) -> None:
    """Makes the database anew, with snapshots of 1 kB."""
    schema = subprocess.check_output([PROGRAM, "outbox", "schema", "--mysql"], text=True)
    message = json.loads(subprocess.check_output([PROGRAM, "example", "story.context"]))
    message |= {"message_id": "<id>", "correlation_id": "<story>"}
    message |= {"extensions": {"com.example.text": "x" * 600}}
    message["payload"] |= {"story_id": "<story>", "sequence_number": "<number>"}
    text = json.dumps(message).replace('"<number>"', "<number>")
    values = {
        "<id>": "CONCAT(LEFT(SHA2(n, 256), 8), '-0000-4000-8000-', LPAD(n, 12, '0'))",
        "<story>": f"CONCAT('00000000-0000-4000-8000-', LPAD(n % {STORIES}, 12, '0'))",
        "<number>": f"n DIV {STORIES} + 1",
    }
    payload = re.sub(r"<\w+>", lambda it: f"', {values[it[0]]}, '", text)
    numbers = ", ".join(f"({it})" for it in range(STORIES))
    inserts = (
        "INSERT INTO storybus_outgoing (target, message_key, order_group, payload)"
        f" SELECT '{target}', {values['<id>']}, {values['<story>']}, CONCAT('{payload}')"
        f" FROM (SELECT n + {first} AS n FROM numbers) AS these ORDER BY n;"
        for first in range(0, rows, STORIES)
    )
    setup = "DROP DATABASE IF EXISTS news; CREATE DATABASE news; USE news;\n"
    setup += f"{schema} CREATE TABLE numbers (n INT); INSERT INTO numbers VALUES {numbers};"
    sql(server, setup + "".join(inserts))


@contextlib.contextmanager
def relay(server: MySqlServer, folder: str) -> Iterator[int]:
    """The process id of a relay with a new outbox."""
    with tempfile.TemporaryDirectory(dir=folder) as home:
        outbox = f"--outbox={home}/outbox.db"
        subprocess.check_output([PROGRAM, "outbox", "migrate", outbox])
        flags = [outbox, "--no-listen", "--log=error", f"--from-table={server.url}/news"]
        with subprocess.Popen([str(PROGRAM), "relay", *flags], cwd=folder) as process:
            try:
                yield process.pid
            finally:
                process.kill()


def backlog(server: MySqlServer, folder: str, rows: int, target: str, unfinished: str) -> None:
    """Prints a line of the table. Meanwhile it inserts a row now and then, and rolls it back."""
    fill(server, rows, target)
    insert = "INSERT INTO storybus_outgoing (target, message_key, payload) VALUES ('a', 'a', '')"
    look = (
        f"USE news; BEGIN; SET @began = SYSDATE(6); {insert};"
        "SELECT TIMESTAMPDIFF(MICROSECOND, @began, SYSDATE(6)); ROLLBACK;"
        f"SELECT 1 FROM storybus_outgoing WHERE state IN ({unfinished}) LIMIT 1"
    )
    with relay(server, folder) as pid:
        began, longest, is_left = time.monotonic(), 0, ["1"]
        while is_left:
            time.sleep(0.25)
            took, *is_left = sql(server, look).split()
            longest = max(longest, int(took))
        rate, micros = rows / (time.monotonic() - began), processor_seconds(pid) / rows * 1e6
        what = "delivered to the bus" if target == "bus" else "into the outbox"
        figures = f"{rate:,.0f} | {micros:.0f} | {peak_mib(pid):.0f} | {longest / 1000:.0f}"
        print(f"| {rows:,} {what} | {figures} |", flush=True)


def idle(server: MySqlServer, folder: str) -> None:
    fill(server, 0, "bus")

    def shares(*pids: int) -> list[float]:
        time.sleep(10)
        before = list(map(processor_seconds, pids))
        time.sleep(IDLE_SECONDS)
        after = map(processor_seconds, pids)
        return [(now - then) / IDLE_SECONDS for now, then in zip(after, before, strict=True)]

    with relay(server, folder) as pid:
        own, of_server = shares(pid, server.process.pid)
    print(f"\nidle, of a core: the relay {own:.2%}, the whole server {of_server:.2%}")


def main() -> None:
    os.environ["TMPDIR"] = str(PROGRAM.parent)
    with (
        tempfile.TemporaryDirectory() as folder,
        serving(PROGRAM, Path(folder), "--demo", "--log=error"),
        mysql("--innodb-buffer-pool-size=2G", syncs=True) as server,
    ):
        print("| rows | a second | µs | peak memory, MiB | the longest `INSERT`, ms |")
        print("|---" * 5 + "|")
        for rows in (ROWS // 10, ROWS):
            backlog(server, folder, rows, "elsewhere", "'new', 'taking'")
        backlog(server, folder, ROWS // 10, "bus", "'new', 'taking', 'pending'")
        if sql(server, "SELECT 1 FROM news.storybus_outgoing WHERE state <> 'delivered' LIMIT 1"):
            sys.exit("the bus has not taken every row")
        idle(server, folder)


if __name__ == "__main__":
    main()
