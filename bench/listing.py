#!/usr/bin/env python3
"""Measures the memory of `storybus message list`, in the command and in the bus.

    bench/listing.py target/dist/storybus [MESSAGES ...]

It lists the first messages of one archive, each time from a bus that was just started. It fails if
the longest list takes a fifth more memory than the shortest.
"""

import datetime
import os
import pathlib
import subprocess
import sys
import tempfile
import time
from typing import Any

from stories import FLAGS, Client, fill, megabytes

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "tools"))
from devtools.servers import serving

ALLOWED_GROWTH = 1.2
LOGIN = ("client_id", "client_secret")
# In lines. They fill more than a pipe, so the command is still running so far from its end.
SAMPLE_EVERY = 100


def publish(program: str, logins: dict[str, Any], counts: list[int]) -> dict[int, str]:
    """Returns for each count the time before which so many messages were published."""
    example = subprocess.check_output([program, "example", "story.context"], text=True)
    ends, published = {}, 0
    for count in counts:
        producer = Client(logins["base_url"], logins["producer"])
        fill(producer, example, count - published, prefix=f"s{count}-")
        published = count
        time.sleep(0.1)
        ends[count] = datetime.datetime.now(datetime.UTC).strftime("%Y-%m-%dT%H:%M:%S.%fZ")
        time.sleep(0.1)
    return ends


def measure(program: str, bus: int, logins: dict[str, Any], end: str, count: int) -> list[float]:
    """The seconds of a list, and the most memory of the command and of the bus."""
    login = {f"STORYBUS_{name.upper()}": logins["operator"][name] for name in LOGIN}
    words = [program, "message", "list", "--from", "2001-01-01", "--to", end]
    env = login | {"STORYBUS_URL": logins["base_url"]}
    begun, lines, peaks = time.monotonic(), 0, [0.0, 0.0]
    with subprocess.Popen(words, env=env, stdout=subprocess.PIPE) as command:
        for lines, _ in enumerate(command.stdout or [], 1):
            if lines % SAMPLE_EVERY == 1 and lines < count - SAMPLE_EVERY:
                peaks = list(map(max, peaks, map(megabytes, (command.pid, bus)), strict=True))
    if lines != count:
        sys.exit(f"the list has {lines} of {count} messages")
    return [time.monotonic() - begun, *peaks]


def main() -> None:
    program = os.path.abspath(sys.argv[1])
    counts = sorted(map(int, sys.argv[2:] or ["10000", "100000"]))
    print("| messages | seconds | memory of the command, MB | memory of the bus, MB |")
    print("|---" * 4 + "|")
    rows = []
    with tempfile.TemporaryDirectory() as directory:
        folder = pathlib.Path(directory)
        with serving(program, folder, *FLAGS) as (bus, logins):
            ends = publish(program, logins, counts)
            bus.terminate()
            bus.wait()
        for count in counts:
            with serving(program, folder, *FLAGS, handover=f"{count}.json") as (bus, again):
                logins["base_url"] = again["base_url"]
                rows.append(measure(program, bus.pid, logins, ends[count], count))
                bus.terminate()
                bus.wait()
            print(f"| {count:,} | {' | '.join(f'{value:.1f}' for value in rows[-1])} |", flush=True)
    if any(rows[-1][column] > ALLOWED_GROWTH * rows[0][column] for column in (1, 2)):
        sys.exit("the memory grows with the list")


if __name__ == "__main__":
    main()
