"""A program that saves stories in MySQL, with a bus, its consumer and a second system."""

import contextlib
import json
import sqlite3
import uuid

from devtools.program import Bus
from devtools.servers import free_port, serving
from vendor import until

SYSTEM = json.dumps({"system_id": "demo-ncs", "system_type": "ncs"})
SAVE = (
    "INSERT INTO storybus_saves (story_id, originating_system, message_type, payload)"
    " VALUES (%s, %s, %s, %s)"
)
REPEATED_TAG = [{"scheme": "newsroom", "value": "sport"}] * 2


def state(headline, story="harbour", **members):
    required = {"story_id": story, "slug": "S", "headline": headline, "story_type": "PLANNED"}
    return required | members


def gate(name, status="PENDING"):
    return {"gate_id": name, "gate_type": "LEGAL", "status": status}


class SavingDesk:
    def __init__(self, vendor):
        self.vendor, self.got, self.running_bus = vendor, [], contextlib.ExitStack()
        self.address = f"--addr=127.0.0.1:{free_port()}"
        bus = serving(vendor.program.path, vendor.folder, "--demo", self.address)
        process, self.credentials = self.running_bus.enter_context(bus)
        self.bus = Bus(self.credentials, process)
        producer = self.credentials["producer"]
        systems = ["--system-id=demo-ncs", "--system-id=legal"]
        vendor.program.run("producers", "update", producer["client_id"], *systems)
        self.as_producer = self.bus.log_in(producer)
        self.as_consumer = self.bus.log_in(self.credentials["consumer"])
        self.workspace = f"tenants/{self.credentials['tenant']}"

    def restart_bus(self):
        self.running_bus.close()
        program, folder = self.vendor.program.path, self.vendor.folder
        self.running_bus.enter_context(serving(program, folder, self.address, handover="next.json"))

    def start(self, *flags):
        return self.vendor.relay(*flags, bus=True)

    def stop(self):
        """Kills the relays, and ends their leases, which would last half a minute."""
        for relay in self.vendor.relays:
            relay.kill()
        self.in_outbox("UPDATE sender_log SET due_at = 0, lease_until = 0 WHERE lease_until > 0")

    def in_outbox(self, statement):
        outbox = sqlite3.connect(self.vendor.folder / self.vendor.outbox, timeout=60)
        with contextlib.closing(outbox), outbox:
            return outbox.execute(statement).fetchall()

    def back_up_outbox(self):
        (self.vendor.folder / "backup.db").unlink(missing_ok=True)
        self.in_outbox(f"VACUUM INTO '{self.vendor.folder}/backup.db'")

    def restore_outbox(self):
        self.stop()
        self.vendor.remove_outbox()
        (self.vendor.folder / "backup.db").rename(self.vendor.folder / self.vendor.outbox)
        self.in_outbox("PRAGMA journal_mode = WAL")
        self.stop()

    def lose_outbox(self):
        self.stop()
        self.vendor.remove_outbox()
        # This only spares the next relay some seconds of waiting for the former one.
        self.vendor.sql("DELETE FROM storybus_outgoing_owner")
        self.vendor.operate("migrate")

    def back_up_table(self):
        self.vendor.sql("DROP TABLE IF EXISTS backup")
        self.vendor.sql("CREATE TABLE backup LIKE storybus_saves")
        self.vendor.sql("INSERT INTO backup SELECT * FROM storybus_saves")

    def restore_table(self):
        self.stop()
        self.vendor.sql("TRUNCATE storybus_saves")
        self.vendor.sql("INSERT INTO storybus_saves SELECT * FROM backup")

    def save(self, payload, story=None, message_type="story.context", db=None):
        """With `db`, the caller commits."""
        values = story or payload["story_id"], SYSTEM, message_type, json.dumps(payload)
        if db:
            db.cursor().execute(SAVE, values)
        else:
            self.vendor.sql(SAVE, *values)

    def save_event(self, story):
        """Returns the id of its telling."""
        telling = {"message_type": "telling.started", "exposure_start": "2026-10-05T07:10:00Z"}
        telling |= {"telling_id": str(uuid.uuid4()), "link_id": str(uuid.uuid4())}
        self.save(telling, story, "telling.started")
        return telling["telling_id"]

    def change_as_legal(self, story, change):
        """Publishes the members that `change` returns for the last payload. False after a race."""
        path = f"{self.workspace}/stories/{story}/snapshot"
        status, body = self.bus.send("GET", path, self.as_producer, None)
        if status == 404:
            return False
        envelope = json.loads(body)
        envelope["payload"] |= change(envelope["payload"])
        envelope["payload"]["sequence_number"] += 1
        envelope["message_id"] = str(uuid.uuid4())
        envelope["originating_system"]["system_id"] = "legal"
        body = json.dumps(envelope).encode()
        status, answer = self.bus.send("POST", "jwt/messages", self.as_producer, body)
        assert status in (202, 409), answer
        return status == 202

    def results(self):
        """Waits until all rows are finished. Returns the state of each, with its rule."""
        select = "SELECT CONCAT_WS(' ', state, last_rule) FROM storybus_saves"
        until(lambda: not self.vendor.sql(f"{select} WHERE finished_at IS NULL LIMIT 1"), 300)
        return [result for (result,) in self.vendor.sql(f"{select} ORDER BY id")]

    def received(self):
        """All envelopes that the consumer has got."""
        queue = f"{self.workspace}/consumers/{self.credentials['consumer']['client_id']}"
        while messages := self.bus.call(self.as_consumer, f"{queue}/messages?max=10")["messages"]:
            self.got += [it["envelope"] for it in messages]
            handles = [it["receipt_handle"] for it in messages]
            self.bus.call(self.as_consumer, f"{queue}/ack", {"receipt_handles": handles})
        return self.got

    def snapshots(self, story="harbour"):
        payloads = (
            it["payload"] for it in self.received() if it["message_type"] == "story.context"
        )
        return [it for it in payloads if it["story_id"] == story]

    def headlines(self, story="harbour"):
        return [it["headline"] for it in self.snapshots(story)]
