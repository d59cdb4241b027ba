"""Decides when a loop receives, and what becomes of the messages that it holds.

The bus counts every receive against a message, whatever ends it. So the loop saves receives
while everything fails, and separates messages that may have crashed a process together. Such a
message is a *suspect*: it has used over half its receives, and has not failed in this process.

| state   | begins with                       | ends with                                    |
|---------|-----------------------------------|----------------------------------------------|
| quick   | a success within a second         | a failure, or a slower success               |
| failing | five failures in a row            | a success                                    |
| paused  | four rejections without a success | a success                                    |
| careful | a suspect's last receive; a split | 30 s, or more suspects than one crash leaves |

| situation                         | rule                                                   |
|-----------------------------------|--------------------------------------------------------|
| a receive did not have to wait    | open one more; after any other, keep only one          |
| quick                             | receive and acknowledge batches                        |
| a failed message is held, or due  | receive singly: a batch would use its story's receives |
| a message waits long in its batch | return it, unless it has used half its receives        |
| a settlement fails                | return the rest of the story                           |
| a handler fails                   | return the story with a delay; last receive: reject    |
| failing                           | keep messages back from their last receive             |
| failing                           | release one at a time, and do not wait at the queue    |
| paused                            | release and reject none; retry one from time to time   |
| no room to keep a message         | postpone it until a success                            |
| a suspect has receives left       | spread: give it a visibility timeout of its own        |
| a batch has a story's suspects    | split: return them, unless handlers have failed lately |
| careful                           | one receive of one message; none while a suspect runs  |
"""

import math
from collections.abc import Sequence
from typing import Literal

from ._held import Delivery, HeldStory
from ._queue import WAIT_SECONDS, Queue
from ._run_options import RunSettings

# Without a success, so many messages are rejected, and so many failures in a row mean nothing.
_TOLERATED = 4
_MOST_KEPT, _MOST_KEPT_BYTES = 1000, 32_000_000
_MOST_REMEMBERED = 10_000
_QUICK_SECONDS = 1
# A receive that takes longer has waited, so there is no backlog.
_WAITED_SECONDS = 0.5
_CAREFUL_SECONDS = 30
# Around the time when a failed message is due: a receive may be open for the seconds before it,
# and the rest of its story follows in those after it.
_BEFORE_RETRY_SECONDS, _AFTER_RETRY_SECONDS = 30, 60
# Suspects are spread over so many times, a third of the visibility timeout apart.
_OFFSETS = 16
# So many suspects may still meet at their last receive, because a restart has taken long.
_LEFT_TOGETHER = 4

Step = Literal["handle", "spread", "wait", "return", "forget"]


class Schedule:
    def __init__(self, queue: Queue, settings: RunSettings) -> None:
        self._queue = queue
        self._settings = settings
        #: Both since the last success.
        self._failures = self._rejections = 0
        self._failed_at = -math.inf
        self._failed_here: dict[tuple[str, str | None], None] = {}
        #: The seconds in which failed messages are due again.
        self._retries_due: set[int] = set()
        self._probe_at = -math.inf
        self._open_receives = 1
        self._is_quick = False
        self._last_offset = 0
        self._careful_since = -math.inf
        #: The suspects that came at their last receive without a long gap, less those of splits.
        self._suspects = 0

    @property
    def is_failing(self) -> bool:
        return self._failures > _TOLERATED

    @property
    def is_paused(self) -> bool:
        return self._rejections >= _TOLERATED and bool(self._queue.failed())

    def next_step(self, story: HeldStory, now: float) -> Step:
        """For a story that no task has."""
        first = story.first
        if now >= story.hidden_until:
            return "forget"
        if story.must_return:
            return "return"
        if first.failure:
            if self._queue.is_last_receive(first):
                return "wait" if self._rejections >= _TOLERATED else "handle"
            return "wait" if self.is_failing else "return"
        is_late = now - story.received_at >= self._settings.visibility
        if is_late and first.receives * 2 < self._queue.max_receives:
            return "return"
        has_company = self._settings.concurrency > 1 or self._settings.max_messages > 1
        if has_company and not story.offset and self._is_early_suspect(first):
            return "spread"
        return "handle"

    def next_offset(self) -> int:
        """For a suspect: an addition to its visibility timeout that those before it did not get."""
        self._last_offset = self._last_offset % _OFFSETS + 1
        return self._last_offset * math.ceil(self._settings.visibility / 3)

    def take_probe(self, kept: Sequence[HeldStory], now: float) -> list[HeldStory]:
        """In a pause, from time to time, the kept story that failed longest ago."""
        if not kept or self._rejections < _TOLERATED or now < self._probe_at:
            return []
        self._probe_at = now + self._settings.probe_interval
        return [min(kept, key=lambda it: it.first.failed_at)]

    def next_to_release(self, now: float) -> HeldStory | None:
        """Before a pause, a kept story whose last receive is due."""
        if self._rejections >= _TOLERATED:
            return None
        spare = (it for it in self._queue.failed() if not self._queue.is_last_receive(it.first))
        return next((it for it in spare if it.first.due_at <= now), None)

    def most_receives(self, now: float) -> int:
        """How many receives may be open now."""
        # A suspect whose handler hangs must not stop the loop.
        since = now - self._settings.visibility / 3
        recent = (it.first for it in self._queue.held.values() if it.received_at > since)
        runs_alone = self._is_suspect if self._is_careful(now) else self._is_last_suspect
        is_isolating = self._may_be_one_crash and any(map(runs_alone, recent))
        return 0 if is_isolating else self._open_receives

    def batch_size(self, now: float) -> int:
        most = self._settings.max_messages
        if most == 1 or not self._is_quick or self._is_careful(now) or self._is_retry_near(now):
            return 1
        return most

    def can_ack_later(self, story: HeldStory) -> bool:
        """Whether another message of its receive will soon be handled too."""
        if not self._is_quick or self._settings.max_messages == 1:
            return False
        return any(self._queue.is_held(it) and not it.first.failure for it in story.batch)

    def received(self, stories: Sequence[HeldStory], began: Sequence[float], now: float) -> None:
        """`began` has the beginnings of the open receives, with this one, the oldest first."""
        if now > self._careful_since + _CAREFUL_SECONDS + self._settings.visibility:
            self._suspects = 0
        for story in stories:
            if self._must_split(story, now):
                story.must_return = True
                # Another receive of this loop may still wait for a batch.
                if len(began) > 1:
                    story.first.due_at = now + WAIT_SECONDS
                # They are not spread, so each of them must be able to run alone.
                self._suspects = min(self._suspects, 0) - len(story.waiting)
                self._careful_since = now
            elif self._is_last_suspect(story.first):
                self._suspects += 1
                self._careful_since = now
        # On AWS each waiting receive keeps a function running.
        has_waited = now - began[0] > _WAITED_SECONDS + self._queue.round_trip
        is_backlog = stories and not has_waited and not self._is_careful(now)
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
        it.failure = failure
        it.failed_at = now
        self._failed_at = now
        self._failures += 1
        self._is_quick = False
        self._failed_here[_key(it)] = None
        if len(self._failed_here) > _MOST_REMEMBERED:
            del self._failed_here[next(iter(self._failed_here))]
        if self._queue.is_last_receive(it):
            if self._rejections >= _TOLERATED and self._has_room():
                return "keep"
            self._rejections += 1
            return "reject"
        if not self.is_failing or it.receives + 1 < self._queue.max_receives:
            return "return"
        return "keep" if self._has_room() else "postpone"

    def expect_retry(self, due_at: float, now: float) -> None:
        """A failed message goes back to the bus."""
        if self._settings.max_messages > 1:
            self._retries_due = {it for it in self._retries_due if now < it + _AFTER_RETRY_SECONDS}
            self._retries_due.add(math.floor(max(due_at, now)))

    def _is_retry_near(self, now: float) -> bool:
        earliest, latest = now - _AFTER_RETRY_SECONDS, now + _BEFORE_RETRY_SECONDS
        is_due = any(earliest < it <= latest for it in self._retries_due)
        return is_due or bool(self._queue.failed())

    def _has_room(self) -> bool:
        sizes = [len(it.message.body) for story in self._queue.failed() for it in story.waiting]
        return len(sizes) <= _MOST_KEPT and sum(sizes) <= _MOST_KEPT_BYTES

    def _is_suspect(self, it: Delivery) -> bool:
        is_worn = it.receives > 1 and it.receives * 2 > self._queue.max_receives
        return is_worn and _key(it) not in self._failed_here

    def _is_early_suspect(self, it: Delivery) -> bool:
        return self._is_suspect(it) and not self._queue.is_last_receive(it)

    def _is_last_suspect(self, it: Delivery) -> bool:
        return self._is_suspect(it) and self._queue.is_last_receive(it)

    def _must_split(self, story: HeldStory, now: float) -> bool:
        """A split uses a receive without a delay. While handlers fail, a message may need both."""
        longest_delay = self._settings.delay_after(self._queue.max_receives)
        if now < self._failed_at + longest_delay + self._settings.visibility:
            return False
        return len(story.waiting) > 1 and all(map(self._is_early_suspect, story.waiting[:2]))

    @property
    def _may_be_one_crash(self) -> bool:
        """More suspects than spreading leaves together come from an outage or a bad release."""
        spreads = math.ceil(self._queue.max_receives / 2) - 1
        together: float = self._settings.concurrency / _OFFSETS**spreads
        return self._suspects <= _LEFT_TOGETHER + together

    def _is_careful(self, now: float) -> bool:
        return self._may_be_one_crash and now < self._careful_since + _CAREFUL_SECONDS


def _key(delivery: Delivery) -> tuple[str, str | None]:
    return delivery.message.message_id, delivery.message.redelivery
