"""The story epochs of the snapshots that this process has received lately.

A body has no epoch. So a message that a program rebuilds from a body finds its epoch here, also in
a worker thread that is behind the loop.
"""

import contextlib
from collections import OrderedDict

_MOST_REMEMBERED = 100_000

# By message id, the oldest first. It has no lock, which a fork could inherit while it is held.
_epochs: OrderedDict[str, int] = OrderedDict()


def remember_epoch(message_id: str, epoch: int) -> None:
    """0 forgets an epoch: another bus can deliver the same message without one."""
    if not epoch:
        _epochs.pop(message_id, None)
        return
    _epochs[message_id] = epoch
    # Another thread may have removed an entry meanwhile.
    with contextlib.suppress(KeyError):
        _epochs.move_to_end(message_id)
        if len(_epochs) > _MOST_REMEMBERED:
            _epochs.popitem(last=False)


def remembered_epoch(message_id: str) -> int:
    return _epochs.get(message_id, 0)
