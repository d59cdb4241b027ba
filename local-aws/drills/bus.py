"""The bus of a stack, as its clients use it."""

import itertools
import json
import time
import urllib.error
import uuid
from collections.abc import Iterator
from typing import Any

from .checks import PATIENCE, check
from .stack import Json, Stack, local


class Client:
    """An operator, a producer or a consumer."""

    def __init__(self, base_url: str, credentials: Json) -> None:
        self.base_url = base_url
        self.id: str = credentials["client_id"]
        self.secret: str = credentials["client_secret"]
        self.token, self.renew_at = "", 0.0

    def patch(self, path: str, body: Json) -> Any:
        return self.call(path, body, method="PATCH")

    def call(self, path: str, body: Json | None = None, **request: object) -> Any:
        """Sends a POST if there is a body, else a GET."""
        if time.monotonic() >= self.renew_at:
            form = {"client_id": self.id, "client_secret": self.secret}
            answer = self.send("oauth/token", form={"grant_type": "client_credentials", **form})
            self.token = answer["access_token"]
            self.renew_at = time.monotonic() + answer["expires_in"] / 2
        return self.send(path, token=self.token, body=body, **request)

    def send(self, path: str, **request: object) -> Any:
        """Retries when the bus asks for it, as docs/producers.md requires of every client."""
        end = time.monotonic() + PATIENCE
        while True:
            try:
                return local.call(self.base_url, path, **request)
            except urllib.error.HTTPError as error:
                retry = error.code in (429, 503) and time.monotonic() < end
                check(retry, f"{path} answered {error.code}: {error.read().decode()}")
                time.sleep(int(error.headers.get("retry-after", 1)))


def operator(stack: Stack) -> Client:
    return Client(stack.base_url(), json.loads(stack.credentials_file.read_text())["operator"])


def unique_name() -> str:
    return f"drill-{uuid.uuid4().hex[:8]}"


def envelopes_of(system_id: str) -> Iterator[Json]:
    """Numbered messages of one story, without an end."""
    common = {
        "som_version": "1.0.0",
        "correlation_id": str(uuid.uuid4()),
        "message_type": "asset.note",
        "topic": "som.asset.note",
        "timestamp": rfc3339(time.time()),
        "originating_system": {"system_id": system_id, "system_type": "ncs"},
    }
    for n in itertools.count():
        yield {**common, "message_id": str(uuid.uuid4()), "payload": {"n": n}}


class Workspace:
    """A new workspace."""

    def __init__(self, stack: Stack) -> None:
        self.operator = operator(stack)
        self.id: str = self.operator.call("admin/tenants", {"name": unique_name()})["tenant"]

    def admin(self, path: str, body: Json | None = None) -> Any:
        return self.operator.call(f"admin/tenants/{self.id}/{path}", body)

    def connect(self, kind: str, **members: object) -> Client:
        body = {"name": unique_name(), "message_types": ["*"], **members}
        return Client(self.operator.base_url, self.admin(kind, body))

    def consumer(self) -> Client:
        return self.connect("consumers", topic_prefixes=[], sources=[])

    def publish(self, count: int, is_one_story: bool = True) -> list[Json]:
        """Publishes messages of one story, which have one order, or of a story each."""
        system_id = unique_name()
        producer = self.connect("producers", system_ids=[system_id])
        envelopes = list(itertools.islice(envelopes_of(system_id), count))
        if not is_one_story:
            envelopes = [{**one, "correlation_id": str(uuid.uuid4())} for one in envelopes]
        rest = envelopes
        while rest:
            lines = "\n".join(map(json.dumps, rest[:100])).encode()
            results = producer.call(f"tenants/{self.id}/messages:batch", data=lines)["results"]
            statuses = [result["status"] for result in results]
            check(set(statuses) <= {200, 202, 503}, f"a batch was answered {statuses}")
            again = [one for one, status in zip(rest, statuses, strict=False) if status == 503]
            rest = again + rest[len(statuses) :]
        return envelopes

    def drain(self, consumer: Client) -> list[Json]:
        """The envelopes of `receive_all`."""
        return [message["envelope"] for message in self.receive_all(consumer)]

    def receive_all(self, consumer: Client) -> list[Json]:
        """Receives and acknowledges until the queue is empty."""
        path = f"tenants/{self.id}/consumers/{consumer.id}"
        received: list[Json] = []
        while True:
            query = f"max=10&wait=0&visibility=600&attempt={uuid.uuid4()}"
            messages = consumer.call(f"{path}/messages?{query}")["messages"]
            if not messages:
                return received
            received += messages
            handles = [message["receipt_handle"] for message in messages]
            consumer.call(f"{path}/ack", {"receipt_handles": handles})


def rfc3339(seconds: float) -> str:
    return time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(seconds))
