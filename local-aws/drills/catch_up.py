"""A push consumer with a backlog gets the instances of its `push_concurrency`, if they fit."""

import json
import threading

from .bus import Client, Workspace
from .checks import check, wait_for
from .first_day import ten_instances
from .push import Endpoint
from .stack import Stack

CONCURRENCY = 16
DEFAULT_INSTANCES = 5


class CountingEndpoint(Endpoint):
    """Holds its first requests until `CONCURRENCY` of them run, and counts how many ever do."""

    request_queue_size = 2 * CONCURRENCY

    def __init__(self) -> None:
        super().__init__()
        self.running = 0
        self.most_running = 0
        self.is_full = threading.Event()

    def answer(self, body: bytes, headers: dict[str, str]) -> int:
        with self.lock:
            self.running += 1
            self.most_running = max(self.most_running, self.running)
            if self.running == CONCURRENCY:
                self.is_full.set()
        self.is_full.wait(25)
        self.is_full.set()
        with self.lock:
            self.running -= 1
            self.handled.append(json.loads(body))
        return 204


def instances(stack: Stack, *consumers: Client) -> list[int]:
    """The `MaximumConcurrency` of the consumers' mappings, the least first."""
    listed = stack.aws("lambda").list_event_source_mappings(FunctionName=f"{stack.name}-push")
    return sorted(
        mapping["ScalingConfig"]["MaximumConcurrency"]
        for mapping in listed["EventSourceMappings"]
        if any(consumer.id in mapping["EventSourceArn"] for consumer in consumers)
    )


def run(stack: Stack) -> str:
    workspace = Workspace(stack)
    consumer = workspace.consumer()

    def change(consumer: Client, **members: object) -> None:
        workspace.operator.patch(f"admin/tenants/{workspace.id}/consumers/{consumer.id}", members)

    def expect(situation: str, expected: list[int], *consumers: Client) -> None:
        found = instances(stack, *consumers)
        check(found == expected, f"{situation}, the mappings have {found} instances")

    long_story = workspace.publish(12)
    total = len(long_story + workspace.publish(CONCURRENCY + 4, is_one_story=False))
    with CountingEndpoint() as endpoint:
        threading.Thread(target=endpoint.serve_forever, daemon=True).start()
        url = f"http://127.0.0.1:{endpoint.server_port}/hook"
        change(consumer, push_url=url, push_concurrency=CONCURRENCY)
        wait_for("the backlog", lambda: len(endpoint.handled) >= total)
        endpoint.shutdown()
    check(endpoint.most_running == CONCURRENCY, f"{endpoint.most_running} requests ran at a time")
    check([it for it in endpoint.handled if it in long_story] == long_story, "a story is mixed up")

    with ten_instances(stack):
        stack.sweep()
        expect("in an account with ten instances", [DEFAULT_INSTANCES], consumer)
    # This is also how a mapping of an earlier release is brought up to date.
    stack.sweep()
    expect("after the quota was raised", [CONCURRENCY], consumer)

    function = {"FunctionName": f"{stack.name}-push"}
    stack.aws("lambda").put_function_concurrency(**function, ReservedConcurrentExecutions=30)
    try:
        second = workspace.connect("consumers", push_url=url, push_concurrency=CONCURRENCY)
        expect("with room for one", [DEFAULT_INSTANCES, CONCURRENCY], consumer, second)
        change(consumer, push_concurrency=3)
        stack.sweep()
        expect("after the first made room", [3, CONCURRENCY], consumer, second)
    finally:
        stack.aws("lambda").delete_function_concurrency(**function)
    change(consumer, push_url=None)
    change(second, push_url=None)
    return f"{total} messages went {CONCURRENCY} at a time; ten instances left it at five"
