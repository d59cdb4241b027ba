"""Lets Ctrl-C and SIGTERM stop a consumer, but not the processes that it forks."""

import contextlib
import os
import signal
import threading
from collections.abc import Callable, Iterator
from typing import Any

_USUAL: dict[int, Any] = {signal.SIGINT: signal.default_int_handler, signal.SIGTERM: signal.SIG_DFL}

# The signal masks of the threads that are forking.
_masks: dict[int, set[int]] = {}


class _StopHandler:
    def __init__(self, stop: Callable[[], None]) -> None:
        self._stop = stop

    def __call__(self, *_: object) -> None:
        _restore()
        self._stop()


@contextlib.contextmanager
def stop_on_signals(stop: Callable[[], None]) -> Iterator[None]:
    """The first signal calls `stop`, and a second one has its usual effect."""
    is_main = threading.current_thread() is threading.main_thread()
    free = [number for number in _USUAL if is_main and signal.getsignal(number) == _USUAL[number]]
    for number in free:
        signal.signal(number, _StopHandler(stop))
    try:
        yield
    finally:
        if free:
            _restore()


def _taken() -> list[int]:
    return [number for number in _USUAL if isinstance(signal.getsignal(number), _StopHandler)]


def _restore() -> None:
    for number in _taken():
        signal.signal(number, _USUAL[number])


def _before_fork() -> None:
    # Python discards a signal that reaches a child before `_in_child` has run.
    if taken := _taken():
        _masks[threading.get_ident()] = signal.pthread_sigmask(signal.SIG_BLOCK, taken)


def _unblock() -> None:
    if (mask := _masks.pop(threading.get_ident(), None)) is not None:
        signal.pthread_sigmask(signal.SIG_SETMASK, mask)


def _in_child() -> None:
    _restore()
    _unblock()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(before=_before_fork, after_in_parent=_unblock, after_in_child=_in_child)
