"""Sends messages through a faulty proxy while bus, producer and consumer are killed.

Every message has to have one effect in the consumer's database, in the order of its story. A second
consumer receives batches without an inbox. Its last call for a story must be the newest message.
"""

import contextlib
import json
import sqlite3
import subprocess
import time
from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path

from .programs import PATIENCE, Command, Failed, run, serving, started, wait_for
from .proxy import Proxy

SECRET = "only-for-this-check"
DEFINITIONS = f"""
[[workspaces]]
name = "chaos"
producers = [{{ name = "p", id = "p1", secret = "{SECRET}", system_ids = ["demo-ncs"], message_types = ["*"] }}]
consumers = [
    {{ name = "c", id = "c1", secret = "{SECRET}", max_receives = 100 }},
    {{ name = "b", id = "c2", secret = "{SECRET}", max_receives = 100 }},
]
"""  # noqa: E501
#: The verb of each consumer's program, and the table that shows its progress.
CONSUMERS = {"consume": "effects", "batch": "calls"}
CLIENT_IDS = {"produce": "p1", "consume": "c1", "batch": "c2"}


@dataclass(frozen=True)
class Size:
    stories: int
    messages_of_a_story: int
    #: For the producer, the consumers and the bus, each.
    kills: int


SHORT = Size(stories=10, messages_of_a_story=24, kills=2)
LONG = Size(stories=50, messages_of_a_story=40, kills=8)


class Run:
    def __init__(self, binary: Path, client: Command, where: Path, proxy: Proxy) -> None:
        self.binary, self.client, self.where, self.proxy = binary, client, where, proxy
        self.stacks = {name: contextlib.ExitStack() for name in ("produce", *CONSUMERS, "bus")}
        self.processes: dict[str, subprocess.Popen[bytes]] = {}
        self.starts: Counter[str] = Counter()

    def restart(self, name: str) -> None:
        """Kills a process if it runs, and starts it."""
        self.stacks[name].close()
        if name == "bus":
            bus = serving(self.binary, self.where, "--definitions=bus.toml", handover="bus.json")
            self.processes[name], saved = self.stacks[name].enter_context(bus)
            if not self.starts[name]:
                self.operator = saved["operator"]
            self.url = saved["base_url"]
            self.proxy.bus_port = int(self.url.removesuffix("/v1/").rpartition(":")[2])
        else:
            command: Command = [*self.client, name, str(self.starts[name])]
            variables = {
                "STORYBUS_URL": f"http://127.0.0.1:{self.proxy.server_address[1]}",
                "STORYBUS_CLIENT_ID": CLIENT_IDS[name],
                "STORYBUS_CLIENT_SECRET": SECRET,
            }
            process = started(command, self.where, self.where / f"{name}.log", variables)
            self.processes[name] = self.stacks[name].enter_context(process)
        self.starts[name] += 1

    def require_no_failure(self) -> None:
        for name, process in self.processes.items():
            if process.poll() is not None and (name, process.returncode) != ("produce", 0):
                log = (self.where / f"{name}.log").read_text()[-5000:]
                raise Failed(f"{log}\n{name} ended with {process.returncode}")

    def queue(self, consumer: str) -> dict[str, int]:
        variables = {f"STORYBUS_{name.upper()}": value for name, value in self.operator.items()}
        command: Command = [self.binary, "queue", CLIENT_IDS[consumer], "--json", "--url", self.url]
        return dict(json.loads(run(command, self.where, variables)))

    def stop(self) -> None:
        for stack in self.stacks.values():
            stack.close()


def check(binary: Path, client: Command, where: Path, size: Size) -> str:
    """Returns what has happened, in one line."""
    where.mkdir()
    (where / "bus.toml").write_text(DEFINITIONS)
    (where / "confirmed").touch()
    run([*client, "make", str(size.stories), str(size.messages_of_a_story)], where)
    messages = (where / "messages.ndjson").read_text("utf-8").splitlines()
    with contextlib.ExitStack() as stack:
        db = stack.enter_context(contextlib.closing(sqlite3.connect(where / "effects.db", 60)))
        db.execute("PRAGMA journal_mode = WAL")
        for table in ("effects", "repeats", "calls"):
            db.execute(f"CREATE TABLE {table} (body TEXT)")
        proxy = stack.enter_context(Proxy(seed=1))
        stack.callback(proxy.shutdown)
        processes = Run(binary, client, where, proxy)
        stack.callback(processes.stop)
        for name in ("bus", *CONSUMERS, "produce"):
            processes.restart(name)
        kill_until_done(processes, db, len(messages), size.kills)

        def is_empty() -> bool:
            return not any(
                it["visible"] or it["in_flight"] for it in map(processes.queue, CONSUMERS)
            )

        # A second effect of a message could still come.
        wait_for("empty queue", is_empty, where / "consume.log")
        effects = [body for (body,) in db.execute("SELECT body FROM effects ORDER BY rowid")]
        repeats = count(db, "repeats")
        if by_story(effects) != by_story(messages) or processes.queue("consume")["dead_lettered"]:
            raise Failed(
                f"{len(messages)} messages had {len(effects)} effects, {len(set(effects))} of them"
                " different. Some are missing, doubled, changed or out of order"
            )
        calls = [body for (body,) in db.execute("SELECT body FROM calls ORDER BY rowid")]
        if set(calls) != set(messages) or newest(calls) != newest(messages):
            raise Failed("with batches, a message is missing, or a story ends with an older one")
    faults = sum(proxy.faults.values()) - proxy.faults["none"]
    kills = processes.starts.total() - len(processes.starts)
    if not faults or kills < len(processes.starts) * size.kills:
        raise Failed(f"the run proves nothing: it had {faults} faults and {kills} kills")
    return (
        f"{len(effects)} messages of {size.stories} stories, each once and in order;"
        f" {faults} faults, {kills} kills, {repeats} repeated deliveries;"
        f" {len(calls)} calls without an inbox"
    )


def kill_until_done(processes: Run, db: sqlite3.Connection, total: int, kills: int) -> None:
    """Kills by progress, not by time, so that a slow machine sees the same run."""
    last, since = (0, 0), time.monotonic()
    while True:
        processes.require_no_failure()
        confirmed = (processes.where / "confirmed").read_bytes().count(b"\n")
        by_consumer = {name: count(db, CONSUMERS[name], "DISTINCT body") for name in CONSUMERS}
        handled = min(by_consumer.values())
        # The producer is ahead, so the bus is killed in the midst of publishes and of receives.
        progress = {"produce": confirmed, **by_consumer, "bus": (confirmed + handled) / 2}
        due = [
            name
            for name, done in progress.items()
            if processes.starts[name] <= min(kills, done / total * (kills + 1))
        ]
        for name in due:
            processes.restart(name)
        if not due and min(confirmed, handled) >= total:
            return
        if (confirmed, handled) != last:
            last, since = (confirmed, handled), time.monotonic()
        if time.monotonic() > since + PATIENCE:
            raise Failed(f"stalled: {confirmed} of {total} are published, and {handled} handled")
        time.sleep(0.02)


def count(db: sqlite3.Connection, table: str, what: str = "*") -> int:
    return int(db.execute(f"SELECT count({what}) FROM {table}").fetchone()[0])


def newest(bodies: Iterable[str]) -> dict[str, str]:
    return {story: messages[-1] for story, messages in by_story(bodies).items()}


def by_story(bodies: Iterable[str]) -> dict[str, list[str]]:
    stories: dict[str, list[str]] = {}
    for body in bodies:
        stories.setdefault(json.loads(body)["correlation_id"], []).append(body)
    return stories
