"""The options of a consumer's loop."""

import math
from typing import TypedDict

from ._errors import ConfigError

_LONGEST_DELAY = 43_200


class RunOptions(TypedDict, total=False):
    """The keyword arguments of `run`."""

    #: Seconds until a message comes again after its first failure, 30 by default. It doubles.
    retry_delay: int
    #: The limit of that delay: by default 300, or `retry_delay` if that is longer.
    max_retry_delay: int
    #: Put the error's text into a dead letter's reason, and not only its class.
    send_error_text: bool
    #: Seconds until the messages of a dead process come again, 60 by default.
    visibility: int
    #: Messages of one receive, 1 to 10; 1 by default. They are acknowledged together.
    max_messages: int
    #: Acknowledge snapshots that are older than their story's, without calling the handler.
    drop_outdated: bool
    #: Also receive the last snapshot of every story. It turns `drop_outdated` on.
    from_latest: bool
    #: Stories that are handled at the same time, 1 by default.
    concurrency: int
    #: Seconds after which a handler has failed. There is no limit by default.
    handler_timeout: float | None


class RunSettings:
    """The options, checked and with their defaults."""

    def __init__(self, options: RunOptions) -> None:
        for name in options.keys() - RunOptions.__annotations__.keys():
            raise TypeError(f"unexpected keyword argument {name!r}")
        self.retry_delay = _whole("retry_delay", options.get("retry_delay", 30), 0, _LONGEST_DELAY)
        longest = options.get("max_retry_delay", max(self.retry_delay, 300))
        self.max_retry_delay = _whole("max_retry_delay", longest, self.retry_delay, _LONGEST_DELAY)
        self.probe_interval = min(max(self.retry_delay, 1), 10)
        self.send_error_text = options.get("send_error_text", False)
        self.visibility = _whole("visibility", options.get("visibility", 60), 1, _LONGEST_DELAY)
        self.max_messages = _whole("max_messages", options.get("max_messages", 1), 1, 10)
        self.concurrency = _whole("concurrency", options.get("concurrency", 1), 1, 1000)
        self.from_latest = options.get("from_latest", False)
        self.drop_outdated = options.get("drop_outdated", self.from_latest)
        limit = options.get("handler_timeout")
        if limit is not None and not 0 < limit <= _LONGEST_DELAY:
            raise ConfigError(f"handler_timeout must be above 0 and at most {_LONGEST_DELAY} s")
        self.handler_timeout = limit or math.inf
        self.warn_after = limit / 2 if limit else self.visibility

    def delay_after(self, receives: int) -> int:
        return min(self.retry_delay << min(receives - 1, 16), self.max_retry_delay)


def _whole(name: str, value: int, least: int, most: int) -> int:
    if not (least <= value <= most and value == int(value)):
        raise ConfigError(f"{name} must be a whole number from {least} to {most}")
    return int(value)
