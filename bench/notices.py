#!/usr/bin/env python3
"""Times the first round of notices for many consumers, of which a tenth have an address that hangs.

bench/notices.py PROGRAM [CONSUMERS]
"""

import sys
import tempfile
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "tools"))
from devtools.program import Bus, Program

PER_WORKSPACE = 100
PATIENCE = 120


class Chats(ThreadingHTTPServer):
    """Answers at once, or below /dead never. Keeps the time at which each request has ended."""

    request_queue_size = 256

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.ended: dict[str, float] = {}


class Handler(BaseHTTPRequestHandler):
    server: Chats

    def do_POST(self) -> None:
        self.rfile.read(int(self.headers["content-length"]))
        if self.path.startswith("/dead"):
            self.rfile.read(1)  # until the bus gives up
        else:
            self.send_response(204)
            self.end_headers()
        self.server.ended.setdefault(self.path, time.monotonic())

    def log_message(self, format: str, *args: object) -> None:
        """Only the result is printed."""


def create_consumers(bus: Bus, count: int, port: int) -> None:
    operator = bus.log_in(bus.credentials["operator"])
    for start in range(0, count, PER_WORKSPACE):
        tenant = bus.call(operator, "admin/tenants", {"name": str(start)})["tenant"]
        for n in range(start, min(count, start + PER_WORKSPACE)):
            url = f"http://127.0.0.1:{port}/{'up' if n % 10 else 'dead'}/{n}"
            consumer = {"name": str(n), "notice_url": url}
            bus.call(operator, f"admin/tenants/{tenant}/consumers", consumer)


def main() -> None:
    count = int(sys.argv[2]) if len(sys.argv) > 2 else 1000
    with tempfile.TemporaryDirectory() as name, Chats() as chats:
        threading.Thread(target=chats.serve_forever, daemon=True).start()
        program = Program(Path(sys.argv[1]).resolve(), Path(name), STORYBUS_PUSH_ALLOW="127.0.0.1")
        with program.serve("data", "--no-push") as bus:
            create_consumers(bus, count, chats.server_port)
        began = time.monotonic()
        with program.serve("data"):
            while len(chats.ended) < count and time.monotonic() < began + PATIENCE:
                time.sleep(0.1)
        chats.shutdown()
    for kind in "up", "dead":
        times = [at - began for path, at in chats.ended.items() if path.startswith(f"/{kind}")]
        print(f"{len(times)} addresses that are {kind}: the last ended after {max(times):.1f} s")


if __name__ == "__main__":
    main()
