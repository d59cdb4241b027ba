"""The consumer for asyncio."""

import asyncio
from collections.abc import Awaitable, Callable
from typing import Self, Unpack
from uuid import UUID

import anyio

from ._commit_guard import call_handler
from ._connection import Connection
from ._health import ConsumerHealth
from ._loop import Loops
from ._message import Message, Received
from ._run_options import RunOptions, RunSettings
from ._runtime import ASYNCIO
from ._settings import Options

Handler = Callable[[Received], Awaitable[object]]


class AsyncConsumer:
    """Receives with asyncio."""

    def __init__(self, **options: Unpack[Options]) -> None:
        self._connection = Connection(ASYNCIO, "consumer", options)
        self._loops = Loops(self._connection)

    @property
    def client_id(self) -> str:
        """The consumer's id on the bus. It suits as the name of its inbox."""
        return self._connection.client_id

    async def run(self, handler: Handler, **options: Unpack[RunOptions]) -> None:
        """Calls the handler for each message, until `stop`.

        When the handler returns, the message is acknowledged. Reject makes it a dead letter. After
        any other exception it comes again, later each time, and before the rest of its story.
        """
        loop = self._loops.add(
            lambda message: asyncio.create_task(call_handler(ASYNCIO, handler, message)),
            RunSettings(options),
        )
        try:
            await loop.run()
        finally:
            with anyio.CancelScope(shield=True):
                await loop.close()

    def stop(self) -> None:
        """Ends `run` for good, after the present messages. Other messages return to the queue."""
        self._loops.stop()

    def health(self) -> ConsumerHealth:
        """The state of `run`, for a health check."""
        return self._loops.health()

    async def snapshot(self, story_id: str | UUID) -> Message | None:
        """The story's last snapshot, or None if the bus has none for this client."""
        return await self._connection.snapshot(story_id)

    async def aclose(self) -> None:
        await self._connection.close()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.aclose()
