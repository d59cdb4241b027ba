"""Decides when a loop receives, and what it does with the messages that it holds.

The bus counts every receive against a message. So the loop receives only for a free worker, and in
an outage it keeps failed messages hidden and tries them again itself.
"""

import math
from collections.abc import Sequence
from typing import Literal

from ._breaker import Breaker, FailureRecord
from ._queue import Delivery, Queue
from ._run_options import RunSettings

_MOST_RECORDS = 10_000
# With so many stories in hand, a paused loop takes a new one once a minute; and then none.
_MANY_KEPT, _MOST_KEPT = 100, 1000
# After this time a kept message goes back to the queue: only this process may be broken.
_KEEP_SECONDS = 300
_QUICK_SECONDS = 1

Step = Literal["handle", "wait", "return", "give_up", "forget"]


class Schedule:
    def __init__(self, queue: Queue, settings: RunSettings) -> None:
        self.breaker = Breaker()
        self._queue = queue
        self._settings = settings
        self._records: dict[tuple[str, str | None], FailureRecord] = {}
        self._open_receives = 1
        self._is_quick = False
        self._singly_until = self._probed_at = self._received_at = -math.inf
        self._crash_suspects: list[Delivery] = []

    def next_step(self, delivery: Delivery, now: float) -> Step:
        """For the first message of a story that no worker has."""
        if now >= delivery.hidden_until:
            return "forget"
        patience = self._settings.visibility if delivery.failed_at is None else _KEEP_SECONDS
        can_return = delivery.receives * 2 < self._queue.max_receives
        if can_return and now - delivery.received_at >= patience:
            return "return"
        if delivery.failed_at is None:
            return "handle"
        # The attempts that ran with it may yet show an outage.
        if now < delivery.failed_at + 1:
            return "wait"
        record = self._records.get(_key(delivery), FailureRecord())
        attempt = self.breaker.next_attempt(record, self._queue.max_receives, now)
        if attempt == "give_up":
            return "give_up"
        is_due = attempt == "try" and now >= delivery.failed_at + self._settings.retry_delay
        return "handle" if is_due else "wait"

    def take_probe(self, waiting: Sequence[Delivery], now: float) -> Delivery | None:
        """In a pause, from time to time, the kept message that failed longest ago."""
        interval = self.breaker.probe_interval(now)
        if not (waiting and interval and now >= self._probed_at + interval):
            return None
        self._probed_at = now
        return min(waiting, key=lambda it: it.failed_at or 0)

    def most_receives(self, now: float) -> int:
        """How many receives may be open now."""
        # Messages that died with a process must not meet the one that killed it again.
        since = now - self._settings.visibility / 3
        self._crash_suspects = [
            it
            for it in self._crash_suspects
            if self._queue.is_held(it) and it.failed_at is None and it.received_at > since
        ]
        held = len(self._queue.held)
        if self._crash_suspects or held >= _MOST_KEPT:
            return 0
        if interval := self.breaker.probe_interval(now):
            return int(now >= self._received_at + (60 if held >= _MANY_KEPT else interval))
        return self._open_receives

    def batch_size(self, now: float) -> int:
        return self._settings.max_messages if self._is_quick and now >= self._singly_until else 1

    def received(self, deliveries: Sequence[Delivery], now: float) -> None:
        if not deliveries:
            # On AWS each waiting receive keeps a function running.
            self._open_receives = 1
            return
        self._received_at = now
        if repeated := [it for it in deliveries if it.receives > 1]:
            self._avoid_batches(now)
        if suspects := [it for it in repeated if _key(it) not in self._records]:
            self._crash_suspects += suspects
            self._open_receives = 1
        else:
            self._open_receives += 1

    def succeeded(self, delivery: Delivery, began: float, now: float) -> None:
        self._is_quick = now - began < _QUICK_SECONDS
        self.breaker.delivered(self._records.pop(_key(delivery), FailureRecord()), began, now)

    def failed(self, delivery: Delivery, now: float) -> bool:
        """Whether the loop keeps the message, instead of returning it."""
        earlier = delivery.receives - 1
        record = self._records.pop(_key(delivery), FailureRecord(earlier, earlier))
        self._records[_key(delivery)] = record
        if len(self._records) > _MOST_RECORDS:
            del self._records[next(iter(self._records))]
        if not self.breaker.is_paused:
            self._probed_at = now
        self.breaker.failed(record, now)
        self._avoid_batches(now)
        delivery.failed_at = now
        return (
            self.breaker.is_from_outage(record)
            or delivery.receives >= self._queue.max_receives
            or len(self._queue.story_of(delivery)) > 1
        )

    def _avoid_batches(self, now: float) -> None:
        self._is_quick = False
        self._singly_until = now + self._settings.retry_delay + self._settings.visibility


def _key(delivery: Delivery) -> tuple[str, str | None]:
    return delivery.message.message_id, delivery.message.redelivery
