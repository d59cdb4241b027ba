"""HTTP with a time limit for the whole request.

The timeouts of httpx are for each read: an answer that trickles would never end.
"""

import asyncio
import concurrent.futures
import contextlib
import functools
import math
import threading
import time
import weakref
from collections.abc import AsyncIterator
from contextvars import ContextVar
from typing import Any

import anyio
import httpcore
import httpx

from ._runtime import BLOCKING, Runtime, blocked

# How often a blocked read looks whether its task is cancelled.
_READ_SECONDS = 0.1

# The deadline and the cancellation of this thread's request.
_limits: ContextVar[tuple[float, concurrent.futures.Future[None]]] = ContextVar("storybus_limits")


class AsyncHttp:
    def __init__(self, most_requests: int, **settings: Any) -> None:
        self._client = httpx.AsyncClient(timeout=None, **settings)
        self._slots = asyncio.Semaphore(most_requests)

    @contextlib.asynccontextmanager
    async def slot(self, seconds: float) -> AsyncIterator[None]:
        with anyio.fail_after(seconds):
            await self._slots.acquire()
        try:
            yield
        finally:
            self._slots.release()

    async def send(self, seconds: float, **request: Any) -> httpx.Response:
        with anyio.fail_after(seconds):
            return await self._client.request(**request)

    async def close(self) -> None:
        await self._client.aclose()


class BlockingHttp:
    def __init__(self, most_requests: int, **settings: Any) -> None:
        self._slots = threading.Semaphore(most_requests)
        self._open(settings)

    def _open(self, settings: dict[str, Any]) -> None:
        self._client = httpx.Client(**settings)

    @contextlib.asynccontextmanager
    async def slot(self, seconds: float) -> AsyncIterator[None]:
        if not self._slots.acquire(timeout=None if seconds == math.inf else seconds):
            raise TimeoutError
        try:
            yield
        finally:
            self._slots.release()

    async def send(self, seconds: float, **request: Any) -> httpx.Response:
        timeout = None if seconds == math.inf else seconds
        with blocked() as cancellation:
            if cancellation.done():
                raise asyncio.CancelledError
            _limits.set((time.monotonic() + seconds, cancellation))
            return self._client.request(
                **request, timeout=timeout, extensions={"trace": _limit_reads}
            )

    async def close(self) -> None:
        self._client.close()


class _BlockingOverAsyncTransport(BlockingHttp):
    """A blocking client was given an async `transport`. Only that needs an event loop."""

    def _open(self, settings: dict[str, Any]) -> None:
        self._http = AsyncHttp(1, **settings)
        self._loop = loop = asyncio.new_event_loop()

        def run() -> None:
            with contextlib.closing(loop):
                loop.run_forever()

        threading.Thread(target=run, name="storybus", daemon=True).start()
        weakref.finalize(self, loop.call_soon_threadsafe, loop.stop)

    async def send(self, seconds: float, **request: Any) -> httpx.Response:
        answer = asyncio.run_coroutine_threadsafe(self._http.send(seconds, **request), self._loop)
        try:
            await BLOCKING.wait([answer])
            return answer.result()
        finally:
            answer.cancel()

    async def close(self) -> None:
        asyncio.run_coroutine_threadsafe(self._http.close(), self._loop).result()


def open_http(runtime: Runtime, most_requests: int, **settings: Any) -> AsyncHttp | BlockingHttp:
    if not runtime.is_blocking:
        return AsyncHttp(most_requests, **settings)
    if hasattr(settings["transport"], "handle_async_request"):
        return _BlockingOverAsyncTransport(most_requests, **settings)
    return BlockingHttp(most_requests, **settings)


def _limit_reads(event: str, info: dict[str, Any]) -> None:
    """httpx takes no network backend, but it shows each new stream to a trace."""
    if event.endswith((".connect_tcp.complete", ".start_tls.complete")):
        stream = info["return_value"]
        stream.read = functools.partial(_read, type(stream).read, weakref.proxy(stream))


def _read(read: Any, stream: object, max_bytes: int, timeout: float | None = None) -> Any:
    deadline, cancellation = _limits.get()
    while (left := deadline - time.monotonic()) > 0:
        try:
            return read(stream, max_bytes, min(left, _READ_SECONDS))
        except httpcore.ReadTimeout:
            if cancellation.done():
                raise asyncio.CancelledError from None
    raise httpcore.ReadTimeout
