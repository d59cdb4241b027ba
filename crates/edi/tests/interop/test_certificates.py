"""Certificates as partners mail them, TLS, proxies, and changes while a process runs."""

import ctypes
import ctypes.util
import hashlib
import signal
import socket
import ssl
import subprocess
import threading

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import rsa
from engines import certificate as read_certificate
from engines import private_key
from hub import Process, free_port, invoice, request, run, until
from peer import Peer

SECRET = {"env": "STORYBUS_TEST_PASSWORD"}


@pytest.fixture(scope="session")
def mailed(keys):
    """`leaf.crt` has ACME's key, and an intermediate authority has issued it."""
    script = """
        echo basicConstraints=CA:TRUE > ca.ext; echo subjectAltName=DNS:acme.example > leaf.ext
        openssl req -x509 -key NEW.key -subj /CN=Root -out root.crt
        openssl req -new -key HUB.key -subj /CN=Middle |
          openssl x509 -req -CA root.crt -CAkey NEW.key -extfile ca.ext -out middle.crt
        openssl req -new -key ACME.key -subj /O=Acme/CN=ACME |
          openssl x509 -req -CA middle.crt -CAkey HUB.key -days 99 -extfile leaf.ext -out leaf.crt
        cat root.crt middle.crt > authorities.pem
        cat root.crt leaf.crt middle.crt > chain.pem
        grep -v CERTIFICATE leaf.crt > bare.txt
        openssl x509 -in leaf.crt -trustout -addtrust emailProtection -out trusted.pem
        openssl crl2pkcs7 -nocrl -certfile chain.pem -out pem.p7b
        openssl crl2pkcs7 -nocrl -certfile chain.pem -outform DER -out der.p7b
        export="openssl pkcs12 -export -in chain.pem"
        $export -nokeys -passout pass: -out open.pfx
        $export -inkey ACME.key -passout pass:hünter2 -out aes.pfx
        $export -inkey ACME.key -passout pass:hünter2 -legacy -out rc2.pfx
        openssl req -x509 -key NEW.key -subj /CN=a -addext subjectAltName=IP:127.0.0.1 -out tls.crt
    """
    subprocess.run(["bash", "-ec", script], cwd=keys, check=True, capture_output=True)
    der = ssl.PEM_cert_to_DER_cert((keys / "leaf.crt").read_text())
    return hashlib.sha256(der).hexdigest()


def check(hub, code=0, flags="", **variables):
    env = {**hub.env(), SECRET["env"]: "hünter2", **variables}
    output = run(hub.folder, f"partners check {flags}", code, env)
    assert "nter2" not in output
    return output


def test_each_form_yields_the_partners_own_certificate(mailed, hub):
    files = ["chain.pem", "bare.txt", "trusted.pem", "pem.p7b", "der.p7b", "open.pfx"]
    files += [{"file": name, "password": SECRET} for name in ["aes.pfx", "rc2.pfx"]]
    hub.configure({"partner_certificates": files})
    output = check(hub)
    assert output.count(mailed) == output.count("O=Acme, CN=ACME, issued by CN=Middle") == 8
    assert "warning" not in output


@pytest.mark.parametrize("name", ["aes.pfx", "rc2.pfx"])
def test_our_key_in_a_pfx_file(mailed, hub, peer, name):
    hub.configure({"key": {"file": name, "password": SECRET}, "certificate": name})
    assert mailed in check(hub)
    assert "password is missing or wrong" in check(hub, 2, **{SECRET["env"]: "other"})


def without_any_password(folder, scheme):
    """HUB's key and certificate in PKCS #12. OpenSSL's command can only set an empty password."""
    crypto = ctypes.CDLL(ctypes.util.find_library("crypto"))

    def pointer(name, *arguments):
        function = getattr(crypto, name)
        function.restype = ctypes.c_void_p
        return ctypes.c_void_p(function(*arguments))

    def read(kind, name):
        file = pointer("BIO_new_file", bytes(folder / name), b"r")
        return pointer(f"PEM_read_bio_{kind}", file, None, None, None)

    pair = read("PrivateKey", "HUB.key"), read("X509", "HUB.crt")
    cipher = crypto.OBJ_sn2nid(scheme)
    archive = pointer("PKCS12_create", None, None, *pair, None, cipher, cipher, 0, 0, 0)
    written = ctypes.c_void_p()
    length = crypto.i2d_PKCS12(archive, ctypes.byref(written))
    return ctypes.string_at(written, length)


@pytest.mark.parametrize("scheme", [b"PBE-SHA1-3DES", b"AES-256-CBC"])
def test_our_key_in_a_file_without_any_password(hub, scheme):
    hub.write("open.p12", without_any_password(hub.folder, scheme))
    hub.configure({"key": {"file": "open.p12"}, "certificate": "open.p12"})
    assert "MIC equal" in hub.send(invoice(1))


def test_a_certificate_for_signing_encrypts_only_if_no_other_can(hub):
    serial = subprocess.check_output(
        ["openssl", "x509", "-in", hub.folder / "ACME.crt", "-noout", "-serial"], text=True
    ).split("=")[1]
    for name in ["NEW", "ACME"]:
        command = f"openssl req -x509 -key {name}.key -subj /CN={name} -set_serial 0x{serial}"
        command += f" -addext keyUsage=critical,digitalSignature -out {name}-signs.crt"
        subprocess.run(command.split(), cwd=hub.folder, check=True, capture_output=True)
    choices = [["ACME.crt", "NEW-signs.crt"], ["ACME-signs.crt"], ["expired.crt", "ACME-signs.crt"]]
    for number, files in enumerate(choices, 1):
        hub.configure({"partner_certificates": files})
        assert "MIC equal" in hub.send(invoice(number))


def test_a_partners_key_has_2048_to_8192_bits(hub):
    usual = read_certificate(hub.folder, "ACME")
    signer = private_key(hub.folder, "ACME")
    times = usual.not_valid_before_utc, usual.not_valid_after_utc
    hub.configure({"partner_certificates": ["sized.crt"]})
    for bits, code in [(2040, 2), (8192, 0), (8200, 2)]:
        # Any odd number will do, and a real key of this size takes many seconds.
        key = rsa.RSAPublicNumbers(65537, 2**bits - 1).public_key()
        builder = x509.CertificateBuilder(usual.subject, usual.subject, key, 1, *times)
        sized = builder.sign(signer, hashes.SHA256())
        hub.write("sized.crt", sized.public_bytes(serialization.Encoding.DER))
        assert ("2048 to 8192 bits" in check(hub, code)) == bool(code)


def test_an_authority_is_never_pinned_silently(mailed, hub):
    hub.configure({"partner_certificates": ["authorities.pem"]})
    assert "only certificates of authorities" in check(hub, 2)
    hub.configure({"partner_certificates": ["middle.crt"]})
    assert "is the certificate of an authority" in check(hub)


def test_a_file_that_begins_with_the_partners_own_certificate_means_that(mailed, hub):
    both = [(hub.folder / name).read_bytes() for name in ["ACME.crt", "leaf.crt"]]
    hub.write("both.pem", b"".join(both))
    hub.configure({"partner_certificates": ["both.pem"]})
    output = check(hub)
    assert "CN=ACME, self-signed" in output and "only the first counts" in output


@pytest.fixture
def secure(mailed, keys):
    """Starts the partner with this TLS certificate, and returns its URL and itself."""
    peers = []

    def start(certificate, key, client=None, version=ssl.TLSVersion.TLSv1_3):
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(keys / certificate, keys / key)
        context.maximum_version = version
        if client:
            context.verify_mode = ssl.CERT_REQUIRED
            context.load_verify_locations(keys / client)
        peers.append(peer := Peer(keys))
        accept = peer.get_request

        def wrapped():
            connection, address = accept()
            # It lingers after a failed handshake, as servers do, so that its alert arrives.
            with connection.dup() as plain:
                try:
                    return context.wrap_socket(connection, server_side=True), address
                except ssl.SSLError:
                    while plain.recv(65536):
                        pass
                    raise

        peer.get_request = wrapped
        return peer.url.replace("http", "https"), peer

    yield start
    for peer in peers:
        peer.stop()


def test_a_metric_shows_a_broken_renewal_of_a_relay_and_a_receiver(hub):
    make = "openssl req -x509 -key NEW.key -subj /CN=a -days 90 -out good.crt"
    subprocess.run(make.split(), cwd=hub.folder, check=True)
    hub.write("served.crt", (hub.folder / "good.crt").read_bytes())
    hub.run("outbox migrate")
    tls = "--partners partners.toml --tls-cert served.crt --tls-key NEW.key"
    Process(hub, f"relay --no-bus --listen {hub.monitor} {hub.receipts_flag()} {tls}", "relaying")
    listen = f"--listen {hub.inbound} --metrics-listen {hub.receiver_monitor}"
    Process(hub, f"receive --into inbox {listen} {tls}", "receiving")

    def both_show(value):
        lines = hub.metrics().splitlines() + hub.metrics(hub.receiver_monitor).splitlines()
        names = [f"storybus_{it}_tls_needs_renewal" for it in ("sender", "receiver")]
        return all(f"{name} {value}" in lines for name in names)

    assert both_show(0)
    for certificate, value in [("ACME.crt", 1), ("good.crt", 0)]:
        hub.write("served.crt", (hub.folder / certificate).read_bytes())
        until(lambda value=value: both_show(value))


def test_a_pinned_tls_certificate_needs_no_name_and_no_authority(secure, hub):
    url, peer = secure("leaf.crt", "ACME.key")
    hub.configure(url=url)
    assert "tls.partner_certificates" in hub.send(invoice(1), 4, "--max-attempts 1")
    hub.configure(url=url, tls={"partner_certificates": ["NEW.crt"]})
    assert "none of tls.partner_certificates" in hub.send(invoice(1), 4, "--max-attempts 1")
    hub.configure(url=url, tls={"partner_certificates": ["der.p7b"]})
    hub.send(invoice(1))
    assert peer.ids() == ["1"]


def test_a_trusted_self_signed_certificate_must_name_its_host(secure, hub):
    for name, trusted, words in [
        ("tls.crt", "ACME.crt", "no trusted authority"),
        ("NEW.crt", "NEW.crt", "for another host"),
    ]:
        hub.configure(url=secure(name, "NEW.key")[0])
        assert words in check(hub, 4, "--send-test acme", SSL_CERT_FILE=trusted)
    hub.configure(url=secure("tls.crt", "NEW.key")[0])
    assert "recognised, and" in check(hub, 0, "--send-test acme", SSL_CERT_FILE="tls.crt")


@pytest.mark.parametrize("version", [ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3])
def test_a_client_certificate(secure, hub, version):
    url, peer = secure("tls.crt", "NEW.key", "root.crt", version)
    pin = {"partner_certificates": ["tls.crt"]}
    hub.configure(url=url, tls=pin, dedupes=False)
    output = hub.send(invoice(1), 4, "--max-attempts 1")
    assert "tls.key" in output and "does not deduplicate" not in output
    hub.configure(url=url, tls=pin | {"key": {"file": "ACME.key"}, "certificate": "chain.pem"})
    hub.send(invoice(1))
    assert peer.ids() == ["1"]


@pytest.mark.parametrize(
    "scheme, proxy, first",
    [
        ("http", "http", b"POST http://acme.example/as2 HTTP/1.1\r\n"),
        ("https", "http", b"CONNECT acme.example:443 HTTP/1.1\r\n"),
        ("https", "socks5h", b"\x05"),
    ],
)
def test_the_proxy_of_the_environment(hub, scheme, proxy, first):
    seen = []

    def accept():
        with server.accept()[0] as connection:
            seen.append(connection.recv(65536))

    with socket.create_server(("127.0.0.1", 0)) as server:
        threading.Thread(target=accept, daemon=True).start()
        hub.configure(url=f"{scheme}://acme.example/as2")
        address = f"{proxy}://127.0.0.1:{server.getsockname()[1]}"
        names = ["HTTP_PROXY", "HTTPS_PROXY", "ALL_PROXY"]
        variables = {spelt: address for name in names for spelt in [name, name.lower()]}
        check(hub, 4, "--send-test acme", NO_PROXY="", no_proxy="", **variables)
    assert seen[0].startswith(first)


def reload(process, words):
    before = process.log().count(words)
    process.child.send_signal(signal.SIGHUP)
    until(lambda: process.log().count(words) > before)


def test_a_receiver_reloads_and_keeps_its_partners_after_a_fault(hub, peer):
    def accepts(name):
        message = peer.build(name.encode(), name)
        return (
            b"/error" not in request(f"http://{hub.inbound}/", message.headers, message.content)[2]
        )

    receiver = hub.receiver()
    peer.configure(signs="NEW")
    assert not accepts("m1")
    hub.configure({"partner_certificates": ["NEW.crt"]})
    reload(receiver, "reloaded the partners")
    assert accepts("m2")
    hub.configure({"partner_certificates": ["gone.crt"]})
    reload(receiver, "cannot read gone.crt")
    assert accepts("m3")


def test_a_relay_reloads_while_an_attempt_goes_on(hub, peer):
    answers = threading.Event()
    peer.script = [lambda r: (answers.wait(60), r.serve())]
    hub.insert({1: invoice(1)})
    relay = hub.relay()
    until(lambda: peer.requests)
    hub.configure({"domain": "new.example"}, within="1h")
    reload(relay, "reloaded the partners")
    hub.configure(url=f"ftp://127.0.0.1:{free_port()}/")
    reload(relay, "the earlier ones stay")
    hub.insert({2: invoice(2)})
    hub.reaches(2, "delivered")
    answers.set()
    hub.reaches(1, "delivered")
    assert peer.ids() == ["1", "2@new.example"]
    relay.child.terminate()
    assert relay.child.wait(60) == 0


def test_a_missing_certificate_stops_only_its_partner(hub, peer):
    hub.run(f"partners add late --url {peer.url} --from HUB --to LATE")
    hub.insert({1: invoice(1)})
    hub.insert({1: invoice(1)}, target="late")
    assert "cannot read LATE.crt" in hub.drain(4)
    hub.send(invoice(2))
    assert "cannot read LATE.crt" in hub.run("send --target late message.edi", 2)
    assert peer.ids() == ["1", "2"]
    receiver = hub.receiver()
    reload(receiver, "reloaded the partners")
    hub.write("LATE.crt", (hub.folder / "ACME.crt").read_bytes())
    reload(receiver, "reloaded the partners")
    assert receiver.log().count("cannot read LATE.crt") == 2


def test_a_rest_partner_with_a_client_certificate(secure, hub):
    url, peer = secure("tls.crt", "NEW.key", "root.crt", ssl.TLSVersion.TLSv1_2)
    peer.handler = lambda request: request.answer(status=201)
    text = (
        f"[partners.acme]\nurl = '{url}'\ndedupes = false\ntls.partner_certificates = ['tls.crt']\n"
    )
    hub.write("partners.toml", text.encode())
    assert "a client certificate" in hub.send(b"{}", 4, "--key 1 --max-attempts 1")
    text += "tls.key.file = 'ACME.key'\ntls.certificate = 'chain.pem'\n"
    hub.write("partners.toml", text.encode())
    hub.send(b"{}", flags="--key 1")
