"""Lets the calls for one story go one after the other, in the order in which they began."""

import os
import threading
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable
from contextlib import asynccontextmanager
from dataclasses import dataclass

from ._deadline import seconds_left
from ._errors import Refused, Unavailable
from ._message import Message
from ._results import Published
from ._runtime import Future, Runtime


@dataclass
class _Story:
    #: Done when the last call for this story has ended.
    last: Future[None] | None = None
    #: A call ended without a final answer, so those that waited for it must not be sent.
    is_broken: bool = False


class StoryOrder:
    def __init__(self, runtime: Runtime) -> None:
        self._runtime = runtime
        self._stories: dict[tuple[object, str], _Story] = {}
        # By process: another thread may hold the parent's lock at a fork.
        self._locks: dict[int, threading.Lock] = {}

    async def publish(
        self, message: Message, send: Callable[[Message], Awaitable[Published]]
    ) -> Published:
        try:
            async with self.turn([message]):
                return await send(message)
        except Unavailable as error:
            error.pending = message
            raise

    @asynccontextmanager
    async def turn(self, messages: Iterable[Message]) -> AsyncIterator[None]:
        """Waits for the earlier calls. Raises Unavailable if one of them got no final answer."""
        owner, ended = self._runtime.owner(), self._runtime.future()
        lock = self._locks.setdefault(os.getpid(), threading.Lock())
        keys = {(owner, key) for message in messages for key in _keys(message)}
        with lock:
            stories = {key: self._stories.setdefault(key, _Story()) for key in keys}
            earlier = {story.last for story in stories.values() if story.last}
            for story in stories.values():
                story.last = ended

        def end(*, is_broken: bool) -> None:
            with lock:
                for key, story in stories.items():
                    story.is_broken |= is_broken
                    if (story.is_broken or story.last is ended) and self._stories.get(key) is story:
                        del self._stories[key]
            ended.set_result(None)

        def end_after_earlier(*, is_broken: bool) -> None:
            if waiting := next((it for it in earlier if not it.done()), None):
                waiting.add_done_callback(lambda _: end_after_earlier(is_broken=is_broken))
            else:
                end(is_broken=is_broken)

        try:
            await self._runtime.wait_all(earlier, seconds_left())
            if not all(it.done() for it in earlier):
                raise Unavailable("not sent: the time ended behind an earlier message of its story")
        except BaseException as error:
            # This call is withdrawn. The next one still waits for the earlier ones.
            end_after_earlier(is_broken=isinstance(error, Unavailable))
            raise
        is_final = False
        try:
            if any(story.is_broken for story in stories.values()):
                raise Unavailable("not sent: an earlier message of its story has no final answer")
            yield
            is_final = True
        except Refused:
            is_final = True
            raise
        finally:
            end(is_broken=not is_final)


def _keys(message: Message) -> list[str]:
    """What makes messages one story, as in a batch."""
    story_id = message.payload.get("story_id")
    keys = [f"correlation {message.correlation_id.lower()}"]
    return [*keys, f"story {story_id}"] if isinstance(story_id, str) else keys
