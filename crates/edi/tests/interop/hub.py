"""Our side: the program `storybus` in a directory of its own."""

import contextlib
import http.client
import json
import os
import shlex
import sqlite3
import subprocess
import time
from pathlib import Path
from urllib.parse import urlsplit

from devtools.servers import free_port

BINARY = os.environ["STORYBUS_BINARY"]
DATA = Path(__file__).parent.parent / "data"
ENVIRONMENT = {name: value for name, value in os.environ.items() if "STORYBUS" not in name}
NAMES_AND_KEYS = {
    "from": "HUB",
    "key": {"file": "HUB.key"},
    "certificate": "HUB.crt",
    "to": "ACME",
    "partner_certificates": ["ACME.crt"],
    "domain": "hub.example",
}


def invoice(number):
    """An interchange whose default key is this number."""
    text = (DATA / "invoice.edi").read_bytes()
    return text.replace(b"4711", b"%d" % number).replace(b"INV-1042", b"INV-%d" % number)


def until(condition, seconds=60):
    end = time.monotonic() + seconds
    while not (result := condition()):
        assert time.monotonic() < end, "waited in vain"
        time.sleep(0.03)
    return result


def request(url, headers=(), body=None, method="POST"):
    """Returns the status, the headers and the body."""
    parts = urlsplit(url)
    assert parts.hostname == "127.0.0.1"
    with contextlib.closing(http.client.HTTPConnection(parts.netloc, timeout=60)) as connection:
        connection.request(method, parts.path, body, dict(headers))
        response = connection.getresponse()
        return response.status, dict(response.getheaders()), response.read()


def run(folder, words, code=0, env=ENVIRONMENT):
    command = [BINARY, *shlex.split(words)]
    done = subprocess.run(command, cwd=folder, env=env, capture_output=True, text=True, timeout=90)
    assert code in (None, done.returncode), f"{done.returncode}: {done.stdout}{done.stderr}"
    return done.stdout + done.stderr


def psql(url, statement):
    command = ["psql", url, "-XAtq", "--set=ON_ERROR_STOP=1"]
    return subprocess.check_output(command, input=statement, text=True).split()


def sqlite(file, statement):
    with contextlib.closing(sqlite3.connect(file, timeout=60)) as db, db:
        return [str(row[0]) for row in db.execute(statement)]


def toml(value):
    if isinstance(value, dict):
        pairs = [f"{name} = {toml(item)}" for name, item in value.items() if item is not None]
        return "{ " + ", ".join(pairs) + " }"
    if isinstance(value, list):
        return "[" + ", ".join(map(toml, value)) + "]"
    return json.dumps(value)


class Process:
    def __init__(self, hub, words, ready):
        self.path = hub.folder / f"{len(hub.processes)}.log"
        with self.path.open("w") as log:
            command = [BINARY, *words.split()]
            self.child = subprocess.Popen(command, cwd=hub.folder, env=hub.env(), stderr=log)
        hub.processes.append(self)
        self.logs(ready)

    def log(self):
        return self.path.read_text()

    def logs(self, text):
        until(lambda: text in self.log() or self.child.poll() is not None)
        assert text in self.log()

    def kill(self):
        self.child.kill()
        self.child.wait()


class Hub:
    def __init__(self, folder, partner_url):
        self.folder, self.partner_url, self.processes = folder, partner_url, []
        self.outbox = "hub.db"
        self.receipts, self.monitor, self.inbound = (f"127.0.0.1:{free_port()}" for _ in range(3))
        self.receiver_monitor = f"127.0.0.1:{free_port()}"
        self.configure()

    def configure(self, as2=(), retry=(), within=None, **settings):
        """`within` asks for asynchronous MDNs."""
        receipt = {"url": f"http://{self.receipts}/mdn", "within": within} if within else "sync"
        as2 = {**NAMES_AND_KEYS, "receipt": receipt, **dict(as2)}
        self.write_partner(retry, {"edi": {}, "as2": as2, **settings})

    def write_partner(self, retry, settings):
        partner = {
            "url": self.partner_url,
            "memory": "5d" if settings.get("dedupes", True) else None,
            "retry": {"first_delay": "20ms", "max_delay": "100ms", "pause": "200ms", **dict(retry)},
            **settings,
        }
        self.write("partners.toml", f"[partners]\nacme = {toml(partner)}\n".encode())

    def env(self):
        return {**ENVIRONMENT, "STORYBUS_OUTBOX": self.outbox}

    @contextlib.contextmanager
    def clock(self, **settings):
        """Programs that start in here run with these settings of libfaketime."""
        library = next(Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1"))
        usual = {"LD_PRELOAD": str(library), "FAKETIME_DONT_FAKE_MONOTONIC": "1"}
        environment = self.env() | usual | settings
        self.env = lambda: environment
        yield
        del self.env

    def write(self, name, content):
        (self.folder / name).write_bytes(content)

    def run(self, words, code=0):
        return run(self.folder, words, code, self.env())

    def send(self, payload, code=0, flags=""):
        self.write("message.edi", payload)
        return self.run(f"send --target acme message.edi --base-delay-ms 10 {flags}", code)

    def show(self, key):
        return json.loads(self.run(f"outbox show {key} --target acme --json"))

    def receipt(self, content, code=0):
        self.write("receipt.edi", content)
        return self.run("outbox receipt receipt.edi", code)

    def drain(self, code=0):
        words = "relay --partners partners.toml --no-bus --no-listen --until-empty"
        return self.run(f"{words} --base-delay-ms 5", code)

    def sql(self, statement):
        """The first column of the result, as text."""
        if self.outbox.startswith("postgres"):
            return psql(self.outbox, statement)
        return sqlite(self.folder / self.outbox, statement)

    def inbox_sql(self, statement):
        return sqlite(self.folder / "inbox/.storybus/inbox.db", statement)

    def insert(self, payloads, group="NULL", target="acme"):
        """Enqueues as an application in any language does."""
        self.run("outbox migrate")
        blob = r"'\x{}'" if self.outbox.startswith("postgres") else "x'{}'"
        rows = (
            f"('{target}', '{k}', {group}, {blob.format(v.hex())})" for k, v in payloads.items()
        )
        columns = "target, key, order_group, payload"
        self.sql(f"INSERT INTO sender_log ({columns}) VALUES {', '.join(rows)}")

    def reaches(self, key, state_or_rule):
        where = f"key = '{key}' AND '{state_or_rule}' IN (state, last_rule)"
        until(lambda: self.sql(f"SELECT 1 FROM sender_log WHERE {where}"))

    def skip_waits(self):
        """Ends every lease and timer, as if their time had passed."""
        self.sql("UPDATE sender_log SET due_at = 0 WHERE state = 'pending'")

    def receipts_flag(self):
        return f"--receipts-listen {self.receipts}"

    def relay(self, listens=True):
        listen = f"--listen {self.monitor} {self.receipts_flag()}"
        words = f"relay --partners partners.toml --no-bus {listen if listens else '--no-listen'}"
        return Process(self, words, "relaying")

    def metrics(self, address=None):
        return request(f"http://{address or self.monitor}/metrics", method="GET")[2].decode()

    def receiver(self):
        self.run("outbox migrate")
        listen = f"--listen {self.inbound} --metrics-listen {self.receiver_monitor}"
        return Process(self, f"receive --into inbox {listen}", "receiving")

    def post_message(self, message):
        """Posts a message of pyas2lib to the receiver, and returns the status."""
        return request(f"http://{self.inbound}/", message.headers, message.content)[0]

    def received(self):
        return sorted(file.read_bytes() for file in (self.folder / "inbox").glob("acme.*"))
