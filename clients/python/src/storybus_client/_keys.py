"""What inboxes and outboxes store of a message, in SQL and in DynamoDB."""

import hashlib
from collections import deque
from typing import NamedTuple
from uuid import UUID

from ._epochs import remembered_epoch
from ._errors import ConfigError, InvalidMessage
from ._message import UUID_PATTERN, Message, Received
from ._retry import log

# JavaScript's largest exact integer: all libraries share the tables.
_HIGHEST_NUMBER = 2**53 - 1
_LONGEST_KEY = 256
_RESTORE_HINT = "If the bus was restored or replaced, call inbox.reset_story"
_EPOCH_HINT = (
    "It was made from a body, which lacks the epoch of a story that was reset: give the inbox the"
    ' message as you received it, or Received(body, {"story_epoch": epoch}), not reset_story'
)

#: The latest replays that need no warning: one was logged, or the consumer has asked for them.
quiet_replays: deque[str] = deque(maxlen=100)


def inbox_name(name: str, old_call: str) -> str:
    """`old_call` is how a program continues with the records of a nameless inbox."""
    if not (isinstance(name, str) and name):
        raise ConfigError(
            "the inbox needs a name, such as consumer.client_id: two consumers with one name in one"
            " database skip each other's messages. If it has run without a name, write"
            f" {old_call} to keep its records, but for only one consumer of a database"
        )
    return name


def uuid_key(member: str, text: str) -> str:
    if not UUID_PATTERN.fullmatch(text):
        raise InvalidMessage(f"{member} must be a UUID")
    return text.lower()


def story_key(story_id: str | UUID) -> str:
    """A story's id can be any text, which a key cannot."""
    story_id = str(story_id) if isinstance(story_id, UUID) else story_id
    try:
        data = story_id.encode()
    except UnicodeError:
        raise InvalidMessage("story_id is not valid Unicode: it has half of a character") from None
    fits = len(data) <= _LONGEST_KEY and 0 not in data
    return story_id if fits else f"sha256:{hashlib.sha256(data).hexdigest()}"


class SnapshotVersion(NamedTuple):
    """Of two snapshots of one story, the newer one is the greater."""

    story: str
    epoch: int
    number: int


def snapshot_version(message: Message) -> SnapshotVersion | None:
    if not (story := message.story):
        return None
    number = int(min(story["sequence_number"], _HIGHEST_NUMBER))
    return SnapshotVersion(story_key(story["story_id"]), story_epoch(message), number)


def story_epoch(message: Message) -> int:
    """A message that a handler has rebuilt from its body has the epoch of its delivery."""
    if isinstance(message, Received) and message.story_epoch:
        return message.story_epoch
    return remembered_epoch(message.message_id)


def report_skipped_replay(message: Message) -> None:
    """Warns once for each replay."""
    job = getattr(message, "redelivery", None) or ""
    if job.startswith("replay:") and job not in quiet_replays:
        quiet_replays.append(job)
        log.warning(
            "storybus: the inbox skips the messages of %.200r that it has handled before."
            " To handle them again, give the inbox a new name, and replay them again."
            " It then knows no versions, so end with a replay of the latest",
            job,
        )


def report_outdated(message: Message) -> None:
    report_skipped_replay(message)
    if not getattr(message, "redelivery", None):
        is_delivered = isinstance(message, Received) and message.has_delivery
        log.warning(
            "storybus: %s is dropped, since the inbox has a newer snapshot of the story %.200r. %s",
            message.message_id,
            message.payload["story_id"],
            _RESTORE_HINT if is_delivered else _EPOCH_HINT,
        )
