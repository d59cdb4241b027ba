"""Ids that sort by time."""

import secrets
import time
import uuid

_RANDOM_BITS = 74
# Ids keep their order when the clock is set back by less than this.
_CLOCK_STEP_MS = 10_000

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
