"""The delays of SQS: a minute after a deletion or a purge, and slow queues for drills.

https://docs.aws.amazon.com/AWSSimpleQueueService/latest/APIReference/API_CreateQueue.html
https://docs.aws.amazon.com/AWSSimpleQueueService/latest/APIReference/API_PurgeQueue.html
"""

import asyncio
import contextlib
import time
from time import monotonic
from typing import Any

from . import request
from .patching import Function, Json, service, wrap

DELAY = 60
# A queue attribute that AWS does not have: the least time between two SendMessageBatch calls.
PACE = "EmulatorSecondsPerBatch"
# Another one: while it is `true`, a purge also deletes the messages of the minute after it.
SLOW_PURGE = "EmulatorSlowPurge"

sqs = service("sqs")
deleted_at: dict[str, float] = {}


def must_wait(since: float | None) -> bool:
    return since is not None and monotonic() - since < DELAY and not request.is_unlimited()


def create(inner: Function, data: Json, url: str) -> Any:
    name = data.get("QueueName", "")
    if must_wait(deleted_at.get(name)) and name not in sqs._queue_name_to_url:
        reason = f"You must wait {DELAY} seconds after deleting a queue to reuse its name."
        raise sqs._Err("QueueDeletedRecently", reason)
    return inner(data, url)


def delete(inner: Function, data: Json, url: str) -> Any:
    name = sqs._get_q(data.get("QueueUrl", url))["name"]
    response = inner(data, url)
    deleted_at[name] = monotonic()
    return response


def purge(inner: Function, data: Json, url: str) -> Any:
    queue = sqs._get_q(data.get("QueueUrl", url))
    if must_wait(queue.get("storybus_purged_at")):
        reason = f"Only one PurgeQueue operation is allowed every {DELAY} seconds."
        raise sqs._Err("PurgeQueueInProgress", reason, 403)
    response = inner(data, url)
    queue["storybus_purged_at"] = monotonic()
    return response


def continue_purge(queue: Json) -> None:
    since = queue.get("storybus_purged_at")
    if since is not None and queue["attributes"].get(SLOW_PURGE) == "true":
        ends_at = time.time() - monotonic() + since + DELAY
        queue["messages"] = [it for it in queue["messages"] if it["sent_at"] >= ends_at]


async def dispatch(inner: Function, action: str, data: Json, url: str) -> Any:
    if action in ("ReceiveMessage", "SetQueueAttributes"):
        with contextlib.suppress(sqs._Err), sqs._queues_lock:
            continue_purge(sqs._get_q(data.get("QueueUrl", url)))
    if action == "SendMessageBatch":
        queue = sqs._get_q(data.get("QueueUrl", url))
        if pace := queue["attributes"].get(PACE):
            due = max(monotonic(), queue.get("storybus_batch_at", 0) + float(pace))
            queue["storybus_batch_at"] = due
            await asyncio.sleep(due - monotonic())
    return await inner(action, data, url)


def install() -> None:
    wrap(sqs._HANDLERS, "CreateQueue", create)
    wrap(sqs._HANDLERS, "DeleteQueue", delete)
    wrap(sqs._HANDLERS, "PurgeQueue", purge)
    wrap(sqs, "_dispatch", dispatch)
