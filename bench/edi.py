#!/usr/bin/env python3
"""Measures AS2 from outside, on Linux: bench/edi.py BINARY [MESSAGES]

Ends with 1 if a figure misses its goal. All traffic stays on loopback.
"""

import contextlib
import json
import os
import re
import socket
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
from devtools.servers import serving

BINARY = Path(sys.argv[1]).resolve()
MESSAGES = int(sys.argv[2]) if len(sys.argv) > 2 else 5000
ENVIRONMENT = {name: value for name, value in os.environ.items() if "STORYBUS" not in name}
RELAY = "relay --no-listen --partners partners.toml"
# `partners add` allows each partner 8 attempts at once.
SLOW_PARTNERS, SLOW_ATTEMPTS, PAIRS = 10, 50, 7


def run(words: str) -> bytes:
    """The output of a command."""
    return subprocess.check_output([BINARY, *words.split()], env=ENVIRONMENT)


def until(condition: Callable[[], object]) -> None:
    """Waits for up to five minutes."""
    end = time.monotonic() + 300
    while not condition():
        if time.monotonic() > end:
            sys.exit("no progress:\n" + "".join(f.read_text()[-999:] for f in Path().glob("*.log")))
        time.sleep(0.1)


@contextlib.contextmanager
def running(words: str) -> Iterator[Path]:
    """Runs a command in the background, and yields its directory in /proc."""
    with open(f"{words.split()[0]}.log", "w") as log:
        child = subprocess.Popen([BINARY, *words.split()], env=ENVIRONMENT, stdout=log, stderr=log)
    try:
        yield Path(f"/proc/{child.pid}")
    finally:
        child.kill()
        child.wait()


def peak_mib(process: Path) -> float:
    """The most memory that a process has had."""
    return int(re.findall(r"VmHWM:\s*(\d+)", (process / "status").read_text())[0]) / 1024


def milliseconds_each(process: Path) -> float:
    """The processor time of a process for each message."""
    ticks = sum(map(int, (process / "stat").read_text().split()[13:15]))
    return 1000 * ticks / os.sysconf("SC_CLK_TCK") / MESSAGES


def invoice(number: int) -> bytes:
    """An interchange of 10 kB."""
    lines = "".join(f"LIN+{n}++4012345{n:06}:EN'QTY+47:12'PRI+AAA:19.95'" for n in range(200))
    head = f"UNB+UNOC:3+HUB+ACME+261005:0930+{number}'UNH+1+INVOIC:D:96A:UN'BGM+380+{number}+9'"
    return f"{head}{lines}UNT+603+1'UNZ+1+{number}'".encode()


class Outbox:
    """A new outbox on SQLite."""

    def __init__(self) -> None:
        name = f"{uuid.uuid4()}.db"
        self.flag = f"--outbox {name}"
        run(f"outbox migrate --edi {self.flag}")
        self.db = sqlite3.connect(name, timeout=60)

    def add(self, rows: list[tuple[str, str, bytes]]) -> None:
        """Enqueues targets, keys and payloads."""
        with self.db:
            self.db.executemany(
                "INSERT INTO sender_log (target, key, payload) VALUES (?,?,?)", rows
            )

    def rate(self, target: str) -> float:
        """Waits for a target's messages. Returns how many were delivered in a second."""
        pending = "SELECT 1 FROM sender_log INDEXED BY sender_log_state"
        pending += " WHERE state = 'pending' AND target = ? LIMIT 1"
        until(lambda: not self.db.execute(pending, [target]).fetchall())
        span = "SELECT count(*), max(finished_at) - min(first_attempt_at) FROM sender_log"
        [(count, took)] = self.db.execute(f"{span} WHERE state = 'delivered'")
        if count != MESSAGES:
            sys.exit(f"only {count} of {MESSAGES} messages were delivered")
        return float(1000 * count / took)


def throughput() -> bool:
    """From an outbox through a relay to `storybus receive`."""
    with socket.create_server(("127.0.0.1", 0)) as probe:
        address = f"127.0.0.1:{probe.getsockname()[1]}"
    run(f"partners add acme --from HUB --to ACME --url http://{address}/")
    run(f"partners add hub --from ACME --to HUB --url http://{address}/ --partners acme.toml")
    outbox = Outbox()
    outbox.add([("acme", str(n), invoice(n)) for n in range(MESSAGES)])
    with running(f"receive --partners acme.toml --into inbox --listen {address}") as receiver:
        until(lambda: "receiving" in Path("receive.log").read_text())
        with running(f"{RELAY} --no-bus {outbox.flag}") as relay:
            rate = outbox.rate("acme")
            print(f"{rate:.0f} messages of {len(invoice(1))} bytes a second (goal: 300)")
            for name, process in [("relay", relay), ("receiver", receiver)]:
                print(f"{name}: {milliseconds_each(process):.2f} ms, {peak_mib(process):.0f} MiB")
    return rate >= 300 and len(list(Path("inbox").glob("*.edi"))) == MESSAGES


def bus_rate(silent: socket.socket, attempts: int) -> tuple[float, float, float]:
    """The rate to the bus, and the relay's memory and processor time, while attempts wait."""
    outbox, example = Outbox(), json.loads(run("example telling.started"))
    for n in range(attempts):
        own = invoice(n).replace(b"+ACME+", b"+SLOW%d+" % (n % SLOW_PARTNERS))
        outbox.add([(f"slow{n % SLOW_PARTNERS}", str(n), own)])
    keys = [str(uuid.uuid4()) for _ in range(MESSAGES)]
    with contextlib.ExitStack() as connections, running(f"{RELAY} {outbox.flag}") as relay:
        for _ in range(attempts):
            connections.enter_context(silent.accept()[0])
        outbox.add([("bus", k, json.dumps(example | {"message_id": k}).encode()) for k in keys])
        before = milliseconds_each(relay)
        return outbox.rate("bus"), peak_mib(relay), milliseconds_each(relay) - before


def slow_partners() -> bool:
    """Alternates runs with and without partners that never answer."""
    with socket.create_server(("127.0.0.1", 0)) as silent:
        silent.settimeout(60)
        url = f"http://127.0.0.1:{silent.getsockname()[1]}/"
        for number in range(SLOW_PARTNERS):
            names = f"--from HUB --to SLOW{number} --partner-certificate ACME.crt"
            run(f"partners add slow{number} {names} --url {url}")
        with serving(BINARY, Path(), "--demo"):
            pairs = [(bus_rate(silent, 0), bus_rate(silent, SLOW_ATTEMPTS)) for _ in range(PAIRS)]
    ratios = sorted(slow[0] / alone[0] for alone, slow in pairs)
    ratio, memory = statistics.median(ratios), max(slow[1] for _, slow in pairs)
    work = statistics.median(slow[2] / alone[2] for alone, slow in pairs)
    print(f"while {SLOW_ATTEMPTS} attempts wait: {memory:.0f} MiB (goal: 80)")
    print(f"rate to the bus: {ratio:.2f} (goal: 0.9), from {ratios[0]:.2f} to {ratios[-1]:.2f}")
    print(f"the relay's processor time for a message to the bus: {work:.2f} of that without")
    return memory < 80 and ratio >= 0.9


if __name__ == "__main__":
    print(f"load average: {os.getloadavg()[0]:.1f}")
    # Next to the binary, because the system's temporary directory may be in memory.
    with tempfile.TemporaryDirectory(dir=BINARY.parent) as folder, contextlib.chdir(folder):
        sys.exit(not all([throughput(), slow_partners()]))
