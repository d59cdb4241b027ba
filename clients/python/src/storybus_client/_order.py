"""Lets the calls for one story go one after the other, in the order in which they began."""

import asyncio
from collections.abc import AsyncIterator, Iterable
from contextlib import asynccontextmanager
from dataclasses import dataclass

from ._errors import Refused, Unavailable
from ._message import Message


@dataclass
class _Story:
    #: Done when the last call for this story has ended.
    last: asyncio.Future[None] | None = None
    #: A call ended without a final answer, so those that waited for it must not be sent.
    is_broken: bool = False


class StoryOrder:
    def __init__(self) -> None:
        self._stories: dict[tuple[int, str], _Story] = {}

    @asynccontextmanager
    async def turn(self, messages: Iterable[Message]) -> AsyncIterator[None]:
        """Waits for the earlier calls. Raises Unavailable if one of them got no final answer."""
        loop = asyncio.get_running_loop()
        keys = {(id(loop), key) for message in messages for key in _keys(message)}
        stories = {key: self._stories.setdefault(key, _Story()) for key in keys}
        earlier = {story.last for story in stories.values() if story.last}
        ended: asyncio.Future[None] = loop.create_future()
        for story in stories.values():
            story.last = ended

        def end(*, is_broken: bool) -> None:
            for key, story in stories.items():
                story.is_broken |= is_broken
                if (story.is_broken or story.last is ended) and self._stories.get(key) is story:
                    del self._stories[key]
            ended.set_result(None)

        try:
            if earlier:
                await asyncio.wait(earlier)
        except asyncio.CancelledError:
            # This call is withdrawn. The next one still waits for the earlier ones.
            asyncio.gather(*earlier).add_done_callback(lambda _: end(is_broken=False))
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
