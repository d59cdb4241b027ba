"""Decides when a loop receives, and what becomes of a message whose handler has failed.

The bus counts every receive against a message. So while everything fails, the loop keeps messages
back from their last receive, which a restart or another process may need.
"""

import math
from collections.abc import Sequence
from typing import Literal

from ._queue import Delivery, Queue
from ._run_options import RunSettings

# Without a success, so many messages are rejected, and so many failures in a row mean nothing.
_TOLERATED = 4
_MOST_KEPT, _MOST_KEPT_BYTES = 1000, 32_000_000
_MOST_REMEMBERED = 10_000
_QUICK_SECONDS = 1
# A receive that takes longer has waited, so there is no backlog.
_WAITED_SECONDS = 0.5


class Schedule:
    def __init__(self, queue: Queue, settings: RunSettings) -> None:
        self._queue = queue
        self._settings = settings
        #: Both since the last success.
        self._failures = self._rejections = 0
        self._failed_here: dict[tuple[str, str | None], None] = {}
        self._open_receives = 1
        self._is_quick = False
        self._singly_until = self._probe_at = -math.inf
        self._one_receive_until = -math.inf
        self._crash_suspects: list[Delivery] = []

    @property
    def is_failing(self) -> bool:
        return self._failures > _TOLERATED

    @property
    def is_paused(self) -> bool:
        return self._rejections >= _TOLERATED and any(
            it.failure for story in self._queue.held.copy().values() for it in story[:1]
        )

    def next_step(self, it: Delivery, now: float) -> Literal["handle", "wait", "return", "forget"]:
        """For the first message of a story that no worker has."""
        if now >= it.hidden_until:
            return "forget"
        if not it.failure:
            is_late = now - it.received_at >= self._settings.visibility
            return "return" if is_late and it.receives * 2 < self._queue.max_receives else "handle"
        if self._queue.is_last_receive(it):
            return "wait" if self._rejections >= _TOLERATED else "handle"
        return "wait" if self.is_failing else "return"

    def take_probe(self, kept: Sequence[Delivery], now: float) -> list[Delivery]:
        """In a pause, from time to time, the kept message that failed longest ago."""
        if not kept or self._rejections < _TOLERATED or now < self._probe_at:
            return []
        self._probe_at = now + self._settings.probe_interval
        return [min(kept, key=lambda it: it.failed_at)]

    def next_to_release(self, now: float) -> Delivery | None:
        """Before a pause, a kept message whose last receive is due."""
        if self._rejections >= _TOLERATED:
            return None
        firsts = (story[0] for story in self._queue.held.values())
        spare = (it for it in firsts if it.failure and not self._queue.is_last_receive(it))
        return next((it for it in spare if it.due_at <= now), None)

    def most_receives(self, now: float) -> int:
        """How many receives may be open now."""
        # Messages that died with a process must not meet the one that killed it again.
        since = now - self._settings.visibility / 3
        self._crash_suspects = [
            it
            for it in self._crash_suspects
            if self._queue.is_held(it) and not it.failure and it.received_at > since
        ]
        return 0 if self._crash_suspects else self._open_receives

    def batch_size(self, now: float) -> int:
        return self._settings.max_messages if self._is_quick and now >= self._singly_until else 1

    def can_ack_later(self, handled: Delivery) -> bool:
        """Whether another message of its receive will soon be handled too."""
        others = (it for it in handled.batch if it is not handled and not it.failure)
        is_quick = self._is_quick and self._settings.max_messages > 1
        return is_quick and any(map(self._queue.is_held, others))

    def received(self, deliveries: Sequence[Delivery], oldest_began: float, now: float) -> None:
        repeated = [it for it in deliveries if it.receives > 1]
        for delivery in repeated:
            self._avoid_batches(delivery, now)
        # A failure in another process looks like a crash. So a message is suspected only at its
        # last receive, where another crash would make dead letters.
        foreign = [it for it in repeated if _key(it) not in self._failed_here]
        if suspects := list(filter(self._queue.is_last_receive, foreign)):
            self._crash_suspects += suspects
            # The other messages of that crash come soon, and must not be received side by side.
            self._one_receive_until = now + self._settings.visibility
        # On AWS each waiting receive keeps a function running.
        has_waited = now - oldest_began > _WAITED_SECONDS + self._queue.round_trip
        is_backlog = deliveries and not (has_waited or foreign or now < self._one_receive_until)
        self._open_receives = self._open_receives + 1 if is_backlog else 1

    def succeeded(self, began: float, now: float) -> None:
        self._is_quick = now - began < _QUICK_SECONDS
        self._failures = self._rejections = 0

    def failed(
        self, it: Delivery, failure: str, now: float
    ) -> Literal["return", "reject", "keep", "postpone"]:
        if it.failure:
            self._probe_at = now + self._settings.probe_interval
        else:
            it.due_at = now + self._settings.delay_after(it.receives)
        it.failure, it.failed_at = failure, now
        self._failures += 1
        self._failed_here[_key(it)] = None
        if len(self._failed_here) > _MOST_REMEMBERED:
            del self._failed_here[next(iter(self._failed_here))]
        self._avoid_batches(it, now)
        if self._queue.is_last_receive(it):
            if self._rejections >= _TOLERATED and self._has_room():
                return "keep"
            self._rejections += 1
            return "reject"
        if not self.is_failing or it.receives + 1 < self._queue.max_receives:
            return "return"
        return "keep" if self._has_room() else "postpone"

    def _has_room(self) -> bool:
        kept = [story for story in self._queue.held.values() if story[0].failure]
        sizes = [len(it.message.body) for story in kept for it in story]
        return len(sizes) <= _MOST_KEPT and sum(sizes) <= _MOST_KEPT_BYTES

    def _avoid_batches(self, delivery: Delivery, now: float) -> None:
        comes_by = now + self._settings.delay_after(delivery.receives) + self._settings.visibility
        self._is_quick, self._singly_until = False, max(self._singly_until, comes_by)


def _key(delivery: Delivery) -> tuple[str, str | None]:
    return delivery.message.message_id, delivery.message.redelivery
