"""A limit for all requests and retries of a block, such as the time of a Lambda function."""

import contextlib
import math
from collections.abc import Callable, Iterator
from contextvars import ContextVar
from typing import Protocol

# What a function keeps after its last request, to handle the error and to answer.
_RESERVE_SECONDS = 1.0

_seconds_left: ContextVar[Callable[[], float]] = ContextVar("storybus_seconds_left")


class LambdaContext(Protocol):
    """The second argument of a Lambda handler."""

    def get_remaining_time_in_millis(self) -> int: ...


def seconds_left() -> float:
    return _seconds_left.get(lambda: math.inf)()


@contextlib.contextmanager
def limited_by(left: Callable[[], float]) -> Iterator[None]:
    token = _seconds_left.set(left)
    try:
        yield
    finally:
        _seconds_left.reset(token)


def function_seconds(context: LambdaContext | None) -> float:
    return context.get_remaining_time_in_millis() / 1000 if context else math.inf


def within_function(context: LambdaContext | None) -> contextlib.AbstractContextManager[None]:
    if not context:
        return contextlib.nullcontext()
    reserve = min(_RESERVE_SECONDS, function_seconds(context) / 3)
    return limited_by(lambda: function_seconds(context) - reserve)
