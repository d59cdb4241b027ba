"""A proxy on loopback that makes a server seem far away."""

import contextlib
import queue
import socket
import threading
import time
from collections.abc import Callable
from urllib.parse import urlsplit


def _in_background(work: Callable[..., None], *args: object) -> None:
    """Runs a function in a thread that ends with the program."""
    threading.Thread(target=work, args=args, daemon=True).start()


def _carry(source: socket.socket, sink: socket.socket, delay: float) -> None:
    """Copies one direction of a connection, each part so much later."""
    parts: queue.SimpleQueue[tuple[float, bytes]] = queue.SimpleQueue()

    def send() -> None:
        with contextlib.suppress(OSError):
            for due, data in iter(parts.get, (0, b"")):
                time.sleep(max(0, due - time.monotonic()))
                sink.sendall(data)
            sink.shutdown(socket.SHUT_WR)

    _in_background(send)
    with contextlib.suppress(OSError):
        while data := source.recv(1 << 20):
            parts.put((time.monotonic() + delay, data))
    parts.put((0, b""))


def distant(server: str, delay: float) -> str:
    """The address of the same server through a proxy that delays the requests."""
    if not delay:
        return server
    port, listener = urlsplit(server).port, socket.create_server(("127.0.0.1", 0))

    def accept() -> None:
        while True:
            client, database = (listener.accept()[0], socket.create_connection(("127.0.0.1", port)))
            for it in client, database:
                it.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            _in_background(_carry, client, database, delay)
            _in_background(_carry, database, client, 0)

    _in_background(accept)
    return server.replace(f":{port}", f":{listener.getsockname()[1]}")
