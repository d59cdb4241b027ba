"""A workspace with a producer of stories, a consumer without an inbox, and an operator's shell."""

import json
import pathlib
import time
import uuid

from .bus import Workspace, rfc3339, unique_name
from .checks import check, wait_for
from .runbook import Shell
from .stack import Json, Stack, local

EXAMPLE = json.loads((local.ROOT / "events/story/1-planned.json").read_text())


class Desk:
    def __init__(self, stack: Stack, directory: pathlib.Path) -> None:
        self.stack = stack
        self.workspace = Workspace(stack)
        self.system = unique_name()
        self.producer = self.workspace.connect("producers", system_ids=[self.system])
        self.consumer = self.workspace.connect("consumers", max_receives=1)
        self.shell = Shell(
            stack,
            directory,
            STORYBUS_WORKSPACE=self.workspace.id,
            CONSUMER=self.consumer.id,
            FROM=rfc3339(time.time() - 1),
        )
        # The last published snapshot of each story, and all that the consumer has handled.
        self.newest: dict[str, Json] = {}
        self.handled: list[Json] = []

    def publish(self, story: str, message_type: str, payload: Json) -> Json:
        message = {
            **EXAMPLE,
            "message_id": str(uuid.uuid4()),
            "correlation_id": str(uuid.uuid5(uuid.NAMESPACE_URL, story)),
            "message_type": message_type,
            "originating_system": {"system_id": self.system, "system_type": "ncs"},
            "payload": payload,
        }
        self.producer.call("jwt/messages", data=json.dumps(message, ensure_ascii=False).encode())
        return message

    def save(self, story: str, story_type: str = "PLANNED") -> Json:
        last = self.newest[story]["payload"]["sequence_number"] if story in self.newest else 0
        state = {"story_id": story, "story_type": story_type}
        version = {"sequence_number": last + 1, "updated_at": rfc3339(time.time())}
        payload = EXAMPLE["payload"] | state | version
        self.newest[story] = self.publish(story, "story.context", payload)
        return self.newest[story]

    def note(self, story: str, text: str = "") -> Json:
        return self.publish(story, "asset.note", {"text": text})

    def consume(self) -> None:
        self.handled += self.workspace.drain(self.consumer)

    def fail(self) -> None:
        """The consumer fails at all waiting messages, until SQS has moved them."""
        path = f"tenants/{self.workspace.id}/consumers/{self.consumer.id}"
        while messages := self.consumer.call(f"{path}/messages?max=10&wait=0")["messages"]:
            handles = [message["receipt_handle"] for message in messages]
            self.consumer.call(f"{path}/nack", {"receipt_handles": handles, "delay_seconds": 0})

    def dead_letters(self) -> int:
        return int(self.workspace.admin(f"consumers/{self.consumer.id}/queue")["dead_lettered"])

    def wait_for_archive(self) -> None:
        wait_for("the archive", lambda: not self.stack.queued("archive"))

    def check_consumer(self, *events: Json) -> None:
        """The consumer has these events, and has the newest snapshot of each story last."""
        self.consume()
        snapshots = [it for it in self.handled if it["message_type"] == "story.context"]
        last = {message["payload"]["story_id"]: message for message in snapshots}
        wrong = [story for story, newest in self.newest.items() if last.get(story) != newest]
        check(not wrong, f"the consumer does not have the newest snapshot last: {wrong}")
        check(all(event in self.handled for event in events), "the consumer lacks an event")
