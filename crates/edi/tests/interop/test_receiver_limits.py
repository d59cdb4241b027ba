"""The receiver's times and capacities, just inside and outside, on a clock that the test sets."""

import contextlib
import datetime
import re
import select
import socket
from pathlib import Path

import pytest
from hub import invoice, request, until
from server import join

DAY = 86_400
MIB = 1024 * 1024


class Receiver:
    """`storybus receive` with a stopped clock.

    The clock jumps only while the receiver is idle. Otherwise a timer may begin after the jump, or
    the receiver takes the jump for a database that hangs, and gives its transaction up.
    """

    def __init__(self, hub, peer, connections):
        self.hub = hub
        self.peer = peer
        self.connections = connections
        self.began = datetime.datetime.now(datetime.UTC)

    def start(self, seconds=0):
        self.write_date(seconds)
        with self.hub.clock(
            FAKETIME_TIMESTAMP_FILE=str(self.hub.folder / "date"),
            FAKETIME_NO_CACHE="1",
            FAKETIME_DONT_FAKE_MONOTONIC="0",
            TZ="UTC",
        ):
            return self.hub.receiver()

    def write_date(self, seconds):
        date = self.began + datetime.timedelta(seconds=seconds)
        self.hub.write("next", f"{date:%Y-%m-%d %H:%M:%S}".encode())
        (self.hub.folder / "next").rename(self.hub.folder / "date")

    def set_clock(self, seconds):
        self.wake()
        self.write_date(seconds)
        self.wake()

    def wake(self):
        """A request makes the receiver read its connections and look at its timers."""
        assert request(f"http://{self.hub.inbound}/", method="GET")[0] == 200
        until(self.is_idle)

    def is_idle(self):
        """Whether all threads sleep, and none has run between two looks."""
        threads = Path(f"/proc/{self.hub.processes[-1].child.pid}/task")

        def look():
            return "".join(file.read_text() for file in threads.glob("*/status"))

        # A thread may end meanwhile.
        with contextlib.suppress(OSError):
            first = look()
            return set(re.findall(r"State:\s+(\w)", first)) == {"S"} and look() == first
        return False

    def post(self, payload, message_id):
        assert self.hub.post_message(self.peer.build(payload, message_id)) == 200

    def begin_request(self, length, expected=100):
        """Returns a connection on which the receiver waits for a body of this length."""
        connection = socket.create_connection(self.hub.inbound.split(":"), timeout=60)
        self.connections.enter_context(connection)
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        headers = {
            "Host": self.hub.inbound,
            "AS2-From": "ACME",
            "AS2-To": "HUB",
            "Message-ID": "<m1@acme.example>",
            "Disposition-Notification-To": "edi@acme.example",
            "Content-Length": length,
            "Expect": "100-continue",
        }
        connection.sendall(b"POST / HTTP/1.1\r\n" + join(headers, b""))
        assert status(connection) == expected
        return connection


def status(connection):
    return int(connection.recv(4096).split()[1])


def answered(connections):
    """Those that have an answer, or were closed."""
    return select.select(connections, [], [], 0)[0]


@pytest.fixture
def receiver(hub, peer):
    with contextlib.ExitStack() as connections:
        yield Receiver(hub, peer, connections)


def test_a_message_is_remembered_for_90_days(hub, receiver):
    hub.configure(hold_copies="0s")
    for seconds, number in [(0, 1), (2, 2)]:
        process = receiver.start(seconds)
        receiver.post(invoice(number), f"m{number}")
        receiver.post(b"<Order/>", f"order{number}")
        process.kill()
    receiver.start(90 * DAY + 1)
    receiver.set_clock(90 * DAY + 3600)
    receiver.post(invoice(1), "m1")
    assert len(hub.received()) == 4

    # An hour after its start, it forgets by the date of that start.
    receiver.set_clock(90 * DAY + 3602)
    until(lambda: "1" not in hub.inbox_sql("SELECT control FROM edi_inbox_interchanges"))
    receiver.post(b"<Order/>", "order2")
    receiver.post(invoice(2).replace(b"\n", b""), "rewrapped")
    assert len(hub.received()) == 4
    receiver.post(b"<Order/>", "order1")
    receiver.post(invoice(1), "m1")
    assert len(hub.received()) == 6


def test_a_copy_is_held_until_its_window_ends(hub, receiver):
    for seconds, files in [(0, 1), (7 * DAY - 1, 1), (7 * DAY + 1, 2)]:
        process = receiver.start(seconds)
        receiver.post(b"<Order/>", f"m{seconds}")
        process.kill()
        assert len(hub.received()) == files


def test_a_body_may_pause_for_30_seconds(receiver):
    receiver.start()
    connection = receiver.begin_request(100)
    receiver.set_clock(29)
    assert not answered([connection])
    receiver.set_clock(31)
    assert status(connection) == 408


def test_a_body_may_take_10_minutes(receiver):
    receiver.start()
    connection = receiver.begin_request(100)
    for seconds in [*range(25, 600, 25), 599]:
        receiver.set_clock(seconds)
        assert not answered([connection]), seconds
        connection.sendall(b"x")
    receiver.set_clock(601)
    assert status(connection) == 408


def test_a_request_may_have_24_mib(receiver):
    receiver.start()
    receiver.begin_request(24 * MIB + 1, expected=413)
    connection = receiver.begin_request(24 * MIB)
    connection.sendall(bytes(24 * MIB))
    assert status(connection) == 200


def test_requests_may_have_192_mib_together(receiver):
    receiver.start()
    connections = [receiver.begin_request(24 * MIB) for _ in range(9)]
    for connection in connections[:8]:
        connection.sendall(bytes(24 * MIB - 1))
    connections[8].sendall(bytes(8))
    receiver.wake()
    assert not answered(connections)
    connections[8].sendall(bytes(1))
    [refused] = until(lambda: answered(connections))
    assert status(refused) == 503


def test_256_connections_are_served(receiver):
    receiver.start()
    connections = [receiver.begin_request(100) for _ in range(256)]
    assert not answered(connections)
    receiver.begin_request(100, expected=503)
