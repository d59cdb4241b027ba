"""Refuses requests that AWS refuses, and forms that no record shows it to accept."""

import importlib
import json
from collections.abc import Iterator
from time import monotonic
from typing import Any

from .patching import Function, Json, service, wrap

# SQS learns of a new role some seconds late. The emulator's tests name such a role `new-…`, and one
# that does not exist `missing-…`.
ROLE_DELAY = 2
# Releases up to 0.3 break some of these rules. Their upgrade is tested under such a name.
RELEASED = "released-"

dynamodb, scheduler, sns, sqs = map(service, ("dynamodb", "scheduler", "sns", "sqs"))
first_named_at: dict[str, float] = {}


def is_unknown_role(principal: str) -> bool:
    if ":role/new-" in principal:
        return monotonic() - first_named_at.setdefault(principal, monotonic()) < ROLE_DELAY
    return ":role/missing-" in principal


def check_queue_policy(policy: Json) -> None:
    """https://github.com/remind101/stacker_blueprints/pull/71"""
    statements = policy.get("Statement", [])
    for statement in statements if isinstance(statements, list) else [statements]:
        resource = statement.get("Resource")
        if isinstance(resource, list) and len(resource) > 1:
            reason = "Each statement in the Policy should have exactly one resource."
            raise sqs._Err("InvalidParameterValue", reason)
        if is_unknown_role(str(statement.get("Principal"))):
            raise sqs._Err("InvalidAttributeValue", "Invalid value for the parameter Policy.")


def set_queue_attributes(inner: Function, data: Json, url: str) -> Any:
    check_queue_policy(json.loads((data.get("Attributes") or {}).get("Policy") or "{}"))
    return inner(data, url)


def create_queue_policy(inner: Function, logical_id: str, properties: Json, stack: str) -> Any:
    if not stack.startswith(RELEASED):
        check_queue_policy(properties["PolicyDocument"])
    return inner(logical_id, properties, stack)


def update_schedule(inner: Function, name: str, body: Json) -> Any:
    """https://github.com/aws/aws-sdk-js-v3/issues/7493"""
    if not body.get("ClientToken"):
        return scheduler._error(400, "ValidationException", "ClientToken cannot be empty.")
    return inner(name, body)


def subscribe(inner: Function, parameters: Json) -> Any:
    """For a FIFO topic, `{}` is known only as the way to remove a filter."""
    is_exempt = RELEASED in sns._p(parameters, "TopicArn")
    if not is_exempt and any(sns._p(parameters, name) == "{}" for name in parameters):
        return sns._error("InvalidParameter", "Invalid parameter: FilterPolicy is empty", 400)
    return inner(parameters)


def writes(request: Json) -> Iterator[Json]:
    """The single writes of a request to DynamoDB, also those of a transaction or a batch."""
    yield request
    batches = [batch for batch in request.get("RequestItems", {}).values() if type(batch) is list]
    for entries in [request.get("TransactItems", []), *batches]:
        for entry in entries:
            yield from entry.values()


async def call_dynamodb(
    inner: Function, method: str, path: str, headers: Json, body: bytes, query: Json
) -> Any:
    option = "ReturnValuesOnConditionCheckFailure"
    for write in writes(json.loads(body)) if option.encode() in body else ():
        is_exempt = write.get("TableName", "").startswith(RELEASED)
        if not is_exempt and option in write and "ConditionExpression" not in write:
            return dynamodb.error_response_json(
                "ValidationException", f"{option} needs a ConditionExpression", 400
            )
    return await inner(method, path, headers, body, query)


def condition_keys(inner: Function, body: bytes) -> Any:
    """Adds dynamodb:LeadingKeys. A transaction has those of all its items, to be strict.

    No recording. The rehearsal only simulates it, in `protected_keys`.
    """
    items = [write.get("Key") or write.get("Item") or {} for write in writes(json.loads(body))]
    keys = [item["pk"].get("S", "") for item in items if "pk" in item]
    return inner(body) | ({"dynamodb:LeadingKeys": keys} if keys else {})


def install() -> None:
    wrap(sqs._HANDLERS, "CreateQueue", set_queue_attributes)
    wrap(sqs._HANDLERS, "SetQueueAttributes", set_queue_attributes)
    handlers = service("cloudformation.provisioners")._RESOURCE_HANDLERS
    wrap(handlers["AWS::SQS::QueuePolicy"], "create", create_queue_policy)
    wrap(scheduler, "_update_schedule", update_schedule)
    wrap(sns, "_subscribe", subscribe)
    wrap(dynamodb, "handle_request", call_dynamodb)
    actions = importlib.import_module("ministack.core.iam_actions")
    wrap(actions, "dynamodb_service_context", condition_keys)
