"""Which messages SNS and SQS hand out, where records of AWS differ from MiniStack."""

import json
import re
from typing import Any

from .patching import Function, Json, service, wrap

BREAKS_FILTERS = re.compile(r'["\\\x00-\x1f]')
INVALID_ATTRIBUTES = "NumberOfNotificationsFilteredOut-InvalidAttributes"

sns, sqs = service("sns"), service("sqs")


def matches_filter(inner: Function, subscription: Json, attributes: Json, *rest: Any) -> bool:
    """SNS drops a message with such a character in any attribute, if there is a filter.

    No recording of a FIFO topic. stackd has the metric for other bad values, in
    sns/metric_filter_attributes.json. Reports of users:
    https://github.com/DataDog/dd-trace-py/issues/3384
    https://github.com/aws/aws-sdk-java-v2/issues/5828
    """
    values = (attribute.get("StringValue") or "" for attribute in attributes.values())
    has_filter = json.loads(subscription.get("attributes", {}).get("FilterPolicy") or "{}")
    if has_filter and any(map(BREAKS_FILTERS.search, values)):
        topic = {"TopicName": subscription["topic_arn"].rpartition(":")[2]}
        service("cloudwatch").record_metric("AWS/SNS", INVALID_ATTRIBUTES, 1, "Count", topic)
        return False
    return bool(inner(subscription, attributes, *rest))


def collect_fifo(inner: Function, queue: Json, most: int, visibility: int, now: float) -> Any:
    """A batch is filled from one group if it can be, and a hidden message holds back only the later
    messages of its group.

    LocalStack recorded both: test_fifo_receive_message_group_id_ordering and
    test_fifo_group_visibility_extends_with_change_message_visibility.
    """
    held_groups: set[str | None] = set()
    groups: dict[str | None, list[Json]] = {}
    for message in queue["messages"]:
        if "sys" not in message or "visible_at" not in message:
            sqs._ensure_msg_fields(message)
        group = message.get("group_id")
        if message["visible_at"] > now:
            held_groups.add(group)
        elif group not in held_groups:
            groups.setdefault(group, []).append(message)
    available = [message for messages in groups.values() for message in messages]
    return inner({"messages": available[:most]}, most, visibility, now)


def instances_of_mapping(
    inner: Function, mapping: Json, function: Json, config: Json, queue: Json
) -> Any:
    """MiniStack runs one batch of a FIFO queue at a time, lest two have the same group. That cannot
    happen to batches of one message, which therefore run side by side as on AWS.

    Recording: LocalStack, test_fifo_message_group_parallelism.
    """
    return inner(mapping, function, config, None if mapping["BatchSize"] == 1 else queue)


def create_topic(inner: Function, logical_id: str, properties: Json, stack: str) -> Any:
    """MiniStack's CloudFormation ignores `FifoTopic`."""
    arn, attributes = inner(logical_id, properties, stack)
    if properties.get("FifoTopic"):
        sns._topics[arn]["attributes"]["FifoTopic"] = "true"
    return arn, attributes


def install() -> None:
    wrap(sns, "_matches_filter_policy", matches_filter)
    wrap(sqs, "_collect_fifo", collect_fifo)
    wrap(service("lambda_svc"), "_sqs_esm_concurrency", instances_of_mapping)
    handlers = service("cloudformation.provisioners")._RESOURCE_HANDLERS
    wrap(handlers["AWS::SNS::Topic"], "create", create_topic)
