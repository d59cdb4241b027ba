"""A partner's HTTP server, whose faults a test chooses."""

import contextlib
import threading
import traceback
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer


def join(headers, body):
    return "".join(f"{k}: {v}\r\n" for k, v in headers.items()).encode() + b"\r\n" + body


class Handler(BaseHTTPRequestHandler):
    """A handler that returns without an answer cuts the connection."""

    def do_POST(self):
        self.peer = peer = self.server
        length = int(self.headers["content-length"])
        self.body = self.rfile.read(length)
        if len(self.body) < length:
            return
        self.id, self.raw = self.message_id(), join(self.headers, self.body)
        with peer.lock:
            (peer.requests if self.path == peer.path else peer.others).append(self)
            handler = peer.script.pop(0) if peer.script else peer.handler
        try:
            with contextlib.suppress(ConnectionError):
                handler(self)
        except Exception:
            peer.errors.append(traceback.format_exc())

    def do_HEAD(self):
        self.server.probes += 1
        # Without a status it cuts the connection, as a TCP proxy does while its server is down.
        if self.server.probe_status:
            self.answer(status=self.server.probe_status)
        else:
            self.close_connection = True

    def log_message(self, *_):
        pass

    def answer(self, headers=(), body=b"", status=200):
        self.send_response_only(status)
        for name, value in {"Content-Length": len(body), **dict(headers)}.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(body)


class Server(ThreadingHTTPServer):
    request_queue_size = 256

    def __init__(self, keys, request_class, path):
        super().__init__(("127.0.0.1", 0), request_class)
        self.keys, self.origin = keys, f"http://127.0.0.1:{self.server_port}"
        self.path, self.url = path, self.origin + path
        self.lock, self.stopped = threading.Lock(), threading.Event()
        self.requests, self.others, self.booked, self.errors = [], [], [], []
        self.known, self.dedupes = set(), True
        self.probes = 0
        self.probe_status = 405
        # The handlers of the next requests, and of all after them.
        self.script, self.handler = [], request_class.serve
        threading.Thread(target=self.serve_forever, args=[0.02]).start()

    def ids(self):
        return [request.id.strip("<>").removesuffix("@hub.example") for request in self.requests]

    def stop(self):
        self.stopped.set()
        self.shutdown()
        self.server_close()
