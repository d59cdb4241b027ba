"""Consumers as the manual tells a vendor to write them, each a process with its own database."""

import contextlib
import http.server
import json
import logging
import multiprocessing
import sqlite3

import boto3
import botocore.exceptions
from deployments import AWS_LOGIN, HTTP, variables_of
from devtools.servers import free_port
from storybus_client import Consumer, Inbox, Reject, SignatureError, verify_webhook
from storybus_client.aws import sqs_handler

# A restart then costs no imports.
PROCESSES = multiprocessing.get_context("forkserver")
PROCESSES.set_forkserver_preload(["vendors"])

TABLES = """
PRAGMA journal_mode = WAL;
CREATE TABLE stories (story_id TEXT PRIMARY KEY, headline TEXT, story_type TEXT);
CREATE TABLE effects (message_id TEXT);
-- While this has a row, the vendor runs a release that fails for that story.
CREATE TABLE bad_release (story_id TEXT);
"""


def apply(tx, message):
    tx.execute("INSERT INTO effects VALUES (?)", [message.message_id])
    if message.message_type == "story.context":
        row = [message.payload[name] for name in ("story_id", "headline", "story_type")]
        tx.execute("REPLACE INTO stories VALUES (?, ?, ?)", row)
        if tx.execute("SELECT 1 FROM bad_release WHERE story_id = ?", row[:1]).fetchone():
            raise Reject("this release cannot show the story")


def pull(vendor, handle):
    Consumer(**vendor.login, timeout=5).run(handle, visibility=vendor.VISIBILITY)


def batch(vendor, handle):
    """The one without an inbox: only the loop keeps its stories in order."""
    options = {"visibility": vendor.VISIBILITY, "max_messages": 10, "drop_outdated": True}
    Consumer(**vendor.login, timeout=5).run(handle, **options)


def push(vendor, handle):
    class Endpoint(http.server.BaseHTTPRequestHandler):
        def do_POST(self):
            body = self.rfile.read(int(self.headers["content-length"]))
            try:
                handle(verify_webhook(body, self.headers, vendor.signing_secret))
                self.send_response(204)
            except SignatureError:
                self.send_response(401)
            except Reject:
                self.send_response(422)
            self.end_headers()

        def log_message(self, *_):
            """The history of a failed seed says more."""

    http.server.HTTPServer.request_queue_size = 64
    http.server.HTTPServer(("127.0.0.1", vendor.port), Endpoint).serve_forever()


def sqs(vendor, handle):
    """As Lambda's event source mapping would call the handler."""
    client = boto3.client("sqs", endpoint_url=vendor.sqs_endpoint, **AWS_LOGIN)
    function = sqs_handler(handle)
    queue = {"QueueUrl": vendor.queue_url}
    everything = {"MessageAttributeNames": ["All"], "MessageSystemAttributeNames": ["All"]}
    while True:
        with contextlib.suppress(botocore.exceptions.BotoCoreError, client.exceptions.ClientError):
            answer = client.receive_message(
                **queue, **everything, MaxNumberOfMessages=10, WaitTimeSeconds=2
            )
            messages = answer.get("Messages", [])
            failures = function({"Records": list(map(as_record, messages))}, None)
            for message in messages:
                if {"itemIdentifier": message["MessageId"]} not in failures["batchItemFailures"]:
                    client.delete_message(**queue, ReceiptHandle=message["ReceiptHandle"])


def as_record(message):
    attributes = message.get("MessageAttributes", {})
    return {
        "messageId": message["MessageId"],
        "body": message["Body"],
        "attributes": message["Attributes"],
        "messageAttributes": {
            name: {"stringValue": value["StringValue"]} for name, value in attributes.items()
        },
    }


WAYS = {"pull": pull, "push": push, "sqs": sqs, "batch": batch}


def consume(vendor):
    logging.basicConfig(filename=vendor.file.with_suffix(".log"), format="%(asctime)s %(message)s")
    db = sqlite3.connect(vendor.file, timeout=60, check_same_thread=False)
    db.execute("PRAGMA synchronous = OFF")
    inbox = Inbox("site")
    inbox.create_table(db)

    def handle(message):
        if vendor.has_inbox:
            inbox.handle(db, message, apply)
        else:
            with db:
                apply(db, message)

    WAYS[vendor.way](vendor, handle)


class Vendor:
    """A consumer, with its registration on the bus and its program."""

    VISIBILITY = 3

    def __init__(self, name, way, topic_prefix, where):
        self.name = name
        self.way = way
        self.has_inbox = way != "batch"
        self.topic_prefix = topic_prefix
        self.former_prefixes = set()
        self.file = where / f"{name}.db"
        self.port = free_port()
        self.process = None
        with contextlib.closing(sqlite3.connect(self.file)) as db:
            db.executescript(TABLES)

    def __getstate__(self):
        return {**vars(self), "process": None}

    def register(self, bus, max_receives):
        flags = [f"--topic-prefix={self.topic_prefix}", f"--max-receives={max_receives}"]
        flags.append(f"--visibility={self.VISIBILITY}")
        if self.way == "push":
            flags.append(f"--push=http://127.0.0.1:{self.port}/")
        made = bus.json("consumers", "create", self.name, *flags)
        self.login = {name: made[name] for name in ("client_id", "client_secret")}
        self.login["url"] = bus.url
        path = f"consumers/{made['client_id']}"
        if self.way == "push":
            self.signing_secret = bus.read(f"{path}/push-secrets")["secrets"][0]["secret"]
        if self.way == "sqs":
            self.queue_url = json.loads(bus.command("queue", self.name, "--json"))["queue_url"]
            self.sqs_endpoint = bus.sqs_endpoint

    def restart(self):
        self.stop()
        self.process = PROCESSES.Process(target=consume, args=[self])
        self.process.start()

    def stop(self):
        if self.process:
            self.process.kill()
            self.process.join()
        self.process = None

    def query(self, sql, *values):
        with contextlib.closing(sqlite3.connect(self.file, timeout=60)) as db, db:
            return db.execute(sql, values).fetchall()


class Recorder:
    """An undisturbed consumer that reads only at the end. It shows the order of the bus."""

    NAME = "recorder"

    def __init__(self, bus, suffix="", *flags):
        self.bus = bus
        self.name = self.NAME + suffix
        self.login = bus.json("consumers", "create", self.name, *flags) | {"url": bus.url}

    def read_all(self):
        """Returns the ids of its messages, and deletes the consumer."""
        ids = []
        token = self.bus.command("token", variables=variables_of(self.login)).strip()
        headers = {"authorization": f"Bearer {token}"}
        queue = f"{self.bus.url}tenants/{self.bus.tenant}/consumers/{self.login['client_id']}"
        query = {"max": 10, "wait": int(self.bus.is_shared)}
        while True:
            answer = HTTP.get(f"{queue}/messages", params=query, headers=headers)
            if not (messages := answer.raise_for_status().json()["messages"]):
                break
            ids += [message["envelope"]["message_id"] for message in messages]
            handles = {"receipt_handles": [message["receipt_handle"] for message in messages]}
            HTTP.post(f"{queue}/ack", json=handles, headers=headers).raise_for_status()
        self.bus.command("consumers", "delete", self.name, "--yes")
        return ids
