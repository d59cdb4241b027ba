"""A circuit breaker that tells a bad message from a receiver that is down.

It is a port of crates/protocol/src/breaker, which explains the rule and has its scenarios.
"""

import math
from dataclasses import dataclass
from typing import Literal

_NEVER = -math.inf
_FAILURES_TO_PAUSE = 5
_EVIDENCE_AFTER_OUTAGE = 5
_TOLERANCE_SECONDS = 900


@dataclass
class FailureRecord:
    """The failures of one message."""

    rejections: int = 0
    #: The rejections that count against the message.
    strikes: int = 0
    failed_at: float = _NEVER
    #: How often the receiver took another message between two failures of this one.
    evidence: int = 0
    in_outage: bool = False
    #: The last streak that it has lengthened.
    streak: int | None = None

    @property
    def is_suspect(self) -> bool:
        return self.evidence >= (_EVIDENCE_AFTER_OUTAGE if self.in_outage else 1)


class Breaker:
    def __init__(self) -> None:
        self._delivered_at = self._paused_since = self._recovered_at = _NEVER
        self._confirmed_at = self._tolerance_until = _NEVER
        self._streak = self._failed_messages = self._tolerance = 0

    @property
    def is_paused(self) -> bool:
        return self._paused_since > _NEVER

    def delivered(self, message: FailureRecord, began: float, now: float) -> None:
        if self.is_from_outage(message):
            self._confirmed_at = now
        if message.rejections > 0 and message.rejections >= self._tolerance_at(now) // 2:
            self._tolerance = max(self._tolerance_at(now), message.rejections)
            self._tolerance_until = now + _TOLERANCE_SECONDS
        self._delivered_at = max(self._delivered_at, began)
        if self._failed_messages > 0 and self._paused_since <= began:
            self._streak, self._failed_messages = self._streak + 1, 0
            if self.is_paused:
                self._paused_since, self._recovered_at = _NEVER, now

    def failed(self, message: FailureRecord, now: float, *, is_rejected: bool = True) -> None:
        took_another = self._has_delivered_since(message)
        if self._is_cancelled(message):
            message.in_outage, message.strikes, message.evidence = True, 0, 0
        message.evidence += took_another
        if is_rejected and message.rejections == 0:
            message.evidence = 0
        if message.streak != self._streak and (not message.is_suspect or self._tolerance_at(now)):
            message.streak = self._streak
            self._failed_messages += 1
            if self._failed_messages >= _FAILURES_TO_PAUSE and not self.is_paused:
                self._paused_since = now
        if is_rejected:
            message.rejections += 1
            message.strikes += took_another or not self.is_paused
        message.failed_at = now

    def next_attempt(
        self, message: FailureRecord, max_rejections: int, now: float
    ) -> Literal["try", "probe", "give_up"]:
        if message.failed_at == _NEVER:
            return "try"
        took_another = self._has_delivered_since(message)
        is_used_up = (
            message.strikes >= max_rejections
            and message.rejections >= max_rejections + 2 * self._tolerance_at(now)
        )
        is_one_of_few = (
            not self.is_paused
            and message.streak == self._streak
            and message.strikes > message.evidence
        )
        is_to_blame = (
            message.is_suspect or is_one_of_few or (took_another and not message.in_outage)
        )
        if is_used_up and is_to_blame and not self._is_cancelled(message):
            return "give_up"
        return "probe" if self.is_paused and not took_another else "try"

    def probe_interval(self, now: float) -> float | None:
        return min(max((now - self._paused_since) / 30, 1), 10) if self.is_paused else None

    def is_from_outage(self, message: FailureRecord) -> bool:
        return message.failed_at > _NEVER and (
            message.in_outage or self.is_paused or self._recovered_at >= message.failed_at
        )

    def _has_delivered_since(self, message: FailureRecord) -> bool:
        return self._delivered_at > message.failed_at > _NEVER

    def _is_cancelled(self, message: FailureRecord) -> bool:
        return self.is_from_outage(message) and (
            not message.in_outage or self._confirmed_at >= message.failed_at
        )

    def _tolerance_at(self, now: float) -> int:
        return self._tolerance if now < self._tolerance_until else 0
