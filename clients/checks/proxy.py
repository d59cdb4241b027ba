"""A TCP proxy on the loopback address that cuts and delays requests and their answers."""

import contextlib
import random
import select
import socket
import socketserver
import threading
import time
from collections import Counter

# The share of requests that get each fault.
FAULTS = {
    "cut request": 0.01,
    "lost answer": 0.01,
    "cut answer": 0.01,
    "delayed": 0.03,
    "late": 0.002,
}
# Longer than the clients' timeout, so that the request arrives after its own retry.
LATE_SECONDS = 3


class Proxy(socketserver.ThreadingTCPServer):
    daemon_threads = True
    request_queue_size = 128

    def __init__(self, seed: int) -> None:
        super().__init__(("127.0.0.1", 0), Connection)
        self.bus_port = 0
        self.faults: Counter[str] = Counter()
        self.dice = random.Random(seed)
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def next_fault(self) -> str:
        [fault] = self.dice.choices([*FAULTS, "none"], [*FAULTS.values(), 1 - sum(FAULTS.values())])
        self.faults[fault] += 1
        return fault


class Connection(socketserver.BaseRequestHandler):
    server: Proxy

    def handle(self) -> None:
        address = "127.0.0.1", self.server.bus_port
        with contextlib.suppress(OSError), socket.create_connection(address) as bus:
            for end in (self.request, bus):
                end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            self.forward(self.request, bus)

    def forward(self, client: socket.socket, bus: socket.socket) -> None:
        fault = "none"
        while True:
            source = select.select([client, bus], [], [])[0][0]
            target = bus if source is client else client
            data = source.recv(1 << 20)
            if source is client and data.startswith((b"GET /", b"POST /")):
                fault = self.server.next_fault()
                time.sleep({"delayed": 0.1, "late": LATE_SECONDS}.get(fault, 0))
            if not data or (fault, target) == ("lost answer", client):
                return
            if (fault, target) in (("cut request", bus), ("cut answer", client)):
                target.sendall(data[:-5])
                return
            target.sendall(data)
