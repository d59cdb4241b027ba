"""The sandbox's bus, as its clients use it."""

import functools
import json
import ssl
import time
import urllib.error
import urllib.parse
import urllib.request
import uuid
from typing import Any

from .sandbox import Json, Sandbox, check, wait_for

TRIES = 30


@functools.cache
def tls_context() -> ssl.SSLContext:
    """Without one, Python loads the trusted certificates for each request, which we would time."""
    return ssl.create_default_context()


class BusClient:
    def __init__(self, sandbox: Sandbox, credentials: Json, path: str) -> None:
        self.id: str = credentials["client_id"]
        self.url = sandbox.base_url + path
        self.headers: dict[str, str] = {}
        self.retries = 0
        sandbox.secrets.add(secret := credentials["client_secret"])
        form = {"grant_type": "client_credentials", "client_id": self.id, "client_secret": secret}
        answer = self.send("POST", f"{sandbox.base_url}oauth/token", urllib.parse.urlencode(form))
        self.headers["authorization"] = f"Bearer {answer['access_token']}"
        self.headers["content-type"] = "application/json"

    def call(self, method: str, path: str = "", body: Json | None = None) -> Any:
        return self.send(method, self.url + path, json.dumps(body) if body else "")

    def send(self, method: str, url: str, body: str) -> Any:
        request = urllib.request.Request(url, body.encode() or None, self.headers, method=method)
        tries = 0
        while True:
            try:
                with urllib.request.urlopen(request, timeout=35, context=tls_context()) as answer:
                    return json.loads(answer.read() or "null")
            except urllib.error.HTTPError as error:
                tries += 1
                is_temporary = error.code in (429, 503) and tries < TRIES
                check(is_temporary, f"{method} {url}: {error.code} {error.read().decode()}")
                self.retries += 1
                time.sleep(1)


def operator(sandbox: Sandbox) -> BusClient:
    credentials = json.loads(sandbox.credentials_file.read_text())["operator"]
    return BusClient(sandbox, credentials, "admin/tenants")


class TrialWorkspace:
    """A new workspace with a producer, a consumer with these settings, and one story."""

    def __init__(self, sandbox: Sandbox, **settings: object) -> None:
        self.story, self.operator = str(uuid.uuid4()), operator(sandbox)
        tenant = self.operator.call("POST", "", {"name": self.story})["tenant"]
        self.path = f"/{tenant}"
        grants = {"name": "producer", "system_ids": [self.story], "message_types": ["*"]}
        producer = self.operator.call("POST", f"/{tenant}/producers", grants)
        self.producer = BusClient(sandbox, producer, "jwt/messages")
        consumer = self.operator.call("POST", f"/{tenant}/consumers", {"name": "web", **settings})
        self.consumer_path = f"/{tenant}/consumers/{consumer['client_id']}"
        self.consumer = BusClient(sandbox, consumer, f"tenants{self.consumer_path}")

    def envelope(self, topic: str = "som.rehearsal") -> Json:
        return {
            "som_version": "1.0.0",
            "message_id": str(uuid.uuid4()),
            "correlation_id": self.story,
            "message_type": "rehearsal.note",
            "topic": topic,
            "timestamp": "2026-01-01T00:00:00Z",
            "originating_system": {"system_id": self.story, "system_type": "ncs"},
            "payload": {},
        }

    def publish(self, topic: str = "som.rehearsal") -> None:
        self.producer.call("POST", "", self.envelope(topic))

    def publish_snapshot(self, number: int, **members: object) -> None:
        payload = {
            **dict.fromkeys(("story_id", "slug", "headline"), self.story),
            "story_type": "PLANNED",
            "sequence_number": number,
            "updated_at": "2026-01-01T00:00:00Z",
        }
        snapshot = {"message_type": "story.context", "payload": payload | members}
        self.producer.call("POST", "", self.envelope("som.story.context") | snapshot)

    def health(self) -> Json:
        return dict(self.consumer.call("GET", "/health"))

    def receive(self, query: str = "wait=1") -> list[Json]:
        return list(self.consumer.call("GET", f"/messages?{query}")["messages"])

    def publish_until_received(self, topic: str = "som.rehearsal") -> list[Json]:
        """A new filter may take 15 minutes."""

        def attempt() -> list[Json]:
            self.publish(topic)
            return self.receive("wait=5&visibility=60")

        return wait_for("a message in the queue", attempt, 16 * 60)

    def settle(self, verb: str, messages: list[Json]) -> list[str]:
        """Returns the rules of the handles that failed."""
        handles = {"receipt_handles": [message["receipt_handle"] for message in messages]}
        answer = self.consumer.call("POST", f"/{verb}", handles)
        return [failure["rule"] for failure in answer["failed"]]
