"""A private authority from a plain `openssl req -x509`, which lacks some extensions."""

import ssl
import subprocess
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

import pytest
import storybus
from storybus_client import ConfigError, Producer
from storybus_client._endpoint import _tls
from support import story

NEW_KEY = "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes"
AUTHORITY = """
[ca]
default_ca = own
[own]
database = index
new_certs_dir = .
rand_serial = yes
default_md = sha256
copy_extensions = copy
policy = policy
[policy]
commonName = supplied
"""


def issue(name="IP:127.0.0.1", signer="ca", dates="-days 1"):
    Path("ca.cnf").write_text(AUTHORITY)
    Path("index").touch()
    for command in [
        f"req -x509 {NEW_KEY} -subj /CN=authority -keyout ca.key -out ca.pem",
        f"req -x509 {NEW_KEY} -subj /CN=other -keyout other.key -out other.pem",
        f"req {NEW_KEY} -subj /CN=bus -addext subjectAltName={name} -keyout key.pem -out csr",
        f"ca -batch -notext -config ca.cnf -cert {signer}.pem -keyfile {signer}.key {dates}"
        " -in csr -out cert.pem",
    ]:
        subprocess.run(["openssl", *command.split()], check=True)


def test_a_named_authority_is_trusted():
    issue()
    with (
        storybus.server(args=["--tls-cert", "cert.pem", "--tls-key", "key.pem"]) as bus,
        Producer(**bus.producer.login, ca_file="ca.pem", patience=0) as producer,
    ):
        assert not producer.publish(story()).duplicate


@pytest.mark.parametrize(
    ("fault", "reason"),
    [
        ({"name": "DNS:other.example"}, "mismatch"),
        ({"signer": "other"}, "local issuer"),
        ({"dates": "-startdate 200101000000Z -enddate 200102000000Z"}, "expired"),
    ],
)
def test_a_wrong_certificate_still_fails(fault, reason):
    issue(**fault)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain("cert.pem", "key.pem")
    with HTTPServer(("127.0.0.1", 0), BaseHTTPRequestHandler) as server:
        server.socket = context.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.handle_request, daemon=True).start()
        url = f"https://127.0.0.1:{server.server_port}"
        with (
            Producer(url=url, client_id="p1", client_secret="s", ca_file="ca.pem") as producer,
            pytest.raises(ConfigError, match=f"that ca.pem has its authority.*{reason}"),
        ):
            producer.publish(story())


def test_without_a_named_authority_the_checks_are_those_of_python():
    assert _tls({}).verify_flags == ssl.create_default_context().verify_flags
