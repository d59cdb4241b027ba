"""The distinct errors and warnings in the logs of a stack's functions."""

import collections
import dataclasses
import json
import re
import textwrap
import time
from collections.abc import Iterator
from typing import Any

from botocore.config import Config  # type: ignore[import-not-found]

from .account import AWS_ERRORS, Account

FUNCTIONS = (
    *("setup", "token", "admin", "publish", "pull", "archive"),
    *("push", "dead-letters", "replay", "redrive", "activity"),
)
# Lambda's own lines about a time-out or a crash have no level.
PATTERN = '{ ($.level = "ERROR") || ($.level = "WARN") || ($.type = "platform.*") }'
# Ids and times, in which repetitions of one error differ.
VARYING = re.compile(r"\b(?=[\w-]{6})[\w-]*\d[\w-]*")
MOST_LINES = 30
LONGEST_LINE = 700
SECONDS_FOR_EACH_LOG = 10
# CloudWatch gives the oldest lines first. So the log is read in parts that begin so many seconds
# ago, and a long one loses its oldest part.
PART_AGES = (30, 300)
# A line reaches CloudWatch some seconds after it was written.
PAUSE = 15
MOST_PAUSES = 3
# The caller's clock may be ahead of AWS's.
CLOCK_MARGIN = 60


@dataclasses.dataclass(frozen=True)
class Problem:
    """One line of a log. Repetitions of it are equal."""

    function: str
    level: str
    message: str
    cause: str
    details: str = dataclasses.field(compare=False)

    def __str__(self) -> str:
        text = f"{self.function}: {self.level} {self.message} {self.details}"
        # Only between words: a report would not recognise half of a secret or an account id.
        return textwrap.shorten(text, LONGEST_LINE, break_on_hyphens=False, break_long_words=False)


def parse(function: str, line: str) -> Problem | None:
    try:
        entry = json.loads(line)
        if entry.get("level") in ("ERROR", "WARN"):
            level = entry["level"]
            fields = dict(entry["fields"])
        elif entry["record"]["status"] != "success":
            level = "ERROR"
            record = entry["record"]
            error = f"{record['status']} {record.get('errorType', '')}"
            fields = {"message": "Lambda ended the function", "error": error}
        else:
            return None
    except (ValueError, KeyError, TypeError, AttributeError):
        return None
    message = str(fields.pop("message", ""))
    cause = " ".join(str(fields.get(name, "")) for name in ("operation", "error", "reason"))
    details = ", ".join(f"{name}: {value}" for name, value in fields.items())
    return Problem(function, level, message, VARYING.sub("", cause), details and f"({details})")


def most_telling_first(problems: list[Problem]) -> list[Problem]:
    """Refusals of AWS first, then errors. Variants of one message come after all other messages."""
    seen: collections.Counter[tuple[str, str, bool]] = collections.Counter()
    ranks = {}
    for problem in problems:
        is_denial = bool(re.search("not authorized|AccessDenied", problem.details))
        kind = (problem.function, problem.message, is_denial)
        ranks[problem] = (seen[kind], not is_denial, problem.level != "ERROR")
        seen[kind] += 1
    return sorted(problems, key=ranks.__getitem__)


def newest_periods_first(since: float) -> Iterator[dict[str, int]]:
    """The first has no end, because our clock may be behind AWS's."""
    now = time.time()
    end: dict[str, int] = {}
    for start in [*(now - age for age in PART_AGES if now - age > since), since]:
        milliseconds = max(0, int(start * 1000))
        yield {"startTime": milliseconds, **end}
        end = {"endTime": milliseconds}


class FunctionLogs:
    """Describes each problem once. A log that it cannot read is described too, and is no error."""

    def __init__(self, account: Account, stack: str) -> None:
        quick = Config(connect_timeout=5, read_timeout=20, retries={"mode": "standard"})
        self.client: Any = account.session.client(
            "logs", endpoint_url=account.endpoint, config=quick
        )
        self.stack = stack
        self.described: set[Problem] = set()
        #: Why the last search did not read a function's whole log.
        self.unread: dict[str, str] = {}

    def lines(self, function: str, since: float) -> Iterator[str]:
        """A page can be empty and still have a successor."""
        end = time.monotonic() + SECONDS_FOR_EACH_LOG
        try:
            for period in newest_periods_first(since):
                pages = self.client.get_paginator("filter_log_events").paginate(
                    logGroupName=f"/aws/lambda/{self.stack}-{function}",
                    filterPattern=PATTERN,
                    **period,
                )
                for page in pages:
                    yield from (event["message"] for event in page["events"])
                    if "nextToken" in page and time.monotonic() > end:
                        self.unread[function] = "it is too long, so some lines are left out"
                        return
        except AWS_ERRORS as error:
            self.unread[function] = str(error)

    def search(self, since: float) -> list[Problem]:
        self.unread = {}
        found = (parse(name, line) for name in FUNCTIONS for line in self.lines(name, since))
        return list(dict.fromkeys(filter(None, found)))

    def describe(self, problems: list[Problem]) -> str:
        new = most_telling_first([it for it in problems if it not in self.described])
        self.described.update(new[:MOST_LINES])
        lines = [str(problem) for problem in new[:MOST_LINES]]
        if len(new) > MOST_LINES:
            lines.append(f"{len(new) - MOST_LINES} more are left out")
        if len(problems) > len(new):
            lines.append(f"{len(problems) - len(new)} of those above have occurred here too")
        if self.unread:
            reason = next(iter(self.unread.values()))
            lines.append(f"cannot read the logs of {', '.join(self.unread)}: {reason}")
        return "\n".join(lines) or "the functions have logged no error and no warning"

    def after_failure(self, began: float, *, waits: bool = True) -> str:
        """Describes what was logged since `began`. Waits for the lines that are on their way."""
        since = began - CLOCK_MARGIN
        problems = self.search(since)
        for _ in range(MOST_PAUSES if waits else 0):
            if len(self.unread) == len(FUNCTIONS):
                break
            time.sleep(PAUSE)
            count = len(problems)
            problems = list(dict.fromkeys(problems + self.search(since)))
            if len(problems) == count and any(it.level == "ERROR" for it in problems):
                break
        return self.describe(problems)
