"""Handles the SQS events of a Lambda function."""

import asyncio
import contextlib
import functools
import inspect
import math
import os
import signal
import threading
from collections.abc import Awaitable, Callable, Iterator, Mapping
from typing import Any

from ._commit_guard import call_handler
from ._deadline import LambdaContext, function_seconds, within_function
from ._errors import ConfigError, HandlerTimeout, UnhandledMessages
from ._message import Received
from ._retry import json_object, log
from ._runtime import ASYNCIO, BLOCKING, complete
from ._sqs_deletion import QueueDeleter

# What the function keeps for its answer.
_RESERVE_SECONDS = 0.5
# What it also keeps when it begins a further message, to delete the handled ones.
_DELETION_SECONDS = 0.5

LambdaHandler = Callable[[Mapping[str, Any], LambdaContext | None], dict[str, Any]]


class _OutOfTime(BaseException):
    """It is no Exception, so that the retries of a handler do not catch it."""


def sqs_handler(handler: Callable[[Received], object]) -> LambdaHandler:
    """Makes a Lambda handler that calls this function, blocking or async, for each message.

    A failed message stays unhandled with the rest of its story, and so do those for which no time
    is left. In Lambda it then deletes the handled ones and raises UnhandledMessages, which keeps
    the others in the queue under any setting of the event source mapping. Elsewhere, as in a test,
    it returns the unhandled ones as `batchItemFailures`.
    """
    deleter = QueueDeleter()
    if _is_in_lambda():
        deleter.prepare()
    # One loop for all invocations, so that the program's pools stay usable.
    event_loop = functools.cache(asyncio.new_event_loop)

    def call(message: Received, seconds: float) -> object:
        result = handler(message)
        if not inspect.isawaitable(result):
            return result
        failure = event_loop().run_until_complete(_finish(result, message, seconds))
        if failure is not None:
            raise failure
        return None

    def handle(record: Mapping[str, Any], seconds: float) -> Exception | None:
        try:
            # An async handler is cancelled a moment earlier, unless it blocks.
            with _interrupted_after(seconds + _RESERVE_SECONDS / 4):
                return complete(
                    call_handler(BLOCKING, lambda it: call(it, seconds), _message(record))
                )
        except _OutOfTime:
            return _timeout()
        except Exception as error:
            return error

    def on_event(event: Mapping[str, Any], context: LambdaContext | None) -> dict[str, Any]:
        records = event.get("Records")
        if not isinstance(records, list) or not all("messageId" in it for it in records):
            raise ConfigError("the event is not from SQS: connect the function to its queue")
        handled: list[Mapping[str, Any]] = []
        returned, failed_stories, longest, late = [], set(), 0.0, 0
        with within_function(context):
            for record in records:
                story = record.get("attributes", {}).get("MessageGroupId")
                before = function_seconds(context)
                deletion = _DELETION_SECONDS if handled and _is_in_lambda() else 0
                if late or before - _RESERVE_SECONDS - deletion <= longest:
                    late += 1
                elif story not in failed_stories:
                    failure = handle(record, before - _RESERVE_SECONDS)
                    if context:
                        longest = max(longest, before - function_seconds(context))
                    if failure is None:
                        handled.append(record)
                        continue
                    name = json_object(record["body"]).get("message_id", record["messageId"])
                    log.error("storybus: %s failed", name, exc_info=failure)
                    failed_stories.add(story)
                returned.append({"itemIdentifier": record["messageId"]})
        if late:
            log.warning("storybus: no time for %d messages: raise Timeout or lower BatchSize", late)
        if returned and _is_in_lambda():
            deleter.delete(handled, function_seconds(context))
            raise UnhandledMessages(
                f"{len(returned)} of {len(records)} messages are not handled, and stay in the queue"
            )
        return {"batchItemFailures": returned}

    return on_event


def _is_in_lambda() -> bool:
    return bool(os.environ.get("AWS_LAMBDA_FUNCTION_NAME"))


def _message(record: Mapping[str, Any]) -> Received:
    attributes = record.get("messageAttributes") or {}
    delivery = {name: value.get("stringValue") for name, value in attributes.items()}
    count = int(record.get("attributes", {}).get("ApproximateReceiveCount", 1))
    return Received(record["body"], {**delivery, "receive_count": count})


async def _finish(work: Awaitable[object], message: Received, seconds: float) -> Exception | None:
    try:
        limit = None if seconds == math.inf else seconds
        return await asyncio.wait_for(call_handler(ASYNCIO, lambda _: work, message), limit)
    except TimeoutError:
        return _timeout()
    except asyncio.CancelledError:
        # Only the handler can have done that. The batch's handled messages must not come again.
        return InterruptedError("the handler was cancelled")


def _timeout() -> HandlerTimeout:
    return HandlerTimeout("the function's time is nearly over: raise its Timeout")


@contextlib.contextmanager
def _interrupted_after(seconds: float) -> Iterator[None]:
    """Uses SIGALRM, unless the program does."""

    def interrupt(*_: object) -> None:
        raise _OutOfTime

    is_main = threading.current_thread() is threading.main_thread()
    is_free = hasattr(signal, "SIGALRM") and signal.getsignal(signal.SIGALRM) == signal.SIG_DFL
    if not (is_main and is_free and seconds < math.inf):
        yield
        return
    signal.signal(signal.SIGALRM, interrupt)
    try:
        signal.setitimer(signal.ITIMER_REAL, seconds)
        yield
    finally:
        signal.setitimer(signal.ITIMER_REAL, 0)
        signal.signal(signal.SIGALRM, signal.SIG_DFL)
