"""Delivers all log lines of a function, and retries their subscribers as Lambda does.

https://docs.aws.amazon.com/lambda/latest/dg/invocation-async-error-handling.html
Recording: stackd, logs/subscriptions.json. There is none of the retries.
"""

import functools
import importlib
import os
import queue
import select
import threading
from typing import IO, Any

from .patching import Function, Json, original, service, wrap

functions = service("lambda_svc")


class Output:
    """The pipe of one instance.

    MiniStack takes a silence of 5 ms for the end of a call's lines. On a busy machine, the rest
    then waits for that instance's next call. But a function writes its lines before it answers, so
    they are all there once the pipe is empty.
    """

    def __init__(self, pipe: IO[bytes], lines: queue.Queue[str]) -> None:
        os.set_blocking(pipe.fileno(), False)
        lines.maxsize = 0
        self.pipe = pipe
        self.lines = lines
        self.unfinished = b""
        self.lock = threading.Lock()

    def empty(self) -> bool:
        """Moves what the pipe has into the queue. Returns whether more can come."""
        with self.lock:
            try:
                while not self.pipe.closed and (data := os.read(self.pipe.fileno(), 65536)):
                    *whole, self.unfinished = (self.unfinished + data).split(b"\n")
                    for line in whole:
                        self.lines.put(line.decode(errors="replace"))
            except BlockingIOError:
                return True
            return False


def pump(worker: Any, pipe: IO[bytes], lines: queue.Queue[str]) -> None:
    output = Output(pipe, lines)
    worker.storybus_output = output
    readable = select.poll()
    readable.register(pipe, select.POLLIN)
    while output.empty():
        readable.poll()
    with output.lock:
        pipe.close()


def lines_of_call(worker: Any, **_waits: float) -> Any:
    if output := getattr(worker, "storybus_output", None):
        output.empty()
    return worker._drain_stderr()


def invoke(with_retries: Function, inner: Function, function: Json, event: Any) -> Any:
    """MiniStack gives a subscription's event a thread of its own, and drops the result."""
    is_own_thread = getattr(threading.current_thread(), "_args", None) == (function, event)
    is_subscription = is_own_thread and isinstance(event, dict) and "awslogs" in event
    return (with_retries if is_subscription else inner)(function, event)


def install() -> None:
    runtime = importlib.import_module("ministack.core.lambda_runtime")
    original(runtime.ProvidedWorker, "_pump_output")
    original(runtime.Worker, "_drain_stderr_bounded")
    runtime.ProvidedWorker._pump_output = pump
    runtime.ProvidedWorker._drain_stderr_bounded = lines_of_call
    with_retries = original(functions, "invoke_async_with_retry")
    wrap(functions, "_execute_function_with_config_scope", functools.partial(invoke, with_retries))
