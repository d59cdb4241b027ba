"""A consumer's queue: receives messages, keeps them hidden, and settles them."""

import json
import math
import re
import secrets
from collections import deque
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from typing import Any

from ._connection import Connection
from ._deadline import limited_by
from ._errors import StorybusError
from ._held import Ack, Delivery, HeldStory
from ._message import Received
from ._retry import Retries, Temporary, foreign_answer, json_object, log
from ._runtime import Future, resolve

PATH = "tenants/{workspace}/consumers/{client}/"

WAIT_SECONDS = 20
MOST_HANDLES = 10
# One after the other, the requests for 1,000 kept messages outlast their timeout on a slow bus.
_MOST_EXTENSIONS = 8
# A message for which the loop has no room stays away for the outage that it must survive.
_POSTPONED_SECONDS, _MOST_POSTPONED = 3600, 50_000
# On AWS a receive goes on for this long after its client has left, and may take messages.
_LONGEST_REQUEST = 30
_LONGEST_VISIBILITY = 43_200
_TOKENS = re.compile(r'"[^"\\]*(?:\\.[^"\\]*)*"|[][{}]')


@dataclass
class _Attempt:
    id: str = field(default_factory=lambda: secrets.token_hex(16))
    interrupted_until: float = -math.inf


class Queue:
    def __init__(self, connection: Connection, visibility: int) -> None:
        #: The stories with messages that are not handled yet, by their `correlation_id`.
        self.held: dict[str, HeldStory] = {}
        #: An acknowledgment stays here if its task is cancelled.
        self.open_acks: list[Ack] = []
        self.max_receives = 5
        #: Why the last receive has failed.
        self.failure: str | None = None
        #: The seconds that the last settlement took.
        self.round_trip = 0.0
        #: The handles of messages that were returned for a long time.
        self.postponed: deque[str] = deque(maxlen=_MOST_POSTPONED)
        self._connection = connection
        self._runtime = connection.runtime
        self._visibility = visibility
        self._interrupted: list[_Attempt] = []

    async def receive(self, most: int, *, may_wait: bool) -> list[HeldStory]:
        """Retries without a limit. A repeated receive gets the messages of the lost one."""
        retries = Retries(self._runtime)
        deliveries = await retries.run(lambda: self._receive_once(most, may_wait))
        now = self._runtime.now()
        by_id: dict[str, HeldStory] = {}
        for delivery in deliveries:
            story_id = delivery.message.correlation_id.lower()
            story = by_id.setdefault(story_id, HeldStory(story_id, now, now + self._visibility))
            story.waiting.append(delivery)
        # The visibility timeout may have begun with the lost answer.
        lost = await self.extend(list(by_id.values())) if retries.failures else []
        stories = [it for it in by_id.values() if it not in lost]
        for story in stories:
            story.batch = stories
            # SQS hands out a story's first message again while later ones are still hidden here.
            self.held[story.id] = story
        return stories

    async def _receive_once(self, most: int, may_wait: bool) -> list[Delivery]:
        began = self._runtime.now()
        attempt = self._interrupted.pop(0) if self._interrupted else _Attempt()
        # After a failure, a short wait shows soon that the bus is back.
        wait = (1 if self.failure else WAIT_SECONDS) if may_wait else 0
        query = f"max={most}&wait={wait}&visibility={self._visibility}&attempt={attempt.id}"
        try:
            answer = await self._connection.request("GET", f"{PATH}messages?{query}", wait=wait)
            listed = json_object(answer.content).get("messages")
            if not isinstance(listed, list):
                raise foreign_answer()
        except Temporary as error:
            self.failure = str(error)
            self._interrupted.append(_Attempt(attempt.id, self._runtime.now() + _LONGEST_REQUEST))
            raise
        self.failure, now = None, self._runtime.now()
        if (limit := answer.headers.get("storybus-max-receives", "")).isdecimal():
            self.max_receives = int(limit)
        if not listed:
            if began <= attempt.interrupted_until:
                self._interrupted.append(attempt)
            # Also a proxy or a stopping bus may answer without waiting.
            await self._runtime.sleep(began + 1 - now)
        return [
            Delivery(entry["receipt_handle"], Received(text, entry))
            for entry, text in zip(listed, _envelopes(answer.content.decode()), strict=True)
        ]

    def is_held(self, story: HeldStory) -> bool:
        return self.held.get(story.id) is story

    def is_last_receive(self, delivery: Delivery) -> bool:
        return delivery.receives >= self.max_receives

    def failed(self) -> list[HeldStory]:
        """The held stories whose first message has failed. Any thread may call it."""
        stories = self.held.copy().values()
        return [story for story in stories for first in story.waiting[:1] if first.failure]

    def forget(self, story: HeldStory) -> None:
        if self.is_held(story):
            del self.held[story.id]

    def take_first(self, story: HeldStory) -> Delivery:
        """Takes the story's first message out of those that wait."""
        if len(story.waiting) == 1:
            self.forget(story)
        return story.waiting.pop(0)

    async def keep_hidden(self) -> None:
        """Extends the visibility timeouts until it is cancelled."""
        visibility = self._visibility

        def left(story: HeldStory) -> float:
            return story.hidden_until - story.offset - self._runtime.now()

        while True:
            least = min(map(left, self.held.values()), default=visibility)
            await self._runtime.sleep(max(least - visibility * 2 / 3, visibility / 20))
            due = deque(_portions(it for it in self.held.values() if left(it) < visibility * 5 / 6))
            count = min(len(due), _MOST_EXTENSIONS)
            helpers = [self._runtime.spawn(self._extend_each(due)) for _ in range(count - 1)]
            try:
                await self._extend_each(due)
                await self._runtime.wait_all(helpers)
            finally:
                due.clear()
                for helper in helpers:
                    helper.cancel()

    async def _extend_each(self, due: deque[list[HeldStory]]) -> None:
        while due:
            await self.extend(list(filter(self.is_held, due.popleft())))

    async def extend(self, stories: list[HeldStory]) -> list[HeldStory]:
        """One request, for stories with one offset. Forgets and returns those that it has lost."""
        if not stories:
            return []
        began, extension = self._runtime.now(), self._runtime.future()
        seconds = min(self._visibility + stories[0].offset, _LONGEST_VISIBILITY)
        handles = {story: _handles(story.unsettled) for story in stories}
        for story in stories:
            story.extension = extension
        try:
            with limited_by(lambda: began + self._visibility / 3 - self._runtime.now()):
                every = [it for story in stories for it in handles[story]]
                failed = await self._post("nack", every, {"delay_seconds": seconds})
        except (Temporary, StorybusError) as error:
            log.warning("storybus: the visibility timeout is not extended: %s", error)
            return []
        finally:
            extension.set_result(None)
        for story in stories:
            story.hidden_until = began + seconds
        lost = [story for story in stories if failed.keys() & handles[story]]
        for story in filter(self.is_held, lost):
            log.warning("storybus: %s is visible again", story.first.message.message_id)
            self.forget(story)
        return lost

    def begin_ack(self, stories: Iterable[HeldStory]) -> Ack:
        """Puts the handled messages of these stories into an acknowledgment, for `send_ack`."""
        handles = {story: _handles(story.handled) for story in stories}
        for story in handles:
            story.handled.clear()
        self.open_acks.append(ack := Ack(handles, self._acks_of(handles), self._runtime.future()))
        return ack

    async def send_ack(self, ack: Ack) -> None:
        """Waits for the earlier acknowledgments of its stories.

        If a message comes again, the later ones of its story must too, or the story would end with
        that message.
        """
        await self._runtime.wait_all([*ack.earlier, *_extensions(ack.handles)])
        stories = [story for story in ack.handles if not story.must_return]
        failed = await self._settle("ack", [it for story in stories for it in ack.handles[story]])
        for story in stories:
            if failed.intersection(ack.handles[story]):
                story.must_return = True
        self.open_acks = [it for it in self.open_acks if it is not ack]
        resolve(ack.ended)

    def _acks_of(self, stories: Iterable[HeldStory]) -> list[Future[None]]:
        return [it.ended for it in self.open_acks if it.handles.keys() & stories]

    async def reject(self, story: HeldStory, reason: str | None) -> None:
        """Makes the story's first message a dead letter, after the acknowledgments before it."""
        await self._runtime.wait_all(self._acks_of([story]))
        if story.must_return:
            return
        handle = self.take_first(story).handle
        await self._runtime.wait_all(_extensions([story]))
        if await self._settle("reject", [handle], reason=reason):
            story.must_return = True

    async def nack(self, stories: Sequence[HeldStory], seconds: int) -> None:
        """Returns the waiting messages of these stories to the bus."""
        held = list(filter(self.is_held, stories))
        for story in held:
            self.forget(story)
        # An extension that arrived after the nack would replace its delay.
        await self._runtime.wait_all(_extensions(held))
        handles = [it.handle for story in held for it in story.waiting]
        await self._settle("nack", handles, delay_seconds=seconds)

    async def postpone(self, story: HeldStory) -> None:
        await self.nack([story], _POSTPONED_SECONDS)
        self.postponed += _handles(story.waiting)

    async def recall_postponed(self, delay: int) -> None:
        """If this fails, they only come later."""
        while count := min(len(self.postponed), MOST_HANDLES):
            handles = [self.postponed.popleft() for _ in range(count)]
            with suppress(StorybusError):
                post = partial(self._post, "nack", handles, {"delay_seconds": delay})
                await self._connection.retries().run(post)

    async def return_all(self) -> None:
        """A message that has failed at its last receive cannot come again, so it gets a reason."""
        spent = [it for it in self.failed() if self.is_last_receive(it.first)]
        for portion in _portions(it for it in self.held.values() if it not in spent):
            await self.nack(portion, 0)
        await self.recall_postponed(0)
        for story in spent:
            await self.reject(story, story.first.failure)
            await self.nack([story], 0)

    async def _settle(self, verb: str, handles: list[str], **members: Any) -> set[str]:
        """The handles that the bus has not settled. Their messages come again."""

        async def attempt() -> set[str]:
            failed = await self._post(verb, handles, members)
            if "message.not_archived" in failed.values():
                raise Temporary("the message is too new to be rejected")
            return set(failed)

        if not handles:
            return set()
        try:
            unsettled = await self._connection.retries().run(attempt)
            reason = "the visibility timeout was over"
        except StorybusError as error:
            unsettled = set(handles)
            reason = str(error)
        if unsettled:
            log.warning("storybus: %s failed, so the message comes again: %s", verb, reason)
        return unsettled

    async def _post(self, verb: str, handles: list[str], members: dict[str, Any]) -> dict[str, str]:
        """The rule for each handle that failed."""
        body = json.dumps({"receipt_handles": handles, **members}).encode()
        began = self._runtime.now()
        answer = json_object((await self._connection.request("POST", PATH + verb, body)).content)
        self.round_trip = self._runtime.now() - began
        if "ok" not in answer:
            raise foreign_answer()
        return {it["receipt_handle"]: it["rule"] for it in answer.get("failed", [])}


def _handles(deliveries: list[Delivery]) -> list[str]:
    return [it.handle for it in deliveries]


def _extensions(stories: Iterable[HeldStory]) -> set[Future[None]]:
    """Those that are on their way."""
    return {it.extension for it in stories if it.extension and not it.extension.done()}


def _portions(stories: Iterable[HeldStory]) -> list[list[HeldStory]]:
    """Portions for one request each, with whole stories of one offset."""
    portions: list[list[HeldStory]] = []
    for story in sorted(stories, key=lambda it: it.offset):
        last = portions[-1] if portions else []
        count = sum(len(it.unsettled) for it in [*last, story])
        if last and last[0].offset == story.offset and count <= MOST_HANDLES:
            last.append(story)
        else:
            portions.append([story])
    return portions


def _envelopes(answer: str) -> Iterator[str]:
    """The text of each envelope in `{"messages": [{"envelope": {…}}]}`, unchanged."""
    depth, previous, start = 0, "", None
    for match in _TOKENS.finditer(answer):
        token = match[0]
        if token in ("{", "["):
            if depth == 3 and previous == '"envelope"':
                start = match.start()
            depth += 1
        elif token in ("}", "]"):
            depth -= 1
            if depth == 3 and start is not None:
                yield answer[start : match.end()]
                start = None
        previous = token
