"""The tasks beside a relay's step and a receiver's listener outlast a fault of PostgreSQL.

The faults are two restarts and silent connections. Invoices and payments flow meanwhile, and each
partner has each of them once. `Hub.TASKS` lists the tasks that use the outbox's database. The
watcher of idle targets makes the call of `unroutable`, and the partners' spools are not tried here.
The other ones use only files: the reload of partners, the check of an SQLite file, and the
receiver's reposts of MDNs, its daily cleanup and its metrics.
"""

import contextlib
import itertools
import json
import shutil
import threading
import time
import urllib.request

import psycopg
import storybus
from checks.programs import Failed, run, started
from devtools.servers import free_port, serving
from partner import Partner
from storybus_client import Message, new_id

#: A silent connection costs a minute, and a watcher may rest for another.
PATIENCE = 300
INSERT = "INSERT INTO sender_log (target, key, payload) VALUES (%s, %s, %s) ON CONFLICT DO NOTHING"


def interchange(parties, number, kind, segment):
    return (
        f"UNB+UNOC:3+{parties}+261005:0930+{number}'UNH+1+{kind}:D:96A:UN'{segment}'"
        f"UNT+3+1'UNZ+1+{number}'"
    ).encode()


def invoice(number):
    return interchange("HUB+ACME", number, "INVOIC", f"BGM+380+INV-{number}+9")


class Hub:
    """A relay and a receiver on PostgreSQL, a bus, a bank, and two AS2 partners.

    `acme` answers with its MDN, and `later` posts it. Neither is known to deduplicate, so a lost
    receipt would park its invoice.
    """

    TASKS = [
        "spool",
        "resend",
        "receipts",
        "acknowledgments",
        "metrics",
        "unroutable",
        "hidden_rows",
    ]

    def __init__(self, stack, where, cluster):
        self.stack, self.where, self.cluster = stack, where, cluster
        self.direct = f"postgresql://hub@127.0.0.1:{cluster.ports['db']}/postgres"
        self.numbers, self.sent = itertools.count(1), {"acme": [], "later": [], "bank": []}
        self.bank, self.rejections, self.programs = Partner(), 0, {}
        names = ["bus", "monitor", "mdn", "ours", "theirs"]
        self.at = {name: f"127.0.0.1:{free_port()}" for name in names}
        self.running_bus = stack.enter_context(contextlib.ExitStack())
        self.start_bus("--demo")
        shutil.copy(where / "storybus-data/credentials.json", where / "login.json")
        self.add_partners()
        self.storybus(f"outbox migrate --edi --outbox {self.direct}")
        # Row-level security does not apply to the owner.
        self.sql("CREATE ROLE relay LOGIN")
        self.sql("GRANT ALL ON ALL TABLES IN SCHEMA public TO relay")
        self.sql("GRANT ALL ON ALL SEQUENCES IN SCHEMA public TO relay")
        (where / "spool").mkdir()
        outbox = f"--outbox {cluster.url.replace('hub@', 'relay@')}"
        self.start(
            "theirs", f"receive --partners theirs.toml --into theirs --listen {self.at['theirs']}"
        )
        self.start("ours", f"receive --into ours --listen {self.at['ours']} {outbox}")
        listeners = f"--listen {self.at['monitor']} --receipts-listen {self.at['mdn']}"
        flags = "--partners partners.toml --spool spool --credentials-file login.json"
        self.start("relay", f"relay {flags} --restore-check-seconds 1 {listeners} {outbox}")

    def add_partners(self):
        mdn = f"http://{self.at['mdn']}/"
        for name, flags in [("acme", ""), ("later", f"--receipt-url {mdn}")]:
            ours = f"--from HUB --to {name.upper()} --url http://{self.at['theirs']}/"
            theirs = f"--from {name.upper()} --to HUB --url http://{self.at['ours']}/"
            self.storybus(f"partners add {name} {ours} {flags}")
            self.storybus(f"partners add {name} {theirs} --partners theirs.toml")
        ours, theirs = self.where / "partners.toml", self.where / "theirs.toml"
        bank = (
            f'[partners.bank]\nurl = "http://127.0.0.1:{self.bank.server_port}/"\nmemory = "1d"\n'
        )
        # Both partners get invoices for ACME.
        later = "[partners.later]\n"
        text = ours.read_text().replace(later, f"{later}any_recipient = true\n")
        ours.write_text(text.replace('"5m"', '"3m"') + bank)
        allowed = f'partner_receipt_urls = ["{mdn}"]\nreceipt ='
        theirs.write_text(theirs.read_text().replace("receipt =", allowed))

    def storybus(self, words):
        return run([storybus.binary(), *words.split()], self.where)

    def start(self, name, words):
        command, log = [storybus.binary(), *words.split()], self.where / f"{name}.log"
        self.programs[name] = self.stack.enter_context(started(command, self.where, log))
        self.wait(
            f"start of {name}",
            lambda: "relaying" in self.log(name) or "receiving" in self.log(name),
        )

    def start_bus(self, *flags, handover=None):
        bus = serving(
            storybus.binary(), self.where, f"--addr={self.at['bus']}", *flags, handover=handover
        )
        self.running_bus.enter_context(bus)

    def log(self, name="relay"):
        return (self.where / f"{name}.log").read_text()

    def sql(self, statement, *values):
        with psycopg.connect(self.direct) as db:
            cursor = db.execute(statement, values)
            return [it for [it] in cursor] if cursor.description else None

    def wait(self, what, is_there):
        end = time.monotonic() + PATIENCE
        while not is_there():
            if time.monotonic() > end:
                raise Failed(f"{self.log()[-5000:]}\nno {what} within {PATIENCE} s")
            time.sleep(0.1)

    def metric(self, name):
        with urllib.request.urlopen(f"http://{self.at['monitor']}/metrics", timeout=30) as answer:
            lines = answer.read().decode().splitlines()
        return sum(
            float(it.split()[-1]) for it in lines if it.startswith(f"storybus_sender_{name}")
        )

    def enqueue(self, target):
        """Repeats the transaction while the database is away."""
        number = next(self.numbers)
        payload = str(number).encode() if target == "bank" else invoice(number)

        def is_committed():
            with contextlib.suppress(psycopg.OperationalError):
                self.sql(INSERT, target, str(number), payload)
                return True

        self.wait("enqueue", is_committed)
        self.sent[target].append(payload)
        return number

    def deliver(self, target):
        number = self.enqueue(target)
        select = "SELECT 1 FROM sender_log WHERE key = %s AND state = 'delivered'"
        self.wait(f"delivery to {target}", lambda: self.sql(select, str(number)))
        return number

    def put_file(self):
        system = {"system_id": "demo-ncs", "system_type": "ncs"}
        message = Message.create("desk.note", {}, system=system, correlation_id=new_id())
        (self.where / "spool/.next").write_bytes(message.body)
        (self.where / "spool/.next").rename(self.where / f"spool/{message.message_id}")
        return message.message_id

    def wait_until_done(self, name):
        self.wait("file in done/", (self.where / "spool/done" / name).exists)

    @contextlib.contextmanager
    def traffic(self):
        ends = threading.Event()

        def enqueue():
            while not ends.wait(0.1):
                for target in self.sent:
                    self.enqueue(target)

        thread = threading.Thread(target=enqueue, daemon=True)
        thread.start()
        yield
        ends.set()
        thread.join()

    def spool(self):
        self.wait_until_done(self.put_file())

    def resend(self):
        self.storybus("backup storybus-data backup")
        lost = self.put_file()
        self.wait_until_done(lost)
        self.running_bus.close()
        shutil.rmtree(self.where / "storybus-data")
        self.storybus("restore backup storybus-data --resume")
        shutil.rmtree(self.where / "backup")
        self.start_bus(handover="restored.json")

        def is_on_bus():
            with contextlib.suppress(Failed):
                return self.storybus(f"message show {lost} --credentials-file login.json")

        self.wait("resent message", is_on_bus)

    def receipts(self):
        self.deliver("later")

    def acknowledgments(self):
        """The receiver stores a rejection, and the relay's watcher counts it."""
        number = self.deliver("acme")
        contrl = interchange("ACME+HUB", number, "CONTRL", f"UCI+{number}+HUB+ACME+4")
        (self.where / "contrl").write_bytes(contrl)
        self.storybus("send contrl --target acme --partners theirs.toml --outbox theirs.db")
        self.rejections += 1
        self.wait("counted rejection", lambda: self.metric("rejected_messages") == self.rejections)

    def metrics(self):
        self.wait("count of the outbox", lambda: self.metric("outbox_messages"))
        self.wait("healthy relay", lambda: self.metric("healthy"))

    def unroutable(self):
        target = f"typo{next(self.numbers)}"
        self.sql(INSERT, target, "1", b"1")
        self.wait("warning of a mistyped target", lambda: target in self.log())

    def hidden_rows(self):
        """It warns once, so this runs after the last fault."""
        self.sql("ALTER TABLE sender_log ENABLE ROW LEVEL SECURITY")
        self.wait("warning of row-level security", lambda: "row-level security" in self.log())

    def check_partners(self):
        # A commit without an answer may have claimed invoices, which are parked without a request.
        unsent = """SELECT key || ' --target ' || target FROM sender_log
            WHERE state = 'parked' AND id NOT IN (SELECT message_id FROM edi_requests)"""
        unfinished = "SELECT 1 FROM sender_log WHERE state <> 'delivered' AND target NOT LIKE %s"

        def is_empty():
            for message in self.sql(unsent):
                self.storybus(f"outbox resend {message} --yes --outbox {self.direct}")
            return not self.sql(unfinished, "typo%")

        self.wait("empty outbox", is_empty)
        assert sorted(it.encode() for it in self.bank.books.values()) == sorted(self.sent["bank"])
        for target in ["acme", "later"]:
            files = (self.where / "theirs").glob(f"{target}.*")
            assert sorted(it.read_bytes() for it in files) == sorted(self.sent[target]), target
        assert "repetition" not in self.log("theirs")
        assert [name for name, it in self.programs.items() if it.poll() is not None] == []


def restart(hub, mode):
    before = len(hub.bank.books)
    hub.wait("payments", lambda: len(hub.bank.books) > before + 10)
    hub.cluster.restart(mode)


def silence(hub):
    """A lock first makes the tasks wait for answers, which then never come."""
    waiting = """SELECT 1 FROM pg_stat_activity
        WHERE wait_event_type = 'Lock' AND usename = 'relay' AND query LIKE %s"""
    with psycopg.connect(hub.direct) as db:
        db.execute("LOCK edi_requests")
        hub.wait("waiting watcher", lambda: hub.sql(waiting, "%receipt_due_at <=%"))
        db.execute("LOCK sender_log IN SHARE MODE")
        name = hub.put_file()
        hub.wait("waiting spool", lambda: hub.sql(waiting, "INSERT INTO sender_log%"))
        hub.cluster.address.silence()
    hub.wait_until_done(name)


def check(stack, where, cluster):
    hub = Hub(stack, where, cluster)
    faults = {
        "a restart": lambda: restart(hub, "fast"),
        "a crash": lambda: restart(hub, "immediate"),
        "silent connections": lambda: silence(hub),
    }
    for name, fault in faults.items():
        with hub.traffic():
            fault()
        hub.check_partners()
        tasks = Hub.TASKS if name == "silent connections" else Hub.TASKS[:-1]
        for task in tasks:
            getattr(hub, task)()
        print(f"after {name}: {', '.join(tasks)}")
    counts = json.dumps({target: len(it) for target, it in hub.sent.items()})
    print(f"each partner has each message once: {counts}")
