"""Remembers the ids of messages, and the highest sequence number of each story."""

from collections.abc import Sequence
from datetime import timedelta
from typing import Any
from uuid import UUID

from .._errors import ConfigError
from .._keys import (
    inbox_name,
    report_outdated,
    report_skipped_replay,
    snapshot_version,
    story_key,
    uuid_key,
)
from .._message import Message
from ._table import CONDITION_FAILED, Item, Table, Write, cancellation_codes, expiry, key, number

# The items of earlier releases have no epoch, which means 0.
_IS_NEWER = (
    "attribute_not_exists(story_epoch) OR story_epoch < :epoch"
    " OR (story_epoch = :epoch AND sequence_number <= :sequence)"
)
_IS_NEWER_WITHOUT_RESET = (
    "attribute_not_exists(pk) OR (sequence_number <= :sequence"
    " AND (attribute_not_exists(story_epoch) OR story_epoch = :epoch))"
)


class DynamoInbox:
    """Gives each message one effect. `name` is required, and differs for each consumer."""

    def __init__(
        self,
        table: str,
        *,
        name: str = "",
        keep: timedelta = timedelta(days=60),
        client: Any = None,
    ) -> None:
        if keep <= timedelta():
            raise ConfigError("keep must be above 0")
        self._consumer = "inbox#" + inbox_name(name, 'DynamoInbox(table, name="default")')
        self._table = Table(table, client)
        self._keep = keep

    def items(self, message: Message) -> list[Item]:
        """Entries for `TransactItems`. A duplicate or an outdated snapshot fails a condition."""
        expires = expiry(self._keep)
        own = key(f"message#{uuid_key('message_id', message.message_id)}", self._consumer)
        writes = [self._table.put(own | expires, "attribute_not_exists(pk)")]
        if version := snapshot_version(message):
            sequence, epoch = number(version.number), number(version.epoch)
            item = key(f"story#{version.story}", self._consumer) | expires
            item |= {"sequence_number": sequence, "story_epoch": epoch}
            condition = _IS_NEWER if version.epoch else _IS_NEWER_WITHOUT_RESET
            writes.append(self._table.put(item, condition, sequence=sequence, epoch=epoch))
        return writes

    def commit(self, message: Message, writes: Sequence[Write]) -> bool:
        """Records the message and makes the writes, in one transaction.

        Returns False, and writes nothing, for a duplicate or an outdated snapshot.
        """
        own = self.items(message)
        try:
            self._table.transact([*writes, *own])
        except Exception as error:
            codes = cancellation_codes(error)[len(writes) :]
            if CONDITION_FAILED not in codes:
                raise
            if codes[0] == CONDITION_FAILED:
                report_skipped_replay(message)
            else:
                report_outdated(message)
            return False
        return True

    def reset_story(self, story_id: str | UUID) -> bool:
        """Takes the story's next snapshot as a first one. False if the story is unknown."""
        return self._table.delete(key(f"story#{story_key(story_id)}", self._consumer))
