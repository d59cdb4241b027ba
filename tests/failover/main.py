"""Promotes a synchronous PostgreSQL standby, while an application enqueues payments and messages.

The former primary comes back read-only, and the database's address moves only after the relay and
every inbox have met it. None of them is restarted. In the end, a partner that deduplicates has
booked each payment once, and each inbox has given each message one effect. It needs Node.js.

Then side_tasks.py restarts a server, and silences its connections, under a relay and a receiver.
"""

import argparse
import contextlib
import json
import os
import shutil
import sys
import tempfile
import threading
from pathlib import Path

import psycopg
import side_tasks
import storybus
from checks.programs import Failed, run, started, wait_for
from cluster import Cluster
from partner import Partner
from storybus_client import Inbox, Message, enqueue, new_id

HERE = Path(__file__).resolve().parent
INBOXES = {
    **dict.fromkeys(["engine", "sessionmaker", "asyncpg", "django"], [sys.executable, "inbox.py"]),
    **dict.fromkeys(["pg", "knex", "drizzle"], ["node", "inbox.mjs"]),
}
#: So many payments are booked before the failover, and as many are enqueued after it.
PAYMENTS = 50


def note():
    system = {"system_id": "demo-ncs", "system_type": "ncs"}
    return Message.create("desk.note", {}, system=system, correlation_id=new_id())


class Application(threading.Thread):
    """Commits a payment and a message together, and repeats a transaction that has failed."""

    def __init__(self, url):
        super().__init__(daemon=True)
        self.url = url
        self.committed = []
        self.ends = threading.Event()

    def run(self):
        insert = "INSERT INTO sender_log (target, key, payload) VALUES ('acme', %s, %s)"
        message = note()
        while not self.ends.wait(0.05):
            key = message.message_id
            with contextlib.suppress(psycopg.Error):
                with psycopg.connect(self.url) as db:
                    enqueue(db, message)
                    db.execute(f"{insert} ON CONFLICT DO NOTHING", [key, key.encode()])
                self.committed.append(key)
                message = note()


def install_programs(home, tools):
    library = HERE.parents[1] / "clients/typescript"
    shutil.copytree(library, home / "library", ignore=shutil.ignore_patterns("node_modules"))
    # Node.js also looks for packages in the directories above a program.
    (home / "node_modules").symlink_to(tools / "node_modules")
    where = shutil.copytree(HERE, home / "programs")
    (where / "package.json").write_text("{}")
    run(["npm", "install", "--install-links", "--no-audit", "../library"], where)
    return where


def start_programs(stack, where, url, bus, partner):
    """The relay and the inboxes, by the names of their logs."""
    partners = f'[partners.acme]\nurl = "http://127.0.0.1:{partner.server_port}/payments"'
    partners += '\nmemory = "1d"'
    (where / "partners.toml").write_text(partners)
    relay = [storybus.binary(), "relay", "--no-listen", "--partners=partners.toml", "--outbox", url]
    commands = {"relay": (relay, bus.producer.env)}
    for kind, program in INBOXES.items():
        create = ["consumers", "create", kind, "--max-receives=100", "--json"]
        client = json.loads(bus.operator.run(*create))
        login = {f"STORYBUS_{it.upper()}": client[it] for it in ("client_id", "client_secret")}
        commands[kind] = ([*program, kind, url], {"STORYBUS_URL": bus.url, **login})
    return {
        name: stack.enter_context(started(command, where, where / f"{name}.log", variables))
        for name, (command, variables) in commands.items()
    }


def check(stack, where, cluster, bus):
    def column(sql, *values):
        with psycopg.connect(cluster.url) as db:
            return sorted(it for [it] in db.execute(sql, values))

    def effects(kind):
        return column("SELECT id FROM effects WHERE inbox = %s", kind)

    def wait(name, what, condition):
        wait_for(f"{what} of {name}", condition, where / f"{name}.log")

    run([storybus.binary(), "outbox", "migrate", "--outbox", cluster.url], where)
    with psycopg.connect(cluster.url) as db:
        Inbox("any").create_table(db)
        db.execute("CREATE TABLE effects (inbox TEXT, id TEXT)")
    assert column("SELECT sync_state FROM pg_stat_replication") == ["sync"]
    partner, application = Partner(), Application(cluster.url)
    programs = start_programs(stack, where, cluster.url, bus, partner)
    application.start()
    for kind in INBOXES:
        wait(kind, "effect", lambda kind=kind: effects(kind))
    wait("relay", "payments", lambda: len(partner.books) >= PAYMENTS)

    # The primary crashes while the partner has payments whose answers the relay lacks.
    partner.is_free.clear()
    booked = len(partner.books)
    wait("relay", "open payments", lambda: len(partner.books) >= booked + 3)
    cluster.promote()
    partner.is_free.set()
    direct = [bus.producer.publish(note().body)["message_id"] for _ in range(3)]
    for name in programs:
        log = where / f"{name}.log"
        wait(name, "read-only failure", lambda log=log: "read-only" in log.read_text())

    cluster.move_address()
    before = len(application.committed)
    wait("relay", "later payments", lambda: len(application.committed) >= before + PAYMENTS)
    application.ends.set()
    application.join()
    unfinished = "SELECT key FROM sender_log WHERE state <> 'delivered'"
    wait("relay", "empty outbox", lambda: not column(unfinished))
    assert sorted(partner.books.values()) == sorted(application.committed)
    assert len(partner.requests) > len(partner.books), "no payment was sent twice"
    messages = sorted(application.committed + direct)
    for kind in INBOXES:
        wait(kind, "last effect", lambda kind=kind: set(effects(kind)) == set(messages))
        assert effects(kind) == messages, f"{kind} has given a message two effects"
    assert [name for name, it in programs.items() if it.poll() is not None] == []
    print(f"{len(partner.books)} payments booked once, from {len(partner.requests)} requests")
    print(f"{len(messages)} messages with one effect in each inbox: {', '.join(INBOXES)}")


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary", type=Path, help="the program storybus")
    parser.add_argument("--tools", type=Path, help=argparse.SUPPRESS)
    parser.add_argument("--only", choices=["promotion", "side-tasks"], help="run one part")
    args = parser.parse_args()
    os.environ["STORYBUS_BINARY"] = str(args.binary.resolve())
    for part in [args.only] if args.only else ["promotion", "side-tasks"]:
        with contextlib.ExitStack() as stack:
            home, data = (Path(stack.enter_context(tempfile.TemporaryDirectory())) for _ in "hd")
            cluster = stack.enter_context(contextlib.closing(Cluster(data)))
            cluster.start()
            if part == "promotion":
                where = install_programs(home, args.tools)
                check(stack, where, cluster, stack.enter_context(storybus.server()))
            else:
                side_tasks.check(stack, home, cluster)


try:
    main()
except Failed as failure:
    sys.exit(f"{failure}\nFAILED")
