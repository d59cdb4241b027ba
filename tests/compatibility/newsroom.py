"""The clients of the recorded scenario, and the requests that they make on either deployment."""

import contextlib
import hashlib
import http.client
import json
import threading
import time
import urllib.parse
from collections.abc import Callable, Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any, NamedTuple, Protocol

Json = dict[str, Any]
# Longer than the visibility of the stack's queues, so a busy machine may fail an invocation.
PATIENCE = 400
UNCERTAIN = b"bus.publish_failed"
FORM = "application/x-www-form-urlencoded"


class Reachable(Protocol):
    """A bus, whose address may change when it restarts."""

    @property
    def url(self) -> str:
        """The base URL of its API."""


class Answer(NamedTuple):
    status: int
    body: bytes
    headers: http.client.HTTPMessage


def wait_for(event: str, has_happened: Callable[[], object]) -> None:
    end = time.monotonic() + PATIENCE
    while not has_happened():
        assert time.monotonic() < end, f"waited {PATIENCE} s for {event}"
        time.sleep(0.3)


def rfc3339(seconds: float) -> str:
    return time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(seconds))


def digest(envelopes: list[Json]) -> str:
    return hashlib.sha256(json.dumps(envelopes, sort_keys=True).encode()).hexdigest()


class Newsroom:
    """Clients and messages go by names. `facts` has what a later release needs to know of them."""

    def __init__(self, bus: Reachable, facts: Json) -> None:
        self.bus = bus
        self.facts = facts
        self.tokens: dict[str, str] = {}
        # Whether a publish with an uncertain outcome is left as it is.
        self.gives_up = False

    def request(self, method: str, path: str, body: str | None, **headers: str) -> Answer:
        """Follows no redirect, and retries when the bus asks for it."""
        url = urllib.parse.urlsplit(urllib.parse.urljoin(self.bus.url, path))
        target = f"{url.path}?{url.query}".rstrip("?")
        headers = {name.replace("_", "-"): value for name, value in headers.items()}
        for _ in range(30):
            with contextlib.closing(http.client.HTTPConnection(url.netloc, timeout=60)) as link:
                link.request(method, target, body.encode() if body else None, headers)
                response = link.getresponse()
                answer = Answer(response.status, response.read(), response.headers)
            if answer.status not in (429, 503) or (self.gives_up and UNCERTAIN in answer.body):
                break
            time.sleep(1)
        return answer

    def send(self, client: str, method: str, path: str, body: str | None = None) -> Answer:
        if client not in self.tokens:
            form = {"grant_type": "client_credentials", **self.credentials(client)}
            encoded = urllib.parse.urlencode(form)
            answer = self.request("POST", "oauth/token", encoded, content_type=FORM)
            assert answer.status == 200, f"{client} cannot log in: {answer.body!r}"
            self.tokens[client] = json.loads(answer.body)["access_token"]
        return self.request(method, path, body, authorization=f"Bearer {self.tokens[client]}")

    def call(self, client: str, path: str, body: Json | None = None, method: str = "") -> Any:
        """A GET, or a POST of the body. It must succeed."""
        text = None if body is None else json.dumps(body)
        answer = self.send(client, method or ("POST" if text else "GET"), path, text)
        assert answer.status < 300, f"{path}: {answer.status} {answer.body!r}"
        return json.loads(answer.body or "null")

    def admin(self, path: str, body: Json | None = None, method: str = "") -> Any:
        return self.call("operator", f"admin/{self.workspace}/{path}", body, method)

    def console(self, page: str, cookie: str = "", form: Json | None = None) -> Answer:
        return self.request(
            "GET" if form is None else "POST",
            f"../console/{page}",
            urllib.parse.urlencode(form or {}),
            cookie=cookie,
            content_type=FORM,
            sec_fetch_site="same-origin",
        )

    def sign_in(self, form: Json) -> str:
        """The cookie of a new session."""
        answer = self.console("session", form=form)
        cookies = [line.partition(";")[0] for line in answer.headers.get_all("set-cookie", [])]
        assert answer.status == 303 and cookies, f"cannot sign in: {answer.status}"
        return "; ".join(cookies)

    @property
    def workspace(self) -> str:
        return f"tenants/{self.facts['workspace']}"

    def credentials(self, client: str) -> Json:
        return {key: self.facts["clients"][client][key] for key in ("client_id", "client_secret")}

    def consumer(self, name: str) -> str:
        """Its path below the workspace."""
        return f"consumers/{self.facts['clients'][name]['client_id']}"

    def envelope(self, message: str) -> Any:
        return json.loads(self.facts["messages"][message])

    def id_of(self, message: str) -> str:
        return str(self.envelope(message)["message_id"])

    def publish(self, message: str) -> Answer:
        """Its producer has the name of its system."""
        producer = self.envelope(message)["originating_system"]["system_id"]
        return self.send(producer, "POST", "jwt/messages", self.facts["messages"][message])

    def receive(self, consumer: str, query: str = "max=1&wait=20") -> list[Json]:
        path = f"{self.workspace}/{self.consumer(consumer)}/messages?{query}"
        return list(self.call(consumer, path)["messages"])

    def settle(self, consumer: str, verb: str, received: list[Json], **members: object) -> None:
        handles = [message["receipt_handle"] for message in received]
        path = f"{self.workspace}/{self.consumer(consumer)}/{verb}"
        answer = self.call(consumer, path, {"receipt_handles": handles, **members})
        assert answer["ok"] == handles, f"{verb} of {consumer}: {answer}"

    def drain(self, consumer: str) -> list[Json]:
        """Receives and acknowledges until the queue is empty. Returns the envelopes."""
        envelopes = []
        while received := self.receive(consumer, "max=10&wait=0&visibility=600"):
            envelopes += [message["envelope"] for message in received]
            self.settle(consumer, "ack", received)
        return envelopes

    def drain_published(self, consumer: str) -> list[Json]:
        """Without the blank takedown that the bus may send meanwhile for an interrupted kill."""
        envelopes = self.drain(consumer)
        return [it for it in envelopes if it["originating_system"]["system_id"] != "storybus"]

    def finish(self, job: Json) -> None:
        path = f"jobs/{job['job_id']}"
        wait_for(path, lambda: self.admin(path)["state"] in ("done", "failed", "cancelled"))
        assert self.admin(path)["state"] == "done", self.admin(path)


@contextlib.contextmanager
def endpoint(status: int) -> Iterator[tuple[str, list[tuple[dict[str, str], bytes]]]]:
    """A push endpoint that always answers so. Yields its URL, and the headers and bodies it got."""
    requests = []

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            body = self.rfile.read(int(self.headers["content-length"]))
            requests.append(({name.lower(): text for name, text in self.headers.items()}, body))
            self.send_response(status)
            self.end_headers()
            self.wfile.write(b"the partner's answer")

        def log_message(self, format: str, *args: object) -> None:
            """The checks report by themselves."""

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}/hook", requests
        finally:
            server.shutdown()
