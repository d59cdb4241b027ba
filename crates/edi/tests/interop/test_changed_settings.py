"""A stored request is built again with corrected settings, unless it may have arrived."""

import pytest
from gateway import document
from hub import invoice

ONE = invoice(1)


def fails_with(status):
    return lambda request: request.answer(status=status)


@pytest.mark.parametrize(
    "wrong", [{"to": "Acme"}, {"from": "Hub"}, {"partner_certificates": ["NEW.crt"]}]
)
def test_a_resend_has_the_corrected_setting(hub, peer, wrong):
    hub.configure(wrong, dedupes=False)
    peer.script = [fails_with(500)]
    hub.send(ONE, 4)
    hub.configure(dedupes=False)
    hub.run("outbox resend 1 --target acme --yes")
    hub.drain()
    assert peer.ids() == ["1", "1-r2"] and peer.booked == [ONE]


def test_so_has_one_of_as4(as4_hub, gateway):
    as4_hub.configure({"to": "Acme"}, dedupes=False, edi=None)
    gateway.script = [fails_with(500)]
    as4_hub.insert({1: document(1)})
    as4_hub.drain(4)
    as4_hub.configure(dedupes=False, edi=None)
    as4_hub.run("outbox resend 1 --target acme --yes")
    as4_hub.drain()
    assert gateway.ids() == ["1", "1-r2"]


def test_a_request_that_has_not_arrived_needs_no_resend(hub, peer):
    hub.configure({"to": "Acme"})
    peer.script = [fails_with(403)]
    hub.send(ONE, 4)
    hub.configure()
    hub.drain()
    assert peer.ids() == ["1", "1-r2"] and peer.booked == [ONE]


def test_a_request_of_an_earlier_release_is_built_again_too(hub, peer):
    hub.configure({"to": "Acme"}, dedupes=False)
    peer.script = [fails_with(500)]
    hub.send(ONE, 4)
    hub.sql("UPDATE edi_evidence SET fingerprint = '' WHERE kind = 'request'")
    hub.configure(dedupes=False)
    hub.run("outbox resend 1 --target acme --yes")
    hub.drain()
    assert peer.booked == [ONE]


def test_the_id_stays_while_the_request_may_have_arrived_or_nothing_has_changed(hub, peer):
    peer.script = [fails_with(500)] * 2
    hub.send(ONE, 4, "--max-attempts 1")
    hub.run("outbox resend 1 --target acme --yes")
    hub.send(ONE, 4, "--max-attempts 1")
    hub.configure({"compress": True})
    hub.send(ONE)
    assert peer.ids() == ["1"] * 3
