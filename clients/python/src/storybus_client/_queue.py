"""A consumer's queue: receives messages, keeps them hidden, and settles them."""

import json
import math
import re
import secrets
from collections import deque
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from typing import Any

from ._connection import Connection
from ._deadline import limited_by
from ._errors import StorybusError
from ._message import Received
from ._retry import Retries, Temporary, foreign_answer, json_object, log
from ._runtime import Future

PATH = "tenants/{workspace}/consumers/{client}/"

_WAIT = 20
MOST_HANDLES = 10
# One after the other, the requests for 1,000 kept messages outlast their timeout on a slow bus.
_MOST_EXTENSIONS = 8
# A message for which the loop has no room stays away for the outage that it must survive.
_POSTPONED_SECONDS, _MOST_POSTPONED = 3600, 50_000
# On AWS a receive goes on for this long after its client has left, and may take messages.
_LONGEST_REQUEST = 30
_TOKENS = re.compile(r'"[^"\\]*(?:\\.[^"\\]*)*"|[][{}]')


@dataclass(eq=False)
class Delivery:
    """A message from its receive until it is settled."""

    handle: str
    message: Received
    received_at: float
    hidden_until: float
    #: If its handler has failed: the reason for a dead letter, when, and the end of its delay.
    failure: str | None = None
    failed_at: float = -math.inf
    due_at: float = 0
    extension: Future[None] | None = None
    #: The messages of its receive.
    batch: Sequence["Delivery"] = ()

    @property
    def story(self) -> str:
        return self.message.correlation_id.lower()

    @property
    def receives(self) -> int:
        return self.message.receive_count or 1


@dataclass
class _Attempt:
    id: str = field(default_factory=lambda: secrets.token_hex(16))
    interrupted_until: float = -math.inf


class Queue:
    def __init__(self, connection: Connection, visibility: int) -> None:
        #: The messages that are not settled, in order, by their `correlation_id`.
        self.held: dict[str, list[Delivery]] = {}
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

    async def receive(self, most: int, *, may_wait: bool) -> list[Delivery]:
        """Retries without a limit. A repeated receive gets the messages of the lost one."""
        retries = Retries(self._runtime)
        deliveries = await retries.run(lambda: self._receive_once(most, may_wait))
        if deliveries and retries.failures:
            # The visibility timeout may have begun with the lost answer.
            lost = await self._extend(deliveries)
            deliveries = [it for it in deliveries if it.story not in lost]
        # SQS hands out a story's first message again while later ones are still hidden here.
        for delivery in deliveries:
            delivery.batch = deliveries if len(deliveries) > 1 else ()
            self.held[delivery.story] = [it for it in deliveries if it.story == delivery.story]
        return deliveries

    async def _receive_once(self, most: int, may_wait: bool) -> list[Delivery]:
        began = self._runtime.now()
        attempt = self._interrupted.pop(0) if self._interrupted else _Attempt()
        # After a failure, a short wait shows soon that the bus is back.
        wait = (1 if self.failure else _WAIT) if may_wait else 0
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
            Delivery(entry["receipt_handle"], Received(text, entry), now, now + self._visibility)
            for entry, text in zip(listed, _envelopes(answer.content.decode()), strict=True)
        ]

    def is_held(self, delivery: Delivery) -> bool:
        return delivery in self.held.get(delivery.story, ())

    def is_last_receive(self, delivery: Delivery) -> bool:
        return delivery.receives >= self.max_receives

    def story_of(self, delivery: Delivery) -> list[Delivery]:
        """The message and those that were received behind it."""
        return list(self.held[delivery.story]) if self.is_held(delivery) else []

    def forget(self, deliveries: Sequence[Delivery]) -> None:
        for delivery in filter(self.is_held, deliveries):
            self.held[delivery.story].remove(delivery)
            if not self.held[delivery.story]:
                del self.held[delivery.story]

    async def keep_hidden(self) -> None:
        """Extends the visibility timeouts until it is cancelled."""
        visibility, now = self._visibility, self._runtime.now
        while True:
            left = min(
                (it[0].hidden_until - now() for it in self.held.values()), default=visibility
            )
            await self._runtime.sleep(max(left - visibility * 2 / 3, visibility / 20))
            due = deque(self._requests(hidden_before=now() + visibility * 5 / 6))
            count = min(len(due), _MOST_EXTENSIONS)
            helpers = [self._runtime.spawn(self._extend_each(due)) for _ in range(count - 1)]
            try:
                await self._extend_each(due)
                await self._runtime.wait_all(helpers)
            finally:
                due.clear()
                for helper in helpers:
                    helper.cancel()

    async def _extend_each(self, due: deque[list[Delivery]]) -> None:
        while due:
            await self._extend(list(filter(self.is_held, due.popleft())))

    async def postpone(self, deliveries: Sequence[Delivery]) -> None:
        if await self.settle("nack", deliveries, delay_seconds=_POSTPONED_SECONDS):
            self.postponed += (it.handle for it in deliveries)

    async def recall_postponed(self, delay: int) -> None:
        """If this fails, they only come later."""
        while count := min(len(self.postponed), MOST_HANDLES):
            handles = [self.postponed.popleft() for _ in range(count)]
            with suppress(StorybusError):
                post = partial(self._post, "nack", handles, {"delay_seconds": delay})
                await self._connection.retries().run(post)

    async def return_all(self) -> None:
        """A message that has failed at its last receive cannot come again, so it gets a reason."""
        firsts = [story[0] for story in self.held.values()]
        spent = [
            self.held.pop(it.story) for it in firsts if it.failure and self.is_last_receive(it)
        ]
        for deliveries in self._requests(hidden_before=math.inf):
            await self.settle("nack", deliveries, delay_seconds=0)
        await self.recall_postponed(0)
        for first, *rest in spent:
            await self.settle("reject", [first], reason=first.failure)
            await self.settle("nack", rest, delay_seconds=0)

    def _requests(self, hidden_before: float) -> list[list[Delivery]]:
        """The held messages in portions for one request, each with whole stories."""
        portions: list[list[Delivery]] = []
        for story in self.held.values():
            if story[0].hidden_until < hidden_before:
                if not portions or len(portions[-1]) + len(story) > MOST_HANDLES:
                    portions.append([])
                portions[-1] += story
        return portions

    async def _extend(self, deliveries: list[Delivery]) -> set[str]:
        """Forgets the stories that another process may have, and returns their ids."""
        if not deliveries:
            return set()
        began, extension = self._runtime.now(), self._runtime.future()
        for delivery in deliveries:
            delivery.extension = extension
        try:
            with limited_by(lambda: began + self._visibility / 3 - self._runtime.now()):
                handles = [it.handle for it in deliveries]
                failed = await self._post("nack", handles, {"delay_seconds": self._visibility})
        except (Temporary, StorybusError) as error:
            log.warning("storybus: the visibility timeout is not extended: %s", error)
            return set()
        finally:
            extension.set_result(None)
        for delivery in deliveries:
            delivery.hidden_until = began + self._visibility
            if delivery.handle in failed and self.is_held(delivery):
                log.warning("storybus: %s is visible again", delivery.message.message_id)
                del self.held[delivery.story]
        return {it.story for it in deliveries if it.handle in failed}

    async def settle(self, verb: str, deliveries: Sequence[Delivery], **members: Any) -> bool:
        """Whether the bus settled them all. Otherwise they come again."""
        self.forget(deliveries)
        handles = [it.handle for it in deliveries]
        # An extension that arrived after a nack would replace its delay.
        await self._runtime.wait_all({it.extension for it in deliveries if it.extension})

        async def attempt() -> bool:
            failed = await self._post(verb, handles, members)
            if "message.not_archived" in failed.values():
                raise Temporary("the message is too new to be rejected")
            return not failed

        try:
            if not handles or await self._connection.retries().run(attempt):
                return True
            reason = "the visibility timeout was over"
        except StorybusError as error:
            reason = str(error)
        log.warning("storybus: %s failed, so the message comes again: %s", verb, reason)
        return False

    async def _post(self, verb: str, handles: list[str], members: dict[str, Any]) -> dict[str, str]:
        """The rule for each handle that failed."""
        body = json.dumps({"receipt_handles": handles, **members}).encode()
        began = self._runtime.now()
        answer = json_object((await self._connection.request("POST", PATH + verb, body)).content)
        self.round_trip = self._runtime.now() - began
        if "ok" not in answer:
            raise foreign_answer()
        return {it["receipt_handle"]: it["rule"] for it in answer.get("failed", [])}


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
