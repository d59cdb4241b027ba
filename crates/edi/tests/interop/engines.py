"""Two AS4 implementations of others as the partner ACME, behind one interface.

`receive` returns an HTTP answer and the new payloads. `send` calls `post` with a request, verifies
the answer, and returns the payload as it was sent with an error text or None.
"""

import base64
import json
import os
import subprocess
import time

import as4
import pytest
from as4.profiles.peppol import profile as peppol
from as4.profiles.peppol.document_identifier import BusdoxDocidQnsDocumentIdentifier
from as4.profiles.peppol.message import PeppolAS4MessageBuilderArgs
from cryptography import x509
from cryptography.hazmat.primitives import serialization

DOCUMENT_TYPE = "urn:example:invoice::Invoice##urn:example:billing::2.1"
PROCESS = "urn:example:billing"


def certificate(keys, name):
    return x509.load_pem_x509_certificate((keys / f"{name}.crt").read_bytes())


def private_key(keys, name):
    pem = (keys / f"{name}.key").read_bytes()
    return serialization.load_pem_private_key(pem, None, unsafe_skip_rsa_key_validation=True)


class PythonEngine:
    """The package `as4` with its Peppol profile. It leaves duplicates to its caller."""

    def __init__(self, keys):
        self.keys, self.known = keys, set()
        self.configure()

    def configure(self, own="ACME", trusts="HUB"):
        key = as4.AS4LocalPrivateKey(private_key(self.keys, own))
        self.acme = peppol.create_peppol_internal_party("ACME", certificate(self.keys, own), key)
        self.hub = peppol.create_peppol_external_party("HUB", certificate(self.keys, trusts))
        pinned = as4.pinned_certificates(self.hub.credentials.certificate)
        self.policy = as4.SecurityPolicy(signer_resolver=pinned)

    def parse(self, content_type, body):
        headers = {"Content-Type": content_type}
        return peppol.parse_peppol_message(headers, body, self.acme, security_policy=self.policy)

    def receive(self, content_type, body):
        exchange, new = self.parse(content_type, body), []
        if exchange.successful and exchange.message_id not in self.known:
            self.known.add(exchange.message_id)
            new = list(exchange.message.decrypted_data.values())
        return (*exchange.build_signal(), 200), new

    def build(self, message_id, payload):
        exchange = peppol.PeppolSendingExchange(
            profile=peppol.PeppolAS4Profile,
            local_party=self.acme,
            remote_party=self.hub,
            identifiers=as4.AS4References(message_id=message_id),
        )
        kind = BusdoxDocidQnsDocumentIdentifier.from_identifier_value(DOCUMENT_TYPE)
        arguments = PeppolAS4MessageBuilderArgs(
            sender="9999:acme",
            recipient="9999:hub",
            document_type_identifier=kind,
            document_identification_instance_identifier="1",
            process_identifier=PROCESS,
            c1_country_id="DE",
        )
        return exchange, *exchange.build(payload, arguments)

    def send(self, message_id, payload, post):
        exchange, headers, body = self.build(message_id, payload)
        [sent] = exchange.message.decrypted_data.values()
        exchange.receive_signal(post(headers, body)[2])
        return sent, None if exchange.successful else exchange.error.error_code

    def close(self):
        pass


class AsxEngine:
    """asx-rs with its profile eDelivery 1.15 and its own detection of duplicates; see asx/."""

    def __init__(self, keys):
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
        self.child = subprocess.Popen([os.environ["STORYBUS_ASX_PEER"]], cwd=keys, **pipes)
        self.started = int(time.time())

    def call(self, **line):
        text = json.dumps(line, default=lambda content: base64.b64encode(content).decode())
        print(text, file=self.child.stdin, flush=True)
        return json.loads(self.child.stdout.readline())

    def receive(self, content_type, body):
        got = self.call(type=content_type, body=body)
        answer = {"Content-Type": got["type"]}, base64.b64decode(got["body"]), got["status"]
        return answer, [base64.b64decode(payload) for payload in got["booked"]]

    def send(self, message_id, payload, post):
        got = self.call(id=message_id, at=self.started, payload=payload)
        status, headers, body = post({"Content-Type": got["type"]}, base64.b64decode(got["body"]))
        return payload, self.call(status=status, type=headers["content-type"], body=body)["error"]

    def close(self):
        self.child.communicate(timeout=60)


# `just as4-interop` builds asx-rs and sets the variable.
ENGINES = [PythonEngine, *([AsxEngine] if "STORYBUS_ASX_PEER" in os.environ else [])]
each_engine = pytest.mark.parametrize("engine", ENGINES, indirect=True)
