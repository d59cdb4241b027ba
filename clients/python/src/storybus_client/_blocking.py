"""The blocking producer and consumer.

Their requests run on an event loop in one background thread. That gives each request a time limit,
lets `stop` end a waiting receive, and extends the visibility timeout while a handler blocks.
"""

import asyncio
import contextlib
import inspect
import os
import queue
import signal
import socket
import threading
from collections.abc import Callable, Coroutine, Iterable, Iterator
from concurrent.futures import Future
from typing import Any, TypeVar

from typing_extensions import Self, Unpack

from ._consumer import AsyncConsumer, RunOptions
from ._message import Message, MessageLike, Received, as_message
from ._producer import AsyncProducer, as_messages
from ._results import Published
from ._settings import Options

T = TypeVar("T")

# What a handler raised.
_Outcome = Future[Exception | None]


class _EventLoop(asyncio.SelectorEventLoop):
    async def getaddrinfo(self, host: Any, port: Any, **hints: Any) -> Any:
        try:
            return await super().getaddrinfo(host, port, **hints)
        except RuntimeError:
            # Executors refuse work once the main thread has ended, while other threads go on.
            return socket.getaddrinfo(host, port, **hints)


# By process id: a forked child does not have its parent's thread.
_loops: dict[int, asyncio.AbstractEventLoop] = {}


def _loop() -> asyncio.AbstractEventLoop:
    pid = os.getpid()
    if pid not in _loops:
        loop = _EventLoop()
        if _loops.setdefault(pid, loop) is loop:
            threading.Thread(target=loop.run_forever, name="storybus", daemon=True).start()
        else:
            loop.close()
    return _loops[pid]


def _wait(work: Coroutine[Any, Any, T]) -> T:
    future = asyncio.run_coroutine_threadsafe(work, _loop())
    try:
        return future.result()
    finally:
        # After Ctrl-C the work must not go on unseen.
        future.cancel()


class Producer:
    """Publishes messages. Threads can share it: each story keeps the order of the calls."""

    def __init__(self, **options: Unpack[Options]) -> None:
        self._producer = AsyncProducer(**options)

    def publish(self, message: MessageLike) -> Published:
        """Sends the same bytes until the bus has decided. Raises Refused or Unavailable."""
        return _wait(self._producer.publish(as_message(message)))

    def publish_all(self, messages: Iterable[MessageLike]) -> list[Published]:
        """Publishes in batches. Raises BatchError unless every message is published.

        A refused message does not hold back the others. One without a final answer does.
        """
        return _wait(self._producer.publish_all(as_messages(messages)))

    def validate(self, message: MessageLike) -> Published:
        """The answer that `publish` would get now. Nothing is published."""
        return _wait(self._producer.validate(as_message(message)))

    def snapshot(self, story_id: str) -> Message | None:
        """The story's last snapshot, or None if the bus has none for this client."""
        return _wait(self._producer.snapshot(story_id))

    def close(self) -> None:
        _wait(self._producer.aclose())

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class Consumer:
    """Receives messages."""

    def __init__(self, **options: Unpack[Options]) -> None:
        self._consumer = AsyncConsumer(**options)

    def run(self, handler: Callable[[Received], object], **options: Unpack[RunOptions]) -> None:
        """Calls the handler in this thread, for one message after the other, until `stop`.

        When the handler returns, the message is acknowledged. Reject makes it a dead letter. After
        any other exception it comes again, before the rest of its story.

        In the main thread, Ctrl-C and SIGTERM call `stop`, unless the program handles them itself.
        """
        calls: queue.SimpleQueue[tuple[Received, _Outcome] | None] = queue.SimpleQueue()

        async def hand_over(message: Received) -> None:
            handled: _Outcome = Future()
            calls.put((message, handled))
            if error := await asyncio.wrap_future(handled):
                raise error

        async def run() -> None:
            try:
                await self._consumer.run(hand_over, **options)
            finally:
                calls.put(None)

        with _on_signals(self.stop):
            running = asyncio.run_coroutine_threadsafe(run(), _loop())
            try:
                while call := calls.get():
                    _call(handler, *call)
            except BaseException:
                running.cancel()
                # The loop returns its messages to the queue before the process ends.
                with contextlib.suppress(queue.Empty):
                    while calls.get(timeout=2):
                        pass
                raise
            running.result()

    def stop(self) -> None:
        """Ends `run` for good, after the present message. Any thread may call it."""
        _loop().call_soon_threadsafe(self._consumer.stop)

    def snapshot(self, story_id: str) -> Message | None:
        """The story's last snapshot, or None if the bus has none for this client."""
        return _wait(self._consumer.snapshot(story_id))

    def close(self) -> None:
        _wait(self._consumer.aclose())

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


def _call(handler: Callable[[Received], object], message: Received, handled: _Outcome) -> None:
    try:
        result = handler(message)
    except Exception as error:
        # As a result: a future of asyncio cannot hold StopIteration, and converts CancelledError.
        handled.set_result(error)
    else:
        if inspect.iscoroutine(result):
            result.close()
            raise TypeError("the handler is async, so it has not run: use AsyncConsumer")
        handled.set_result(None)


@contextlib.contextmanager
def _on_signals(stop: Callable[[], None]) -> Iterator[None]:
    """The first signal calls `stop`, and a second one has its usual effect."""
    usual: dict[int, Any] = {
        signal.SIGINT: signal.default_int_handler,
        signal.SIGTERM: signal.SIG_DFL,
    }
    is_main = threading.current_thread() is threading.main_thread()
    taken = [number for number in usual if is_main and signal.getsignal(number) == usual[number]]

    def restore() -> None:
        for number in taken:
            signal.signal(number, usual[number])

    def on_signal(*_: object) -> None:
        restore()
        stop()

    for number in taken:
        signal.signal(number, on_signal)
    try:
        yield
    finally:
        restore()
