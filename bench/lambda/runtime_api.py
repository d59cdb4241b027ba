"""Plays Lambda's runtime API to one instance of a function, and measures the instance. Linux only.

https://docs.aws.amazon.com/lambda/latest/dg/runtimes-api.html
"""

import dataclasses
import json
import pathlib
import queue
import subprocess
import threading
import time
import uuid
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

Json = dict[str, Any]

PATIENCE = 60
FUNCTION_ARN = "arn:aws:lambda:eu-central-1:000000000000:function:measured"


@dataclasses.dataclass(frozen=True)
class InstanceCost:
    """Milliseconds of processor time, and the peak of resident memory in MB."""

    start: float
    first_call: float
    warm_call: float
    memory: float


class RuntimeApi(ThreadingHTTPServer):
    def __init__(self, function_timeout: int = 15) -> None:
        super().__init__(("127.0.0.1", 0), RuntimeApiHandler)
        self.function_timeout = function_timeout
        self.is_waiting: queue.Queue[bool] = queue.Queue()
        self.events: queue.Queue[Json | None] = queue.Queue()
        self.answers: queue.Queue[Json] = queue.Queue()


class RuntimeApiHandler(BaseHTTPRequestHandler):
    server: RuntimeApi
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def do_GET(self) -> None:
        self.server.is_waiting.put(True)
        if (event := self.server.events.get()) is None:
            self.close_connection = True
            return
        deadline = time.time() + self.server.function_timeout
        headers = {
            "Lambda-Runtime-Aws-Request-Id": str(uuid.uuid4()),
            "Lambda-Runtime-Deadline-Ms": str(int(deadline * 1000)),
            "Lambda-Runtime-Invoked-Function-Arn": FUNCTION_ARN,
        }
        self.respond(200, event, headers)

    def do_POST(self) -> None:
        self.server.answers.put(json.loads(self.rfile.read(int(self.headers["Content-Length"]))))
        self.respond(202, {}, {})

    def respond(self, status: int, body: Json, headers: dict[str, str]) -> None:
        data = json.dumps(body).encode()
        self.send_response(status)
        headers = {**headers, "Content-Type": "application/json", "Content-Length": str(len(data))}
        for name, value in headers.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(data)

    def log_message(self, format: str, *args: object) -> None:
        """The benchmark reports by itself."""


def peak_memory(proc: pathlib.Path) -> float:
    """The peak of a process's resident memory, in MB."""
    return int((proc / "status").read_text().partition("VmHWM:")[2].split()[0]) / 1024


def processor_milliseconds(pid: int) -> float:
    """The processor clock of a process. Unlike /proc, it counts threads that have ended."""
    return time.clock_gettime((~pid << 3) | 2) * 1000


def measure_instance(
    command: list[str], env: dict[str, str], events: list[Json]
) -> tuple[InstanceCost, list[Json]]:
    """Starts an instance, and hands it the events one by one. Returns its cost and its answers."""
    with RuntimeApi() as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        env = {**env, "AWS_LAMBDA_RUNTIME_API": f"127.0.0.1:{server.server_port}"}
        instance = subprocess.Popen(command, env=env, stdout=subprocess.DEVNULL)
        proc = pathlib.Path(f"/proc/{instance.pid}")

        def milliseconds_until_idle() -> float:
            server.is_waiting.get(timeout=PATIENCE)
            time.sleep(0.002)  # The kernel counts the time when the function falls asleep.
            return processor_milliseconds(instance.pid)

        try:
            spent = [milliseconds_until_idle()]
            answers = []
            for event in events:
                server.events.put(event)
                answers.append(server.answers.get(timeout=PATIENCE))
                spent.append(milliseconds_until_idle())
            memory = peak_memory(proc)
        finally:
            instance.kill()
            instance.wait()
            server.events.put(None)
            server.shutdown()
    warm_call = (spent[-1] - spent[1]) / (len(events) - 1)
    return InstanceCost(spent[0], spent[1] - spent[0], warm_call, memory), answers
