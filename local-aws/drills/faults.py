"""Faults that keep messages from a queue or from a table."""

import contextlib
import re
from collections.abc import Iterator

from .checks import wait_for
from .stack import Json, Stack


@contextlib.contextmanager
def changed(stack: Stack, queue: str, attribute: str, old: str, new: str) -> Iterator[None]:
    """Replaces a pattern in an attribute of a queue for a while."""
    sqs = stack.aws("sqs")
    url = stack.queue_url(queue)
    before = sqs.get_queue_attributes(QueueUrl=url, AttributeNames=[attribute])["Attributes"]
    value = re.sub(old, new, before[attribute])
    sqs.set_queue_attributes(QueueUrl=url, Attributes={attribute: value})
    try:
        yield
    finally:
        sqs.set_queue_attributes(QueueUrl=url, Attributes=before)


@contextlib.contextmanager
def refusing(stack: Stack, *queues: str) -> Iterator[None]:
    """These queues deny SNS, as they all do with a wrong KMS key."""
    with contextlib.ExitStack() as changes:
        for queue in queues:
            changes.enter_context(changed(stack, queue, "Policy", f"{stack.name}-w", "other-w"))
        yield


@contextlib.contextmanager
def failing(stack: Stack, function: str) -> Iterator[None]:
    """This function handles none of the messages that arrive meanwhile, and SQS sets them aside."""

    def is_set_aside() -> bool:
        url = stack.queue_url(function)
        sqs = stack.aws("sqs")
        with contextlib.suppress(sqs.exceptions.RequestThrottled):
            sqs.receive_message(QueueUrl=url, MaxNumberOfMessages=10, VisibilityTimeout=0)
        return not stack.queued(function)

    wait_for(f"an idle function {function}", lambda: not stack.queued(function))
    stack.enable_mappings(False, function)
    try:
        yield
        with changed(stack, function, "RedrivePolicy", r'(?<=Count":) ?\d+', "1"):
            wait_for("the last receive", is_set_aside)
    finally:
        stack.enable_mappings(True, function)


def unsubscribe_all(stack: Stack, workspace: str) -> None:
    path = f"Subscriptions[?contains(TopicArn, '{workspace}')].SubscriptionArn"
    for subscription in stack.search("sns", "list_subscriptions", path):
        stack.aws("sns").unsubscribe(SubscriptionArn=subscription)


def backdate(stack: Stack, partition: str, sort: str = "-") -> None:
    """Moves all times of a stored workspace or client back by an hour."""
    table = f"{stack.name}-bus"
    key = {"pk": {"S": partition}, "sk": {"S": sort}}
    item = stack.aws("dynamodb").get_item(TableName=table, Key=key)["Item"]
    older = re.sub(r'(?<=":)\d{13}\b', lambda at: str(int(at[0]) - 3_600_000), item["doc"]["S"])
    stack.aws("dynamodb").put_item(TableName=table, Item=item | {"doc": {"S": older}})


def damage_dead_letters(stack: Stack, consumer: str) -> None:
    table = f"{stack.name}-bus"
    found: Json = stack.aws("dynamodb").query(
        TableName=table,
        KeyConditionExpression="pk = :pk",
        ExpressionAttributeValues={":pk": {"S": f"DEAD#{consumer}"}},
    )
    for item in found["Items"]:
        if "body" in item:
            stack.aws("dynamodb").put_item(TableName=table, Item=item | {"body": {"B": b"{}"}})
