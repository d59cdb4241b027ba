"""A retry of an unmarked message, after the topic has really forgotten it."""

import json
import time
import uuid

from .bus import Workspace, rfc3339, unique_name
from .checks import check, wait_for
from .stack import Stack

DEDUPLICATION = 300


def run(stack: Stack) -> str:
    workspace, system = Workspace(stack), unique_name()
    consumer, producer = workspace.consumer(), workspace.connect("producers", system_ids=[system])
    message_id = str(uuid.uuid4())
    envelope = {
        "som_version": "1.0.0",
        "message_id": message_id,
        "correlation_id": message_id,
        "message_type": "asset.note",
        "topic": "som.asset.note",
        "timestamp": rfc3339(time.time()),
        "originating_system": {"system_id": system, "system_type": "ncs"},
        "payload": {},
    }
    producer.call("jwt/messages", envelope)
    # The record as a function leaves it that ends before MARK.
    stack.aws("dynamodb").update_item(
        TableName=f"{stack.name}-bus",
        Key={"pk": {"S": f"REC#{workspace.id}#{message_id}"}, "sk": {"S": "-"}},
        UpdateExpression="SET #state = :recorded REMOVE published_at",
        ConditionExpression="attribute_exists(pk)",
        ExpressionAttributeNames={"#state": "state"},
        ExpressionAttributeValues={":recorded": {"S": "RECORDED"}},
    )
    wait_for("the archive", lambda: stack.queued("archive") == 0)
    stack.move_clock(DEDUPLICATION + 5)
    answer = producer.call("jwt/messages", envelope)
    check(not answer.get("duplicate"), f"the record was marked: {json.dumps(answer)}")
    delivered = workspace.drain(consumer)
    check(delivered == [envelope], f"the consumer got it {len(delivered)} times")
    return "one delivery"
