"""`storybus receive`, with pyas2lib and OpenSSL as senders."""

import base64
import contextlib
import hashlib
import http.client
import itertools
import json
import os
import quopri
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from guide import DOCS, blocks
from hub import DATA, invoice, request, until
from pyas2lib import Mdn
from pyas2lib.cms import compress_message
from server import join

PAYLOAD = b"Thank you\r\n\xfc\x00\r"
CMS = {"Content-Type": "application/pkcs7-mime"}
PROCESSED = ("processed", None)


def post(hub, message):
    return request(f"http://{hub.inbound}/as2", message.headers, message.content)


def outcome(hub, message):
    """What pyas2lib makes of our MDN. It verifies the signature and the MIC."""
    return Mdn().parse(join(*post(hub, message)[1:]), lambda *_: message)


@pytest.mark.parametrize("sign, encrypt", list(itertools.product([True, False], repeat=2)))
def test_payloads_arrive_unchanged(hub, peer, sign, encrypt):
    as2 = {"sign": None if sign else "none", "encrypt": None if encrypt else "none"}
    hub.configure(as2, hold_copies="0s")
    hub.receiver()
    for compress in [False, True]:
        peer.configure(sign=sign, encrypt=encrypt, compress=compress)
        assert outcome(hub, peer.build(PAYLOAD, f"m-{compress}", "../../a b")) == PROCESSED
    assert hub.received() == [PAYLOAD] * 2


def test_old_algorithms_and_an_old_key_if_they_are_configured(hub, peer):
    other = {"key": {"file": "NEW.key"}, "certificate": "NEW.crt"}
    hub.configure({"sign": "sha-1", "encrypt": "3des", "other_keys": [other]})
    hub.receiver()
    peer.configure(digest_alg="sha1", mdn_digest_alg="sha1", enc_alg="tripledes_192_cbc")
    peer.hub.encrypt_cert = (hub.folder / "NEW.crt").read_bytes()
    assert outcome(hub, peer.build(PAYLOAD)) == PROCESSED


def test_a_pss_signature(hub, peer):
    hub.receiver()
    peer.configure(sign_alg="rsassa_pss")
    assert outcome(hub, peer.build(PAYLOAD)) == PROCESSED


def test_ber_oaep_transfer_encodings_and_compression_after_signing(hub, peer):
    hub.configure(hold_copies="0s")
    hub.receiver()
    payload = b"Gr\xfc\xdfe " * 2000 + b"."
    for encoding, encode, signing, encrypting in [
        ("binary", bytes, "-noattr", "-keyid"),
        ("base64", base64.encodebytes, "-keyid", ""),
        ("quoted-printable", quopri.encodestring, "", "-keyopt rsa_padding_mode:oaep"),
    ]:
        part = join({"Content-Transfer-Encoding": encoding}, encode(payload))
        compressed = join(CMS, compress_message(join(*peer.sign(part, flags=signing))))
        body = peer.cms(f"-encrypt -aes128 -recip HUB.crt {encrypting}", compressed)
        mdn = request(f"http://{hub.inbound}/", peer.build(b"", encoding).headers, body)[2]
        assert base64.b64encode(hashlib.sha256(part).digest()) in mdn
    assert hub.received() == [payload] * 3


def test_a_repetition_gets_the_same_mdn_and_no_second_file(hub, peer):
    receiver, message = hub.receiver(), peer.build(PAYLOAD)
    with ThreadPoolExecutor(8) as pool:
        answers = list(pool.map(lambda _: post(hub, message), range(8)))
    [file] = (hub.folder / "inbox").glob("acme.order.*.dat")
    file.unlink()
    receiver.kill()
    hub.receiver()
    assert answers == [post(hub, peer.build(PAYLOAD))] * 8
    assert outcome(hub, peer.build(b"other")) == ("processed/error", "unexpected-processing-error")
    assert hub.received() == [] and not list(hub.folder.glob("inbox/.storybus/staging/*"))


def test_a_failed_message_does_not_use_up_its_id(hub, peer):
    receiver = hub.receiver()
    for settings, error in [
        ({"sign": False}, "insufficient-message-security"),
        ({"encrypt": False}, "insufficient-message-security"),
        ({"signs": "NEW"}, "authentication-failed"),
        ({"digest_alg": "sha1"}, "authentication-failed"),
        ({"trusts": "NEW"}, "decryption-failed"),
        ({"enc_alg": "tripledes_192_cbc"}, "decryption-failed"),
        ({"name": "hub"}, "from ACME to hub"),
    ]:
        peer.configure(**settings)
        assert error.encode() in post(hub, peer.build(PAYLOAD))[2]
        receiver.logs(error)
    peer.configure()
    message = peer.build(PAYLOAD)
    signed, body = peer.sign(b"\r\npay 100")
    for headers, content, words in [
        ({}, message.content[:500], b"truncated"),
        (signed, body.replace(b"pay 100", b"pay 900"), b"integrity-check-failed"),
        ({}, compress_message(bytes(30 << 20)), b"decompression-failed"),
        ({"Content-Length": 1 << 30}, b"", b"larger than 24 MiB"),
    ]:
        assert words in request(f"http://{hub.inbound}/", message.headers | headers, content)[2]
    assert outcome(hub, message) == PROCESSED and hub.received() == [PAYLOAD]


def test_an_asynchronous_mdn_survives_a_restart(hub, peer):
    peer.configure(mdn_mode="ASYNC")
    peer.script = [lambda request: request.answer(status=503)]
    receiver, message = hub.receiver(), peer.build(PAYLOAD)
    assert post(hub, message)[::2] == (200, b"")
    receiver.logs("it answers 503")
    receiver.kill()
    hub.receiver()
    until(lambda: len(peer.others) == 2)
    assert peer.others[0].raw == peer.others[1].raw
    assert Mdn().parse(peer.others[1].raw, lambda *_: message) == PROCESSED


def test_no_mdn_goes_to_a_server_that_is_not_configured(hub, peer):
    hub.configure(url=f"http://{hub.inbound}/")
    peer.configure(mdn_mode="ASYNC")
    receiver = hub.receiver()
    assert outcome(hub, peer.build(PAYLOAD)) == PROCESSED
    receiver.logs("partner_receipt_urls")
    assert not peer.others


def test_a_start_finishes_what_was_committed_and_deletes_the_rest(hub, peer):
    receiver = hub.receiver()
    assert "another" in hub.run("receive --into inbox --listen 127.0.0.1:0", 2)
    post(hub, peer.build(PAYLOAD))
    receiver.kill()
    staging = hub.folder / "inbox/.storybus/staging"
    [file] = hub.folder.glob("inbox/acme.*")
    file.rename(staging / file.name)
    (staging / "acme.half.0.edi").write_bytes(b"UNB")
    hub.receiver()
    assert hub.received() == [PAYLOAD] and not list(staging.iterdir())


def test_a_receiver_that_is_killed_writes_each_file_once(hub, peer):
    def succeeds(message):
        try:
            return outcome(hub, message) == PROCESSED
        except (ConnectionError, http.client.HTTPException):
            return False

    receiver, payloads = hub.receiver(), [invoice(number) for number in range(60)]
    messages = [peer.build(payload, f"m{n}") for n, payload in enumerate(payloads)]
    with ThreadPoolExecutor(8) as pool:
        for count, _ in enumerate(pool.map(lambda m: until(lambda: succeeds(m)), messages)):
            if count % 10 == 0:
                receiver.kill()
                receiver = hub.receiver()
    assert hub.received() == sorted(payloads)


def test_what_is_accepted_differs_from_what_is_sent(hub, peer):
    hub.configure({"accept": ["3des", "sha-1"], "sign": "none"})
    hub.receiver()
    peer.configure(digest_alg="sha1", enc_alg="tripledes_192_cbc")
    assert outcome(hub, peer.build(PAYLOAD)) == PROCESSED
    peer.configure(sign=False)
    assert b"as2.accept" in post(hub, peer.build(PAYLOAD, "m2"))[2]
    assert "not signed, aes-256-cbc" in hub.run("partners check")


def test_base64_3des_and_compression_together(hub, peer):
    hub.configure({"accept": ["3des"]})
    hub.receiver()
    encoded = {"Content-Transfer-Encoding": "base64"}
    part = join({"Content-Type": "application/EDI-Consent"} | encoded, base64.encodebytes(PAYLOAD))
    signed = join(*peer.sign(join(CMS | encoded, base64.encodebytes(compress_message(part)))))
    body = base64.encodebytes(peer.cms("-encrypt -des3 -recip HUB.crt", signed))
    _, headers, _ = request(f"http://{hub.inbound}/", peer.build(b"").headers | encoded, body)
    assert hub.received() == [PAYLOAD]
    assert {"AS2-From", "Message-ID", "MIME-Version"} <= set(headers)
    assert "boundary=" in headers["Content-Type"] and "\n" not in headers["Content-Type"]


def test_a_document_without_a_header_inside_its_layers(hub, peer):
    hub.configure({"accept": ["unsigned"]})
    hub.receiver()
    documents = [invoice(1), (DATA / "invoice.x12").read_bytes(), b"<a:b/>", invoice(2), invoice(3)]
    layers = [
        *documents[:3],
        join(CMS, compress_message(documents[3])),
        join(*peer.sign(documents[4])),
    ]
    for number, content in enumerate(layers):
        body = peer.cms("-encrypt -aes128 -recip HUB.crt", content)
        request(f"http://{hub.inbound}/", peer.build(b"", f"m{number}").headers, body)
    assert hub.received() == sorted(documents)


def test_repetitions_held_files_and_their_origin(hub, peer):
    receiver, changed = hub.receiver(), invoice(1).replace(b"119", b"991")
    for name, payload in [("m1", invoice(1)), ("m2", invoice(1)), ("m3", changed), ("m4", changed)]:
        assert outcome(hub, peer.build(payload, name)) == PROCESSED
    [file], [held] = hub.folder.glob("inbox/acme.*"), hub.folder.glob("inbox/.held/*")
    assert (file.read_bytes(), held.read_bytes()) == (invoice(1), changed)
    receiver.logs("the control number 1 has come before")
    for line in ["held_files 1", 'messages_total{target="acme",outcome="repetition"} 2']:
        assert line in hub.metrics(hub.receiver_monitor)
    arrivals = json.loads(hub.run("partners arrivals inbox --json"))["arrivals"]
    assert [it["outcome"] for it in arrivals] == ["repetition", "held", "repetition", "new"]
    assert f".held/{held.name}" in hub.run("partners arrivals inbox --limit 1")

    origin = hub.folder / "inbox/.origin"
    about = json.loads((origin / f"{file.name}.json").read_text())
    assert (about["from"], about["id"], about["original_name"]) == (
        "ACME",
        "m1@acme.example",
        "order.edi",
    )
    guide = (DOCS / "edi-receive.md").read_text()
    [proof] = [it for it in blocks("sh", guide) if ".request.mime" in it]
    command = ["bash", "-ec", proof.replace("FILE", file.name)]
    assert invoice(1) in subprocess.check_output(command, cwd=hub.folder)

    # A start moves a recorded file to its place. Later, old origins of files that are gone go.
    receiver.kill()
    held.rename(hub.folder / "inbox/.storybus/staging" / held.name)
    file.unlink()
    for it in origin.iterdir():
        os.utime(it, (0, 0))
    hub.write("date", b"+0d")
    jumping = {"FAKETIME_NO_CACHE": "1", "FAKETIME_DONT_FAKE_MONOTONIC": "0"}
    with hub.clock(FAKETIME_TIMESTAMP_FILE=str(hub.folder / "date"), **jumping):
        hub.receiver()
    began = time.monotonic()

    def are_deleted():
        """A day passes each second. A connection makes the receiver look at its timers."""
        hub.write("next", b"+%dd" % (time.monotonic() - began))
        (hub.folder / "next").rename(hub.folder / "date")
        with contextlib.suppress(OSError):
            request(f"http://{hub.inbound}/", method="GET")
        return len(list(origin.iterdir())) == 2

    until(are_deleted)
    assert held.exists() and (origin / f"{held.name}.json").exists()


def test_a_payload_may_have_16_mib(hub, peer):
    hub.configure({"sign": "none", "encrypt": "none"})
    hub.receiver()
    peer.configure(sign=False, encrypt=False, compress=False)
    for size, is_taken in [(16_777_217, False), (16_777_216, True)]:
        headers = peer.build(b"x", f"m{size}").headers
        mdn = request(f"http://{hub.inbound}/", headers, b"x" * size)[2]
        assert (b"processed/error" not in mdn, len(hub.received())) == (is_taken, is_taken)


def test_an_expired_signer_is_rejected_if_configured(hub, peer):
    hub.configure({"partner_certificates": ["NEW.crt", "expired.crt"], "reject_expired": True})
    hub.receiver()
    assert b"certificate has expired" in post(hub, peer.build(PAYLOAD))[2]
    assert not hub.received()


def test_a_cleanup_of_empty_folders_stops_nothing(hub, peer):
    receiver, inbox = hub.receiver(), hub.folder / "inbox"
    # The second invoice has the control number of the first, and is held.
    for number, payload in enumerate([invoice(1), invoice(1).replace(b"INV-1", b"INV-2")]):
        subprocess.run(["find", inbox, "-type", "d", "-empty", "-delete"], check=True)
        assert outcome(hub, peer.build(payload, f"m-{number}")) == PROCESSED
    assert hub.received() == [invoice(1)] and len(list(inbox.glob(".held/*"))) == 1
    assert (inbox / ".storybus/staging").stat().st_mode & 0o077 == 0

    # Without its records, a receiver would take each repetition for a new message.
    for gone in [inbox / ".storybus", inbox]:
        gone.rename(hub.folder / "away")
        assert post(hub, peer.build(invoice(3), "m-3"))[0] == 503 and not gone.exists()
        (hub.folder / "away").rename(gone)
    receiver.logs("inbox/.storybus/staging")
    assert inbox / ".storybus/lock" in [it for it in inbox.rglob("*") if it.stat().st_size]
    assert outcome(hub, peer.build(invoice(3), "m-3")) == PROCESSED
