"""Compares the output that a page shows with what the program prints."""

import http.server
import itertools
import queue
import re
import threading

# What differs from run to run: times, client ids, and the ids that the bus makes up.
VARIES = re.compile(
    r"\d{4}-\d\d-\d\dT[\d:.]+Z|\b\d{10}\b|\b[pc][a-z0-9]{20}\b"
    r"|\b(?!0199b3d0)[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}\b"
)
BEGINS_WITH_CLIENT_ID = re.compile(r"[pc][a-z0-9]{20} ")


def plain(line: str) -> str:
    """A line without what varies, and without the padding of its columns."""
    return " ".join(VARIES.sub("*", line).split())


def lines_in_fixed_order(text: str) -> list[str]:
    """A table of clients is in the order of their random ids, so its rows are sorted again."""
    lines: list[str] = []
    groups = itertools.groupby(text.splitlines(), lambda it: bool(BEGINS_WITH_CLIENT_ID.match(it)))
    for is_table, group in groups:
        lines += sorted(group, key=plain) if is_table else group
    return lines


def first_missing_line(shown: str, printed: str) -> str | None:
    """The first shown line that was not printed in its turn. `…` stands for any text."""
    lines = iter(lines_in_fixed_order(printed))
    for line in lines_in_fixed_order(shown):
        if line.strip(" …"):
            pattern = ".*".join(map(re.escape, plain(line).split("…")))
            if not any(re.fullmatch(pattern, plain(candidate)) for candidate in lines):
                return line
    return None


class Endpoint(http.server.HTTPServer):
    """A webhook endpoint on loopback that keeps each request as text."""

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), KeepRequest)
        self.requests: queue.Queue[str] = queue.Queue()
        threading.Thread(target=self.serve_forever, daemon=True).start()


class KeepRequest(http.server.BaseHTTPRequestHandler):
    server: Endpoint

    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers["content-length"])).decode()
        self.server.requests.put(f"{self.requestline}\n{self.headers}{body}")
        self.send_response(204)
        self.end_headers()
