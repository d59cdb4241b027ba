"""Saves a story that another system also changes. This system's ids begin with `ncs-`."""

from typing import Any, cast

from storybus_client import Message, StoryOutbox, som

SHARED_LISTS = {"editorial_gates": "gate_id", "compliance": "flag_id", "assets": "asset_id"}


def save_shared(
    stories: StoryOutbox, tx: object, snapshot: Message | None, own: som.StoryState
) -> Message | None:
    """`snapshot` is `producer.snapshot(story_id)`. Members that `own` lacks stay as they are."""
    if snapshot is None:
        return stories.save(tx, own)
    stories.adopt(tx, snapshot)
    state: dict[str, Any] = {**snapshot.payload, **own}
    for name, key in SHARED_LISTS.items():
        if name in snapshot.payload:
            theirs = [it for it in snapshot.payload[name] if not it[key].startswith("ncs-")]
            state[name] = [*theirs, *cast(list[Any], own.get(name) or [])]
    return stories.save(tx, cast(som.StoryState, state))
