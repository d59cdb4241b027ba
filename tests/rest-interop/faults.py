"""A gateway before a partner's server, and a ledger behind it. Both disturb a first attempt."""

import contextlib
import enum
import http.client
import json
import threading
import time
import uuid
from collections.abc import Iterator
from dataclasses import dataclass, field
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from socket import SHUT_RDWR

PATIENCE = 300


class Fault(enum.Enum):
    NONE = "no fault"
    LOST_ANSWER = "a lost answer"
    SLOW = "a slow handler"
    CUT = "a cut while the handler runs"
    FAILS_EARLY = "a 500 before the booking"
    FAILS_LATE = "a 500 after the booking"
    KILL = "a killed relay"


# The servers and the relay have real clocks. The control's timeout is 10 seconds.
HANDLER_SECONDS = {Fault.SLOW: 13, Fault.CUT: 4}


@dataclass
class Payment:
    fault: Fault
    key: str = field(default_factory=lambda: str(uuid.uuid4()))
    requests: int = 0
    handler_calls: int = 0
    effects: int = 0
    #: What the server has answered, even if the relay has not seen it.
    statuses: list[int] = field(default_factory=list)
    relay_killed: threading.Event = field(default_factory=threading.Event)


class Surroundings(ThreadingHTTPServer):
    """The ledger is at /ledger, and the gateway at every other path."""

    request_queue_size = 128

    def __init__(self, partner_port: int) -> None:
        super().__init__(("127.0.0.1", 0), _Request)
        self.partner_port = partner_port
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.payments: dict[str, Payment] = {}
        self.lock = threading.Lock()

    def expect(self, payment: Payment) -> str:
        """Returns the body to send."""
        self.payments[payment.key] = payment
        return json.dumps({"id": payment.key})


@contextlib.contextmanager
def surrounding(partner_port: int) -> Iterator[Surroundings]:
    with Surroundings(partner_port) as server:
        threading.Thread(target=server.serve_forever).start()
        try:
            yield server
        finally:
            server.shutdown()


class _Request(BaseHTTPRequestHandler):
    server: Surroundings

    def do_HEAD(self) -> None:
        self.answer(*self.ask_partner(None))

    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers["Content-Length"]))
        payment = self.server.payments[json.loads(body)["id"]]
        if self.path == "/ledger":
            self.book(payment)
        else:
            self.forward(payment, body)

    def book(self, payment: Payment) -> None:
        with self.server.lock:
            payment.handler_calls += 1
            fault = payment.fault if payment.handler_calls == 1 else Fault.NONE
            if fault is not Fault.FAILS_EARLY:
                payment.effects += 1
        time.sleep(HANDLER_SECONDS.get(fault, 0))
        self.answer(500 if fault in (Fault.FAILS_EARLY, Fault.FAILS_LATE) else 200, [], b"")

    def forward(self, payment: Payment, body: bytes) -> None:
        with self.server.lock:
            payment.requests += 1
            fault = payment.fault if payment.requests == 1 else Fault.NONE
        if fault is Fault.CUT:
            self.connection.shutdown(SHUT_RDWR)
        status, headers, content = self.ask_partner(body)
        payment.statuses.append(status)
        if fault is Fault.KILL:
            payment.relay_killed.wait(PATIENCE)
        elif fault not in (Fault.CUT, Fault.LOST_ANSWER):
            self.answer(status, headers, content)

    def ask_partner(self, body: bytes | None) -> tuple[int, list[tuple[str, str]], bytes]:
        partner = http.client.HTTPConnection("127.0.0.1", self.server.partner_port, PATIENCE)
        with contextlib.closing(partner):
            partner.request(self.command, self.path, body, dict(self.headers))
            answer = partner.getresponse()
            return answer.status, answer.getheaders(), answer.read()

    def answer(self, status: int, headers: list[tuple[str, str]], body: bytes) -> None:
        self.send_response_only(status)
        for name, value in headers:
            if name.lower() not in ("connection", "content-length", "transfer-encoding"):
                self.send_header(name, value)
        self.send_header("Content-Length", str(len(body)))
        # The relay may have given up.
        with contextlib.suppress(ConnectionError):
            self.end_headers()
            self.wfile.write(body)
