"""A bus with a movable clock, its producers, and a consumer without an inbox."""

import contextlib
import http.server
import json
import shlex
import threading
import time
import uuid
from pathlib import Path

from devtools.program import DIRECT, PATIENCE, Program
from devtools.servers import free_port
from runbooks import ROOT, suggestions

EXAMPLE = json.loads((ROOT / "events/story/1-planned.json").read_text())
FAKETIME = min(Path("/usr").glob("lib*/*/faketime/libfaketimeMT.so.1"))
CONSUMER = "demo consumer"
NOTHING_MOVED = 8
# The program names these for another day, or for a change of mind.
NO_ADVICE = ("storybus restore ", "storybus jobs cancel ")


def wait_for(what, is_true):
    deadline = time.monotonic() + PATIENCE
    while not is_true():
        assert time.monotonic() < deadline, f"waited in vain for {what}"
        time.sleep(0.1)


def scrape(address):
    with DIRECT.open(f"http://{address}/metrics", timeout=PATIENCE) as answer:
        return answer.read().decode()


class Newsroom(contextlib.ExitStack):
    def __init__(self, program, folder):
        super().__init__()
        self.folder = folder
        self.seconds = 0
        self.move_clock(0)
        self.program = Program(
            program,
            folder,
            LD_PRELOAD=str(FAKETIME),
            FAKETIME_TIMESTAMP_FILE=str(folder / "offset"),
            FAKETIME_NO_CACHE="1",
            FAKETIME_DONT_FAKE_MONOTONIC="1",
            STORYBUS_PUSH_ALLOW="127.0.0.1",
        )
        self.program.address = f"127.0.0.1:{free_port()}"
        self.running = self.enter_context(contextlib.ExitStack())
        self.bus = self.running.enter_context(self.program.serve("data", "--demo"))
        demo = self.bus.credentials
        (folder / "demo.json").touch(0o600)
        (folder / "demo.json").write_text(json.dumps(demo))
        self.program.env["STORYBUS_CREDENTIALS"] = "demo.json"
        self.workspace = f"tenants/{demo['tenant']}"
        self.clients = {"operator": demo["operator"], CONSUMER: demo["consumer"]}
        self.clients["demo-ncs"] = demo["producer"]
        self.logins = {}
        # The last accepted snapshot of each story, and all that the consumer has handled.
        self.newest = {}
        self.handled = []
        self.endpoint_status = None
        self.declined = NO_ADVICE
        # What the last command has printed to stderr.
        self.notes = ""

    def move_clock(self, seconds):
        self.seconds += seconds
        (self.folder / "next").write_text(f"+{self.seconds}")
        (self.folder / "next").replace(self.folder / "offset")
        self.logins = {}

    def restart_after(self, seconds, restores=False):
        self.bus.process.terminate()
        self.bus.process.wait(PATIENCE)
        self.running.close()
        self.move_clock(seconds)
        if restores:
            (self.folder / "data").rename(self.folder / "backup")
            self.program.run("restore", "backup", "data")
        self.bus = self.running.enter_context(self.program.serve("data"))

    def run_for(self, minutes):
        """A running bus follows only small jumps of its clock."""
        for _ in range(minutes * 2):
            self.move_clock(30)
            self.metrics()

    def metrics(self):
        return scrape(self.program.address)

    def login(self, name):
        if name not in self.logins:
            self.logins[name] = self.bus.log_in(self.clients[name])
        return self.logins[name]

    def admin(self, path, body=None):
        return self.bus.call(self.login("operator"), f"admin/{self.workspace}/{path}", body)

    def add_producer(self, name, message_type="*"):
        settings = {"name": name, "system_ids": [name], "message_types": [message_type]}
        self.clients[name] = self.admin("producers", settings)

    def snapshot(self, story, number, story_type="PLANNED", by="demo-ncs"):
        changes = {"story_id": story, "sequence_number": number, "story_type": story_type}
        return EXAMPLE | {
            "message_id": str(uuid.uuid4()),
            "correlation_id": str(uuid.uuid5(uuid.NAMESPACE_URL, story)),
            "originating_system": {"system_id": by, "system_type": "ncs"},
            "payload": EXAMPLE["payload"] | changes,
        }

    def publish(self, story, number, story_type="PLANNED", by="demo-ncs", status=202):
        message = self.snapshot(story, number, story_type, by)
        body = json.dumps(message).encode()
        answer = self.bus.send("POST", f"{self.workspace}/messages", self.login(by), body)
        assert answer[0] == status, answer
        if status == 202:
            self.newest[story] = message["payload"]
        return message["message_id"]

    def consume(self, *flags):
        """The consumer empties its queue. With flags, it does not handle the messages."""
        if self.endpoint_status is None:
            lines = self.program.run("pull", "--json", *flags).splitlines()
            self.handled += [json.loads(line)["envelope"]["payload"] for line in lines if not flags]

    def switch_to_push(self, status):
        self.program.run("consumers", "update", CONSUMER, "--push", self.start_endpoint(status))

    def start_endpoint(self, status: int) -> str:
        newsroom = self
        self.endpoint_status = status

        class Endpoint(http.server.BaseHTTPRequestHandler):
            def do_POST(self):
                message = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
                status = newsroom.endpoint_status
                if status == 204:
                    newsroom.handled.append(message["payload"])
                self.send_response(status)
                self.end_headers()

            def log_message(self, *_):
                pass

        server = self.enter_context(http.server.HTTPServer(("127.0.0.1", 0), Endpoint))
        threading.Thread(target=server.serve_forever, daemon=True).start()
        self.callback(server.shutdown)
        return f"http://127.0.0.1:{server.server_port}/"

    def follow(self, commands, **values):
        """Runs commands as a trusting operator does: confirms each, and takes every suggested step.

        `values` replaces whole words, such as STORY_ID.
        """
        values = {"CONSUMER": CONSUMER, **values}
        done = []
        for command in commands:
            self.run_with_suggestions(command, values, done)

    def run_with_suggestions(self, command, values, done):
        done.append(command)
        words = [values.get(word, word) for word in shlex.split(command, comments=True)[1:]]
        result = self.program.attempt(*words)
        if "confirm with --yes" in result.stderr:
            result = self.program.attempt(*words, "--yes")
        print(f"$ {command}\n{result.stdout}{result.stderr}")
        self.notes = result.stderr
        assert result.returncode in (0, NOTHING_MOVED), command
        for suggested in suggestions(result.stdout):
            if suggested not in done and not suggested.startswith(self.declined):
                self.run_with_suggestions(suggested, values, done)
