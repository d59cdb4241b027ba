"""The blocking producer and consumer.

A producer sends in the caller's thread. A consumer's loop has threads while it runs, so that it can
extend the visibility timeout while a handler blocks.
"""

import contextlib
import contextvars
import functools
import math
import queue
import threading
from collections.abc import Callable, Iterable
from concurrent.futures import Future, wait
from typing import Self, Unpack
from uuid import UUID

from ._commit_guard import call_handler
from ._connection import Connection
from ._deadline import LambdaContext
from ._flask import SessionGuard
from ._health import ConsumerHealth
from ._loop import Loops
from ._message import Message, MessageLike, Received
from ._producer import AsyncProducer
from ._results import Published
from ._run_options import RunOptions, RunSettings
from ._runtime import BLOCKING, complete, resolve
from ._settings import Options
from ._signals import stop_on_signals
from ._trace_context import TraceContext

# A signal that comes just before a thread blocks does not wake it, so the main thread polls.
_SIGNAL_SECONDS = 0.2


class _BlockingProducer(AsyncProducer):
    _runtime = BLOCKING


class Producer:
    """Publishes messages. Threads can share it: each story keeps the order of the calls."""

    def __init__(self, **options: Unpack[Options]) -> None:
        self._producer = _BlockingProducer(**options)

    def publish(
        self,
        message: MessageLike,
        *,
        context: LambdaContext | None = None,
        trace: TraceContext | None = None,
    ) -> Published:
        """Sends the same bytes until the bus has decided. Raises Refused or Unavailable.

        With the `context` of a Lambda function, it gives up before the function's time ends.
        """
        return complete(self._producer.publish(message, context=context, trace=trace))

    def publish_all(
        self, messages: Iterable[MessageLike], *, context: LambdaContext | None = None
    ) -> list[Published]:
        """Publishes in batches. Raises BatchError unless every message is published.

        A refused message does not hold back the others. One without a final answer does.
        """
        return complete(self._producer.publish_all(messages, context=context))

    def validate(self, message: MessageLike) -> Published:
        """The answer that `publish` would get now. Nothing is published."""
        return complete(self._producer.validate(message))

    def snapshot(self, story_id: str | UUID) -> Message | None:
        """The story's last snapshot, or None if the bus has none for this client."""
        return complete(self._producer.snapshot(story_id))

    def close(self) -> None:
        complete(self._producer.aclose())

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class Consumer:
    """Receives messages."""

    def __init__(self, **options: Unpack[Options]) -> None:
        self._connection = Connection(BLOCKING, "consumer", options)
        self._loops = Loops(self._connection)

    @property
    def client_id(self) -> str:
        """The consumer's id on the bus. It suits as the name of its inbox."""
        return self._connection.client_id

    def run(self, handler: Callable[[Received], object], **options: Unpack[RunOptions]) -> None:
        """Calls the handler for each message, until `stop`.

        It runs in this thread, or in a pool of threads with `concurrency` or `handler_timeout`.

        When the handler returns, the message is acknowledged. Reject makes it a dead letter. After
        any other exception it comes again, later each time, and before the rest of its story.

        In the main thread, Ctrl-C and SIGTERM call `stop`, unless the program handles them itself.
        """
        settings = RunSettings(options)
        workers = _Workers(handler, settings)
        loop = self._loops.add(workers.submit, settings)

        async def run() -> None:
            try:
                await loop.run()
            finally:
                await loop.close()

        with stop_on_signals(self.stop):
            running = BLOCKING.spawn(run())
            running.add_done_callback(lambda _: workers.close())
            try:
                workers.serve()
            except BaseException as error:
                loop.abort(error)
                # The loop returns its messages to the queue before the process ends.
                complete(BLOCKING.wait([running], 2))
                raise
            running.result()

    def stop(self) -> None:
        """Ends `run` for good, after the present messages. Any thread may call it."""
        self._loops.stop()

    def health(self) -> ConsumerHealth:
        """The state of `run`, for a health check. Any thread may call it."""
        return self._loops.health()

    def snapshot(self, story_id: str | UUID) -> Message | None:
        """The story's last snapshot, or None if the bus has none for this client."""
        return complete(self._connection.snapshot(story_id))

    def close(self) -> None:
        complete(self._connection.close())

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class _HandlerCall(Future[Exception | None]):
    def __init__(self, message: Received) -> None:
        super().__init__()
        self.message = message

    def cancel(self) -> bool:
        """A thread cannot be interrupted, so the loop just stops waiting for it."""
        resolve(self, InterruptedError())
        return True


class _Workers:
    """The threads of a handler. They are reused, since programs keep a connection in each."""

    def __init__(self, handler: Callable[[Received], object], settings: RunSettings) -> None:
        self._handler = handler
        self._is_pool = settings.concurrency > 1 or settings.handler_timeout < math.inf
        self._calls: queue.SimpleQueue[_HandlerCall | None] = queue.SimpleQueue()
        self._idle = threading.Semaphore(0)
        self._context = contextvars.copy_context()
        self._ended: Future[BaseException | None] = Future()
        self._session = SessionGuard(is_concurrent=settings.concurrency > 1)

    def submit(self, message: Received) -> _HandlerCall:
        self._calls.put(call := _HandlerCall(message))
        if self._is_pool and not self._idle.acquire(blocking=False):
            run = self._context.copy().run
            threading.Thread(target=run, args=[self._work], name="storybus", daemon=True).start()
        return call

    def serve(self) -> None:
        """Returns after `close`. Raises what must end the program, such as SystemExit."""
        if not self._is_pool:
            self._work()
        while not self._ended.done():
            wait([self._ended], _SIGNAL_SECONDS)
        if error := self._ended.result():
            raise error

    def close(self) -> None:
        self._calls.put(None)
        resolve(self._ended)

    def _next_call(self) -> _HandlerCall | None:
        while True:
            with contextlib.suppress(queue.Empty):
                return self._calls.get(timeout=None if self._is_pool else _SIGNAL_SECONDS)

    def _call(self, message: Received) -> Exception | None:
        return complete(call_handler(BLOCKING, self._handler, message))

    def _work(self) -> None:
        try:
            while call := self._next_call():
                error = self._session.call(functools.partial(self._call, call.message))
                self._idle.release()
                resolve(call, error)
            self._calls.put(None)
        except BaseException as fatal:
            resolve(self._ended, fatal)
