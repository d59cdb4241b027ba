"""Changes an AS4 message or signal and signs it again, with libxml2's canonical form."""

import base64
import copy
import gzip
import hashlib
import os

from as4 import const
from as4.models.common import NAMESPACES
from as4.utils.mime_handler import MIMEHandler
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import padding
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from engines import certificate, private_key
from lxml import etree

ID = f"{{{NAMESPACES['wsu']}}}Id"


def canonical(element, prefixes=()):
    options = {"exclusive": True, "with_comments": False, "inclusive_ns_prefixes": list(prefixes)}
    return etree.tostring(element, method="c14n", **options)


def prefixes(parent):
    return "".join(parent.xpath(".//@PrefixList")).split()


class Draft:
    def __init__(self, keys, headers, body):
        self.keys, self.attachments, self.signed = keys, {}, {}
        if headers["Content-Type"].startswith("multipart"):
            soap, part = MIMEHandler.parse(MIMEHandler.payload_from_request(headers, body))
            self.cid = MIMEHandler.get_content_id(part)
            self.attachments[self.cid] = part.get_payload(decode=True)
            body = soap.get_payload(decode=True)
        self.root = etree.fromstring(body)

    def all(self, name):
        return self.root.xpath(f"//*[local-name() = '{name}']")

    def __getitem__(self, name):
        return self.all(name)[0]

    def remove(self, element):
        element.getparent().remove(element)
        return self

    def repeat(self, element):
        """Puts a copy in front of the element, and returns the copy."""
        element.addprevious(twin := copy.deepcopy(element))
        return twin

    def reference(self, name):
        """The signature's reference to an element, or to the attachment."""
        uri = f"cid:{self.cid}" if name == "attachment" else f"#{self[name].get(ID)}"
        return self["SignedInfo"].xpath("*[@URI = $uri]", uri=uri)[0]

    def encrypt(self, content, recipient="HUB"):
        """Replaces the attachment. That takes only the recipient's certificate."""
        key, nonce, sha256 = os.urandom(16), os.urandom(12), hashes.SHA256()
        self.attachments[self.cid] = nonce + AESGCM(key).encrypt(nonce, content, None)
        self.signed[f"cid:{self.cid}"] = content
        oaep = padding.OAEP(padding.MGF1(sha256), sha256, None)
        wrapped = certificate(self.keys, recipient).public_key().encrypt(key, oaep)
        self["CipherValue"].text = base64.encodebytes(wrapped)
        return self

    def compressed(self, payload):
        return self.encrypt(gzip.compress(payload))

    def uncompressed(self, payload, media_type, signed):
        properties = {it.get("name"): it for it in self["PartProperties"]}
        properties["MimeType"].text = media_type
        self.remove(properties["CompressionType"]).encrypt(payload)
        self.signed[f"cid:{self.cid}"] = signed
        return self

    def sign(self, signer="ACME"):
        for reference in self["SignedInfo"].findall("ds:Reference", NAMESPACES):
            uri = reference.get("URI")
            targets = self.root.xpath("//*[@*[local-name() = 'Id'] = $id]", id=uri[1:])
            content = canonical(targets[-1], prefixes(reference)) if targets else None
            if (content := self.signed.get(uri, content)) is not None:
                digest = base64.b64encode(hashlib.sha256(content).digest())
                reference.find("ds:DigestValue", NAMESPACES).text = digest
        info = canonical(self["SignedInfo"], prefixes(self["CanonicalizationMethod"]))
        value = private_key(self.keys, signer).sign(info, padding.PKCS1v15(), hashes.SHA256())
        self["SignatureValue"].text = base64.encodebytes(value)
        return self

    def unsigned(self):
        return self.remove(self["Security"])

    def list_prefixes(self, method, text):
        etree.SubElement(method, f"{{{const.XML_EXC_C14N}}}InclusiveNamespaces", PrefixList=text)

    def http(self, edit=lambda xml: xml):
        """The headers and the body."""
        xml = edit(etree.tostring(self.root))
        if not self.attachments:
            return {"Content-Type": "application/soap+xml"}, xml
        body, boundary = MIMEHandler.build_request_data(xml, list(self.attachments.items()))
        return MIMEHandler.build_request_headers(boundary), body
