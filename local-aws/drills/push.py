"""Pushes to an endpoint on this machine that is away at first, and then fails now and then."""

import json
import random
import threading
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

from .bus import Client, Workspace
from .checks import check, wait_for
from .stack import Json, Stack, verifier


class Endpoint(ThreadingHTTPServer):
    """Answers 503 while it is away, and 422 to the first message of a story that it rejects."""

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.lock, self.dice = threading.Lock(), random.Random(1)
        self.webhook: Any = None
        self.is_away, self.is_broken, self.rejects = True, False, ""
        self.requests = self.rejections = 0
        self.handled: list[Json] = []
        self.failed_once: set[str] = set()
        self.always_fails: set[str] = set()

    def answer(self, body: bytes, headers: dict[str, str]) -> int:
        with self.lock:
            self.requests += 1
            if self.is_away:
                return 503
            envelope = self.webhook.verify(body, headers)
            if envelope["message_type"] == "storybus.test":
                return 204
            if self.is_broken or headers["webhook-id"] in self.always_fails:
                self.always_fails.add(headers["webhook-id"])
                return 500
            if headers["webhook-id"] == self.rejects:
                self.rejections += 1
                return 422
            if self.dice.random() < 0.15 and headers["webhook-id"] not in self.failed_once:
                self.failed_once.add(headers["webhook-id"])
                return 500
            self.handled.append(envelope)
            return 204


class Firewall(Endpoint):
    """Lets 10 requests through in each period, and answers 403 to the rest while it is away."""

    def __init__(self, period_seconds: int) -> None:
        super().__init__()
        self.period_seconds = period_seconds
        self.counts: Counter[float] = Counter()

    def answer(self, body: bytes, headers: dict[str, str]) -> int:
        with self.lock:
            period = time.monotonic() // self.period_seconds
            self.counts[period] += 1
            if self.is_away and self.counts[period] > 10:
                return 403
            self.handled.append(json.loads(body))
            return 204


class Handler(BaseHTTPRequestHandler):
    server: Endpoint

    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers["content-length"]))
        self.send_response(self.server.answer(body, dict(self.headers)))
        self.end_headers()

    def log_message(self, format: str, *args: object) -> None:
        """The drill reports by itself."""


def pass_failing_messages(workspace: Workspace, endpoint: Endpoint, consumer: Client) -> None:
    """Good stories pass 30 messages that always fail, and an operator gives one of those up."""
    path, endpoint.is_broken = f"consumers/{consumer.id}", True
    failing = workspace.publish(30, is_one_story=False)
    wait_for("30 failures", lambda: len(endpoint.always_fails) == 30, 60)
    endpoint.is_broken, before = False, len(endpoint.handled)
    workspace.publish(20, is_one_story=False)
    wait_for("the good stories", lambda: len(endpoint.handled) == before + 20, 60)

    given_up = failing[0]["message_id"]
    attempts = workspace.admin(f"{path}/push-attempts?message_id={given_up}")["attempts"]
    check(attempts[0]["status"] == 500 and attempts[0]["waiting"], f"the attempts are {attempts}")
    # The consumer's own routes, which the gateway has to pass on.
    own = f"tenants/{workspace.id}/{path}"
    check(consumer.call(f"{own}/push-tests", data=b"{}")["status"] == 204, "the test failed")
    consumer.call(f"{own}/pushes/{given_up}/dead-letter", data=b"{}")
    letters = f"{path}/dead-letters?message_id={given_up}"
    wait_for("the dead letter", lambda: workspace.admin(letters)["messages"], 90)


@contextmanager
def behind_firewall(stack: Stack, period_seconds: int) -> Iterator[None]:
    """Pushes 60 good messages through a rate limit, while the caller does something else."""
    with Firewall(period_seconds) as endpoint:
        threading.Thread(target=endpoint.serve_forever, daemon=True).start()
        workspace = Workspace(stack)
        url = f"http://127.0.0.1:{endpoint.server_port}/hook"
        path = f"consumers/{workspace.connect('consumers', push_url=url, max_receives=3).id}"
        workspace.publish(60, is_one_story=False)
        yield

        # For a number of deliveries, the dead letters that were first seen with it.
        dead_after: dict[int, int] = {}

        def ended() -> int:
            deliveries = len(endpoint.handled)
            dead = int(workspace.admin(f"{path}/queue")["dead_lettered"])
            if deliveries == len(endpoint.handled):
                in_a_row = dead - dead_after.setdefault(deliveries, dead)
                check(in_a_row <= 4, f"a rate limit has made {in_a_row} dead letters in a row")
            check(dead < 15, f"a rate limit has made {dead} dead letters of 60 messages")
            return len({envelope["message_id"] for envelope in endpoint.handled}) + dead

        wait_for("four periods of the rate limit", lambda: ended() > 30, 300)
        endpoint.is_away = False
        wait_for("the messages behind the rate limit", lambda: ended() == 60, 180)
        workspace.operator.patch(f"admin/tenants/{workspace.id}/{path}", {"push_url": None})
        endpoint.shutdown()


def short(stack: Stack) -> str:
    with behind_firewall(stack, period_seconds=10):
        return run(stack, away_seconds=5, stories=2)


def long(stack: Stack) -> str:
    with behind_firewall(stack, period_seconds=30):
        return run(stack, away_seconds=3600, stories=20)


def run(stack: Stack, away_seconds: int, stories: int) -> str:
    def mappings() -> list[str]:
        path, function = "EventSourceMappings[].UUID", f"{stack.name}-push"
        return stack.search("lambda", "list_event_source_mappings", path, FunctionName=function)

    before = set(mappings())
    with Endpoint() as endpoint:
        threading.Thread(target=endpoint.serve_forever, daemon=True).start()
        workspace = Workspace(stack)
        url = f"http://127.0.0.1:{endpoint.server_port}/hook"
        consumer = workspace.connect("consumers", push_url=url, max_receives=2)
        path = f"consumers/{consumer.id}"
        endpoint.webhook = verifier(workspace.admin(f"{path}/push-secrets")["secrets"][0]["secret"])
        sent = [workspace.publish(12) for _ in range(stories)]
        endpoint.rejects = sent[0].pop(0)["message_id"]

        back_at = time.monotonic() + away_seconds
        wait_for("the first requests", lambda: endpoint.requests >= 3 * min(stories, 2))
        time.sleep(max(0, back_at - time.monotonic()))
        status, unanswered = workspace.admin(f"{path}/health")["push"], endpoint.requests
        check(status["last_answer"]["status"] == 503, f"the operator sees {status}")
        (lost,) = set(mappings()) - before
        stack.aws("lambda").delete_event_source_mapping(UUID=lost)
        sweep = {"FunctionName": f"{stack.name}-setup", "Payload": json.dumps({"sweep": True})}
        stack.aws("lambda").invoke(**sweep)
        check(len(set(mappings()) - before) == 1, "the sweep did not create the mapping again")

        endpoint.is_away = False
        total = sum(map(len, sent))
        wait_for("all messages", lambda: len(endpoint.handled) >= total, 900)
        dead = workspace.admin(f"{path}/dead-letters")["messages"]
        pass_failing_messages(workspace, endpoint, consumer)
        endpoint.shutdown()
    for story in sent:
        got = [e for e in endpoint.handled if e["correlation_id"] == story[0]["correlation_id"]]
        check(got == story, "a story did not arrive once and in order")
    dead = [letter["message_id"] for letter in dead]
    check(dead == [endpoint.rejects], f"the dead letters are {dead}")
    # A rejection while the endpoint is paused does not count.
    rejections = endpoint.rejections
    check(rejections in {2, 3}, f"a dead letter after {rejections} rejections")

    workspace.operator.patch(f"admin/tenants/{workspace.id}/{path}", {"push_url": None})
    check(set(mappings()) == before, "a consumer that pulls again still has its mapping")
    later, pulled = workspace.publish(2), list[Json]()

    def has_all() -> bool:
        pulled.extend(workspace.drain(consumer))
        return len(pulled) >= len(endpoint.always_fails) - 1 + len(later)

    wait_for("the messages that push has left", has_all, 120)
    check([e for e in pulled if e in later] == later, "the consumer cannot pull again")
    return f"{total} messages once and in order, after {unanswered} requests in {away_seconds} s"
