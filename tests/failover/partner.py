"""A REST partner that deduplicates."""

import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer


class Partner(ThreadingHTTPServer):
    """Books each key once. While it is held, it books, and its answer is lost."""

    request_queue_size = 128

    def __init__(self):
        super().__init__(("127.0.0.1", 0), PartnerRequest)
        self.books = {}
        self.requests = []
        self.is_free = threading.Event()
        self.is_free.set()
        threading.Thread(target=self.serve_forever, daemon=True).start()


class PartnerRequest(BaseHTTPRequestHandler):
    def do_POST(self):
        body = self.rfile.read(int(self.headers["content-length"])).decode()
        self.server.books.setdefault(self.headers["idempotency-key"], body)
        self.server.requests.append(body)
        if self.server.is_free.is_set():
            self.send_response(201)
            self.end_headers()
        self.server.is_free.wait()

    def log_message(self, *_):
        pass
