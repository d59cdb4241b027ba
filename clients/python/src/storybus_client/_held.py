"""The messages that a loop has received and not yet settled."""

import math
from collections.abc import Sequence
from dataclasses import dataclass, field

from ._message import Received
from ._runtime import Future


@dataclass(eq=False)
class Delivery:
    handle: str
    message: Received
    #: If its handler has failed: the reason for a dead letter, and when.
    failure: str | None = None
    failed_at: float = -math.inf
    #: If it goes back to the bus, the end of its delay.
    due_at: float = -math.inf

    @property
    def receives(self) -> int:
        return self.message.receive_count or 1


@dataclass(eq=False)
class HeldStory:
    """The messages of one story from one receive.

    Their visibility timeouts are extended together. So a request that comes too late fails for all
    of them, and never removes a later message while an earlier one comes again.
    """

    #: Its `correlation_id`.
    id: str
    received_at: float
    hidden_until: float
    #: Not handled yet, in order. The queue holds the story until none is left.
    waiting: list[Delivery] = field(default_factory=list)
    #: Handled, and in no acknowledgment yet.
    handled: list[Delivery] = field(default_factory=list)
    #: The stories of its receive.
    batch: Sequence[HeldStory] = ()
    #: Nothing more of it is handled or acknowledged: it goes back to the bus.
    must_return: bool = False
    #: Seconds added to its visibility timeout, so that it comes again alone after a crash.
    offset: int = 0
    extension: Future[None] | None = None

    @property
    def first(self) -> Delivery:
        return self.waiting[0]

    @property
    def unsettled(self) -> list[Delivery]:
        return self.handled + self.waiting


@dataclass(eq=False)
class Ack:
    """An acknowledgment, until the bus has answered or the retries are over."""

    handles: dict[HeldStory, list[str]]
    #: The open acknowledgments of the same stories, which must end first.
    earlier: list[Future[None]]
    ended: Future[None]
