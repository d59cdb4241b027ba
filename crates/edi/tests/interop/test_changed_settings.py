"""A stored request is built again with corrected settings, unless it may have arrived."""

import pytest
from gateway import document
from hub import invoice
from peer import Request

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
    assert "1 gets a new id" in hub.run("outbox resend 1 --target acme --yes")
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


@pytest.mark.parametrize(
    "changed",
    [
        {"partner_certificates": ["ACME.crt", "NEW.crt"]},
        {"key": {"file": "NEW.key"}, "certificate": "NEW.crt"},
        {"domain": "new.example", "compress": True},
    ],
)
def test_a_partner_that_deduplicates_gets_the_same_id(hub, peer, changed):
    peer.script = [Request.process]
    hub.send(ONE, 4, "--max-attempts 1")
    hub.configure(changed)
    assert "a resend keeps it" in hub.run("outbox show 1 --target acme")
    assert "new id" not in hub.run("outbox resend --all-parked --target acme --yes")
    hub.drain()
    assert peer.ids() == ["1", "1"] and peer.booked == [ONE]


@pytest.mark.parametrize("wrong, ids", [({"to": "Acme"}, "1-r2"), ({"action": "other"}, "1")])
def test_only_a_name_changes_it_in_as4(as4_hub, gateway, wrong, ids):
    as4_hub.configure(wrong, edi=None)
    gateway.handler = fails_with(500)
    as4_hub.send(document(1), 4, "--max-attempts 1")
    as4_hub.configure(edi=None)
    as4_hub.run("outbox resend 1 --target acme --yes")
    as4_hub.send(document(1), 4, "--max-attempts 1")
    assert gateway.ids() == ["1", ids]


@pytest.mark.parametrize(
    "wrong, statuses, reason",
    [
        ({"to": "Acme"}, [500], "your name or the partner's has changed"),
        ({"compress": True}, [400, 400], "the settings have changed"),
        # The 409 may answer the copy of a request that was processed.
        ({"compress": True}, [504, 409], None),
    ],
)
def test_the_commands_say_when_it_gets_a_new_one(hub, peer, wrong, statuses, reason):
    hub.configure(wrong)
    for status in statuses:
        peer.script = [fails_with(status)]
        hub.send(ONE, 4, "--max-attempts 1")
    hub.configure()
    (hub.folder / "partners.toml").rename(hub.folder / "relay.toml")
    show = "outbox show 1 --target acme"
    assert "--partners FILE tells" in hub.run(show)
    shown = hub.run(f"{show} --partners relay.toml")
    resent = hub.run("outbox resend 1 --target acme --yes --partners relay.toml")
    for output in [shown, resent]:
        assert f"because {reason}" in output if reason else "because" not in output
    hub.configure()
    hub.drain(None)
    assert peer.ids()[-1] == ("1-r2" if reason else "1")
