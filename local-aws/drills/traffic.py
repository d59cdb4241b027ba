"""A producer and a consumer that keep working while a drill changes their stack."""

import contextlib
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

from .bus import Workspace, envelopes_of, unique_name
from .checks import check, wait_for
from .stack import Json, Stack


@contextlib.contextmanager
def traffic(stack: Stack) -> Iterator[list[Json]]:
    """Yields the published messages, and checks that each arrives once and in order."""
    workspace, system_id = Workspace(stack), unique_name()
    producer = workspace.connect("producers", system_ids=[system_id])
    consumer, ending = workspace.consumer(), threading.Event()
    sent: list[Json] = []
    received: list[Json] = []

    def work() -> None:
        path = f"tenants/{workspace.id}/messages"
        for envelope in envelopes_of(system_id):
            producer.call(path, envelope)
            sent.append(envelope)
            # As after an answer that was lost. The other release may have recorded this one.
            producer.call(path, sent[max(len(sent) - 5, 0)])
            received.extend(workspace.drain(consumer))
            if ending.wait(0.3):
                return

    def has_all() -> bool:
        received.extend(workspace.drain(consumer))
        return len(received) >= len(sent)

    with ThreadPoolExecutor() as pool:
        working = pool.submit(work)
        try:
            wait_for("the first message", lambda: bool(received) or working.done())
            yield sent
        finally:
            ending.set()
    working.result()
    wait_for("the last message", has_all)
    check(received == sent, f"the {len(received)} received messages are not the {len(sent)} sent")
