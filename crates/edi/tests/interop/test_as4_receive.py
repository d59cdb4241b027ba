"""storybus receives over AS4."""

import concurrent.futures
import gzip
import json
import random
import re

import pytest
from as4 import const
from as4.core.receipt import AS4Receipt
from engines import certificate, each_engine
from forge import ID, Draft, canonical
from lxml import etree

ORDER = "<Order>Thank you, Grüße</Order>".encode()
SOAP = "{http://www.w3.org/2003/05/soap-envelope}"
EBMS = "http://docs.oasis-open.org/ebxml-msg/ebms/v3.0/ns/core/200704/"


@pytest.fixture
def hub(as4_hub):
    as4_hub.receiver()
    return as4_hub


def draft(engine, message_id="m1@acme", payload=ORDER):
    """A valid message of the package `as4` whose payload is exactly this."""
    _, headers, body = engine.build(message_id, ORDER)
    return Draft(engine.keys, headers, body).compressed(payload).sign()


def accepts(hub, engine, message, http=None):
    """Whether the answer is a receipt that the package `as4` verifies, with the digests."""
    status, _, body = hub.post(*(http or message.http()))
    receipt = AS4Receipt.parse(body, certificate(engine.keys, "HUB"))
    digests = [it.digest_value for it in receipt.non_repudiated_references]
    return status == 200 and digests == [it.text for it in message.all("DigestValue")]


@each_engine
def test_a_repetition_gets_the_first_receipt_also_after_a_kill(hub, engine):
    def post_often(headers, body):
        with concurrent.futures.ThreadPoolExecutor(4) as pool:
            answers = list(pool.map(lambda _: hub.post(headers, body), range(4)))
        hub.processes[0].kill()
        hub.receiver()
        answers.append(hub.post(headers, body))
        assert len({body for _, _, body in answers}) == 1
        return answers[-1]

    sent, error = engine.send("m1@acme", ORDER, post_often)
    assert error is None and hub.received() == [sent]
    assert [file.suffix for file in hub.folder.glob("inbox/acme.*")] == [".xml"]


def test_several_party_ids_and_the_origin(hub, engine):
    message = draft(engine)
    for party in message.all("PartyId"):
        message.repeat(party)
        party.text = "4000001000005"
    assert accepts(hub, engine, message.sign())
    [file] = hub.folder.glob("inbox/acme.*")
    about = json.loads((hub.folder / f"inbox/.origin/{file.name}.json").read_text())
    assert (about["from"], about["to"], about["id"]) == ("ACME", "HUB", "m1@acme")
    assert "finalRecipient" in [it["name"] for it in about["as4"]["properties"]]


@each_engine
def test_a_known_id_with_other_content_is_an_error(hub, engine):
    sent, _ = engine.send("m1@acme", ORDER, hub.post)
    assert "EBMS:0004" in engine.send("m1@acme", b"<Other/>", hub.post)[1]
    assert hub.received() == [sent]


def test_a_message_that_is_built_again_gets_the_first_receipt(hub, engine):
    first, second = (hub.post(*draft(engine).http())[2] for _ in range(2))
    assert first == second and hub.received() == [ORDER]


def set_text(name, text, signs=False):
    def change(it):
        it[name].text = text
        return it.sign() if signs else it

    return change


def set_algorithm(name, algorithm, index=0):
    def change(it):
        it.all(name)[index].set("Algorithm", algorithm)
        return it.sign()

    return change


def without_reference(name):
    return lambda it: it.remove(it.reference(name)).sign()


def wrapped(name, keeps_id):
    """The signed element moves into an unknown header block, and a copy takes its place."""

    def change(it):
        signed = it[name]
        twin = it.repeat(signed)
        if not keeps_id:
            twin.set(ID, "twin")
        etree.SubElement(it["Header"], "{urn:x}Wrapper").append(signed)
        return it.sign()

    return change


def decoy(it):
    """Another element takes over the id that the signature names."""
    etree.SubElement(it["Header"], "{urn:x}Decoy").set(ID, it["Messaging"].attrib.pop(ID))
    return it.sign()


def only_the_user_message_is_signed(it):
    it["UserMessage"].set(ID, it["Messaging"].attrib.pop(ID))
    return it.sign()


def reference_to(uri):
    def change(it):
        it.repeat(it.reference("Body")).set("URI", uri)
        return it.sign()

    return change


def twice(name):
    return lambda it: (it.repeat(it[name]), it.sign())[1]


def two_transforms(it):
    it.repeat(it.reference("Body")[0][0])
    return it.sign()


def extra_attachment(it):
    it.attachments["extra@acme"] = b"unsigned"
    return it


def other_attachment_is_named(it):
    it.attachments["other@acme"] = it.attachments.pop(it.cid)
    it["PartInfo"].set("href", "cid:other@acme")
    return it.sign()


def two_documents(it):
    it.attachments["second@acme"] = it.attachments[it.cid]
    it.repeat(it["PartInfo"]).set("href", "cid:second@acme")
    it.repeat(it.reference("attachment")).set("URI", "cid:second@acme")
    return it.sign()


def not_encrypted(it):
    it.attachments[it.cid] = gzip.compress(ORDER)
    return it.remove(it["EncryptedData"]).remove(it["EncryptedKey"])


def damaged_cipher_text(it):
    it.attachments[it.cid] = b"x" * 12 + it.attachments[it.cid][12:]
    return it


def document_in_the_body(it):
    etree.SubElement(it["Body"], "Order")
    return it.sign()


def unknown_header(it):
    etree.SubElement(it["Header"], "{urn:x}Rule").set(f"{SOAP}mustUnderstand", "true")
    return it


def for_another_party(it):
    it.all("PartyId")[-1].text = "OTHER"
    return it.sign()


# A change, the error code, words of the reason, and whether the error is signed.
REFUSALS = [
    (Draft.unsigned, "0103", "must be signed", False),
    (lambda it: it.sign("NEW"), "0101", "partner_certificates", False),
    (set_text("Action", "other"), "0101", "differs from what was signed", False),
    (set_text("MessageId", "m2@acme"), "0101", "differs from what was signed", False),
    (set_text("Body", " "), "0101", "differs from what was signed", False),
    (lambda it: it.compressed(b"<Other/>"), "0101", "differs from what was signed", True),
    (without_reference("Messaging"), "0101", "does not cover", False),
    (without_reference("Body"), "0101", "does not cover", False),
    (without_reference("attachment"), "0101", "does not cover", False),
    (decoy, "0101", "does not cover", False),
    (only_the_user_message_is_signed, "0101", "unexpected place", False),
    (wrapped("Messaging", keeps_id=True), "0009", "same id", False),
    (wrapped("Messaging", keeps_id=False), "0009", "Messaging is missing or repeated", False),
    (wrapped("Body", keeps_id=False), "0009", "Body is missing or repeated", False),
    (twice("UserMessage"), "0009", "UserMessage is missing or repeated", False),
    (twice("MessageId"), "0009", "MessageId is missing or repeated", False),
    (twice("SignedInfo"), "0101", "SignedInfo is missing or repeated", False),
    (two_transforms, "0101", "Transform is missing or repeated", False),
    (reference_to(""), "0101", "outside the message", False),
    (reference_to("partners.toml"), "0101", "outside the message", False),
    (other_attachment_is_named, "0101", "outside the message", False),
    (extra_attachment, "0007", "attachments differ", True),
    (two_documents, "0002", "exactly one document", True),
    (document_in_the_body, "0002", "Body must be empty", True),
    (unknown_header, "0009", "mustUnderstand", False),
    (set_algorithm("SignatureMethod", "urn:x:hmac"), "0101", "rsa-sha256", False),
    (set_algorithm("DigestMethod", "urn:x:md5", -1), "0101", "SHA-256", False),
    (set_algorithm("CanonicalizationMethod", "urn:x:xslt"), "0101", "exclusive", False),
    (set_algorithm("EncryptionMethod", "urn:x:rsa-1_5"), "0103", "rsa-oaep", True),
    (set_algorithm("EncryptionMethod", "urn:x:cbc", 1), "0103", "aes128-gcm", True),
    (not_encrypted, "0103", "must be encrypted", True),
    (damaged_cipher_text, "0102", "the message cannot be decrypted", True),
    (lambda it: it.encrypt(b"", "NEW"), "0102", "the message cannot be decrypted", True),
    (lambda it: it.encrypt(gzip.compress(ORDER)[:-1]).sign(), "0303", "damaged", True),
    (lambda it: it.compressed(bytes(2**24 + 1)).sign(), "0303", "expands beyond", True),
    (set_text("PartyId", "OTHER", signs=True), "0010", "no partner", False),
    (for_another_party, "0010", "no partner", False),
]


def test_a_refused_message_leaves_no_file_and_does_not_use_up_its_id(hub, engine):
    for number, (change, code, words, is_signed) in enumerate(REFUSALS):
        status, _, body = hub.post(*change(draft(engine)).http())
        case = number, words, body[-700:]
        assert status == 400 and f'"EBMS:{code}"'.encode() in body and words.encode() in body, case
        assert b"Receipt" not in body and (b"SignatureValue" in body) == is_signed, case
        if is_signed:
            assert AS4Receipt.parse(body, certificate(engine.keys, "HUB")).error, case
    assert not hub.received()
    assert accepts(hub, engine, draft(engine)) and hub.received() == [ORDER]


def test_hostile_xml_is_refused(hub, engine):
    def in_header(text):
        return lambda xml: re.sub(rb"<(\w+:Header)>", lambda tag: tag[0] + text, xml)

    entity = b'<!DOCTYPE e [<!ENTITY file SYSTEM "partners.toml">]>'
    for edit, words in [
        (lambda xml: entity + in_header(b"<a>&file;</a>")(xml), "DTD"),
        (in_header(b"<a>" * 30_000 + b"</a>" * 30_000), "64 levels"),
        (in_header(b"<a/>" * 20_000), "10,000 nodes"),
        (in_header(b" " * 300_000), "256 KiB"),
        (in_header(b"<?go now?>"), "processing instruction"),
        (lambda xml: xml.decode().encode("utf-16"), "UTF-8"),
        (lambda xml: xml.replace(b"2003/05/soap-envelope", b"soap/envelope/"), "SOAP 1.2"),
    ]:
        status, _, body = hub.post(*draft(engine).http(edit))
        assert status == 400 and words.encode() in body, (words, body)
    assert not hub.received()


def test_a_comment_does_not_cut_a_signed_id_short(hub, engine):
    message = draft(engine)
    assert accepts(hub, engine, message)
    split = message.http(lambda xml: xml.replace(b">m1@acme<", b">m1@ac<!---->me<"))
    assert b"<!---->" in split[1] and accepts(hub, engine, message, split)
    assert hub.received() == [ORDER]


def test_the_forms_that_java_gateways_use(hub, engine):
    """Prefix lists, a signed timestamp, indentation, an escaped URL, and a key without a token."""
    message = draft(engine)
    message.remove(message["BinarySecurityToken"]).remove(message["KeyInfo"])
    stamp = etree.SubElement(message["Security"], ID.replace("}Id", "}Timestamp"), {ID: "stamp"})
    etree.SubElement(stamp, "Created").text = "2026-10-05T09:30:00Z"
    message.repeat(message.reference("Body")).set("URI", "#stamp")
    message.list_prefixes(message["CanonicalizationMethod"], "S12 wsse unknown")
    message.list_prefixes(message.reference("Messaging")[0][0], "extra")
    url = f"cid:{message.cid}".replace("@", "%40")
    for element, attribute in [("PartInfo", "href"), ("CipherReference", "URI")]:
        message[element].set(attribute, url)
    message.reference("attachment").set("URI", url)
    text = etree.tostring(message.root, pretty_print=True)
    message.root = etree.fromstring(text.replace(b" ", b' xmlns:extra="urn:x" ', 1))
    http = message.sign().http(lambda xml: xml.replace(b"\n", b"\r\n"))
    assert accepts(hub, engine, message, http) and hub.received() == [ORDER]


def random_xml(dice, depth=0):
    name = dice.choice(["e", "a:e", "b:é"])
    values = ["", "x y", "&lt;>&amp;&quot;", "\t\r\n&#9;&#10;&#13;", "&#x20AC;€"]
    namespaces = {"xmlns": ["", "urn:1", "urn:2"], "xmlns:a": ["urn:1", "urn:3"]}
    namespaces["xmlns:b"] = ["urn:0", "urn:2"]
    given = {k: dice.choice(v) for k, v in namespaces.items() if not depth or dice.random() < 0.3}
    given |= {k: dice.choice(values) for k in dice.sample(["z", "a:y", "b:x", "xml:lang"], 2)}
    attributes = [f" {k} = '{v}'" for k, v in dice.sample(list(given.items()), len(given))]
    others = [*values, "\r&amp;", "<![CDATA[<&\r\n]]>", "<!-- c -->", "<?p  q\r\n ?>", "<?p?>"]
    content = [
        random_xml(dice, depth + 1) if depth < 4 and dice.random() < 0.6 else dice.choice(others)
        for _ in range(dice.randrange(5) if depth else 200)
    ]
    return f"<{name}{''.join(attributes)} >{''.join(content)}</{name} >"


def test_without_compression_the_file_is_the_canonical_form_that_was_signed(hub, engine):
    xml = f"<?xml version='1.0'?>\n<?a b?><!-- c -->{random_xml(random.Random(1))}\n<?d?>".encode()
    cases = [
        (xml, "application/xml", canonical(etree.fromstring(xml).getroottree())),
        (b"a\nb\r\n", "text/plain; charset=utf-8", b"a\r\nb\r\n"),
        (b"\0\n", "application/pdf", b"\0\n"),
    ]
    for number, case in enumerate(cases):
        assert accepts(hub, engine, draft(engine, f"{number}@acme").uncompressed(*case).sign())
    other = draft(engine).uncompressed(b"<b/>", "text/xml", b"<a></a>").sign()
    assert b"EBMS:0101" in hub.post(*other.http())[2]
    assert hub.received() == sorted(signed for _, _, signed in cases)


def test_the_test_service_gets_a_receipt_and_no_file(hub, engine):
    message = draft(engine)
    message["Service"].text, message["Action"].text = f"{EBMS}service", f"{EBMS}test"
    assert accepts(hub, engine, message.sign())
    message.remove(message.reference("attachment")).attachments.clear()
    for name in ["PayloadInfo", "EncryptedKey", "EncryptedData"]:
        message.remove(message[name])
    assert accepts(hub, engine, message.sign()) and not hub.received()
    assert "WARN" not in hub.processes[0].log()


def test_certificates_change_on_both_sides(as4_hub, engine):
    other = {"key": {"file": "NEW.key"}, "certificate": "NEW.crt"}
    as4 = {"other_keys": [other], "partner_certificates": ["ACME.crt", "NEW.crt"]}
    as4_hub.configure(as4, hold_copies="0s")
    as4_hub.receiver()
    assert accepts(as4_hub, engine, draft(engine, "1@acme").sign("NEW"))
    message = draft(engine, "2@acme").encrypt(gzip.compress(ORDER), "NEW").sign()
    assert accepts(as4_hub, engine, message) and as4_hub.received() == [ORDER] * 2


def test_the_type_is_part_of_a_party_id(as4_hub, engine):
    as4_hub.configure({"to_type": None})
    receiver = as4_hub.receiver()
    assert b"EBMS:0010" in as4_hub.post(*draft(engine).http())[2]
    receiver.logs(const.PEPPOL_PARTY_IDENTIFIER_TYPE)


def test_a_signer_that_is_not_valid_yet_is_rejected_if_configured(as4_hub, engine):
    as4_hub.configure({"reject_expired": True})
    with as4_hub.clock(FAKETIME="-1d"):
        as4_hub.receiver()
    assert b"not valid yet" in as4_hub.post(*draft(engine).http())[2]
    assert not as4_hub.received()
