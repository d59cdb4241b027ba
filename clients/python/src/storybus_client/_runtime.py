"""How the library waits: with asyncio, or by blocking.

The rules are coroutines, which wait only through a Runtime. The blocking one never suspends them,
so `complete` runs them in the caller's thread, without an event loop.
"""

import asyncio
import concurrent.futures
import contextlib
import math
import os
import threading
import time
from abc import ABC, abstractmethod
from collections.abc import Collection, Coroutine, Iterator
from typing import Any

import anyio

type Future[T] = asyncio.Future[T] | concurrent.futures.Future[T]


class Runtime(ABC):
    is_blocking: bool

    @abstractmethod
    def now(self) -> float:
        """A monotonic clock, in seconds."""

    @abstractmethod
    def owner(self) -> object:
        """What sockets and futures belong to: the event loop, or the process."""

    @abstractmethod
    def future(self) -> Future[Any]: ...

    @abstractmethod
    def spawn[T](self, work: Coroutine[Any, Any, T]) -> Future[T]:
        """Starts a task. It takes turns with the caller's task, whenever one of them waits."""

    @abstractmethod
    async def wait(self, futures: Collection[Any], seconds: float = math.inf) -> None:
        """Returns when one of the futures is done, or after this time."""

    async def sleep(self, seconds: float) -> None:
        await self.wait([self.future()], seconds)

    async def wait_all(self, futures: Collection[Any], seconds: float = math.inf) -> None:
        end = self.now() + seconds
        for future in list(futures):
            await self.wait([future], end - self.now())


class _Asyncio(Runtime):
    is_blocking = False

    def now(self) -> float:
        return asyncio.get_running_loop().time()

    def owner(self) -> object:
        return asyncio.get_running_loop()

    def future(self) -> Future[Any]:
        return asyncio.get_running_loop().create_future()

    def spawn[T](self, work: Coroutine[Any, Any, T]) -> Future[T]:
        return asyncio.create_task(work)

    async def wait(self, futures: Collection[Any], seconds: float = math.inf) -> None:
        await asyncio.wait(futures, timeout=_timeout(seconds), return_when="FIRST_COMPLETED")


class _ThreadTask[T](concurrent.futures.Future[T]):
    def __init__(self, parent: _ThreadTask[Any] | None) -> None:
        super().__init__()
        #: Held by the one task of a family that is not waiting.
        self.turn: threading.Lock = parent.turn if parent else threading.Lock()
        self.cancellation: concurrent.futures.Future[None] = concurrent.futures.Future()

    def cancel(self) -> bool:
        resolve(self.cancellation)
        return True

    def run(self, work: Coroutine[Any, Any, T]) -> None:
        _tasks[threading.get_ident()] = self
        with self.turn:
            try:
                self.set_result(complete(work))
            except BaseException as error:
                self.set_exception(error)
            finally:
                del _tasks[threading.get_ident()]


# By thread. A `threading.local` from before gevent's patches would be shared by all greenlets.
_tasks: dict[int, _ThreadTask[Any]] = {}
if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_tasks.clear)


class _Blocking(Runtime):
    is_blocking = True

    def now(self) -> float:
        return time.monotonic()

    def owner(self) -> object:
        return os.getpid()

    def future(self) -> Future[Any]:
        return concurrent.futures.Future()

    def spawn[T](self, work: Coroutine[Any, Any, T]) -> Future[T]:
        task: _ThreadTask[T] = _ThreadTask(_tasks.get(threading.get_ident()))
        threading.Thread(target=task.run, args=[work], name="storybus", daemon=True).start()
        return task

    async def wait(self, futures: Collection[Any], seconds: float = math.inf) -> None:
        with blocked() as cancellation:
            concurrent.futures.wait([*futures, cancellation], _timeout(seconds), "FIRST_COMPLETED")
        if cancellation.done():
            raise asyncio.CancelledError


ASYNCIO: Runtime = _Asyncio()
BLOCKING: Runtime = _Blocking()


@contextlib.contextmanager
def blocked() -> Iterator[concurrent.futures.Future[None]]:
    """Lets other tasks run during a blocking call. The future is done if this task is cancelled."""
    task = _tasks.get(threading.get_ident())
    if task is None:
        yield concurrent.futures.Future()
        return
    task.turn.release()
    try:
        yield task.cancellation
    finally:
        task.turn.acquire()


def complete[T](work: Coroutine[Any, Any, T]) -> T:
    """Runs a coroutine that waits only through BLOCKING."""
    try:
        work.send(None)
    except StopIteration as end:
        result: T = end.value
        return result
    work.close()
    raise RuntimeError("a blocking call has waited for an event loop")


async def uninterrupted[T](runtime: Runtime, work: Coroutine[Any, Any, T], seconds: float) -> T:
    """Lets a cancellation wait for the end of the work, but at most for this time.

    A cancellation can come again at each `await`, as anyio's does. So the work has its own task.
    """
    if runtime.is_blocking:
        return await work
    task = runtime.spawn(work)
    try:
        await runtime.wait([task])
    except asyncio.CancelledError:
        # The caller needs the cancellation. Without this, asyncio would log the work's error.
        task.add_done_callback(lambda it: it.cancelled() or it.exception())
        end = runtime.now() + seconds
        while not task.done() and runtime.now() < end:
            with contextlib.suppress(asyncio.CancelledError), anyio.CancelScope(shield=True):
                await runtime.wait([task], end - runtime.now())
        task.cancel()
        raise
    return task.result()


def resolve(future: Future[Any], result: object = None) -> None:
    """Sets the result, unless the future has one."""
    with contextlib.suppress(asyncio.InvalidStateError, concurrent.futures.InvalidStateError):
        future.set_result(result)


def _timeout(seconds: float) -> float | None:
    return None if seconds == math.inf else max(seconds, 0)
