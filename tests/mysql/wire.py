"""A proxy in front of the server that sees each query of a connection without TLS."""

import contextlib
import socket
import threading

QUERY = 3


class Wire:
    def __init__(self, vendor):
        self.server = "127.0.0.1", vendor.server.port
        self.listener = socket.create_server(("127.0.0.1", 0))
        port = self.listener.getsockname()[1]
        self.url = f"mysql://root@127.0.0.1:{port}/{vendor.database}?ssl-mode=disabled"
        self.queries = []
        #: Gets a query and a function that forwards it. True cuts the connection instead.
        self.intercept = lambda query, forward: False
        threading.Thread(target=self._accept, daemon=True).start()

    def close(self):
        self.listener.shutdown(socket.SHUT_RDWR)
        self.listener.close()

    def _accept(self):
        with contextlib.suppress(OSError):
            while True:
                client = self.listener.accept()[0]
                threading.Thread(target=self._serve, args=[client], daemon=True).start()

    def _serve(self, client):
        with contextlib.suppress(OSError), client, socket.create_connection(self.server) as server:
            for it in (client, server):
                it.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            is_muted = threading.Event()
            threading.Thread(target=_copy, args=[server, client, is_muted], daemon=True).start()
            try:
                self._forward(client, server, is_muted)
            finally:
                server.shutdown(socket.SHUT_RDWR)

    def _forward(self, client, server, is_muted):
        with client.makefile("rb") as packets:
            while len(header := packets.read(4)) == 4:
                body = packets.read(int.from_bytes(header[:3], "little"))

                def forward_without_answer(packet=header + body):
                    is_muted.set()
                    server.sendall(packet)

                if header[3] == 0 and body[:1] == bytes([QUERY]):
                    self.queries.append(query := body[1:].decode())
                    if self.intercept(query, forward_without_answer):
                        return
                server.sendall(header + body)


def _copy(source, sink, is_muted):
    with contextlib.suppress(OSError):
        while data := source.recv(1 << 20):
            if not is_muted.is_set():
                sink.sendall(data)
        sink.shutdown(socket.SHUT_RDWR)
