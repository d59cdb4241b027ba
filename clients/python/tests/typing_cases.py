"""Checked by mypy, never run. With --strict, an ignored error that does not come is an error."""

from storybus_client import StoryOutbox, som

stories = StoryOutbox({"system_id": "a", "system_type": "ncs"})


def save(db: object, state: som.StoryState) -> None:
    stories.save(db, {"story_id": "a", "slug": "A", "headline": "a", "story_type": "KILLED"})
    stories.save(db, {"story_id": "a", "slug": "A", "headline": "a", "story_type": "KILED"})  # type: ignore[typeddict-item]
    stories.save(db, {**state, "story_type": "KILLED", "tags": None})
    stories.save(db, {**state, "story_type": "KILED"})  # type: ignore[typeddict-item]
