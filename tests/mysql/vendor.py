"""A vendor's database, its relays and its partners."""

import contextlib
import http.server
import json
import os
import re
import socket
import subprocess
import threading
import time
import urllib.error
import uuid
from pathlib import Path

import pymysql
from devtools import ROOT
from devtools.program import DIRECT, Program
from devtools.servers import free_port

INSERT = (
    "INSERT INTO storybus_outgoing (target, message_key, order_group, payload)"
    " VALUES (%s, %s, %s, %s)"
)
PARTNERS = """
[partners.forgetful]
url = "http://127.0.0.1:{port}/"
dedupes = false
timeout = "{timeout}"

[partners.careful]
url = "http://127.0.0.1:{port}/"
memory = "24h"
timeout = "{timeout}"
"""


def until(condition, seconds=90):
    end = time.monotonic() + seconds
    while not (result := condition()):
        assert time.monotonic() < end, "it has not happened in time"
        time.sleep(0.05)
    return result


def block(name):
    """A marked block of the manual."""
    return subprocess.check_output([ROOT / ".ci/readme-command", name], text=True)


class Partner(http.server.ThreadingHTTPServer):
    """It books each request, except with a 429, and answers with `respond(key)`. None: never."""

    request_queue_size = 256

    def __init__(self):
        partner, self.booked, self.bodies = self, [], {}
        self.respond, self.closed = lambda key: 200, threading.Event()
        self.unfinished = set()

        class Handler(http.server.BaseHTTPRequestHandler):
            def do_POST(self):
                key = self.headers["Idempotency-Key"].strip('"')
                body = self.rfile.read(size := int(self.headers["Content-Length"]))
                status = partner.respond(key)
                if status != 429 and len(body) == size:
                    partner.bodies[key] = body, self.headers["Content-Type"]
                    partner.booked.append(key)
                if status is None:
                    return partner.closed.wait()
                self.send_response(status)
                self.send_header("Content-Length", "0")
                self.send_header("Retry-After", "1")
                self.end_headers()

            def log_message(self, *_):
                pass

        super().__init__(("127.0.0.1", 0), Handler)
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def process_request(self, request, address):
        self.unfinished.add(request)
        super().process_request(request, address)

    def shutdown_request(self, request):
        super().shutdown_request(request)
        self.unfinished.discard(request)

    def catch_up(self):
        """Waits until all earlier requests are in the books. Connections are accepted in order."""
        with socket.create_connection(self.server_address) as probe:
            probe.shutdown(socket.SHUT_WR)
            probe.recv(1)
        earlier = self.unfinished.copy()
        until(lambda: not earlier & self.unfinished)

    def handle_error(self, *_):
        """A killed relay cuts its requests."""


class Relay:
    def __init__(self, vendor, flags, variables):
        self.port = free_port()
        self.file = vendor.folder / f"relay-{len(vendor.relays)}.log"
        command = [vendor.program.path, "relay", f"--listen=127.0.0.1:{self.port}", *flags]
        with self.file.open("w") as log:
            env = vendor.program.env | variables
            self.process = subprocess.Popen(command, cwd=vendor.folder, env=env, stderr=log)

    def log(self):
        return self.file.read_text()

    def get(self, path):
        try:
            with DIRECT.open(f"http://127.0.0.1:{self.port}/{path}", timeout=30) as answer:
                return answer.read().decode()
        except urllib.error.HTTPError as refusal:
            return refusal.read().decode()
        except OSError:
            return ""

    def health(self):
        return json.loads(self.get("healthz") or '{"status": "", "reasons": [], "table": {}}')

    def reasons(self):
        return {it["reason"]: it["detail"] for it in self.health()["reasons"]}

    def becomes(self, state):
        until(lambda: self.health()["table"].get("state") == state)
        return self

    def metric(self, name):
        line = re.search(rf"(?m)^storybus_sender_{re.escape(name)} (\d+)", self.get("metrics"))
        return int(line[1])

    def ends(self):
        return self.process.wait(120)

    def kill(self):
        self.process.kill()
        self.process.wait()


class Vendor:
    def __init__(self, server, folder):
        self.server, self.folder, self.relays = server, folder, []
        self.program = Program(Path(os.environ["STORYBUS_BINARY"]), folder)
        self.database = f"news_{uuid.uuid4().hex}"
        with self.connect(database=None) as db:
            db.cursor().execute(f"CREATE DATABASE {self.database}")
        self.script(self.program.run("outbox", "schema", "--mysql"))
        self.url, self.outbox = f"{server.url}/{self.database}", "outbox.db"
        self.partner = Partner()
        self.write_partners("60s")

    def write_partners(self, timeout):
        text = PARTNERS.format(port=self.partner.server_port, timeout=timeout)
        (self.folder / "partners.toml").write_text(text)

    def connect(self, **options):
        login = {"host": "127.0.0.1", "port": self.server.port, "user": "root"}
        return pymysql.connect(
            **login | {"database": self.database, "ssl_disabled": True} | options
        )

    def sql(self, statement, *values):
        with self.connect(autocommit=True) as db, db.cursor() as cursor:
            cursor.execute(statement, values or None)
            return list(cursor.fetchall())

    def script(self, text):
        several = pymysql.constants.CLIENT.MULTI_STATEMENTS
        with self.connect(autocommit=True, client_flag=several) as db, db.cursor() as cursor:
            cursor.execute(text)
            while cursor.nextset():
                pass

    def insert(self, *keys, target="forgetful", group=None, payload=b"{}"):
        with self.connect() as db:
            db.cursor().executemany(INSERT, [(target, key, group, payload) for key in keys])
            db.commit()

    def row(self, key, columns="state"):
        [row] = self.sql(f"SELECT {columns} FROM storybus_outgoing WHERE message_key = %s", key)
        return row

    def reaches(self, state, *keys):
        # Some results wait for a sweep, whose rest is ten times as long as the last one took.
        until(lambda: all(self.row(key) == (state,) for key in keys), 300)

    def counts(self):
        return dict(self.sql("SELECT state, COUNT(*) FROM storybus_outgoing GROUP BY state"))

    def operate(self, *words, outbox=None):
        return self.program.run("outbox", *words, f"--outbox={outbox or self.outbox}")

    def relay(self, *flags, url=None, outbox=None, bus=False, **variables):
        """It creates the outbox if that is missing."""
        self.operate("migrate", outbox=outbox)
        flags = [*flags, f"--outbox={outbox or self.outbox}", f"--from-table={url or self.url}"]
        flags += [] if bus else ["--no-bus", "--partners=partners.toml"]
        self.relays.append(Relay(self, flags, variables))
        return self.relays[-1]

    def remove_outbox(self):
        for file in self.folder.glob(f"{self.outbox}*"):
            file.unlink()

    def close(self):
        for relay in self.relays:
            relay.kill()
            print(f"-- {relay.file.name}\n{relay.log()[-3000:]}")
        self.partner.closed.set()
        self.partner.shutdown()
        self.partner.server_close()


@contextlib.contextmanager
def vendor_on(server, folder):
    with contextlib.closing(Vendor(server, folder)) as vendor:
        yield vendor
