"""Relays that are killed, and a network that fails."""

import random
import signal

import pytest
from crashes import INVOICES, SETTLE, kill_before
from hub import invoice, until
from peer import Request

ONE = invoice(1)


@pytest.mark.parametrize(
    "write, requests",
    [
        ("UPDATE OF attempts ON sender_log", 1),
        ("INSERT ON edi_references", 1),
        ("INSERT ON edi_evidence WHEN NEW.kind = 'request'", 1),
        ("INSERT ON edi_evidence WHEN NEW.kind = 'MDN'", 2),
        ("UPDATE ON edi_requests", 2),
        (SETTLE, 1),
    ],
)
def test_killed_before_each_write(hub, peer, write, requests):
    kill_before(hub, write, SETTLE, payload=ONE)
    hub.reaches(1, "delivered")
    assert peer.ids() == ["1"] * requests and peer.booked == [ONE]


def test_killed_between_an_error_mdn_and_the_parking(hub, peer):
    peer.script = [lambda request: request.answer(*request.mdn("processed/error: oops"))]
    kill_before(hub, SETTLE, payload=ONE)
    hub.reaches(1, "parked")
    assert peer.ids() == ["1"]


@pytest.mark.parametrize("processed, dedupes", [(False, True), (True, True), (True, False)])
def test_killed_while_the_request_is_under_way(hub, peer, processed, dedupes):
    hub.configure(dedupes=dedupes)
    peer.dedupes, peer.script = dedupes, [lambda _: peer.stopped.wait()]
    hub.insert({1: ONE})
    relay = hub.relay()
    [request] = until(lambda: peer.requests)
    if processed:
        request.process()
    relay.kill()
    hub.skip_waits()
    hub.relay()
    hub.reaches(1, "delivered" if dedupes else "parked")
    assert peer.booked == [ONE]


def test_a_frozen_relay_changes_nothing_after_a_takeover(hub, peer, postgres):
    hub.outbox = postgres
    hub.run("outbox migrate --edi")
    peer.script = [lambda _: peer.stopped.wait()]
    hub.insert({1: ONE})
    frozen = hub.relay()
    [request] = until(lambda: peer.requests)
    frozen.child.send_signal(signal.SIGSTOP)
    request.answer(*request.process())
    hub.skip_waits()
    hub.relay(listens=False)
    hub.reaches(1, "delivered")
    frozen.child.send_signal(signal.SIGCONT)
    frozen.logs("another relay has taken this message over")
    assert peer.ids() == ["1", "1"] and peer.booked == [ONE]


@pytest.mark.parametrize("within", [None, "2s"])
@pytest.mark.parametrize("database", ["sqlite", "postgres"])
def test_two_relays_with_random_cuts_and_kills(hub, peer, request, database, within):
    if database == "postgres":
        hub.outbox = request.getfixturevalue("postgres")
    # On a busy machine the partner is slow. With a short time-out it would only work on retries.
    hub.configure(within=within, timeout="8s", lease="13s", concurrency=4, retry={"resends": 50})
    dice = random.Random(1)
    faults = [
        lambda _: None,
        Request.process,
        lambda r: (r.process(), r.answer(status=502)),
        lambda r: (r.process(), r.answer()),
        lambda r: r.answer({"Content-Length": 9999}, r.process()[1]),
    ]
    peer.handler = lambda r: dice.choice(faults + [Request.serve] * 8)(r)
    payloads = {number: invoice(number) for number in range(1, INVOICES + 1)}
    hub.run("outbox migrate --edi")
    hub.insert(payloads)
    relays = [hub.relay(listens=False), hub.relay()]
    for kill, booked in enumerate(range(10, INVOICES - 40, 20)):
        until(lambda booked=booked: len(peer.booked) >= booked)
        relays[kill % 2].kill()
        relays[kill % 2] = hub.relay(listens=kill % 2)
    until(lambda: len(peer.booked) >= INVOICES, 120)
    until(lambda: not hub.sql("SELECT 1 FROM sender_log WHERE state = 'pending'"), 120)
    assert hub.sql("SELECT DISTINCT state FROM sender_log") == ["delivered"]
    assert sorted(peer.booked) == sorted(payloads.values())
    assert len(set(peer.ids())) == INVOICES < len(peer.requests)
    print(f"{INVOICES} invoices, {len(peer.requests)} requests, {kill + 1} kills")
