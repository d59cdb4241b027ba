"""The configuration of AS4 partners, and their guide."""

import pytest
from gateway import document
from guide import DOCS, blocks, follow
from hub import invoice

GUIDE = (DOCS / "as4.md").read_text()
EBMS = "http://docs.oasis-open.org/ebxml-msg/ebms/v3.0/ns/core/200704/"


def test_the_guide_prints_what_it_shows(as4_hub):
    folder = follow(GUIDE.split("## Connect a real partner")[0], as4_hub)
    assert len(list(folder.glob("inbox/*.xml"))) == 1


def test_the_guides_peppol_settings_are_valid(as4_hub):
    [peppol] = [block for block in blocks("toml", GUIDE) if "finalRecipient" in block]
    as4_hub.write("partners.toml", peppol.encode())
    assert "acme: AS4 from" in as4_hub.run("partners check")


@pytest.mark.parametrize(
    "as4, words",
    [
        ({"sign": "none"}, "unknown field `sign`"),
        ({"service": "billing"}, "as4.service: without a type it must be a URI"),
        ({"service": {"value": "billing"}}, "write a text, or"),
        ({"to_type": ""}, "as4.to: without a type"),
        ({"action": "a\r\nb"}, "as4.action: give 1 to"),
        ({"service": f"{EBMS}service", "action": f"{EBMS}test"}, "partners discard"),
        ({"key": {"file": "ACME.key"}}, "as4.key and as4.certificate: ACME.key is not the key"),
        ({"partner_certificates": []}, "as4.partner_certificates"),
    ],
)
def test_check_names_the_partner_and_the_fault(as4_hub, as4, words):
    as4_hub.configure(as4)
    output = as4_hub.run("partners check", 2)
    assert words in output and "acme" in output


def test_two_tables_never_share_ids(as4_hub):
    add = "--url http://127.0.0.1/ --from HUB --to ACME --protocol as4 --service urn:a --action"
    as4_hub.run(f"partners add invoices {add} invoice")
    as4_hub.run(f"partners add orders {add} order")
    as4_hub.run("partners check")
    as4_hub.run(f"partners add again {add} order")
    assert "as4.domain" in as4_hub.run("partners check", 2)


def test_add_writes_nothing_that_check_would_refuse(as4_hub):
    add = "partners add b --url http://127.0.0.1/ --from HUB --to ACME"
    as4 = f"{add} --protocol as4 --action a"
    assert "must be a URI" in as4_hub.run(f"{as4} --service billing", 2)
    assert "leave out" in as4_hub.run(f"{as4} --service urn:a --receipt-url http://127.0.0.1/", 2)
    assert "--service" in as4_hub.run(as4, 2)
    assert "--protocol as4" in as4_hub.run(f"{add} --service urn:a --action a", 2)
    as4_hub.run("partners check")


def test_one_receiver_serves_both_protocols_and_keeps_their_ids_apart(as4_hub):
    hub, as4 = as4_hub, "--protocol as4 --service urn:a --action"
    for file, names in [("us", "--from HUB --to ACME"), ("them", "--from ACME --to HUB")]:
        for name, protocol in [("two", ""), ("four", f"{as4} a"), ("also", f"{as4} b")]:
            url = f"--url http://{hub.inbound}/"
            hub.run(f"partners add {name} {url} {names} {protocol} --partners {file}.toml")
    hub.write("partners.toml", (hub.folder / "us.toml").read_bytes())
    hub.receiver()
    for target, payload in [("two", invoice(1)), ("four", invoice(2)), ("also", document(1))]:
        hub.write("message", payload)
        hub.run(f"send --target {target} message --key 1 --partners them.toml")
    files = hub.folder.glob("inbox/[a-z]*")
    names = sorted(file.name.split(".")[0] + file.suffix for file in files)
    assert names == ["also.xml", "four.edi", "two.edi"]
    # The same interchange over the other protocol is a repetition.
    hub.write("message", invoice(1))
    hub.run("send --target four message --key 2 --partners them.toml")
    assert len(list(hub.folder.glob("inbox/[a-z]*"))) == 3
