"""Holds back a call of DynamoDB or SNS, so that a drill can interrupt a command at a known step.

A PUT of Lambda's `/2016-08-19/account-settings/hold`, which AWS does not have, names an action and
a table, or the `MessageId` of a publish. An empty object ends the hold. A call that was held has no
effect.
"""

import asyncio
import json
from typing import Any

from .patching import Function, Json, service, wrap

dynamodb = service("dynamodb")
hold: Json = {}


async def call_lambda(
    inner: Function, method: str, path: str, headers: Json, body: bytes, query: Json
) -> Any:
    if method != "PUT" or not path.endswith("/account-settings/hold"):
        return await inner(method, path, headers, body, query)
    hold.clear()
    hold.update(json.loads(body))
    return 204, {}, b""


async def call_dynamodb(
    inner: Function, method: str, path: str, headers: Json, body: bytes, query: Json
) -> Any:
    action = headers.get("x-amz-target", "").rpartition(".")[2]
    if action == hold.get("Action") and json.loads(body)["TableName"] == hold["TableName"]:
        while hold:
            await asyncio.sleep(0.1)
        return dynamodb.error_response_json("InternalServerError", "The call was held.", 500)
    return await inner(method, path, headers, body, query)


async def call_sns(
    inner: Function, method: str, path: str, headers: Json, body: bytes, query: Json
) -> Any:
    if "MessageId" in hold and hold["MessageId"].encode() in body:
        while hold:
            await asyncio.sleep(0.1)
        return 500, {}, b""
    return await inner(method, path, headers, body, query)


def install() -> None:
    wrap(service("lambda_svc"), "handle_request", call_lambda)
    wrap(dynamodb, "handle_request", call_dynamodb)
    wrap(service("sns"), "handle_request", call_sns)
