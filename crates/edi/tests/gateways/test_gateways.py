"""Invoices in both directions, with cuts and kills, and the settings of `partners add`."""

import json
import os
import time

import pytest
from hub import Hub, invoice, until
from peers import OpenAs2, Phase4
from wire import Wire

INVOICES = int(os.environ.get("STORYBUS_INVOICES", "300"))
INSTALLED = os.environ.get("STORYBUS_OPENAS2")
PEPPOL = """
from_type = "urn:fdc:peppol.eu:2017:identifiers:ap"
to_type = "urn:fdc:peppol.eu:2017:identifiers:ap"
agreement = "urn:fdc:peppol.eu:2017:agreements:tia:ap_provider"
properties = { originalSender = "9999:hub", finalRecipient = "9999:acme" }
"""


def port(address):
    return int(address.rpartition(":")[2])


@pytest.fixture
def hub(tmp_path):
    hub = Hub(tmp_path, "")
    (tmp_path / "partners.toml").unlink()
    hub.peers, hub.wire_in, hub.wire_out = [], Wire(port(hub.inbound)), Wire(0)
    yield hub
    for process in hub.processes + hub.peers:
        process.kill()
    assert "panicked" not in "".join(process.log() for process in hub.processes)


def add_partner(hub, flags):
    certificate = f"--partner-certificate {hub.folder}/ACME.cer"
    hub.run(f"partners add acme --url {hub.wire_out.url} {certificate} {flags}")


def start(hub, peer, table, settings):
    text = (hub.folder / "partners.toml").read_text()
    # A kill parks what is under way, and a short run must have something left.
    text = text.replace("[partners.acme]\n", "[partners.acme]\nconcurrency = 8\n")
    hub.write(
        "partners.toml", text.replace(f"acme.{table}]\n", f"acme.{table}]\n{settings}\n").encode()
    )
    hub.peers.append(peer)
    hub.wire_out.to = peer.port
    peer.start()
    return hub.run("partners check --send-test acme")


def keys(hub, state):
    return {int(key) for key in hub.sql(f"SELECT key FROM sender_log WHERE state = '{state}'")}


def settle(hub):
    """Ends the leases of a killed relay, and the waits for MDNs that will not come."""
    before, since, end = None, 0, time.monotonic() + 400
    while pending := keys(hub, "pending"):
        assert time.monotonic() < end, pending
        if pending != before:
            before, since = pending, time.monotonic()
        elif time.monotonic() > since + 20:
            hub.skip_waits()
            since = time.monotonic()
        time.sleep(0.2)


def send_to(hub, peer):
    documents = {number: invoice(number) for number in range(1, INVOICES + 1)}
    hub.run("outbox migrate --edi")
    hub.insert(documents)
    hub.wire_out.unsafe = INVOICES
    relay = hub.relay()
    until(lambda: len(peer.booked()) >= INVOICES // 4, 300)
    relay.kill()
    hub.relay()
    until(lambda: len(peer.booked()) >= INVOICES // 2, 300)
    peer.kill()
    peer.start()
    settle(hub)
    booked, delivered, parked = peer.booked(), keys(hub, "delivered"), keys(hub, "parked")
    assert len(booked) == len(set(booked)) and delivered | parked == set(documents)
    assert {documents[number] for number in delivered} <= set(booked)
    # The operator asks the partner about each parked invoice.
    missing = [str(number) for number in parked if documents[number] not in booked]
    hub.wire_out.unsafe = 0
    hub.run(f"outbox resend {' '.join(missing)} --target acme --yes")
    settle(hub)
    assert peer.booked() == sorted(documents.values())
    print(
        f"\nout: {INVOICES} booked once; {len(delivered)} delivered, {len(parked)} parked, of which"
        f" {len(missing)} had not arrived; {hub.wire_out.faults.total()} cuts, 2 kills"
    )


def receive_from(hub, peer):
    documents = {number: invoice(number) for number in range(1001, 1001 + INVOICES)}
    receiver = hub.receiver()
    hub.wire_in.unsafe = INVOICES
    peer.send(documents)
    for count in [INVOICES // 4, INVOICES // 2]:
        until(lambda count=count: len(hub.received()) >= count, 300)
        receiver.kill()
        receiver = hub.receiver()
    until(lambda: len(hub.received()) >= INVOICES and peer.has_sent_all(), 400)
    assert hub.received() == sorted(documents.values())
    arrivals = json.loads(hub.run("partners arrivals inbox --limit 10000 --json"))["arrivals"]
    repetitions = sum(it["outcome"] == "repetition" for it in arrivals)
    print(
        f"in: {INVOICES} written once; {repetitions} repetitions under a new id;"
        f" {hub.wire_in.faults.total()} cuts, 2 kills"
    )


@pytest.mark.parametrize("mdn", ["sync", "async"])
@pytest.mark.parametrize(
    "installed", [None, *filter(None, [INSTALLED])], ids=lambda it: "installed" if it else "maven"
)
def test_openas2(hub, installed, mdn):
    receipts = f"--receipt-url http://{hub.receipts}/" if mdn == "async" else ""
    add_partner(hub, f"--from PartnerA_OID --to MyCompany_OID {receipts}")
    peer = OpenAs2(hub.folder, installed, hub.wire_in.url, mdn == "async")
    settings = f'accept = ["3des"]\ncompress = true\npartner_receipt_urls = ["http://127.0.0.1:{peer.mdn_port}/"]'
    assert "repetition: answered like a new message" in start(hub, peer, "as2", settings)
    send_to(hub, peer)
    receive_from(hub, peer)


def test_phase4(hub):
    add_partner(
        hub, "--from HUB --to ACME --protocol as4 --service urn:example:billing --action invoice"
    )
    hub.receipts_flag = str
    peer = Phase4(hub.folder, hub.wire_in.url)
    assert "repetition: recognised, and answered as a duplicate" in start(hub, peer, "as4", PEPPOL)
    send_to(hub, peer)
    receive_from(hub, peer)
