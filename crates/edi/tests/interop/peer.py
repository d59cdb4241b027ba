"""The partner ACME: pyas2lib behind an HTTP server whose faults a test chooses."""

import copy
import subprocess

from hub import request
from oscrypto._openssl._libcrypto import libcrypto
from pyas2lib import Message, Organization, Partner
from server import Handler, Server, join

# cffi looks up a function under a lock. If the garbage collector runs a destructor of oscrypto
# meanwhile, and that needs its first look-up, the process deadlocks.
DESTRUCTORS = libcrypto.X509_free, libcrypto.EVP_PKEY_free


class Request(Handler):
    def message_id(self):
        return self.headers["message-id"]

    def parse(self, is_known=lambda *_: False):
        message, peer = Message(), self.peer
        status, _, mdn = message.parse(
            self.raw,
            find_org_cb=peer.find_organization,
            find_partner_cb={peer.hub.as2_name: peer.hub}.get,
            find_message_cb=is_known,
        )
        return message, status, mdn

    def process(self):
        """Hands the message to the partner's application, and returns the MDN of pyas2lib."""
        peer = self.peer
        with peer.lock:
            message, status, mdn = self.parse(lambda *_: peer.dedupes and self.id in peer.known)
            # As some systems do, it also remembers the ids of messages that failed.
            peer.known.add(self.id)
            if status == "processed":
                peer.booked.append(message.content)
        return mdn.headers, mdn.content

    def mdn(self, disposition="processed", signer="ACME", digest="sha256", **changed):
        """An MDN with any fields, signed by OpenSSL in BER of indefinite length, as Java signs."""
        fields = {
            "Original_Message_ID": self.id,
            "Disposition": f"automatic-action/MDN-sent-automatically; {disposition}",
            "Received_Content_MIC": f"{self.parse()[0].mic.decode()}, SHA-256",
            **changed,
        }
        report = join({k.replace("_", "-"): v for k, v in fields.items() if v}, b"")
        part = join({"Content-Type": "message/disposition-notification"}, report)
        mdn = {"Content-Type": "multipart/report; boundary=r"}, b"--r\r\n%b\r\n--r--\r\n" % part
        return self.peer.sign(join(*mdn), signer, f"-md {digest}") if signer else mdn

    def post(self, headers, body):
        return request(self.headers["receipt-delivery-option"], headers, body)[0]

    def serve(self):
        """What a partner without faults does."""
        if self.path != "/as2":
            self.answer()
        elif "receipt-delivery-option" in self.headers:
            self.answer(status=204)
            self.post(*self.process())
        else:
            self.answer(*self.process())


class Peer(Server):
    def __init__(self, keys):
        super().__init__(keys, Request, "/as2")
        # Further AS2 names that it answers to.
        self.aliases = set()
        self.configure()

    def find_organization(self, name):
        if name not in {self.organization.as2_name, *self.aliases}:
            return None
        found = copy.copy(self.organization)
        found.as2_name = name
        return found

    def configure(self, signs="ACME", decrypts="ACME", trusts="HUB", name="HUB", **settings):
        def pair(name):
            return b"".join((self.keys / f"{name}.{end}").read_bytes() for end in ["key", "crt"])

        keys = {"sign_key": pair(signs), "decrypt_key": pair(decrypts)}
        self.organization = Organization("ACME", **keys, domain="acme.example")
        self.organization.mdn_url = f"{self.origin}/mdn"
        certificate = (self.keys / f"{trusts}.crt").read_bytes()
        usual = {"sign": True, "encrypt": True, "enc_alg": "aes_256_cbc", "validate_certs": False}
        usual |= {"mdn_mode": "SYNC", "mdn_digest_alg": "sha256"}
        self.hub = Partner(name, certificate, encrypt_cert=certificate, **usual | settings)

    def build(self, payload, message_id="m1", filename="order.edi"):
        message = Message(self.organization, self.hub)
        binary = "application/octet-stream"
        message.build(payload, filename, content_type=binary, message_id=message_id)
        return message

    def cms(self, words, content):
        command = f"openssl cms -binary -stream -outform DER {words}".split()
        return subprocess.check_output(command, input=content, cwd=self.keys)

    def sign(self, content, signer="ACME", flags=""):
        signature = self.cms(f"-sign -signer {signer}.crt -inkey {signer}.key {flags}", content)
        assert signature.startswith(b"\x30\x80")
        part = join({"Content-Type": "application/pkcs7-signature"}, signature)
        body = b"--s\r\n%b\r\n--s\r\n%b\r\n--s--\r\n" % (content, part)
        return {"Content-Type": 'multipart/signed; boundary="s"'}, body
