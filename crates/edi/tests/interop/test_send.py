"""Sending with synchronous MDNs. The fixture `peer` checks that one id always has equal bytes."""

import base64
import hashlib
import itertools
import subprocess

import pytest
from hub import DATA, invoice, until
from interchanges import edifact, x12
from peer import Request
from server import join

ONE = invoice(1)
DUPLICATE = "processed/warning: duplicate-document"


def answering(*arguments, **fields):
    return lambda request: request.answer(*request.mdn(*arguments, **fields))


@pytest.mark.parametrize(
    "sign, encrypt, compress",
    [
        *itertools.product(["sha-256", "none"], ["aes-256-cbc", "none"], [False, True]),
        ("sha-1", "3des", False),
        ("sha-384", "aes-128-cbc", True),
        ("sha-512", "aes-192-cbc", False),
    ],
)
def test_payloads_arrive_unchanged(hub, peer, sign, encrypt, compress):
    hub.configure({"sign": sign, "encrypt": encrypt, "compress": compress})
    peer.configure(sign=sign != "none", encrypt=encrypt != "none")
    payloads = [
        ONE,
        invoice(2).replace(b"\n", b"\r\n"),
        invoice(3).replace(b"\n", b"").replace(b"you", b"Gr\xfc\xdfe\x00"),
        (DATA / "invoice.x12").read_bytes(),
    ]
    hub.run("outbox migrate")
    for payload in payloads:
        [line] = hub.send(payload).splitlines()
        assert line.startswith("delivered") and ("MIC equal" in line) == (sign != "none")
    assert peer.booked == payloads


def test_sha1_with_a_longer_key(hub, peer):
    hub.configure({"sign": "sha-1", "key": {"file": "NEW.key"}, "certificate": "NEW.crt"})
    peer.configure(trusts="NEW")
    assert "MIC equal" in hub.send(ONE)


def test_the_same_file_twice_is_one_request(hub, peer):
    hub.send(ONE)
    assert "not sent again" in hub.send(ONE)
    assert peer.ids() == ["1"]


@pytest.mark.parametrize("fault", ["cut", "hang", "500", "half"])
def test_a_lost_answer_is_delivered_once(hub, peer, fault):
    def lose(request):
        headers, body = request.process()
        if fault == "hang":
            peer.stopped.wait()
        elif fault == "500":
            request.answer(status=500)
        elif fault == "half":
            request.answer({**headers, "Content-Length": len(body)}, body[:99])

    hub.configure(timeout="3s")
    peer.script = [lose]
    assert "an earlier attempt arrived" in hub.send(ONE)
    assert set(peer.ids()) == {"1"} and peer.booked == [ONE]


@pytest.mark.parametrize(
    "fields",
    [
        {},
        {"Original_Message_ID": "1@hub.example"},
        {"Original_Recipient": "ACME"},
        {"Received_Content_MIC": None},
        {"disposition": "Processed/Warning: something odd"},
        {"signer": "NEW"},
    ],
)
def test_mdns_of_other_systems_deliver(hub, peer, fields):
    both = {"partner_certificates": ["ACME.crt", "NEW.crt"], "encryption_certificate": "ACME.crt"}
    hub.configure(both)
    peer.handler = answering(**fields)
    assert "signed MDN" in hub.send(ONE)


def test_an_unsigned_mdn_delivers_if_agreed(hub):
    hub.configure({"signed_receipt": False})
    assert "unsigned MDN: processed; MIC equal" in hub.send(ONE)


def gigabyte(request):
    request.answer({"Content-Length": 1 << 30})
    for _ in range(1024):
        request.wfile.write(bytes(1 << 20))
    raise AssertionError("all of it was read")


@pytest.mark.parametrize(
    "handler, words",
    [
        (answering(Original_Message_ID="<2@hub.example>"), "another message"),
        (Request.answer, "acme sent no valid MDN: the answer is empty"),
        (lambda r: r.answer({"Content-Type": 'multipart/signed; boundary="s'}, b"x"), "quotation"),
        (gigabyte, "larger than 1 MiB"),
    ],
)
def test_an_answer_that_shows_nothing_is_retried_a_few_times(hub, peer, handler, words):
    hub.configure(retry={"resends": 1})
    peer.handler = handler
    assert words in hub.send(ONE, 4, "--patience 1h")
    assert peer.ids() == ["1", "1"] and hub.show(1)["state"] == "parked"


@pytest.mark.parametrize(
    "handler, words",
    [
        (answering(signer=None), "a signed one was requested"),
        (answering(signer="NEW"), "none of the configured partner_certificates"),
        (answering(digest="sha1"), 'accept = ["sha-1"]'),
        (answering(Received_Content_MIC=f"{'A' * 27}=, sha1"), 'accept = ["sha-1"]'),
        (lambda r: r.answer(r.mdn()[0], r.mdn()[1].replace(b"\x30\x80", b"\x30\xff")), "ASN.1"),
        (lambda r: r.answer(r.mdn()[0], r.mdn()[1][:-20]), "truncated"),
        (answering("processed/error: unsupported document type"), "as2.error_mdn"),
        (answering(Error="no such order"), "as2.error_mdn"),
        (answering("processed/warning", Warning="Duplicate-Document"), "as2.id_taken"),
        (answering(Warning="message was already received"), "as2.id_taken"),
        (answering("processed/error", Error="duplicate-document"), "as2.id_taken"),
    ],
)
def test_an_answer_about_the_message_never_causes_a_resend(hub, peer, handler, words):
    peer.handler = handler
    assert words in hub.send(ONE, 4, "--patience 1h")
    assert peer.ids() == ["1"] and hub.show(1)["state"] == "parked"


def test_a_stored_mdn_delivers_once_its_algorithm_is_accepted(hub, peer):
    peer.handler = answering(digest="sha1")
    hub.send(ONE, 4)
    hub.configure({"accept": ["sha-1"]})
    hub.run("outbox evidence 1")
    assert hub.run("outbox receipt evidence-1/2-mdn.mime").startswith("delivered")
    assert peer.ids() == ["1"]


def test_an_error_whose_text_has_no_header_parks(hub, peer):
    def handler(request):
        headers, body = request.mdn("processed/Error: Could not parse message", signer=None)
        report = join(headers, b"--r\r\nThe message could not be processed\r\n\r\n" + body)
        request.answer(*peer.sign(report))

    peer.handler = handler
    assert "as2.error_mdn" in hub.send(ONE, 4)


def test_an_error_about_the_sender_for_one_message_does_not_hold_back_the_others(hub, peer):
    rejecting = answering("processed/error: authentication-failed")
    peer.handler = lambda r: rejecting(r) if r.id.startswith("<1") else r.serve()
    hub.configure(retry={"resends": 1})
    hub.insert({1: ONE})
    hub.relay()
    hub.reaches(1, "parked")
    hub.insert({2: invoice(2)})
    hub.reaches(2, "delivered")
    assert peer.ids() == ["1", "1-r2", "2"]


@pytest.mark.parametrize("form", ["{}: {}", "{} : {}", "{}:\r\n\t{}", "no field\r\n{}: {}"])
def test_header_names_go_out_as_spelt_and_come_in_any_form(hub, peer, form):
    def handler(request):
        headers, body = request.process()
        head = "".join(form.format(*field) + "\r\n" for field in headers.items())
        request.wfile.write(f"HTTP/1.0 200 OK\r\n{head}\r\n".encode() + body)

    peer.handler = handler
    hub.send(ONE)
    [request] = peer.requests
    assert {"AS2-From", "Message-ID", "MIME-Version", "Content-Length"} <= set(request.headers)


@pytest.mark.parametrize(
    "handler, rule",
    [
        (answering(Received_Content_MIC="AAAA, sha256"), "as2.mic_mismatch"),
        (answering(Received_Content_MIC=None), "as2.mic_mismatch"),
        (answering(DUPLICATE), "as2.id_taken"),
    ],
)
def test_a_later_duplicate_does_not_heal_a_bad_mdn(hub, peer, handler, rule):
    hub.configure({"require_mic": True})
    peer.script, peer.handler = [handler], answering(DUPLICATE, Received_Content_MIC=None)
    assert rule in hub.send(ONE, 4)
    hub.run("outbox resend 1 --target acme --yes")
    assert rule in hub.send(ONE, 4)
    assert peer.ids() == ["1", "1"]


def test_a_duplicate_as_an_error_delivers_after_a_cut(hub, peer):
    peer.script = [Request.process, answering("processed/error: Duplicate-Document")]
    assert "an earlier attempt arrived" in hub.send(ONE)


def test_an_attempt_that_did_not_arrive_explains_no_duplicate(hub, peer):
    peer.script = [lambda request: request.answer(status=403), answering(DUPLICATE)]
    assert "as2.id_taken" in hub.send(ONE, 4) + hub.send(ONE, 4)


def test_an_error_mdn_parks_and_only_an_operator_resends_under_a_new_id(hub, peer):
    peer.script = [answering("processed/error: unexpected-processing-error")]
    peer.known.add("<1@hub.example>")
    for _ in range(5):
        assert "as2.error_mdn" in hub.send(ONE, 4)
    assert "a resend gets a new one" in hub.run("outbox show 1 --target acme")
    hub.run("outbox resend 1 --target acme --yes")
    hub.send(ONE)
    assert peer.ids() == ["1", "1-r2"] and peer.booked == [ONE]


def test_a_rejected_sender_pauses_and_probes_under_new_ids(hub, peer):
    hub.configure(retry={"resends": 1000})
    peer.configure(trusts="NEW")
    hub.insert({1: ONE})
    hub.relay().logs("authentication-failed")
    until(lambda: len(peer.requests) > 1)
    peer.configure()
    hub.reaches(1, "delivered")
    assert peer.ids()[:2] == ["1", "1-r2"] and peer.booked == [ONE]


def test_an_error_after_a_lost_answer_gets_no_new_id_by_itself(hub, peer):
    peer.script = [Request.process, answering("processed/error: decryption-failed")]
    assert "may have been processed" in hub.send(ONE, 4, "--patience 1h")
    for which in ["1", "--all-parked"]:
        output = hub.run(f"outbox resend {which} --target acme", 3)
        assert "as2.error_mdn" in output and "--yes" in output
    assert hub.show(1)["state"] == "parked" and peer.booked == [ONE]


def test_a_duplicate_after_an_unsigned_error_is_no_delivery(hub, peer):
    peer.script = [answering("processed/error: unknown-trading-partner", signer=None)]
    peer.known.add("<1@hub.example>")
    output = hub.send(ONE, 4) + hub.send(ONE, 4)
    assert "an earlier attempt got an error MDN" in output
    hub.run("outbox resend 1 --target acme --yes")
    hub.send(ONE)
    assert peer.ids() == ["1", "1", "1-r2"] and peer.booked == [ONE]


@pytest.mark.parametrize(
    "status, state",
    [(302, "pending"), (401, "pending"), (400, "parked"), (413, "parked"), (429, "delivered")],
)
def test_http_statuses(hub, peer, status, state):
    hub.configure(retry={"pause": "1m"})
    peer.script = [lambda request: request.answer(status=status)]
    assert f"acme answers {status}" in hub.send(ONE, 0 if state == "delivered" else 4)
    assert hub.show(1)["state"] == state


def test_a_certificate_change_affects_only_new_messages(hub, peer):
    peer.script = [lambda _: None]
    hub.send(ONE, 4, "--max-attempts 1")
    hub.configure({"partner_certificates": ["ACME.crt", "NEW.crt"], "compress": True})
    hub.send(ONE)
    peer.configure(signs="NEW", decrypts="NEW")
    hub.send(invoice(2))
    assert peer.ids() == ["1", "1", "2"] and peer.booked == [ONE, invoice(2)]


def test_a_forgetful_partner_gets_no_second_copy(hub, peer):
    hub.configure(dedupes=False)
    peer.dedupes, peer.script = False, [Request.process]
    for _ in range(2):
        assert "acme does not deduplicate" in hub.send(ONE, 4)
    assert "--yes" in hub.run("outbox resend 1 --target acme", 3)
    rebuilt = invoice(2).replace(b"INV-2", b"INV-1")
    assert "message 2 for acme has BGM.1004 INV-1, but the message 1" in hub.send(rebuilt, 2)
    assert "edi.reference_reused" in hub.send(ONE, 2, "--key other")
    hub.insert({"again": rebuilt, "cut": invoice(3)[:-9]})
    hub.relay()
    hub.reaches("again", "edi.reference_reused")
    hub.reaches("cut", "edi.malformed")
    assert peer.booked == [ONE]
    assert "split it" in hub.send(ONE + bytes(16 << 20), 2)


def test_an_outage_of_a_forgetful_partner_parks_only_a_few_messages(hub, peer):
    slow = {"first_delay": "1h", "max_delay": "1h"}
    hub.configure(dedupes=False, trust_retry_after=True, retry=slow)
    peer.handler = lambda request: request.answer(status=503)
    hub.insert({number: invoice(number) for number in range(1, 9)})
    hub.drain(4)
    assert hub.sql("SELECT count(*) FROM sender_log WHERE state = 'parked'") == ["3"]
    assert len(peer.requests) == 3


@pytest.mark.parametrize("dedupes", [False, True])
def test_one_resend_follows_an_unannounced_change_of_certificate(hub, peer, dedupes):
    hub.configure(dedupes=dedupes, retry={"resends": 1, "pause": "1ms"})
    peer.configure(signs="NEW", decrypts="NEW")
    hub.insert({1: ONE})
    hub.drain(4)
    hub.configure({"partner_certificates": ["NEW.crt"]}, dedupes=dedupes)
    assert hub.show(1)["edi"]["needs_new_id"]
    hub.run("outbox resend 1 --target acme --yes")
    hub.drain()
    assert peer.ids()[-1] == "1-r2" and peer.booked == [ONE]


def test_a_message_that_was_processed_under_a_new_certificate_keeps_its_id(hub, peer):
    peer.configure(signs="NEW")
    peer.script = [answering("processed/error: authentication-failed", signer=None)]
    hub.insert({1: ONE})
    hub.drain(4)
    both = {"partner_certificates": ["ACME.crt", "NEW.crt"], "encryption_certificate": "ACME.crt"}
    hub.configure(both)
    hub.run("outbox resend 1 --target acme --yes")
    hub.drain(None)
    assert peer.ids() == ["1"] * 3 and peer.booked == [ONE]


def test_send_and_show_name_the_original_that_a_correction_waits_for(hub, peer):
    hub.configure(dedupes=False)
    peer.script = [lambda request: request.answer(status=500)]
    hub.send(edifact(1, "IFTMIN", ["BGM+610+S-1+9"]), 4)
    assert "behind its original 1, which is parked" in hub.send(
        edifact(2, "IFTMIN", ["BGM+610+S-1+1"]), 4
    )
    assert "storybus outbox show 1 --target acme" in hub.run("outbox show 2 --target acme")
    assert hub.show(2)["waits_for"] == "1"
    hub.drain(4)
    hub.run("outbox resend 1 --target acme --yes")
    hub.drain()
    for control, function in [(3, 9), (4, 1)]:
        hub.write(f"{control}.edi", edifact(control, "IFTMIN", [f"BGM+610+S-2+{function}"]))
    hub.configure()
    hub.run("send --target acme 3.edi 4.edi")
    assert peer.ids() == ["1", "1", "2", "3", "4"]


def test_a_correction_that_an_earlier_release_has_sent_is_recognised(hub, peer):
    def correction(control, date):
        return x12(control, "IN", 810, [f"BIG*{date}*INV-1*****CO~TDS*100"])

    hub.send(correction(1, 20261005))
    hub.sql("UPDATE edi_references SET series = '810 correction 1f' WHERE name = 'BIG02'")
    assert "edi.reference_reused" in hub.send(correction(2, 20261006), 2)


def test_a_released_invoice_number_can_be_corrected(hub, peer):
    hub.send(ONE)
    hub.run("outbox release 1 --target acme --yes")
    hub.send(invoice(2).replace(b"INV-2", b"INV-1"))
    assert peer.ids() == ["1", "2"]


@pytest.mark.parametrize("compress", [False, True])
def test_evidence_links_the_payload_to_the_partners_signature(hub, peer, compress):
    hub.configure({"compress": compress}, headers={"Authorization": "Basic c2VjcmV0"})
    hub.send(ONE)
    hub.run("outbox evidence 1")
    files = {file.name: file.read_bytes() for file in (hub.folder / "evidence-1").iterdir()}
    assert files["payload"] == ONE and files["1-request.mime"].endswith(peer.requests[0].body)
    verify = "openssl cms -verify -in evidence-1/2-mdn.mime -CAfile ACME.crt"
    report = subprocess.check_output(verify.split(), cwd=hub.folder)
    assert base64.b64encode(hashlib.sha256(files["1-signed.mime"]).digest()) in report
    assert b"c2VjcmV0" in peer.requests[0].raw and b"c2VjcmV0" not in b"".join(files.values())
    assert "not empty" in hub.run("outbox evidence 1", 2)


def test_a_429_that_has_an_mdn_is_judged_by_it(hub, peer):
    hub.configure(dedupes=False)

    def unreadable(request):
        headers, body = request.process()
        request.answer(headers, body[:-200], 429)

    peer.script = [
        lambda request: request.answer(*request.process(), 429),
        unreadable,
        lambda request: request.answer(body=f"Too many: {request.id}".encode(), status=429),
    ]
    for number, code in [(1, 0), (2, 4), (3, 0)]:
        hub.send(invoice(number), code)
    assert peer.ids() == ["1", "2", "3", "3"] and hub.show(2)["arrival"] == "may_have_arrived"
