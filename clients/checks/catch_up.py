"""How fast the loops catch up, on a real bus: over a slow link, and after a bad release."""

import contextlib
import json
import queue
import socket
import socketserver
import sys
import tempfile
import threading
import time
import urllib.parse
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from .programs import PATIENCE, Command, run, serving, started

ROUND_TRIP = 0.3
BACKLOG = 200
# After 210 seconds, the first messages have only their last receive left.
BAD_SECONDS = [120, 300]
NEW_STORIES = 15

# The count, the seconds between messages, the number of stories, and whether they are new.
PUBLISH = """
import sys, time
from storybus_client import Message, Producer, new_id
count, every, stories, is_new = int(sys.argv[1]), float(sys.argv[2]), int(sys.argv[3]), sys.argv[4]
system, ids = {"system_id": "demo-ncs", "system_type": "ncs"}, [new_id() for _ in range(stories)]
producer = Producer()
for n in range(count):
    payload = {"at": time.time(), "is_new": is_new == "new"}
    story = ids[n % stories]
    producer.publish(Message.create("acme.note", payload, system=system, correlation_id=story))
    time.sleep(every)
"""
# Both print when each handler begins. Arguments: the options, a handler's seconds, and `fail` or a
# count of messages after which to stop.
PYTHON = """
import json, sys, time
from storybus_client import Consumer
consumer, left = Consumer(), [int(sys.argv[3].replace("fail", "0"))]
def handle(message):
    if sys.argv[3] == "fail":
        raise RuntimeError("a bad release")
    # One write, so that the lines of two threads do not mix.
    sys.stdout.write(json.dumps({"began": time.time(), **message.payload}) + "\\n")
    time.sleep(float(sys.argv[2]))
    left[0] -= 1
    if left[0] == 0:
        consumer.stop()
consumer.run(handle, **json.loads(sys.argv[1]))
"""
NODE = """
const [options, seconds, end] = process.argv.slice(1);
const stop = new AbortController();
process.once("SIGTERM", () => stop.abort());
let left = Number(end);
new (require("./dist/cjs").Consumer)().run(async (message) => {
  if (end === "fail") throw new Error("a bad release");
  console.log(JSON.stringify({ began: Date.now() / 1e3, ...message.payload }));
  await new Promise((resolve) => setTimeout(resolve, seconds * 1e3));
  if (--left === 0) stop.abort();
}, { ...JSON.parse(options.replace("_m", "M")), signal: stop.signal });
"""
LOOPS: dict[str, Command] = {
    "python": [sys.executable, "-c", PYTHON],
    "typescript": ["node", "--input-type=commonjs", "-e", NODE],
}


def forward(source: socket.socket, target: socket.socket) -> None:
    """Passes bytes on half a round trip after they came."""
    on_the_way: queue.Queue[tuple[float, bytes]] = queue.Queue()

    def read() -> None:
        with contextlib.suppress(OSError):
            while data := source.recv(65536):
                on_the_way.put((time.monotonic() + ROUND_TRIP / 2, data))
        on_the_way.put((0, b""))

    threading.Thread(target=read, daemon=True).start()
    with contextlib.suppress(OSError):
        while (chunk := on_the_way.get())[1]:
            time.sleep(max(0, chunk[0] - time.monotonic()))
            target.sendall(chunk[1])
        target.shutdown(socket.SHUT_WR)


@contextlib.contextmanager
def slow_link(base_url: str) -> Iterator[str]:
    """The bus's URL behind a link with the round trip."""
    bus = urllib.parse.urlsplit(base_url)

    class Connection(socketserver.BaseRequestHandler):
        def handle(self) -> None:
            with socket.create_connection((bus.hostname, bus.port or 80)) as far:
                for end in (far, self.request):
                    end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                threading.Thread(target=forward, args=(self.request, far), daemon=True).start()
                forward(far, self.request)

    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), Connection) as link:
        link.daemon_threads = True
        threading.Thread(target=link.serve_forever, daemon=True).start()
        yield f"http://127.0.0.1:{link.server_address[1]}{bus.path}"
        link.shutdown()


def handler_starts(output: str) -> list[dict[str, float]]:
    return [json.loads(line) for line in output.splitlines() if line.startswith('{"began"')]


@dataclass(frozen=True)
class Trial:
    """One library on a bus of its own."""

    loop: Command
    where: Path
    scratch: Path
    variables: dict[str, str]
    logins: dict[str, Any]

    def publish(self, count: int, every: float, stories: int, age: str = "old") -> None:
        words = map(str, (count, every, stories, age))
        run([sys.executable, "-c", PUBLISH, *words], self.where, self.variables)


@contextlib.contextmanager
def trial_of(binary: Path, home: Path, library: str) -> Iterator[Trial]:
    """`home` has the built libraries."""
    with (
        tempfile.TemporaryDirectory() as name,
        serving(binary, Path(name), "--demo") as (_, logins),
    ):
        variables = {
            "STORYBUS_CREDENTIALS": str(Path(name, "storybus-data/credentials.json")),
            "PYTHONPATH": str(home / "site"),
        }
        yield Trial(LOOPS[library], home / "typescript", Path(name), variables, logins)


def measure_backlog(binary: Path, home: Path, library: str) -> str:
    with trial_of(binary, home, library) as trial, slow_link(trial.logins["base_url"]) as far_url:
        far = trial.scratch / "far.json"
        far.write_text(json.dumps({**trial.logins, "base_url": far_url}))
        variables = trial.variables | {"STORYBUS_CREDENTIALS": str(far)}

        def handle(count: int) -> list[dict[str, float]]:
            command = [*trial.loop, '{"max_messages":10}', "0", str(count)]
            return handler_starts(run(command, trial.where, variables))

        def round_trips() -> float:
            starts = handle(BACKLOG)
            return (starts[-1]["began"] - starts[0]["began"]) / ROUND_TRIP / BACKLOG

        trial.publish(BACKLOG, every=0, stories=20)
        plain = round_trips()
        # The old process stops in its first batch, and returns nine messages.
        trial.publish(BACKLOG + 2, every=0, stories=20)
        handle(2)
        deployed = round_trips()
    return (
        f"{library:10} {home.name:8} {plain:.3f} round trips a message, "
        f"and {deployed:.3f} after a deployment"
    )


def measure_bad_release(binary: Path, home: Path, library: str, seconds: int) -> str:
    with trial_of(binary, home, library) as trial:
        loop, log = [*trial.loop, '{"concurrency":20}'], trial.scratch / "loop.log"
        with started([*loop, "0", "fail"], trial.where, log, trial.variables) as bad:
            trial.publish(seconds, every=1, stories=seconds)
            bad.terminate()
            bad.wait(PATIENCE)
        with started([*loop, "4", "0"], trial.where, log, trial.variables):
            time.sleep(5)
            trial.publish(NEW_STORIES, every=10, stories=NEW_STORIES, age="new")
        waits = [it["began"] - it["at"] for it in handler_starts(log.read_text()) if it["is_new"]]
    return (
        f"{library:10} {home.name:8} after a bad release of {seconds} s, "
        f"{len(waits)} of {NEW_STORIES} new stories, each within {max(waits, default=0):.1f} s"
    )
