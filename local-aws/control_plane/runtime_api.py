"""Takes needless waits and polls out of the Runtime API, by which an instance gets its events."""

import functools
import importlib
import queue
from types import SimpleNamespace
from typing import Any

from .patching import Function, original

instances: Any = importlib.import_module("ministack.core.lambda_runtime")
# An event ends the wait at once. After this time, the thread only looks whether it should end.
IDLE_SECONDS = 5


def handler_class(
    worker: object, inner: Function, generation: int, events: queue.Queue[Any]
) -> Any:
    patient = SimpleNamespace(get=lambda **_: events.get(timeout=IDLE_SECONDS))
    handler = inner(worker, generation, patient)
    # It writes the head and the event apart, so each event would wait 40 ms for a delayed ACK.
    handler.disable_nagle_algorithm = True
    return handler


def install() -> None:
    inner = original(instances.ProvidedWorker, "_build_handler_class")
    instances.ProvidedWorker._build_handler_class = functools.partialmethod(handler_class, inner)
