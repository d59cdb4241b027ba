"""Makes the rare answers of AWS the usual ones, and refuses what fails only rarely on AWS.

`ministack --strict` turns it on, for tests. Nothing here depends on chance or on time.

- A page of a query or of a list ends early, and a batch leaves entries undone. AWS does so only
  for large answers, or under load.
- A read of a table must be consistent, and a time to live must be in seconds. AWS accepts both
  mistakes, and then returns an old item or never deletes one.

https://docs.aws.amazon.com/amazondynamodb/latest/developerguide/Query.Pagination.html
https://docs.aws.amazon.com/amazondynamodb/latest/APIReference/API_BatchGetItem.html
https://docs.aws.amazon.com/amazondynamodb/latest/developerguide/TTL.html
https://docs.aws.amazon.com/AWSSimpleQueueService/latest/APIReference/API_SendMessageBatch.html
"""

import json
import os
import re
from collections.abc import Iterator
from typing import Any

from .patching import Function, Json, service, wrap

TTL = "expires_at"
TTL_OPERAND = re.compile(rf"\b{TTL} *[<>=]+ *(:\w+)")
# In seconds this is the year 5138, and in milliseconds 1973.
LATEST_TTL = 10**11
SQS_BATCHES = ("SendMessageBatch", "DeleteMessageBatch", "ChangeMessageVisibilityBatch")

dynamodb, sns, sqs = map(service, ("dynamodb", "sns", "sqs"))
failed_batches: set[tuple[Function, str]] = set()


def may_be_stale(action: str, data: Json) -> bool:
    """An index has no consistent reads, so a query of one is allowed."""
    if action == "BatchGetItem":
        return not all(wanted.get("ConsistentRead") for wanted in data["RequestItems"].values())
    is_read = action in ("GetItem", "Query") and "IndexName" not in data
    return is_read and not data.get("ConsistentRead")


def times_to_live(part: Any) -> Iterator[Json]:
    """The values that a request stores in the attribute of the TTL, or compares with it."""
    if isinstance(part, list):
        for entry in part:
            yield from times_to_live(entry)
    elif isinstance(part, dict):
        for name, value in part.items():
            if name == TTL:
                yield value
            elif name.endswith("Expression") and isinstance(value, str):
                for operand in TTL_OPERAND.findall(value):
                    yield part["ExpressionAttributeValues"][operand]
            else:
                yield from times_to_live(value)


def is_in_seconds(value: Json) -> bool:
    return "N" in value and float(value["N"]) < LATEST_TTL


def leave_one_undone(action: str, data: Json) -> Json:
    """Takes an entry out of a batch of several. Returns what the answer says about it."""
    for table, wanted in data.get("RequestItems", {}).items():
        if action == "BatchGetItem" and len(wanted["Keys"]) > 1:
            return {"UnprocessedKeys": {table: wanted | {"Keys": [wanted["Keys"].pop(0)]}}}
        if action == "BatchWriteItem" and len(wanted) > 1:
            return {"UnprocessedItems": {table: [wanted.pop()]}}
    return {}


async def call_dynamodb(
    inner: Function, method: str, path: str, headers: Json, body: bytes, query: Json
) -> Any:
    action = headers.get("x-amz-target", "").rpartition(".")[2]
    data = json.loads(body or "{}")
    if may_be_stale(action, data):
        why = "strict emulator: this read may be stale; set ConsistentRead"
        return dynamodb.error_response_json("ValidationException", why, 400)
    if not all(map(is_in_seconds, times_to_live(data))):
        why = f"strict emulator: {TTL} must be a number of seconds"
        return dynamodb.error_response_json("ValidationException", why, 400)
    if undone := leave_one_undone(action, data):
        body = json.dumps(data).encode()
    answer = await inner(method, path, headers, body, query)
    if answer[0] != 200:
        return answer
    if undone:
        return dynamodb.json_response(json.loads(answer[2]) | undone)
    if action == "Query" and (count := json.loads(answer[2])["ScannedCount"]) > 1:
        shorter = json.dumps(data | {"Limit": count - 1}).encode()
        return await inner(method, path, headers, shorter, query)
    return answer


def call_sqs_batch(inner: Function, data: Json, url: str) -> Any:
    """For each queue and action, the first batch of several fails in part.

    If a message can be overtaken by one of its group, it fails. Otherwise all but the first do.
    """
    entries = data.get("Entries", [])
    batch = (inner, data.get("QueueUrl", url))
    if len(entries) < 2 or batch in failed_batches:
        return inner(data, url)
    failed_batches.add(batch)
    groups = [entry.get("MessageGroupId") for entry in entries]
    in_shared_group = [it for it in entries if groups.count(it.get("MessageGroupId", "")) > 1]
    failed = in_shared_group[:1] or entries[1:]
    answer = inner(data | {"Entries": [it for it in entries if it not in failed]}, url)
    for entry in failed:
        answer["Failed"].append({"Id": entry["Id"], "Code": "InternalError", "SenderFault": False})
    return answer


def list_queues(inner: Function, data: Json, url: str) -> Any:
    """The first page has one queue. SQS has pages only for a caller that gives MaxResults."""
    is_first_page = "MaxResults" in data and "NextToken" not in data
    return inner(data | {"MaxResults": 1} if is_first_page else data, url)


def list_of_sns(inner: Function, parameters: Json) -> Any:
    """The first page has one entry."""
    token = parameters.get("NextToken", [""])[0]
    status, headers, body = inner(parameters)
    members = re.findall(rb"<member>.*?</member>", body)
    if token == "second":
        body = body.replace(b"".join(members[:1]), b"", 1)
    elif not token and len(members) > 1:
        body = re.sub(rb"<NextToken>.*</NextToken>", b"", body)
        body = body.replace(b"".join(members), members[0])
        body = re.sub(rb"(?=</\w+Result>)", b"<NextToken>second</NextToken>", body)
    return status, headers, body


def install() -> None:
    if not os.environ.get("STORYBUS_STRICT"):
        return
    wrap(dynamodb, "handle_request", call_dynamodb)
    for action in SQS_BATCHES:
        wrap(sqs._HANDLERS, action, call_sqs_batch)
    wrap(sqs._HANDLERS, "ListQueues", list_queues)
    wrap(sns, "_list_topics", list_of_sns)
    wrap(sns, "_list_subscriptions_by_topic", list_of_sns)
