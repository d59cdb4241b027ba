"""The step from a story's last snapshot and its present state to its next snapshot.

The last snapshot may be pending and invalid. So the next one copies nothing from it that the bus
could refuse, and is acceptable whether or not the bus takes the last one.
"""

import json
import re
import uuid
from collections.abc import Mapping
from typing import Any, get_args

from . import som
from ._errors import InvalidMessage, StoryConflict
from ._ids import story_correlation_id
from ._message import Message, next_stamps, snapshot_after
from ._validation import MOST_BYTES, check_built

_STAMPS = ("sequence_number", "updated_at")
_ENDED = ("KILLED", "SPIKED", "ARCHIVED")
_MEMBERS = som.StoryState.__annotations__
_STORY_TYPES = get_args(som.StoryType)
_ASSET_TYPES = get_args(som.AssetType)
# What stands for a member that the state has lost. The other members of SOM 1.0 have no such form.
_EMPTY: dict[str, object] = {
    "assertions": [],
    "assets": [],
    "collaboration": {},
    "compliance": [],
    "content_refs": [],
    "editorial_gates": [],
    "editorial_source": [],
    "extensions": {},
    "newsroom_id": "",
    "premise": {},
    "relations": [],
    "skills_config": {},
    "story_meaning": {},
    "story_owner": "",
    "tags": [],
}
# The lists whose entries an adopted story must not lose unnoticed, by what an entry is.
_WATCHED_LISTS = {"gate": "editorial_gates", "flag": "compliance", "asset": "assets"}

_Members = dict[str, Any]


def snapshot_from_state(
    last: Message | None,
    state: som.StoryState,
    *,
    system: som.OriginatingSystem,
    cause: Message | None = None,
    topic: str | None = None,
    correlation_id: str | uuid.UUID | None = None,
    validate: bool = True,
) -> Message | None:
    """The snapshot that takes a story from `last` to `state`, or None if nothing has changed.

    `last` is None for a new story, and only then do `topic` and `correlation_id` count. Raises
    StoryConflict for what the story's order forbids. It reads only the clock, and stores nothing.
    """
    message = following_snapshot(
        last,
        state,
        system=system,
        cause=cause,
        topic=topic,
        correlation_id=correlation_id,
        validate=validate,
    )
    if last and is_same_state(last.payload, message.payload):
        return None
    refuse_oversized(message)
    return message


def following_snapshot(
    last: Message | None,
    state: som.StoryState,
    *,
    system: som.OriginatingSystem,
    cause: Message | None,
    topic: str | None,
    correlation_id: str | uuid.UUID | None,
    validate: bool,
) -> Message:
    """`snapshot_from_state`, even for an unchanged state, and of any size."""
    story_id = story_id_of(state)
    if last and (last.story is None or last.story.get("story_id") != story_id):
        raise InvalidMessage("the last message is no snapshot of this story: give its own")
    payload = {name: it for name, it in state.items() if it is not None and name not in _STAMPS}
    if payload.get("story_type") != "ACTIVE":
        payload.pop("lifecycle", None)

    def build() -> Message:
        if last:
            return snapshot_after(last, payload | next_stamps(last.story), system, cause)
        return Message.create(
            "story.context",
            payload | next_stamps(None),
            system=system,
            cause=cause,
            correlation_id=correlation_id or story_correlation_id(story_id),
            topic=topic,
        )

    version = last.envelope["som_version"] if last else "1.0.0"
    try:
        _check(payload, is_later_version=not version.startswith("1.0."))
    except InvalidMessage:
        # The validator also names the rule and the path.
        if validate:
            check_built(build())
        raise
    if last:
        _follow(last.payload, payload)
    message = build()
    # An unchanged state is usually not sent, and then its size does not count.
    is_oversized = len(message.body) > MOST_BYTES
    if validate and not (is_oversized and last and is_same_state(last.payload, message.payload)):
        check_built(message)
    return message


def refuse_oversized(snapshot: Message) -> None:
    if len(snapshot.body) > MOST_BYTES:
        raise InvalidMessage(
            f"the snapshot has {len(snapshot.body)} bytes, and a bus takes at most {MOST_BYTES}:"
            " put references into it, not content"
        )


def story_id_of(state: object) -> str:
    story_id = state.get("story_id") if isinstance(state, Mapping) else None
    if not isinstance(story_id, str | uuid.UUID):
        raise InvalidMessage("the state must be a mapping whose story_id is a string or a UUID")
    return _id_text(story_id)


def removed_entries(story: _Members, state: Mapping[str, Any]) -> list[str]:
    """Names the gates, flags and assets of a snapshot's payload that the state lacks."""

    def entries(members: Mapping[str, Any], name: str) -> list[Mapping[str, Any]]:
        found = members.get(name)
        is_list = isinstance(found, list | tuple)
        return [it for it in found or () if isinstance(it, Mapping)] if is_list else []

    removed = []
    for kind, name in _WATCHED_LISTS.items():
        kept = {_id_text(it.get(f"{kind}_id")) for it in entries(state, name)}
        for entry in entries(story, name):
            entry_id = _id_text(entry.get(f"{kind}_id"))
            if entry_id not in kept and entry.get("status") != "INVALIDATED":
                removed.append(f"the {kind} {quoted(entry_id)}")
    return removed


def quoted(text: str) -> str:
    """An id for a log."""
    return json.dumps(text[:200], ensure_ascii=False)


def _id_text(value: object) -> str:
    """An id as JSON has it. `str` would give the name of an enumeration's member."""
    return value if isinstance(value, str) else str(value)


def _check(payload: _Members, *, is_later_version: bool) -> None:
    """Refuses the faults that a later snapshot would have to repeat, and the usual omissions."""
    for name in ("slug", "headline", "story_type"):
        if not isinstance(payload.get(name), str):
            raise InvalidMessage(f"{name} must be a string: give the story's whole state")
    if payload["story_type"] == "ACTIVE" and "lifecycle" not in payload:
        raise InvalidMessage("an ACTIVE story needs lifecycle, with phase and phase_entered_at")
    assets = payload.get("assets", [])
    if not isinstance(assets, list | tuple) or not all(map(_is_asset, assets)):
        raise InvalidMessage("assets must be a list, with asset_id and asset_type as strings")
    if is_later_version:
        return
    if payload["story_type"] not in _STORY_TYPES:
        raise InvalidMessage(f"story_type must be one of {', '.join(_STORY_TYPES)}")
    for name in payload:
        if name not in _MEMBERS:
            raise InvalidMessage(f"a story has no member {name!r}: put your own into extensions")
    for asset in assets:
        kind = asset["asset_type"]
        if kind not in _ASSET_TYPES and not re.fullmatch(r"x-[a-z0-9_]+", kind):
            raise InvalidMessage(
                f"asset_type of {asset['asset_id']!r} must be like x-my_type,"
                f" or one of {', '.join(_ASSET_TYPES)}"
            )


def _is_asset(asset: object) -> bool:
    return (
        isinstance(asset, Mapping)
        and isinstance(asset.get("asset_id"), str | uuid.UUID)
        and isinstance(asset.get("asset_type"), str)
    )


def _follow(story: _Members, payload: _Members) -> None:
    """Adds what the story's order demands of the payload after this one."""
    if story["story_type"] in _ENDED and payload["story_type"] not in _ENDED:
        raise StoryConflict(
            f"the story is {story['story_type']}, and cannot become {payload['story_type']}: save"
            " it under a new story_id, or have an operator reset it, and then forget it",
            "story_type.left_terminal",
        )
    for name, value in story.items():
        if name in payload or name in _STAMPS or name == "lifecycle":
            continue
        if name in _MEMBERS and name not in _EMPTY:
            raise StoryConflict(
                f"the story has had {name}, which SOM cannot remove or empty: give it a value",
                "snapshot.members_missing",
            )
        # A member of a later version of SOM stays as it is.
        payload[name] = _EMPTY.get(name, value)
    present = _asset_types(payload)
    invalidated = []
    for asset_id, types in _asset_types(story).items():
        if asset_id not in present:
            invalidated += [
                {"asset_id": asset_id, "asset_type": it, "status": "INVALIDATED"}
                for it in sorted(types)
            ]
        elif present[asset_id] != types:
            raise StoryConflict(
                f"the asset {asset_id!r} cannot change its asset_type: give it a new asset_id",
                "asset.type_changed",
            )
    if invalidated:
        payload["assets"] = [*payload["assets"], *invalidated]


def _asset_types(payload: _Members) -> dict[str, set[str]]:
    """SOM lets an id stand more than once."""
    types: dict[str, set[str]] = {}
    for asset in payload.get("assets", []):
        types.setdefault(_id_text(asset["asset_id"]), set()).add(asset["asset_type"])
    return types


def is_same_state(one: _Members, other: _Members) -> bool:
    stamps = dict.fromkeys(_STAMPS)
    states = [one | stamps, other | stamps]
    # Python takes True for 1, and JSON does not.
    return states[0] == states[1] and len({json.dumps(it, sort_keys=True) for it in states}) == 1
