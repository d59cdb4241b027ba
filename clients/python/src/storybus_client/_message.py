"""Messages: an envelope with the bytes that every attempt sends."""

import json
import re
import time
from collections.abc import Mapping
from datetime import UTC, datetime, timedelta
from typing import Any, TypeAlias, cast, get_args
from uuid import UUID

from . import som
from ._epochs import remember_epoch
from ._errors import InvalidMessage
from ._ids import new_id, story_correlation_id
from ._schemas import SCHEMA_OF_TYPE
from ._text import decode, parse_json

UUID_PATTERN = re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}", re.IGNORECASE)
_TIME = re.compile(r"(\d{4}-\d\d-\d\d)T(\d\d:\d\d):(\d\d(?:\.\d+)?)(Z|[+-]\d\d:\d\d)", re.I | re.A)
_EPOCH = re.compile(r"[0-9]{1,15}")
# A later `updated_at` is a typing error, and the bus lets the next snapshot go back from it.
_FAR_FUTURE = timedelta(days=366)

MessageLike: TypeAlias = "Message | Mapping[str, Any] | str | bytes"


class Message:
    """A SOM message. Its bytes are fixed when it is made: changing `envelope` changes no retry."""

    def __init__(self, content: MessageLike) -> None:
        """Takes JSON text as it is, or serialises an envelope. The bus validates it."""
        try:
            if isinstance(content, Message):
                text = content.body.decode()
            elif isinstance(content, Mapping):
                text = json.dumps(
                    dict(content),
                    ensure_ascii=False,
                    allow_nan=False,
                    separators=(",", ":"),
                    default=_as_json,
                )
                # Text from a PDF has these, and a bus takes them only as escapes.
                text = text.replace("\ufffe", r"\ufffe").replace("\uffff", r"\uffff")
            elif isinstance(content, str):
                text = content.removeprefix("\ufeff")
            else:
                text = decode(bytes(memoryview(content)))
            self._body, envelope = text.encode(), parse_json(text)
        except UnicodeError:
            raise InvalidMessage("the message is not valid Unicode: save it as UTF-8") from None
        except (ValueError, TypeError, RecursionError) as error:
            raise InvalidMessage(f"the message is not JSON: {error}") from None
        if not isinstance(envelope, dict):
            raise InvalidMessage("the message is no JSON object: give one SOM envelope")
        self._envelope: dict[str, Any] = envelope

    @staticmethod
    def create(
        message_type: str,
        payload: Mapping[str, Any],
        *,
        system: som.OriginatingSystem,
        cause: Message | None = None,
        correlation_id: str | UUID | None = None,
        message_id: str | UUID | None = None,
        topic: str | None = None,
        timestamp: str | datetime | None = None,
        extensions: Mapping[str, Any] | None = None,
    ) -> Message:
        """Builds the envelope around a payload.

        Consumers get messages in order only if they have the same `correlation_id`. A message takes
        that of its `cause`, unless the two name different stories. Otherwise the id is derived from
        the payload's `story_id`. Without any of these, a type of SOM raises InvalidMessage, and a
        type of your own gets a new id.
        """
        envelope: dict[str, Any] = {
            "som_version": "1.0.0",
            "message_id": message_id if message_id is not None else new_id(),
            "correlation_id": correlation_id,
            "message_type": message_type,
            "timestamp": timestamp if timestamp is not None else _format(_now()),
            "originating_system": system,
            "topic": topic if topic is not None else f"som.{message_type}",
            "payload": payload,
        }
        if correlation_id is None:
            envelope["correlation_id"] = (
                cause.correlation_id
                if cause and not _are_different_stories(cause.payload, payload)
                else _derived_id(message_type, payload)
            )
        if cause:
            envelope["causation_id"] = cause.message_id
        if extensions:
            envelope["extensions"] = extensions
        message = Message(envelope)
        _check(message._envelope)
        return message

    def next_snapshot(
        self,
        changes: Mapping[str, Any],
        *,
        system: som.OriginatingSystem | None = None,
        cause: Message | None = None,
    ) -> Message:
        """The snapshot that follows this one, with these members of the payload replaced.

        It sets `sequence_number` and `updated_at`, and keeps the assets that `changes` does not
        name. Give your own `system` if this snapshot is from another one.
        """
        before = Message(self)
        story = before.story
        if story is None:
            raise InvalidMessage(f"a {self.message_type} has no next snapshot: use a story.context")
        payload = {**story, **next_stamps(story), **changes}
        if "assets" in changes:
            changed = {asset["asset_id"]: asset for asset in changes["assets"]}
            kept = [changed.pop(asset["asset_id"], asset) for asset in story.get("assets", [])]
            payload["assets"] = [*kept, *changed.values()]
        if payload.get("story_type") != "ACTIVE" and "lifecycle" not in changes:
            payload.pop("lifecycle", None)
        return snapshot_after(before, payload, system, cause)

    @property
    def body(self) -> bytes:
        """The bytes on the wire."""
        return self._body

    @property
    def envelope(self) -> som.Envelope:
        return cast(som.Envelope, self._envelope)

    @property
    def message_id(self) -> str:
        return str(self._envelope.get("message_id", ""))

    @property
    def correlation_id(self) -> str:
        return str(self._envelope.get("correlation_id", ""))

    @property
    def message_type(self) -> str:
        return str(self._envelope.get("message_type", ""))

    @property
    def payload(self) -> dict[str, Any]:
        payload = self._envelope.get("payload")
        return payload if isinstance(payload, dict) else {}

    @property
    def story(self) -> som.StoryContext | None:
        """The payload, if the message is a snapshot."""
        is_snapshot = self.message_type == "story.context"
        return cast(som.StoryContext, self.payload) if is_snapshot else None

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Message) and self._body == other._body

    def __hash__(self) -> int:
        return hash(self._body)

    def __repr__(self) -> str:
        return f"<{type(self).__name__} {self.message_type} {self.message_id}>"


class Received(Message):
    """A message from the bus, with what the bus says about its delivery."""

    # For a message that an earlier release has pickled.
    has_delivery = True

    def __init__(self, content: MessageLike, delivery: Mapping[str, Any] | None = None) -> None:
        super().__init__(content)
        #: False if it was made from a body alone.
        self.has_delivery = delivery is not None
        delivery = delivery or {}
        #: 1 for the first delivery. A webhook has none.
        self.receive_count: int | None = delivery.get("receive_count")
        #: `replay:JOB` or `redrive:JOB` for a message that a job delivers again.
        self.redelivery: str | None = delivery.get("redelivery")
        self.producer_id: str | None = delivery.get("producer_id")
        self.traceparent: str | None = delivery.get("traceparent")
        self.tracestate: str | None = delivery.get("tracestate")
        epoch = str(delivery.get("story_epoch"))
        #: Grows with each reset of a snapshot's story, from 0. It orders before `sequence_number`.
        self.story_epoch: int = int(epoch) if _EPOCH.fullmatch(epoch) else 0
        if self.story_epoch or "receipt_handle" in delivery:
            remember_epoch(self.message_id, self.story_epoch)


def as_message(content: MessageLike) -> Message:
    return content if isinstance(content, Message) else Message(content)


def next_stamps(story: Mapping[str, Any] | None) -> dict[str, Any]:
    """The number and the time of the snapshot after this payload, or of a first one."""
    now = _now()
    if story is None:
        return {"sequence_number": 1, "updated_at": _format(now)}
    last = _instant(story.get("updated_at"))
    # Instants are rounded to microseconds, so a tie keeps the old text.
    is_ahead = last is not None and now <= last <= now + _FAR_FUTURE
    return {
        "sequence_number": int(story["sequence_number"]) + 1,
        "updated_at": story["updated_at"] if is_ahead else _format(now),
    }


def snapshot_after(
    before: Message,
    payload: Mapping[str, Any],
    system: som.OriginatingSystem | None,
    cause: Message | None,
) -> Message:
    """A snapshot with the correlation id, the topic and the version of the one before it."""
    message = Message.create(
        "story.context",
        payload,
        system=system or before.envelope["originating_system"],
        cause=cause,
        correlation_id=before.correlation_id,
        topic=before.envelope["topic"],
    )
    # The members of a later minor version are valid only under its number.
    version = before.envelope["som_version"]
    if version == message.envelope["som_version"]:
        return message
    return Message({**message.envelope, "som_version": version})


def _story_id(payload: object) -> str | None:
    story_id = payload.get("story_id") if isinstance(payload, Mapping) else None
    if isinstance(story_id, UUID):
        return str(story_id)
    return story_id if isinstance(story_id, str) else None


def _are_different_stories(first: object, second: object) -> bool:
    ids = _story_id(first), _story_id(second)
    return None not in ids and ids[0] != ids[1]


def _derived_id(message_type: object, payload: object) -> str:
    """With a new id for each message, a retried snapshot could overtake its story's kill."""
    if not isinstance(payload, Mapping):
        raise InvalidMessage("payload must be a mapping")
    story_id = _story_id(payload)
    if story_id is None:
        if str(message_type) not in SCHEMA_OF_TYPE:
            return new_id()
        raise InvalidMessage(
            "the payload has no story_id as a string, so give the story's correlation_id or a"
            " cause: consumers get messages in order only if that id is the same"
        )
    try:
        return story_correlation_id(story_id)
    except UnicodeError:
        raise InvalidMessage("the story_id is not valid Unicode") from None


def _as_json(value: object) -> object:
    if isinstance(value, datetime):
        if value.utcoffset() is None:
            raise ValueError("a datetime, such as the timestamp, needs a time zone")
        return value.isoformat()
    if isinstance(value, UUID):
        return str(value)
    if isinstance(value, Mapping):
        return dict(value)
    raise TypeError(f"it has a {type(value).__name__}")


def _now() -> datetime:
    epoch = datetime(1970, 1, 1, tzinfo=UTC)
    return epoch + timedelta(milliseconds=time.time_ns() // 1_000_000)


def _format(instant: datetime) -> str:
    return instant.isoformat(timespec="milliseconds").replace("+00:00", "Z")


def _instant(text: object) -> datetime | None:
    """Reads RFC 3339, of which `fromisoformat` knows only a part."""
    match = _TIME.fullmatch(str(text))
    if not match:
        return None
    date, minute, seconds, zone = match.groups()
    try:
        start = datetime.fromisoformat(f"{date}T{minute}{zone.upper().replace('Z', '+00:00')}")
        return start + timedelta(seconds=float(seconds))
    except ValueError, OverflowError:
        return None


def _check(envelope: dict[str, Any]) -> None:
    """Finds the faults of a builder's arguments, before the message waits in an outbox."""

    def require(holds: object, member: str, what: str) -> None:
        if not holds:
            raise InvalidMessage(f"{member} must {what}")

    for member in ("message_id", "correlation_id", "causation_id"):
        if member in envelope:
            require(UUID_PATTERN.fullmatch(str(envelope[member])), member, "be a UUID")
    is_type = re.fullmatch(r"[a-z][a-z0-9_.]*", str(envelope["message_type"]))
    require(is_type, "message_type", "be in lower case, such as story.context")
    require(str(envelope["topic"]).startswith("som."), "topic", 'begin with "som."')
    require(_instant(envelope["timestamp"]), "timestamp", "be RFC 3339, with a time zone")
    require(isinstance(envelope["payload"], dict), "payload", "be a mapping")
    system, types = envelope["originating_system"], get_args(som.OriginatingSystemType)
    require(
        isinstance(system, dict)
        and isinstance(system.get("system_id"), str)
        and system.get("system_type") in types,
        "originating_system",
        f"have a system_id, and a system_type of {', '.join(types)}",
    )
    for name in envelope.get("extensions", {}):
        require(re.match(r"com\.[a-z0-9-]+\.", name), "extensions", "have names like com.acme.x")
