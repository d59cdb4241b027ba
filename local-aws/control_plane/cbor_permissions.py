"""Checks the permissions of calls to CloudWatch in CBOR, where MiniStack finds no action."""

import importlib
from typing import Any

from .patching import Function, Json, wrap

# Imported by name, because only the emulator's environment has it.
cbor2 = importlib.import_module("cbor2")


def is_cbor(service: str, path: str) -> bool:
    return service == "monitoring" and "/operation/" in path


def action(inner: Function, service: str, method: str, path: str, *rest: Any) -> Any:
    if is_cbor(service, path):
        return f"cloudwatch:{path.rpartition('/')[2]}"
    return inner(service, method, path, *rest)


def resource(
    inner: Function, service: str, method: str, path: str, headers: Json, body: bytes, *rest: Any
) -> Any:
    """Of several alarms in one call, only the first is checked."""
    if not is_cbor(service, path):
        return inner(service, method, path, headers, body, *rest)
    _, region, account = rest
    request = cbor2.loads(body) if body else {}
    if alarm := request.get("AlarmName") or next(iter(request.get("AlarmNames", [])), None):
        return f"arn:aws:cloudwatch:{region}:{account}:alarm:{alarm}"
    return request.get("ResourceARN", "*")


def install() -> None:
    actions = importlib.import_module("ministack.core.iam_actions")
    wrap(actions, "extract_iam_action", action)
    wrap(actions, "extract_resource_arn", resource)
