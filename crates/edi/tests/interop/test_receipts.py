"""Asynchronous MDNs and acknowledgments."""

import json

import pytest
from hub import DATA, invoice, request, until
from peer import Request
from server import join

ONE = invoice(1)


@pytest.fixture
def sent(hub, peer):
    """The request of a message that awaits its receipt."""
    hub.configure(within="3h")
    peer.script = [Request.answer]
    assert "awaiting receipt until" in hub.send(ONE, 4, "--group g")
    return peer.requests[0]


def test_a_message_awaits_its_receipt_and_holds_its_group(hub, peer, sent):
    assert "awaiting receipt" in hub.send(ONE, 4)
    assert "behind 1" in hub.send(invoice(2), 4, "--group g")
    [_, row] = hub.run("outbox list --state awaiting-receipt").splitlines()
    assert "awaiting receipt" in row
    assert "acme: 1 awaiting receipt, 0 overdue" in hub.run("outbox stats")
    hub.relay()
    until(lambda: 'awaiting_receipts{target="acme"} 1' in hub.metrics())
    mdn = sent.process()
    assert [sent.post(*mdn), sent.post(*mdn)] == [200, 200]
    hub.reaches(2, "delivered")
    assert peer.ids() == ["1", "2"]


def test_an_mdn_before_the_http_answer_with_a_name_that_is_quoted_twice(hub, peer):
    hub.configure({"from": "Hub GmbH"}, within="1h")
    peer.configure(name="Hub GmbH")
    peer.handler = lambda r: (r.post(*r.process()), r.answer(status=204))
    hub.insert({1: ONE})
    relay = hub.relay()
    hub.reaches(1, "delivered")
    relay.child.terminate()
    assert relay.child.wait(60) == 0 and "WARN" not in relay.log()
    assert hub.show(1)["state"] == "delivered" and hub.show(1)["edi"]["receipt_due_at"] is None
    assert peer.requests[0].headers["as2-from"] == '"Hub GmbH"'


def test_a_lost_mdn_leads_to_the_same_request(hub, peer):
    hub.configure(within="500ms")
    peer.script = [lambda request: (request.process(), request.answer())]
    hub.insert({1: ONE})
    hub.relay()
    hub.reaches(1, "delivered")
    assert peer.ids()[:2] == ["1", "1"] and peer.booked == [ONE]


def test_the_first_final_answer_stays_and_the_second_is_evidence(hub, sent):
    relay = hub.relay()
    # These MDNs have no Message-ID and no AS2 names.
    assert sent.post(*sent.mdn()) == sent.post(*sent.mdn("processed/error: oops")) == 200
    shown = hub.show(1)
    assert shown["state"] == "delivered" and "oops" in shown["edi"]["evidence"][-1]["detail"]
    relay.logs("reports an error for a delivered message")
    assert 'receipts_total{result="as2.contradicted"} 1' in hub.metrics()


def test_a_late_duplicate_of_a_failed_id_is_no_delivery(hub, peer, sent):
    hub.relay()
    sent.post(*sent.mdn("processed/error: integrity-check-failed"))
    sent.post(*sent.mdn("processed/warning: duplicate-document"))
    assert hub.show(1)["state"] == "parked"
    hub.run("outbox resend 1 --target acme --yes")
    hub.reaches(1, "delivered")
    assert peer.ids() == ["1", "1-r2"]


def test_a_rejected_sender_retries_under_a_new_id(hub, peer, sent):
    hub.relay()
    sent.post(*sent.mdn("processed/error: decryption-failed"))
    hub.reaches(1, "delivered")
    assert peer.ids() == ["1", "1-r2"]


def test_the_endpoint_refuses_what_is_no_valid_mdn(hub, peer, sent):
    hub.relay()
    message = peer.build(ONE)
    mdn_headers, mdn = sent.mdn()
    for (headers, body), status, words in [
        ((message.headers, message.content), 400, b"from ACME: it is not an MDN"),
        (sent.mdn(Original_Message_ID="<9@hub.example>"), 404, b"<9@hub.example>"),
        (sent.mdn(signer=None), 403, b"MDN of acme"),
        (sent.mdn("processed/error: oops", signer="NEW"), 403, b"partner_certificates"),
        ((mdn_headers | {"AS2-From": "OTHER", "AS2-To": "HUB"}, mdn), 404, b"no message"),
        ((mdn_headers | {"AS2-From": "ACME", "AS2-To": "OTHER"}, mdn), 404, b"no message"),
        (({"Content-Length": 1_048_577}, b""), 413, b"1 MiB"),
        (({}, iter([bytes(600_000)] * 2)), 413, b"1 MiB"),
    ]:
        answer = request(f"http://{hub.receipts}/", headers, body)
        assert answer[0] == status and words in answer[2]
    assert hub.show(1)["awaiting_receipt"]
    assert sent.post(mdn_headers, mdn.ljust(1_048_576)) == 200


@pytest.mark.parametrize(
    "start, line_end", [(b"\xef\xbb\xbf", b"\n"), (b"POST / HTTP/1.1\n", None)]
)
def test_an_mdn_from_a_file(hub, sent, start, line_end):
    hub.write("mdn", start + join(*sent.process()).replace(b"\r\n", line_end or b"\r\n"))
    assert hub.run("outbox receipt mdn").startswith("delivered  1")
    assert "an earlier MDN" in hub.run("outbox receipt mdn")


def test_a_missing_acknowledgment_warns_and_resends_nothing(hub, peer):
    hub.configure(edi={"key": "{BGM.1004}", "ack": {"within": "1ms"}})
    hub.send((DATA / "invoice.edi").read_bytes())
    assert "overdue since" in hub.run("outbox show INV-1042 --target acme")
    hub.relay().logs("acknowledgments are overdue")
    assert 'overdue_acknowledgments{target="acme"} 1' in hub.metrics()
    hub.receiver()
    contrl = peer.build((DATA / "contrl.edi").read_bytes())
    request(f"http://{hub.inbound}/", contrl.headers, contrl.content)
    hub.run(f"outbox receipt '{DATA}/aperak.edi'")
    assert "no sent message has GS06 31" in hub.run(f"outbox receipt '{DATA}/997.x12'", 3)
    shown = hub.run("outbox show INV-1042 --target acme")
    assert "accepted UNB.0020 4711" in shown and "ERC Z10" in shown and "overdue" not in shown
    assert peer.ids() == ["INV-1042"]


def test_an_mdn_that_does_not_count_but_has_our_digest_ends_the_resends(hub, peer, sent):
    hub.relay()
    assert sent.post(*sent.mdn(digest="sha1")) == 403
    hub.skip_waits()
    hub.reaches(1, "as2.mdn_unverified")
    assert peer.ids() == ["1"]


def test_the_acknowledgments_of_a_held_file_wait_for_the_operator(hub, peer):
    hub.send((DATA / "invoice.x12").read_bytes(), flags="--key bad")
    hub.receiver()
    rejection = (DATA / "997.x12").read_bytes()
    about_another = rejection.replace(b"AK1*IN*31", b"AK1*IN*99")
    assert about_another != rejection
    for name, payload in [("m1", about_another), ("m2", rejection), ("m3", rejection)]:
        message = peer.build(payload, name)
        request(f"http://{hub.inbound}/", message.headers, message.content)
    assert "rejected by an acknowledgment" not in hub.run("outbox stats")
    [held] = hub.folder.glob("inbox/.held/*")
    hub.run(f"outbox receipt '{held}'")
    assert "1 rejected by an acknowledgment" in hub.run("outbox stats")


def test_a_rejection_is_counted_listed_and_reported_until_it_is_released(hub):
    hub.send((DATA / "invoice.x12").read_bytes(), flags="--key bad")
    hub.send(ONE)
    hub.run(f"outbox receipt '{DATA}/997.x12'")
    assert "acme: 1 rejected by an acknowledgment, such as bad" in hub.run("outbox stats")
    [listed] = json.loads(hub.run("outbox list --state rejected --json"))["messages"]
    assert (listed["key"], listed["state"], listed["rejected"]) == ("bad", "delivered", True)
    hub.relay().logs("acknowledgments have rejected messages")
    assert 'rejected_messages{target="acme"} 1' in hub.metrics()
    hub.run("outbox release bad --target acme --yes")
    assert "rejected" not in hub.run("outbox stats") + hub.run("outbox list")


def test_a_posted_mdn_and_a_message_may_have_folded_headers(hub, peer, sent):
    def folded(headers):
        return {name: value.replace("; ", ";\r\n\t") for name, value in headers.items()}

    hub.relay()
    headers, body = sent.process()
    assert sent.post(folded(headers), body) == 200
    hub.reaches(1, "delivered")
    peer.configure(encrypt=False)
    hub.configure({"encrypt": "none"})
    hub.receiver()
    message = peer.build(b"one\r\n\tline")
    request(f"http://{hub.inbound}/", folded(message.headers), message.content)
    assert hub.received() == [b"one\r\n\tline"]


def test_a_partner_cannot_acknowledge_a_message_to_another_partner(hub, peer):
    hub.send(invoice(4711))
    partners = hub.folder / "partners.toml"
    partners.write_text(partners.read_text().replace("acme =", "other ="))
    receiver = hub.receiver()
    assert hub.post_message(peer.build((DATA / "contrl.edi").read_bytes())) == 200
    assert "CONTRL" not in hub.sql("SELECT kind FROM edi_evidence")
    receiver.logs("cannot match the CONTRL")
