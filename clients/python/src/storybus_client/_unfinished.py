"""What a handler returns in place of doing its work: a future, or a generator."""

import asyncio
import concurrent.futures
import inspect

from ._runtime import Runtime


class NotRun(TypeError):
    """The handler has returned work that the library cannot wait for."""


async def finish(runtime: Runtime, result: object) -> None:
    """Waits for a handler's result if it is a future or a list of them, and raises its failure."""
    for work in result if isinstance(result, list | tuple) else [result]:
        if inspect.isgenerator(work) or inspect.isasyncgen(work):
            raise NotRun("the handler returns a generator, so its work has not run: remove `yield`")
        if isinstance(work, concurrent.futures.Future):
            value = work.result() if runtime.is_blocking else await asyncio.wrap_future(work)
        elif not (inspect.iscoroutine(work) or asyncio.isfuture(work)):
            # Other awaitables may be finished values, such as the rows of an async ORM.
            continue
        elif runtime.is_blocking:
            if inspect.iscoroutine(work):
                work.close()
            raise NotRun("the handler is async, so it has not run: use AsyncConsumer")
        else:
            value = await work
        await finish(runtime, value)
