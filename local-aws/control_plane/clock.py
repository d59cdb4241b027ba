"""A clock that a drill can move, with a call that AWS does not have.

A PUT of Lambda's `/2016-08-19/account-settings/clock` with `{"Seconds": N}` moves the time of the
queues, topics and tables. It ends all instances of functions, and libfaketime gives the new ones
the same time. A negative N sets it back. The monotonic clock, and so every throttle, stays.
"""

import asyncio
import datetime
import importlib
import json
import pathlib
import time
from typing import Any

from .patching import Function, Json, service, wrap

functions = service("lambda_svc")
instances: Any = importlib.import_module("ministack.core.lambda_runtime")
real_time = time.time
seconds_ahead = 0


def find_libfaketime() -> pathlib.Path | None:
    return min(pathlib.Path("/usr").glob("lib*/*/faketime/libfaketimeMT.so.1"), default=None)


async def call_lambda(
    inner: Function, method: str, path: str, headers: Json, body: bytes, query: Json
) -> Any:
    global seconds_ahead
    if method != "PUT" or not path.endswith("/account-settings/clock"):
        return await inner(method, path, headers, body, query)
    if not find_libfaketime():
        return 501, {}, b"libfaketime is missing: install it, for example with apt-get"
    # An invocation that is cut off would hide its messages for a visibility timeout.
    while instances.workers_in_use():
        await asyncio.sleep(0.05)
    seconds_ahead += json.loads(body)["Seconds"]
    instances.reset()
    return 204, {}, b""


def environment_of_instance(inner: Function, *arguments: Any) -> Any:
    if not seconds_ahead:
        return inner(*arguments)
    return inner(*arguments) | {
        "LD_PRELOAD": str(find_libfaketime()),
        "FAKETIME": f"{seconds_ahead:+d}",
        "FAKETIME_DONT_FAKE_MONOTONIC": "1",
    }


def request_time_failure(inner: Function, signature: object) -> Any:
    """Functions sign with the moved time, and the drills with the real one."""
    moved = datetime.datetime.fromtimestamp(time.time()).astimezone()
    return inner(signature, now=moved) and inner(signature)


def install() -> None:
    time.time = lambda: real_time() + seconds_ahead
    signatures = importlib.import_module("ministack.core.sigv4")
    wrap(signatures, "request_time_failure", request_time_failure)
    wrap(functions, "handle_request", call_lambda)
    wrap(functions, "_provided_worker_env", environment_of_instance)
