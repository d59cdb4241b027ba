#!/usr/bin/env python3
"""Measures the present state on one machine: a read, a replay of the latest, and an erasure.

    bench/stories.py target/dist/storybus [STORIES ...]

Each number of stories gets a bus of its own, which is started again before it is measured.
"""

import contextlib
import http.client
import json
import os
import pathlib
import random
import statistics
import subprocess
import sys
import tempfile
import time
import urllib.parse
import uuid
from typing import Any

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "tools"))
from devtools.servers import processor_seconds, serving

READS = 2000
BATCH = 100
FLAGS = ["--demo", "--log=warn"]


class Client:
    """One client of the bus, on one connection."""

    def __init__(self, url: str, login: dict[str, str]) -> None:
        self.connection = http.client.HTTPConnection(urllib.parse.urlsplit(url).netloc)
        self.headers = {"Content-Type": "application/x-www-form-urlencoded"}
        form = {name: login[name] for name in ("client_id", "client_secret")}
        body = urllib.parse.urlencode(form | {"grant_type": "client_credentials"})
        token = self.call("POST", "oauth/token", body)["access_token"]
        self.headers = {"Authorization": f"Bearer {token}"}

    def call(self, method: str, path: str, body: str = "") -> Any:
        self.connection.request(method, f"/v1/{path}", body or None, self.headers)
        answer = self.connection.getresponse()
        text = answer.read()
        if answer.status >= 300:
            sys.exit(f"{method} {path}: {answer.status} {text!r}")
        return json.loads(text)


def megabytes(pid: int) -> float:
    """The memory that the process has allocated, without files that it has mapped."""
    status = pathlib.Path(f"/proc/{pid}/status").read_text()
    return int(status.partition("RssAnon:")[2].split()[0]) / 1000


def fill(producer: Client, example: str, stories: int, prefix: str = "s") -> None:
    """Publishes one snapshot of each story."""
    message = json.loads(example)
    for first in range(0, stories, BATCH):
        lines = []
        for n in range(first, min(first + BATCH, stories)):
            message |= {"message_id": str(uuid.uuid4()), "correlation_id": str(uuid.uuid4())}
            notes = {"com.example.notes": os.urandom(500).hex()}
            message["payload"] |= {"story_id": f"{prefix}{n}", "extensions": notes}
            lines.append(json.dumps(message))
        results = producer.call("POST", "jwt/messages:batch", "\n".join(lines))["results"]
        if any(result["status"] != 202 for result in results):
            sys.exit(f"a snapshot was refused: {results[0]}")


def finish(operator: Client, pid: int, job: dict[str, Any]) -> tuple[dict[str, Any], float, float]:
    """Waits for a job. Returns it, its seconds, and the most memory that the bus had meanwhile."""
    begun, peak = time.monotonic(), megabytes(pid)
    while job["finished_at"] is None:
        time.sleep(0.02)
        peak = max(peak, megabytes(pid))
        job = operator.call("GET", f"admin/tenants/{job['tenant']}/jobs/{job['job_id']}")
    return job, time.monotonic() - begun, peak


def reads(buses: dict[int, tuple[int, dict[str, Any]]]) -> dict[int, list[str]]:
    """Reads from the buses in turns, so that other work on the machine slows all of them alike."""
    clients = {n: Client(it["base_url"], it["consumer"]) for n, (_, it) in buses.items()}
    times: dict[int, list[float]] = {n: [] for n in buses}
    before = {n: processor_seconds(pid) for n, (pid, _) in buses.items()}
    for _ in range(READS):
        for n, (_, logins) in buses.items():
            path = f"tenants/{logins['tenant']}/stories/s{random.randrange(n)}/snapshot"
            begun = time.perf_counter()
            clients[n].call("GET", path)
            times[n].append(time.perf_counter() - begun)
    used = {n: (processor_seconds(pid) - before[n]) / READS for n, (pid, _) in buses.items()}
    return {n: [f"{statistics.median(times[n]) * 1e6:.0f}", f"{used[n] * 1e6:.0f}"] for n in buses}


def jobs(pid: int, logins: dict[str, Any], stories: int) -> list[str]:
    operator = Client(logins["base_url"], logins["operator"])
    path = f"admin/tenants/{logins['tenant']}"
    vendor = operator.call("POST", f"{path}/consumers", '{"name": "vendor"}')["client_id"]
    before = processor_seconds(pid)
    job = operator.call("POST", f"{path}/consumers/{vendor}/replays", '{"latest": true}')
    job, seconds, peak = finish(operator, pid, job)
    if job["moved"] != stories:
        sys.exit(f"the replay is not whole: {job}")
    used = (processor_seconds(pid) - before) / stories
    _, erasure, _ = finish(operator, pid, operator.call("DELETE", f"{path}/stories/s0"))
    return [f"{seconds:.2f}", f"{used * 1e6:.0f}", f"{peak:.0f}", f"{erasure:.2f}"]


def main() -> None:
    program = os.path.abspath(sys.argv[1])
    example = subprocess.check_output([program, "example", "story.context"], text=True)
    print("| stories | read, µs | processor, µs | replay, s | processor, µs a story ", end="")
    print("| memory, MB | erasure, s | database, MB |")
    print("|---" * 8 + "|")
    with contextlib.ExitStack() as stack:
        root, buses = pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory())), {}
        for stories in sorted(map(int, sys.argv[2:] or ["1000", "10000", "100000"]), reverse=True):
            folder = root / str(stories)
            folder.mkdir()
            with serving(program, folder, *FLAGS) as (bus, logins):
                fill(Client(logins["base_url"], logins["producer"]), example, stories)
                bus.terminate()
                bus.wait()
            bus, again = stack.enter_context(serving(program, folder, *FLAGS, handover="2.json"))
            buses[stories] = (bus.pid, logins | {"base_url": again["base_url"]})
        for stories, row in sorted(reads(buses).items()):
            row += jobs(*buses[stories], stories)
            size = (root / str(stories) / "storybus-data/bus.db").stat().st_size / 1e6
            print(f"| {stories:,} | {' | '.join(row)} | {size:.0f} |", flush=True)


if __name__ == "__main__":
    main()
