"""A TCP proxy on loopback that cuts some connections. It changes no byte."""

import collections
import contextlib
import random
import select
import socket
import socketserver
import threading

FAULTS = ["request lost", "answer lost", "half an answer"]


class Connection(socketserver.BaseRequestHandler):
    def handle(self) -> None:
        client, fault = self.request, self.server.next_fault()
        with contextlib.suppress(OSError):
            if fault == "request lost":
                client.recv(65536)
                return
            with socket.create_connection(("127.0.0.1", self.server.to)) as server:
                while True:
                    ready = select.select([client, server], [], [], 120)[0]
                    if not ready or not (data := ready[0].recv(65536)):
                        return
                    if ready[0] is server and fault:
                        client.sendall(data[: len(data) // 2] if fault == "half an answer" else b"")
                        return
                    (client if ready[0] is server else server).sendall(data)


class Wire(socketserver.ThreadingTCPServer):
    daemon_threads, request_queue_size = True, 256

    def __init__(self, to: int) -> None:
        super().__init__(("127.0.0.1", 0), Connection)
        self.to, self.url = to, f"http://127.0.0.1:{self.server_address[1]}/"
        self.dice, self.faults = random.Random(1), collections.Counter()
        # How many of the next connections may be cut. A tenth of them are.
        self.unsafe = 0
        threading.Thread(target=self.serve_forever, args=[0.05], daemon=True).start()

    def next_fault(self) -> str | None:
        self.unsafe -= 1
        if self.unsafe < 0 or self.dice.random() >= 0.1:
            return None
        fault = self.dice.choice(FAULTS)
        self.faults[fault] += 1
        return fault
