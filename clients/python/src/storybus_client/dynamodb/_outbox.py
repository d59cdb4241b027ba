"""Stores messages until the relay has published them.

A story's partition has its unsent messages, sorted by position, and a head with the last position.
Each transaction moves the head under a condition, so positions follow the order of the commits.
"""

import time
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from datetime import timedelta
from typing import Any

from .._errors import InvalidMessage
from .._keys import uuid_key
from .._message import Message, MessageLike, as_message
from .._trace_context import current_context
from ._table import Item, Table, Write, expiry, key, number

PENDING = "pending#"
REFUSED = "refused#"

_KEEP_HEAD = timedelta(days=1)
_LARGEST_MESSAGE = 262_144


@dataclass(frozen=True)
class RefusedMessage:
    message: Message
    reason: str


class DynamoOutbox:
    """Messages that commit with the program's own writes. `outbox_handler` publishes them."""

    def __init__(self, table: str, *, client: Any = None) -> None:
        self._table = Table(table, client)

    def items(self, *messages: MessageLike) -> list[Item]:
        """Entries for one call's `TransactItems`.

        A condition fails if another transaction adds to the same story first: then ask again.
        """
        stories: dict[str, list[Message]] = {}
        for message in map(as_message, messages):
            uuid_key("message_id", message.message_id)
            if len(message.body) > _LARGEST_MESSAGE:
                raise InvalidMessage(f"the message has more than {_LARGEST_MESSAGE} bytes")
            story = uuid_key("correlation_id", message.correlation_id)
            stories.setdefault(f"outbox#{story}", []).append(message)
        return [it for story, listed in stories.items() for it in self._append(story, listed)]

    def commit(self, message: MessageLike, writes: Sequence[Write] = ()) -> None:
        """Stores the message and makes the writes, in one transaction."""
        self._table.transact(writes, lambda: self.items(message))

    def refused(self) -> Iterator[RefusedMessage]:
        """The messages that the bus has refused. They stay until `discard`."""
        for item in self._table.query("refused", REFUSED):
            yield RefusedMessage(Message(item["body"]["S"]), item["reason"]["S"])

    def discard(self, message_id: str) -> bool:
        """Deletes a refused message. False if there is none."""
        return self._table.delete(refused_key(message_id))

    def _append(self, story: str, messages: list[Message]) -> Iterator[Item]:
        head = self._table.get(key(story, "head"))
        last = position = int(head["last_position"]["N"]) if head else 0
        trace = {name: {"S": it} for name, it in current_context().items()}
        for message in messages:
            # With the clock, positions still grow after the head has expired.
            previous, position = position, max(position + 1, time.time_ns() // 1000)
            yield self._table.put(
                {
                    **pending_key(story, position),
                    **trace,
                    "body": {"S": message.body.decode()},
                    "previous_position": number(previous),
                    "enqueued_at": number(time.time()),
                }
            )
        moved = key(story, "head") | expiry(_KEEP_HEAD) | {"last_position": number(position)}
        condition = "attribute_not_exists(pk) OR last_position = :last"
        yield self._table.put(moved, condition, last=number(last))


def pending_key(story: str, position: int) -> Item:
    return key(story, f"{PENDING}{position:020}")


def refused_key(message_id: str) -> Item:
    return key("refused", REFUSED + message_id.lower())
