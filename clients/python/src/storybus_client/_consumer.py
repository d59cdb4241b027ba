"""The loop around a handler."""

import asyncio
import math
from collections.abc import Awaitable, Callable
from typing import TypedDict

import anyio
from typing_extensions import Self, Unpack

from ._connection import Connection
from ._errors import ConfigError, Reject
from ._latest import Latest
from ._message import Message, Received
from ._queue import Batch, Queue
from ._retry import log, now
from ._settings import Options

# How long a consumer that stops waits for the bus: to settle its message, and to return the rest.
_STOP_SECONDS = 5
_LONGEST_DELAY = 43_200

Handler = Callable[[Received], Awaitable[object]]


class RunOptions(TypedDict, total=False):
    """The keyword arguments of `run`."""

    #: Seconds until a message comes again after its handler failed, 30 by default.
    retry_delay: int
    #: Seconds until the messages of a dead process come again, 60 by default.
    visibility: int
    #: Messages of one receive, 1 to 10; 10 by default.
    max_messages: int
    #: Acknowledge snapshots that are older than their story's, without calling the handler.
    drop_outdated: bool
    #: Also receive the last snapshot of every story. It turns `drop_outdated` on.
    from_latest: bool


class AsyncConsumer:
    """Receives with asyncio."""

    def __init__(self, **options: Unpack[Options]) -> None:
        self._connection = Connection("consumer", options)
        self._loops: set[_Loop] = set()
        self._is_stopped = False

    async def run(self, handler: Handler, **options: Unpack[RunOptions]) -> None:
        """Calls the handler for one message after the other, until `stop`.

        When the handler returns, the message is acknowledged. Reject makes it a dead letter. After
        any other exception it comes again, before the rest of its story.
        """
        loop = _Loop(self._connection, handler, options)
        if self._is_stopped:
            return
        self._loops.add(loop)
        try:
            await loop.run()
        finally:
            self._loops.discard(loop)

    def stop(self) -> None:
        """Ends `run` for good, after the present message. Other messages return to the queue."""
        self._is_stopped = True
        for loop in self._loops:
            loop.stop()

    async def snapshot(self, story_id: str) -> Message | None:
        """The story's last snapshot, or None if the bus has none for this client."""
        return await self._connection.snapshot(story_id)

    async def aclose(self) -> None:
        await self._connection.close()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.aclose()


class _Loop:
    """One call of `run`."""

    def __init__(self, connection: Connection, handler: Handler, options: RunOptions) -> None:
        for name in options.keys() - RunOptions.__annotations__.keys():
            raise TypeError(f"unexpected keyword argument {name!r}")
        self._retry_delay = _whole("retry_delay", options.get("retry_delay", 30), 0, _LONGEST_DELAY)
        self._visibility = _whole("visibility", options.get("visibility", 60), 1, _LONGEST_DELAY)
        self._max_messages = _whole("max_messages", options.get("max_messages", 10), 1, 10)
        self._from_latest = options.get("from_latest", False)
        self._drop_outdated = options.get("drop_outdated", self._from_latest)
        self._handler = handler
        self._queue = Queue(connection, self._visibility)
        self._latest = Latest(connection)
        self._is_stopping = False
        self._singly_until = -math.inf
        #: The wait for the bus that is in progress, and how long it may go on after `stop`.
        self._waiting: tuple[anyio.CancelScope, float] | None = None

    def stop(self) -> None:
        if self._waiting and not self._is_stopping:
            scope, seconds = self._waiting
            scope.deadline = now() + seconds
        self._is_stopping = True

    async def run(self) -> None:
        replay = asyncio.create_task(self._replay())
        try:
            while not self._is_stopping:
                # Every receive counts towards `max_receives`. The messages behind one that fails
                # would become dead letters with it, if they were received with it each time.
                most = 1 if now() < self._singly_until else self._max_messages
                batch = None
                with self._until_stopped(0):
                    batch = await self._queue.receive(most)
                if batch and batch.held:
                    await self._handle_batch(batch)
            if replay.done():
                replay.result()
        finally:
            replay.cancel()

    async def _replay(self) -> None:
        if self._from_latest:
            try:
                await self._latest.replay()
            except Exception:
                self.stop()
                raise

    def _until_stopped(self, seconds: float) -> anyio.CancelScope:
        scope = anyio.CancelScope(deadline=now() + seconds if self._is_stopping else math.inf)
        self._waiting = scope, seconds
        return scope

    async def _handle_batch(self, batch: Batch) -> None:
        heartbeat = asyncio.create_task(batch.keep_hidden())
        try:
            while batch.held and batch.is_hidden and not self._is_stopping:
                await self._handle_first(batch)
        finally:
            try:
                with anyio.move_on_after(_STOP_SECONDS, shield=True):
                    await batch.settle("nack", list(batch.held), delay_seconds=0)
            finally:
                heartbeat.cancel()

    async def _handle_first(self, batch: Batch) -> None:
        handle, message = next(iter(batch.held.items()))
        verb, members = "ack", {}
        try:
            if not await self._call_handler(message):
                return
        except Reject as reject:
            reason = str(reject).encode(errors="replace").decode().strip()[:1000]
            verb, members = "reject", {"reason": reason or "rejected by the consumer"}
        except Exception:
            delay = self._retry_delay
            log.exception("storybus: %s failed; again in %d s", message.message_id, delay)
            self._singly_until = now() + delay + self._visibility
            with self._until_stopped(_STOP_SECONDS):
                await batch.settle("nack", batch.story_of(message), delay_seconds=delay)
            return
        with self._until_stopped(_STOP_SECONDS):
            if not await batch.settle(verb, [handle], **members):
                await batch.settle("nack", batch.story_of(message), delay_seconds=0)

    async def _call_handler(self, message: Received) -> bool:
        """False if `stop` came first."""
        if self._drop_outdated:
            with self._until_stopped(0):
                if await self._latest.is_outdated(message):
                    return True
            if self._is_stopping:
                return False
        story = message.story and (message.story["story_id"], message.story["sequence_number"])
        await self._handler(message)
        if story and self._drop_outdated:
            self._latest.note_handled(*story)
        return True


def _whole(name: str, value: int, least: int, most: int) -> int:
    if not (least <= value <= most and value == int(value)):
        raise ConfigError(f"{name} must be a whole number from {least} to {most}")
    return int(value)
