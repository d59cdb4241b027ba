"""Ids that sort by time."""

import secrets
import time
import uuid

_RANDOM_BITS = 74
# Ids keep their order when the clock is set back by less than this.
_CLOCK_STEP_MS = 10_000
_STORIES = uuid.UUID("5c0b7f6e-3f0a-4d5b-9a57-73746f727921")

_last = 0


def new_id() -> str:
    """A UUID of version 7 (RFC 9562). Each is greater than the one before."""
    global _last
    last = _last
    value = time.time_ns() // 1_000_000 << _RANDOM_BITS | secrets.randbits(_RANDOM_BITS - 1)
    if 0 <= last - value < _CLOCK_STEP_MS << _RANDOM_BITS:
        # The step is random, so threads and forked processes with the same `last` differ.
        value = last + 1 + secrets.randbits(56)
    _last = value
    millis, high, low = value >> _RANDOM_BITS, value >> 62 & 0xFFF, value & (1 << 62) - 1
    return str(uuid.UUID(int=millis << 80 | 7 << 76 | high << 64 | 2 << 62 | low))


def story_correlation_id(story_id: str) -> str:
    """The correlation id that all libraries derive from a story's id."""
    return str(uuid.uuid5(_STORIES, story_id))
