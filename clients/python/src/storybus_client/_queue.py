"""A consumer's queue: receives messages, keeps them hidden, and settles them."""

import asyncio
import json
import math
import re
import secrets
from collections.abc import Iterator
from typing import Any

import anyio

from ._connection import Connection
from ._errors import StorybusError
from ._message import Received
from ._retry import Retries, Temporary, foreign_answer, json_object, log, now

PATH = "tenants/{workspace}/consumers/{client}/"

_WAIT = 20
# On AWS a receive goes on for this long after its client has left, and may take messages.
_LONGEST_REQUEST = 30
_TOKENS = re.compile(r'"[^"\\]*(?:\\.[^"\\]*)*"|[][{}]')


class Queue:
    def __init__(self, connection: Connection, visibility: int) -> None:
        self._connection = connection
        self._visibility = visibility
        self._attempt = secrets.token_hex(16)
        self._interrupted_until = -math.inf

    async def receive(self, most: int) -> "Batch":
        """Retries without a limit. A repeated receive gets the messages of the lost one."""
        retries = Retries(math.inf)
        messages = await retries.run(lambda: self._receive_once(most))
        batch = Batch(self._connection, self._visibility, messages)
        if messages and retries.failures:
            # The visibility timeout may have begun with the lost answer.
            await batch.extend()
        return batch

    async def _receive_once(self, most: int) -> dict[str, Received]:
        began = now()
        query = f"max={most}&wait={_WAIT}&visibility={self._visibility}&attempt={self._attempt}"
        try:
            answer = await self._connection.request("GET", f"{PATH}messages?{query}", wait=_WAIT)
            listed = json_object(answer.content).get("messages")
            if not isinstance(listed, list):
                raise foreign_answer()
        except BaseException:
            self._interrupted_until = now() + _LONGEST_REQUEST
            raise
        if listed or began > self._interrupted_until:
            self._attempt, self._interrupted_until = secrets.token_hex(16), -math.inf
        if not listed:
            # A proxy or a stopping bus may answer without waiting.
            await asyncio.sleep(began + 1 - now())
        pairs = zip(listed, _envelopes(answer.content.decode()), strict=True)
        return {entry["receipt_handle"]: Received(text, entry) for entry, text in pairs}


class Batch:
    """The messages of one receive."""

    def __init__(
        self, connection: Connection, visibility: int, messages: dict[str, Received]
    ) -> None:
        #: Those that are not settled, by their receipt handles.
        self.held = messages
        self._connection = connection
        self._visibility = visibility
        self._hidden_until = now() + visibility
        self._extending = asyncio.Lock()

    @property
    def is_hidden(self) -> bool:
        """False once another process may have received the messages."""
        return now() < self._hidden_until

    def story_of(self, message: Received) -> list[str]:
        """The handles of the held messages with its `correlation_id`."""
        story = message.correlation_id.lower()
        return [handle for handle, it in self.held.items() if it.correlation_id.lower() == story]

    async def keep_hidden(self) -> None:
        """Extends the visibility timeout until it is cancelled."""
        while True:
            left = self._hidden_until - now()
            await asyncio.sleep(max(left - self._visibility * 2 / 3, self._visibility / 20))
            await self.extend()

    async def extend(self) -> None:
        async with self._extending:
            began, handles = now(), list(self.held)
            if not handles:
                return
            try:
                with anyio.fail_after(self._visibility / 3):
                    failed = await self._post("nack", handles, {"delay_seconds": self._visibility})
            except (Temporary, StorybusError, TimeoutError) as error:
                reason = str(error) or "no answer in time"
                log.warning("storybus: the visibility timeout is not extended: %s", reason)
                return
            self._hidden_until = began + self._visibility
            for handle in failed:
                if lost := self.held.get(handle):
                    log.warning("storybus: %s is visible again", lost.message_id)
                    for later in self.story_of(lost):
                        del self.held[later]

    async def settle(self, verb: str, handles: list[str], **members: Any) -> bool:
        """Whether the bus settled them all. Otherwise they come again."""
        for handle in handles:
            self.held.pop(handle, None)
        # An extension that arrived after a nack would replace its delay.
        async with self._extending:
            pass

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
        answer = json_object((await self._connection.request("POST", PATH + verb, body)).content)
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
