"""Reads and replaces the messages of a FIFO queue, with their ids, times and receive counts.

A PUT of Lambda's `/2016-08-19/account-settings/queue-contents`, which AWS does not have, names a
`QueueArn`, and returns its messages. With `Messages`, it first replaces them.
"""

import hashlib
import json
import time
from typing import Any

from .patching import Function, Json, service, wrap

sqs = service("sqs")
# Recordings outlive a version of MiniStack, so they do not use its names.
FIELDS = {
    "MessageId": "id",
    "Body": "body",
    "MessageAttributes": "message_attributes",
    "Attributes": "sys",
    "MessageGroupId": "group_id",
    "MessageDeduplicationId": "dedup_id",
    "SequenceNumber": "seq",
    "ReceiptHandle": "receipt_handle",
    "ReceiveCount": "receive_count",
    "SentAt": "sent_at",
    "FirstReceivedAt": "first_receive_at",
    "VisibleAt": "visible_at",
}


def replace(queue: Json, recorded: list[Json]) -> None:
    queue["messages"] = [{own: one[name] for name, own in FIELDS.items()} for one in recorded]
    for message in queue["messages"]:
        message["md5_body"] = hashlib.md5(message["body"].encode()).hexdigest()
        message["md5_attrs"] = sqs._md5_msg_attrs(message["message_attributes"])
        queue["fifo_seq"] = max(queue["fifo_seq"], int(message["seq"]))
        if handle := message["receipt_handle"]:
            queue.setdefault("storybus_handles", {})[handle] = (message, time.time())


async def call_lambda(
    inner: Function, method: str, path: str, headers: Json, body: bytes, query: Json
) -> Any:
    if method != "PUT" or not path.endswith("/account-settings/queue-contents"):
        return await inner(method, path, headers, body, query)
    request = json.loads(body)
    with sqs._queues_lock:
        queue = sqs._queue_by_arn(request["QueueArn"])
        if "Messages" in request:
            replace(queue, request["Messages"])
        found = [{name: one.get(own) for name, own in FIELDS.items()} for one in queue["messages"]]
    return 200, {}, json.dumps(found).encode()


def install() -> None:
    wrap(service("lambda_svc"), "handle_request", call_lambda)
