#!/usr/bin/env python3
"""Publishes the same kind of snapshots singly and in batches, in turns, and prints the medians.

    bench/batches.py target/dist/storybus [MESSAGES]

The client is `storybus publish`. A line break in each envelope makes it send them singly,
with different stories side by side.
"""

import json
import os
import pathlib
import statistics
import subprocess
import sys
import tempfile
import time
import uuid

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "tools"))
from devtools.servers import processor_seconds, serving

ROUNDS = 3
SNAPSHOTS_OF_A_STORY = 10
# Clients at once, and how many stories take turns in each one's messages.
LOADS = [(1, 1), (1, 100), (16, 100)]


def envelopes(example: str, count: int, stories: int) -> list[str]:
    """Snapshots of 4 kB, of so many stories in turn."""
    message, lines = json.loads(example), []
    message["payload"]["extensions"] = {"com.example.notes": os.urandom(1700).hex()}
    ids: list[str] = []
    for n in range(count):
        if n % (stories * SNAPSHOTS_OF_A_STORY if stories > 1 else count) == 0:
            ids, first = [str(uuid.uuid4()) for _ in range(stories)], n
        story = ids[n % stories]
        message |= {"message_id": str(uuid.uuid4()), "correlation_id": story}
        message["payload"] |= {"story_id": story, "sequence_number": (n - first) // stories + 1}
        lines.append(json.dumps(message))
    return lines


def files(folder: pathlib.Path, lines: list[str], batched: bool) -> list[str]:
    name = uuid.uuid4().hex[:8]
    texts = ["\n".join(lines)] if batched else ["{\n" + line[1:] for line in lines]
    for n, text in enumerate(texts):
        (folder / f"{name}{n}").write_text(text)
    return [f"{name}{n}" for n in range(len(texts))]


def publish(program: str, folder: pathlib.Path, pid: int, work: list[list[str]]) -> list[float]:
    """Runs a client for each list of files. Returns the time, and the bus's processor time."""
    os.sync()
    began, before = time.monotonic(), processor_seconds(pid)
    clients = [
        subprocess.Popen([program, "publish", *names], cwd=folder, stdout=subprocess.DEVNULL)
        for names in work
    ]
    if [client.wait() for client in clients] != [0] * len(clients):
        sys.exit("a message was not accepted")
    return [time.monotonic() - began, processor_seconds(pid) - before]


def measure(program: str, load: tuple[int, int], count: int, batched: bool) -> tuple[float, float]:
    """Messages a second, and the bus's processor time for each in µs."""
    clients, stories = load
    with tempfile.TemporaryDirectory(dir=pathlib.Path(program).parent) as name:
        folder = pathlib.Path(name)
        with serving(program, folder, "--demo", "--log=error") as (bus, _):
            example = subprocess.check_output([program, "example", "story.context"], text=True)
            costs = []
            # The first run has little but the log-ins, which are slow on purpose.
            for each in (1, 1 + count // clients):
                lines = [envelopes(example, each, stories) for _ in range(clients)]
                work = [files(folder, own, batched) for own in lines]
                costs.append(publish(program, folder, bus.pid, work))
            took, processor = (whole - log_ins for log_ins, whole in zip(*costs, strict=True))
            sent = count // clients * clients
            return sent / took, processor / sent * 1e6


def main() -> None:
    if len(sys.argv) < 2:
        sys.exit(__doc__)
    program = os.path.abspath(sys.argv[1])
    count = int(sys.argv[2]) if len(sys.argv) > 2 else 8000
    print("| clients | stories | single, a second | batches | single, µs | batches |")
    print("|---|---|---|---|---|---|")
    for load in LOADS:
        rounds = [[measure(program, load, count, b) for b in (False, True)] for _ in range(ROUNDS)]
        cells = [statistics.median(r[b][f] for r in rounds) for f in (0, 1) for b in (0, 1)]
        print(f"| {load[0]} | {load[1]} | {' | '.join(f'{c:,.0f}' for c in cells)} |", flush=True)


if __name__ == "__main__":
    main()
