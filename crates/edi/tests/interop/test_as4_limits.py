"""The sizes of an AS4 message, just inside and outside."""

from forge import Draft
from lxml import etree


def envelope_bytes(message, count):
    message["Header"].tail = ""
    message["Header"].tail = " " * (count - len(etree.tostring(message.root)))


def nodes(message, count):
    missing = count - len(message.root.xpath("//* | //text()"))
    message["Header"].extend(etree.Element("a") for _ in range(missing))


def levels(message, count):
    element = message["Header"]
    for _ in range(count - 2):
        element = etree.SubElement(element, "a")


def attributes(message, count):
    etree.SubElement(message["Header"], "a", {f"a{n}": "" for n in range(count)})


def namespaces(message, count):
    """In three elements, because each declaration is also an attribute."""
    element = message["Header"]
    numbers = range(count - len(element.nsmap))
    for part in range(3):
        declared = {f"p{n}": f"urn:{n}" for n in numbers[part::3]}
        element = etree.SubElement(element, "a", nsmap=declared)


def namespace_bytes(message, count):
    etree.SubElement(message["Header"], "a", nsmap={"p": "urn:".ljust(count, "x")})


def references(message, count):
    for _ in range(count - len(message.all("DigestValue"))):
        message.repeat(message.reference("Body"))
    message.sign()


def party_ids(message, count):
    for _ in range(count - 1):
        message.repeat(message["PartyId"])
    message.sign()


def test_each_size_is_accepted_up_to_its_limit(as4_hub, engine):
    as4_hub.receiver()
    _, headers, body = engine.build("m1@acme", b"<Order/>")
    for grow, limit, words in [
        (envelope_bytes, 262_144, b"256 KiB"),
        (nodes, 10_000, b"10,000 nodes"),
        (levels, 64, b"64 levels"),
        (attributes, 64, b"64 attributes"),
        (namespaces, 128, b"too many namespaces"),
        (namespace_bytes, 512, b"too long"),
        (references, 24, b"24 references"),
        (party_ids, 16, b"16 PartyId"),
    ]:
        for count, expected in [(limit, b"eb:Receipt"), (limit + 1, words)]:
            message = Draft(engine.keys, headers, body)
            grow(message, count)
            assert expected in as4_hub.post(*message.http())[2], (grow.__name__, count)


def test_an_attachment_may_expand_to_16_mib(as4_hub, engine):
    as4_hub.receiver()
    _, headers, body = engine.build("m1@acme", b"<Order/>")
    message = Draft(engine.keys, headers, body).compressed(bytes(16_777_216)).sign()
    assert as4_hub.post(*message.http())[0] == 200
