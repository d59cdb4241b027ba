"""Invoices in both directions, with cuts and kills, and the settings of `partners add`."""

import json
import os
import signal
import time

import pytest
from hub import Hub, invoice, request, until
from peers import OpenAs2, Phase4
from proxies import Proxy, nginx, rate_limited_nginx, varnish
from spool import Spool, numbered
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


def xml_invoice(number):
    return b"<Invoice><ID>INV-%d</ID><Total>119.00</Total></Invoice>\n" % number


@pytest.fixture(params=[invoice, xml_invoice], ids=["edifact", "xml"])
def hub(tmp_path, request):
    hub = Hub(tmp_path, "")
    hub.invoice = request.param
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
    if hub.invoice is xml_invoice:
        text = text.replace("# any_file = true", "any_file = true")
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
    documents = {number: hub.invoice(number) for number in range(1, INVOICES + 1)}
    hub.run("outbox migrate --edi")
    values = (f"('acme', {n}, x'{it.hex()}', '*/*; name=INV_{n}')" for n, it in documents.items())
    hub.sql(
        f"INSERT INTO sender_log (target, key, payload, content_type) VALUES {','.join(values)}"
    )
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
    assert len(booked) == len(set(booked)), f"{len(booked) - len(set(booked))} booked twice"
    assert delivered | parked == set(documents)
    assert {documents[number] for number in delivered} <= set(booked)
    # The operator asks the partner about each parked invoice.
    missing = [str(number) for number in parked if documents[number] not in booked]
    hub.wire_out.unsafe = 0
    for verb, chosen in [("resend", missing), ("confirm", set(map(str, parked)) - set(missing))]:
        if chosen:
            hub.run(f"outbox {verb} {' '.join(chosen)} --target acme --yes")
    settle(hub)
    assert peer.booked() == sorted(documents.values()) and keys(hub, "delivered") == set(documents)
    print(
        f"\nout: {INVOICES} booked once; {len(delivered)} delivered, {len(parked)} parked, of which"
        f" {len(missing)} had not arrived; {hub.wire_out.faults.total()} cuts, 2 kills"
    )


def receive_from(hub, peer):
    documents = {number: hub.invoice(number) for number in range(1001, 1001 + INVOICES)}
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
    repetitions = sum(it["outcome"] in {"repetition", "held"} for it in arrivals)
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


@pytest.mark.parametrize("hub", [invoice], indirect=True)
def test_openas2_gets_the_files_of_a_folder(hub):
    """Every tenth invoice is also put in twice, and built twice."""
    add_partner(hub, "--from PartnerA_OID --to MyCompany_OID")
    start(hub, peer := OpenAs2(hub.folder, INSTALLED, hub.wire_in.url, False), "as2", "")
    spool, numbers = Spool(hub), range(1, INVOICES + 1)
    spool.start()
    for number in numbers:
        spool.put(f"{number}.edi", invoice(number))
    repeated = numbers[::10]
    for number in repeated:
        spool.put(f"again-{number}.edi", invoice(number))
        spool.put(f"rebuilt-{number}.edi", numbered(INVOICES + number, f"INV-{number}"))
    until(lambda: len(os.listdir(spool.root / "acme")) == 4, 300)
    until(lambda: {it.parent.name for it in spool.files()} == {"done", "failed"}, 600)
    assert peer.booked() == sorted(map(invoice, numbers))
    done, failed = len(spool.answers("done")), len(spool.answers("failed"))
    assert (done, failed) == (INVOICES + len(repeated), len(repeated))
    print(f"\nfolder: {len(peer.booked())} booked once; {done} files done, {failed} failed")


def send_xml_from_folder(hub, peer):
    spool, documents = Spool(hub), [xml_invoice(number) for number in range(5001, 5021)]
    before = peer.booked()
    spool.start()
    for number, document in enumerate(documents * 2):
        spool.put(f"{number}.xml", document)
    until(lambda: len(spool.answers("done")) == 2 * len(documents), 300)
    assert peer.booked() == sorted(before + documents)
    spool.relay.kill()


@pytest.mark.parametrize("hub", [xml_invoice], indirect=True)
def test_openas2_gets_xml_from_a_folder(hub):
    add_partner(hub, "--from PartnerA_OID --to MyCompany_OID")
    start(hub, peer := OpenAs2(hub.folder, INSTALLED, hub.wire_in.url, False), "as2", "")
    send_xml_from_folder(hub, peer)


@pytest.mark.parametrize("hub", [xml_invoice], indirect=True)
def test_phase4_gets_xml_from_a_folder(hub):
    add_partner(
        hub, "--from HUB --to ACME --protocol as4 --service urn:example:billing --action invoice"
    )
    start(hub, peer := Phase4(hub.folder, hub.wire_in.url), "as4", PEPPOL)
    send_xml_from_folder(hub, peer)


@pytest.mark.parametrize("hub", [invoice], indirect=True)
def test_control_a_wrong_memory_is_caught(hub):
    add_partner(hub, "--from PartnerA_OID --to MyCompany_OID --memory 5d")
    start(hub, peer := OpenAs2(hub.folder, None, hub.wire_in.url, False), "as2", "")
    with pytest.raises(AssertionError, match="booked twice") as caught:
        send_to(hub, peer)
    print("\ncontrol:", str(caught.value).splitlines()[0])


@pytest.mark.parametrize("hub", [invoice], indirect=True)
@pytest.mark.parametrize("kind", [nginx, varnish])
def test_openas2_behind_a_proxy_is_slow_and_then_down(hub, kind):
    add_partner(hub, "--from PartnerA_OID --to MyCompany_OID")
    start(hub, peer := OpenAs2(hub.folder, None, hub.wire_in.url, False), "as2", "")
    hub.peers.append(proxy := Proxy(kind, hub.folder / "proxy", peer.port))
    hub.wire_out.to = proxy.port
    hub.run("outbox migrate --edi")
    hub.relay()

    def outage(numbers, end):
        before = keys(hub, "parked")
        hub.insert({number: invoice(number) for number in numbers})
        until(lambda: keys(hub, "parked") - before, 120)
        time.sleep(20)
        end()
        until(lambda: not keys(hub, "pending"), 120)
        return len(keys(hub, "parked") - before)

    # A frozen OpenAS2 reads the request after its proxy has given up.
    peer.children[-1].send_signal(signal.SIGSTOP)
    slow = outage(range(1, 11), lambda: peer.children[-1].send_signal(signal.SIGCONT))
    peer.kill()
    down = outage(range(11, 21), peer.start)
    booked = peer.booked()
    print(f"\n{kind.__name__}: {slow} parked when slow, {down} when down; {len(booked)} booked")
    assert len(booked) == len(set(booked)) and max(slow, down) <= 2
    assert {invoice(number) for number in keys(hub, "delivered")} <= set(booked)


@pytest.mark.parametrize("hub", [invoice], indirect=True)
def test_openas2_behind_a_rate_limit(hub):
    add_partner(hub, "--from PartnerA_OID --to MyCompany_OID")
    start(hub, peer := OpenAs2(hub.folder, None, hub.wire_in.url, False), "as2", "")
    hub.peers.append(proxy := Proxy(rate_limited_nginx, hub.folder / "proxy", peer.port))
    hub.wire_out.to = proxy.port
    hub.run("outbox migrate --edi")
    documents = {number: invoice(number) for number in range(1, 61)}
    hub.insert(documents)
    hub.relay()
    count = "SELECT count(*) FROM sender_evidence WHERE status = 429"
    # On a busy machine the relay alone is too slow to reach the limit.
    other = f"http://127.0.0.1:{proxy.port}/other"
    until(lambda: [request(other, method="HEAD") for _ in range(10)] and hub.sql(count) != ["0"])
    until(lambda: not keys(hub, "pending"), 400)
    (limited,) = hub.sql(count)
    parked, booked = keys(hub, "parked"), peer.booked()
    print(f"\nrate limit: {limited} answers 429; {len(parked)} parked; {len(booked)} booked")
    assert int(limited) > 0 and not parked
    assert booked == sorted(documents.values())


def test_phase4(hub):
    add_partner(
        hub, "--from HUB --to ACME --protocol as4 --service urn:example:billing --action invoice"
    )
    hub.receipts_flag = str
    peer = Phase4(hub.folder, hub.wire_in.url)
    assert "repetition: recognised, and answered as a duplicate" in start(hub, peer, "as4", PEPPOL)
    send_to(hub, peer)
    receive_from(hub, peer)
