"""Lambda's recursion guard for loops through SQS. MiniStack guards direct invocations only.

As on AWS, the count travels in the trace header: Lambda passes it to the function, the SDK adds it
to each call, and SQS stores it with the message.
https://docs.aws.amazon.com/lambda/latest/dg/invocation-recursion.html
No recording shows that `RecursiveLoop: Allow` lifts the limit.
"""

import contextvars
import re
import secrets
import time
from collections import Counter
from typing import Any

from . import request
from .patching import Function, Json, original, service, wrap

functions = service("lambda_svc")
# Applies the limit of 16 and `RecursiveLoop`, and counts `RecursiveInvocationsDropped`.
drop = original(functions, "_recursive_loop_drop")
trace: contextvars.ContextVar[str | None] = contextvars.ContextVar("trace", default=None)


def lineage(event: Json) -> Counter[str]:
    """How often each function ran in the chains of invocations that led to these messages."""
    rounds: Counter[str] = Counter()
    for record in event["Records"]:
        counts = record["attributes"].get("AWSTraceHeader", "").partition("Lineage=")[2]
        rounds |= Counter({name: int(n) for name, n in re.findall(r"([\w-]+):(\d+)", counts)})
    return rounds


def run_batch(inner: Function, source: Json, function: Json, event: Json, *rest: Any) -> None:
    name, rounds = source["FunctionName"], lineage(event)
    rounds[name] += 1
    # `function` may be a version, but the setting belongs to the whole function.
    if drop(name, functions._functions.get(name, function), rounds[name]):
        return  # the messages stay in flight, as after any failed invocation
    # MiniStack counts only direct invocations.
    dimensions = {"FunctionName": name}
    service("cloudwatch").record_metric("AWS/Lambda", "Invocations", 1, "Count", dimensions)
    counts = "|".join(f"{caller}:{n}" for caller, n in rounds.items())
    root = f"1-{int(time.time()):08x}-{secrets.token_hex(12)}"
    token = trace.set(f"Root={root};Sampled=0;Lineage={counts}")
    try:
        inner(source, function, event, *rest)
    finally:
        trace.reset(token)


def trace_of_invocation(inner: Function, config: Json, inbound: str | None = None) -> Any:
    return inner(config, inbound or trace.get())


def system_attributes(inner: Function, *arguments: Any) -> Any:
    attributes = inner(*arguments)
    if header := request.header("x-amzn-trace-id"):
        attributes.setdefault("AWSTraceHeader", header)
    return attributes


def install() -> None:
    wrap(functions, "_run_sqs_batch", run_batch)
    wrap(functions, "_xray_trace_id_for_invocation", trace_of_invocation)
    wrap(service("sqs"), "_build_send_sys_attrs", system_attributes)
    # The eviction of metrics after two weeks can lose a count that another thread is adding.
    wrap(service("cloudwatch"), "_evict_old_metrics", lambda _: None)
