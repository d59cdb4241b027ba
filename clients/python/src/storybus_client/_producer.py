"""Publishes messages."""

from collections import deque
from collections.abc import Iterable, Mapping, Sequence
from functools import partial
from typing import Any, Self, Unpack
from uuid import UUID

from ._connection import Connection
from ._deadline import LambdaContext, within_function
from ._errors import BatchError, Refused, Unavailable
from ._message import Message, MessageLike, as_message
from ._order import StoryOrder
from ._results import Published, violations_in
from ._retry import Temporary, failure, foreign_answer, json_object
from ._runtime import ASYNCIO
from ._settings import Options
from ._trace_context import TraceContext

_BATCH_LINES = 100
_BATCH_BYTES = 1_000_000
# How much longer than a single publish the bus may take for a batch.
_BATCH_SECONDS = 5

_Results = dict[int, Published | Refused]


class AsyncProducer:
    """Publishes with asyncio. Tasks can share it: each story keeps the order of the calls."""

    _runtime = ASYNCIO

    def __init__(self, **options: Unpack[Options]) -> None:
        self._connection = Connection(self._runtime, "producer", options)
        self._order = StoryOrder(self._runtime)

    async def publish(
        self,
        message: MessageLike,
        *,
        context: LambdaContext | None = None,
        trace: TraceContext | None = None,
    ) -> Published:
        """Sends the same bytes until the bus has decided. Raises Refused or Unavailable.

        With the `context` of a Lambda function, it gives up before the function's time ends.
        """
        with within_function(context):
            return await self._order.publish(
                as_message(message), partial(self._send, "jwt/messages", trace=trace)
            )

    async def publish_all(
        self, messages: Iterable[MessageLike], *, context: LambdaContext | None = None
    ) -> list[Published]:
        """Publishes in batches. Raises BatchError unless every message is published.

        A refused message does not hold back the others. One without a final answer does.
        """
        listed = as_messages(messages)
        final: _Results = {}
        reason = ""
        try:
            with within_function(context):
                async with self._order.turn(listed):
                    await self._send_all(listed, final)
        except Unavailable as error:
            reason = str(error)
        results = [final.get(n) or Unavailable(reason, it) for n, it in enumerate(listed)]
        errors = [result for result in results if not isinstance(result, Published)]
        if errors:
            count = f"{len(errors)} of {len(results)} messages are not published"
            raise BatchError(f"{count}; the first: {errors[0]}", results)
        return [result for result in results if isinstance(result, Published)]

    async def validate(self, message: MessageLike) -> Published:
        """The answer that `publish` would get now. Nothing is published."""
        return await self._send("tenants/{workspace}/validate", as_message(message))

    async def snapshot(self, story_id: str | UUID) -> Message | None:
        """The story's last snapshot, or None if the bus has none for this client."""
        return await self._connection.snapshot(story_id)

    async def aclose(self) -> None:
        await self._connection.close()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.aclose()

    async def _send(
        self, path: str, message: Message, trace: TraceContext | None = None
    ) -> Published:
        async def attempt() -> Published:
            answer = await self._connection.request("POST", path, message.body, trace=trace)
            return read_published(json_object(answer.content), message)

        return await self._connection.retries().run(attempt)

    async def _send_all(self, messages: Sequence[Message], final: _Results) -> None:
        waiting = deque(enumerate(messages))
        while waiting:
            batch = _take_batch(waiting)
            if len(batch) > 1:
                await self._send_batch(batch, final)
            for number, message in batch.items() or [waiting.popleft()]:
                if number not in final:
                    try:
                        final[number] = await self._send("jwt/messages", message)
                    except Refused as error:
                        final[number] = error

    async def _send_batch(self, batch: dict[int, Message], final: _Results) -> None:
        """Returns when each line has a final answer, or when batches do not reach the bus."""
        retries = self._connection.retries()
        while lines := {number: it for number, it in batch.items() if number not in final}:
            try:
                answers = await self._attempt_batch(list(lines.values()))
            except Temporary as error:
                await retries.pause(error)
                continue
            if answers is None:
                return
            failures = []
            for (number, message), answer in zip(lines.items(), answers, strict=True):
                result = _line_result(answer, message)
                if isinstance(result, Temporary):
                    failures.append(result)
                else:
                    final[number] = result
            if len(failures) < len(lines):
                # Each message has its own patience, and one that was not attempted has not failed.
                retries = self._connection.retries()
                failures = [it for it in failures if "batch.not_attempted" not in str(it)]
            if failures:
                await retries.pause(failures[0])

    async def _attempt_batch(self, messages: list[Message]) -> list[dict[str, Any]] | None:
        body = b"\n".join(_line(message) for message in messages)
        token = await self._connection.token()
        if not token.takes_batches:
            return None
        try:
            path = "jwt/messages:batch"
            answer = await self._connection.request("POST", path, body, wait=_BATCH_SECONDS)
        except Refused:
            token.takes_batches = False
            return None
        results = json_object(answer.content).get("results")
        if not isinstance(results, list) or len(results) != len(messages):
            raise foreign_answer()
        return results


def as_messages(messages: Iterable[MessageLike]) -> list[Message]:
    if isinstance(messages, str | bytes | Mapping):
        raise TypeError("publish_all takes a list of messages; publish takes one")
    return [as_message(message) for message in messages]


def _line(message: Message) -> bytes:
    return message.body.rstrip(b"\r\n")


def _take_batch(waiting: deque[tuple[int, Message]]) -> dict[int, Message]:
    """Takes the first messages that fit into a batch. One with a line break never does."""
    batch: dict[int, Message] = {}
    size = 0
    while waiting and len(batch) < _BATCH_LINES:
        line = _line(waiting[0][1])
        size += len(line) + 1
        if size > _BATCH_BYTES or b"\n" in line:
            break
        number, batch[number] = waiting.popleft()
    return batch


def _line_result(answer: dict[str, Any], message: Message) -> Published | Refused | Temporary:
    if answer["status"] >= 300:
        return failure(answer["status"], answer["body"], answer.get("retry_after"))
    try:
        return read_published(answer["body"], message)
    except Temporary as error:
        return error


def read_published(body: dict[str, Any], message: Message) -> Published:
    """Only the bus's own answer for this message counts: a login page has status 200, too."""
    message_id = str(body.get("message_id"))
    if body.get("accepted") is not True or message_id.lower() != message.message_id.lower():
        raise foreign_answer()
    tolerated = violations_in(body.get("tolerated"))
    return Published(message_id, body.get("duplicate") is True, body.get("family"), tolerated)
