"""Configuration, database rights, and the guide."""

import subprocess

import pytest
from guide import DOCS, blocks, follow
from hub import invoice, psql, until

GUIDE = (DOCS / "edi.md").read_text()
AS4_GUIDE = (DOCS / "as4.md").read_text()


def test_the_guide_prints_what_it_shows(hub):
    folder = follow(GUIDE.split("## Connect a real partner")[0], hub)
    assert len(list(folder.glob("inbox/*.edi"))) == 2


@pytest.mark.parametrize(
    "as2, settings, words",
    [
        ({"key": {"file": "ACME.key"}}, {}, "ACME.key is not the key of the certificate HUB.crt"),
        ({"key": {"file": "HUB.crt"}}, {}, "HUB.crt is not an RSA private key"),
        ({"key": "hunter2"}, {}, 'line 2: write key = { file = "PATH" }'),
        ({"partner_certificates": ["gone.crt"]}, {}, "cannot read gone.crt"),
        ({"partner_certificates": ["HUB.key"]}, {}, "not an X.509 certificate"),
        ({"partner_certificates": ["expired.crt"]}, {}, "expired.crt expired on"),
        ({"sign": "md5"}, {}, "as2.sign: give sha-256"),
        ({"to": "A\r\nB"}, {}, "as2.to"),
        ({"receipt": "async"}, {}, 'write receipt = "sync"'),
        ({}, {"url": "http://u:hunter2@127.0.0.1/"}, "Authorization header"),
        ({}, {"lease": "1m"}, "more than timeout"),
        ({}, {"headers": {"Message-ID": "x"}}, "belongs to the protocol"),
        ({}, {"edi": {"key": "{BGM}"}}, "is not a reference"),
        ({}, {"dedupe": False}, "unknown field"),
    ],
)
def test_check_names_the_partner_and_the_fault(hub, as2, settings, words):
    hub.configure(as2, **settings)
    output = hub.run("partners check partners.toml", 2)
    assert words in output and "acme" in output and "hunter2" not in output


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_files_as_windows_saves_them(hub, peer, encoding):
    for name in ["partners.toml", "HUB.key", "ACME.crt"]:
        hub.write(name, (hub.folder / name).read_text().replace("\n", "\r\n").encode(encoding))
    assert "MIC equal" in hub.run("partners check --send-test acme")
    peer.configure(trusts="NEW")
    assert "authentication-failed" in hub.run("partners check --send-test acme", 3)


def test_add_keeps_the_key_and_quotes_its_values(hub, peer):
    key = (hub.folder / "HUB.key").read_bytes()
    add = f"""partners add 'a.b"' --url {peer.url} --from HUB --to 'B "C' """
    hub.run(add + "--partner-certificate NEW.crt")
    assert "exists already" in hub.run(add, 2)
    assert r'a.b": AS2 from HUB to "B \"C"' in hub.run("partners check")
    assert (hub.folder / "HUB.key").read_bytes() == key
    assert (hub.folder / "HUB.key").stat().st_mode & 0o077 == 0
    verify = "openssl verify -check_ss_sig -purpose smimesign -CAfile HUB.crt HUB.crt"
    subprocess.run(verify.split(), cwd=hub.folder, check=True)


def test_partners_with_the_same_names_need_different_domains(hub, peer):
    add = f"--url {peer.url} --from HUB --to ACME"
    hub.run(f"partners add north {add}")
    hub.run("partners check")  # acme has a domain of its own
    hub.run(f"partners add south {add}")
    output = hub.run("partners check", 2)
    assert "[partners.south]" in output and "north has the same" in output
    assert "as2.domain" in hub.send(invoice(1), 2) and not peer.requests


def test_expiry_warns_and_stops_only_if_configured(hub, peer):
    hub.configure({"partner_certificates": ["expired.crt"]})
    assert "acme: the certificate expired.crt expired" in hub.send(invoice(1))
    hub.configure({"partner_certificates": ["expired.crt"], "reject_expired": True})
    assert "as2.certificate" in hub.send(invoice(2), 4)
    hub.configure({"partner_certificates": ["expiring.crt", "expired.crt"], "reject_expired": True})
    assert "warning  acme: the certificate expiring.crt expires" in hub.run("partners check")
    hub.relay().logs("expiring.crt expires on")
    assert hub.metrics().count("certificate_expiry_timestamp_seconds{") == 3
    hub.reaches(2, "delivered")


def test_rest_goes_on_without_the_tables_and_the_guides_grants_suffice(hub, peer, postgres):
    [gateway] = [block for block in blocks("toml", AS4_GUIDE) if "partners.gateway" in block]
    with (hub.folder / "partners.toml").open("a") as file:
        file.write(gateway.replace("https://gateway.example", peer.origin))
    hub.outbox = postgres
    hub.insert({1: invoice(1)})
    hub.insert({"INV-7": b"<Invoice/>"}, target="gateway")
    hub.sql("CREATE ROLE relay LOGIN; CREATE ROLE application LOGIN")
    hub.sql("REVOKE CREATE ON SCHEMA public FROM PUBLIC")
    hub.sql("GRANT SELECT, UPDATE, DELETE ON sender_log TO relay")
    others = "sender_evidence, sender_database, sender_buses, sender_story_epochs, sender_identity"
    hub.sql(f"GRANT SELECT, INSERT, UPDATE, DELETE ON {others} TO relay")
    hub.outbox = postgres.replace("owner@", "relay@")
    hub.relay().logs("outbox migrate --edi")
    hub.reaches("INV-7", "delivered")
    hub.reaches(1, "edi.no_tables")
    assert peer.others[0].path.endswith("INV-7@hub.example") and not peer.requests
    assert "delivered" in hub.run("outbox show INV-7 --target gateway") + hub.run("outbox stats")
    assert "owner" in hub.run("outbox migrate --edi", 2)

    psql(postgres, hub.run("outbox schema --edi") + blocks("sql", GUIDE)[0])
    until(lambda: peer.booked)
    hub.reaches(1, "delivered")
    hub.outbox = postgres.replace("owner@", "application@")
    assert hub.run("outbox number acme --digits 9") == "000000002\n"


def test_a_new_partner_gets_no_second_copy_unless_the_operator_says_so(hub, peer):
    for name, flags, requests in [("safe", "", 1), ("known", "--memory 10m", 2)]:
        add = f"partners add acme --url {peer.url} --from HUB --to ACME --partners {name}.toml"
        hub.run(f"{add} {flags}")
        hub.outbox, peer.requests, peer.script = f"{name}.db", [], [lambda request: None]
        hub.send(invoice(requests), 0 if flags else 4, f"--partners {name}.toml")
        assert len(peer.requests) == requests


def test_check_says_what_the_partner_does_with_a_repetition(hub, peer):
    peer.dedupes = False
    output = hub.run("partners check --send-test acme")
    assert "warning  acme: repetition: answered like a new message; set dedupes = false" in output


def test_check_offers_no_retries_after_a_failed_repetition(hub, peer):
    def fail(request):
        request.answer(*request.mdn("processed/error: unexpected-processing-error"))

    for dedupes, advice in [(True, "set dedupes = false"), (False, "keep dedupes = false")]:
        hub.configure(dedupes=dedupes)
        peer.script = [lambda request: request.serve(), fail]
        output = hub.run("partners check --send-test acme")
        assert "repetition: failed" in output and advice in output and "unless" not in output
