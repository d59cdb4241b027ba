"""The retry rule: which answers are final, and how long to pause after the others."""

import logging
import math
import random
import time
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from email.utils import parsedate_to_datetime
from typing import Any

from ._deadline import seconds_left
from ._errors import Refused, Unavailable
from ._results import Violation, violations_in
from ._runtime import Runtime
from ._text import parse_json

log = logging.getLogger("storybus_client")

_FIRST_PAUSE = 0.5
_LONGEST_PAUSE = 30.0


class Temporary(Exception):
    """An attempt failed, and the next one may succeed."""

    def __init__(self, reason: str, retry_after: float | None = None) -> None:
        super().__init__(reason)
        self.retry_after = retry_after


def foreign_answer() -> Temporary:
    return Temporary("the answer is not from a bus; is the URL right?")


def json_object(body: bytes) -> dict[str, Any]:
    """The members of an answer. It has none if it is a proxy's page."""
    try:
        parsed = parse_json(body)
    except ValueError, RecursionError:
        return {}
    return parsed if isinstance(parsed, dict) else {}


def failure(status: int, body: dict[str, Any], retry_after: object) -> Refused | Temporary:
    """What an answer other than 2xx means."""
    foreign = Violation("transport", f"http.{status}", "the answer has no rule of the bus")
    violations = violations_in(body.get("violations")) or (foreign,)
    text = f"{status} {'; '.join(map(str, violations[:5]))}"
    if unnamed := violations[5:]:
        text += f"; and {len(unnamed)} more in `violations`"
    if status in (408, 429) or status >= 500 or violations[0].rule == "commit.contention":
        return Temporary(text, _seconds(retry_after))
    return Refused(f"refused with {text}", status, violations)


def _seconds(retry_after: object) -> float | None:
    text = str(retry_after).strip()
    if text.isascii() and text.isdigit():
        return float(text)
    try:
        return parsedate_to_datetime(text).timestamp() - time.time()
    except ValueError, OverflowError:
        return None


@dataclass
class Retries:
    """The retries of one call."""

    runtime: Runtime
    patience: float = math.inf
    max_attempts: float = math.inf
    failures: int = 0
    _since: float = 0

    async def run[T](self, attempt: Callable[[], Awaitable[T]]) -> T:
        while True:
            try:
                return await attempt()
            except Temporary as error:
                await self.pause(error)

    async def pause(self, error: Temporary) -> None:
        """Waits before the next attempt, or raises Unavailable if there is none."""
        if not self.failures:
            self._since = self.runtime.now()
        self.failures += 1
        left = self._since + self.patience - self.runtime.now()
        ceiling = min(_FIRST_PAUSE * 2.0 ** min(self.failures - 1, 16), _LONGEST_PAUSE)
        seconds = ceiling * (0.5 + random.random() / 2)
        if error.retry_after is not None and error.retry_after > 0:
            seconds = min(error.retry_after, _LONGEST_PAUSE)
        seconds = min(seconds, left)
        if left <= 0 or self.failures >= self.max_attempts or seconds >= seconds_left():
            raise Unavailable(f"no final answer after {self.failures} attempts: {error}") from None
        log.warning("storybus: %s; again in %.1f s", error, seconds)
        await self.runtime.sleep(seconds)
