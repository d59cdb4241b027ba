"""A translator puts files into its partners' folders."""

import os
import random
import re
import shutil

import pytest
from guide import DOCS, follow
from hub import invoice, until
from peer import Request
from spool import numbered

ONE = invoice(1)


def test_the_guide_prints_what_it_shows(hub):
    partner = (DOCS / "edi.md").read_text().split("### 2. ")[0]
    guide = (DOCS / "edi-folders.md").read_text()
    folder = follow(partner + guide.split("## Send a first file")[1].split("\n##")[0], hub)
    assert len(list(folder.glob("inbox/*.edi"))) == 1


def test_a_file_becomes_the_message_of_send(hub, peer, spool):
    hub.configure(keep_file_names=True)
    spool.put("Rechnung für Mai#1.edi", ONE)
    spool.start()
    assert spool.ends("Rechnung für Mai#1.edi")["key"] == "1"
    hub.write("Rechnung für Mai#1.edi", ONE)
    spooled, hub.outbox = hub.show(1), "other.db"
    peer.requests.clear()
    hub.run("send --target acme 'Rechnung für Mai#1.edi'")
    for member in ["key", "payload_hash", "content_type", "order_group"]:
        assert spooled[member] == hub.show(1)[member]
    assert "Mai" in spooled["content_type"] and peer.booked == [ONE, ONE]


def test_as4(hub, spool):
    (hub.folder / "partners.toml").unlink()
    add = f"partners add acme --protocol as4 --service urn:x --action a --url http://{hub.inbound}/"
    hub.run(f"{add} --from ACME --to HUB")
    hub.receiver()
    (hub.folder / "partners.toml").unlink()
    hub.run(f"{add} --from HUB --to ACME")
    spool.put("a.edi", ONE)
    spool.put("b.edi", numbered(2, "INV-1"))
    spool.put("c.xml", b"<Order/>")
    spool.start()
    assert spool.ends("a.edi") and spool.ends("c.xml")
    assert spool.ends("b.edi", "failed")["rule"] == "edi.reference_reused"
    assert hub.received() == sorted([ONE, b"<Order/>"])


@pytest.mark.parametrize("year", [2001, 2099])
def test_a_slow_copy_with_a_foreign_time_is_sent_whole_and_holds_no_other(peer, spool, year):
    times = ((year - 1970) * 365 * 86400,) * 2
    os.utime(slow := spool.put("slow.edi", ONE[:70]), times)
    spool.put("empty.edi", b"")
    spool.put("3.edi.part", invoice(3))
    spool.put("2.edi", invoice(2))
    spool.start()
    spool.ends("2.edi")
    with slow.open("ab") as file:
        file.write(ONE[70:])
    os.utime(slow, times)
    spool.ends("slow.edi")
    assert peer.booked == [invoice(2), ONE] and not spool.answers("failed")


def test_a_taken_file_that_is_not_whole_fails_with_its_rule(peer, spool):
    files = {"cut": ONE[:-9], "empty": b"", "two": ONE + invoice(2), "large": ONE * 120_000}
    for name, content in files.items():
        spool.put(f"taking/{name}", content)
    spool.hub.run("outbox migrate")
    spool.start()
    rules = [spool.ends(name, "failed")["rule"] for name in files]
    assert rules == ["edi.malformed"] * 3 + ["spool.too_large"] and not peer.requests
    until(lambda: spool.metric("unsent_files_total", "acme") == 4)


@pytest.mark.parametrize("database", ["sqlite", "postgres"])
def test_a_refused_file_stops_no_other(hub, peer, spool, request, database):
    if database == "postgres":
        hub.outbox = request.getfixturevalue("postgres")
        hub.run("outbox migrate --edi")
    files = [
        (ONE, None),
        (numbered(2, "INV-1"), "edi.reference_reused"),
        (numbered(1, "INV-2"), "outbox.key_reused"),
        (ONE, None),
        (ONE.rstrip() + b"\r\n", None),
        (numbered(3, "A\0B"), None),
        (numbered(4, random.Random(1).randbytes(5000).hex()), None),
        (invoice(5), None),
    ]
    for at, (content, _) in enumerate(files):
        spool.put(f"{at}.edi", content)
    spool.start()
    for at, (_, rule) in enumerate(files):
        assert spool.ends(f"{at}.edi", "failed" if rule else "done")["rule"] == rule
    assert sorted(peer.booked) == sorted(files[at][0] for at in (0, 5, 6, 7))


def test_one_name_serves_for_many_invoices(peer, spool):
    spool.start()
    until((spool.root / "acme/taking").is_dir)
    for number in (1, 2):
        file = spool.put("invoice.edi", invoice(number))
        until(lambda file=file: not file.exists())
    spool.ends("invoice.2.edi")
    assert peer.booked == [ONE, invoice(2)]
    assert sorted(it.read_bytes() for it in spool.files()) == [ONE, invoice(2)]


def test_any_invoice_number_can_be_the_key(hub, peer, spool):
    numbers = ["2026/17", "..", ".", "../../x", "2026_17", "\xfc 1", "a~b"]
    numbers += ["N" * 150, "N" * 150 + "2"]
    names = [f"{at}".ljust(176, "n") + ".edi" for at in range(len(numbers))]
    hub.configure(edi={"key": "{BGM.1004}"})
    for at, number in enumerate(numbers):
        spool.put(names[at], numbered(at + 1, number))
        # A file of that name has ended before, so this one gets its key added.
        spool.put(f"done/{names[at]}", b"")
    spool.start()
    until(lambda: len(spool.answers("done")) == len(numbers))
    assert len(peer.booked) == len(numbers)
    assert {it.parent for it in spool.files()} == {spool.root / "acme/done"}
    until(lambda: not os.listdir(spool.root / "acme/sending"))
    assert "stays in sending" not in spool.relay.log()


@pytest.mark.parametrize(
    "added, step", [(invoice(2), "failed"), (b"\n", "done")], ids=["more", "lf"]
)
def test_a_program_appends_to_a_file_that_was_taken(peer, spool, added, step):
    sent = ONE.rstrip()
    spool.put("a.edi", sent)

    def append_and_serve(request):
        with until(lambda: next(spool.root.glob("acme/sending/1/a.edi"), 0)).open("ab") as file:
            file.write(added)
        request.serve()

    peer.script = [append_and_serve]
    spool.start()
    answer = spool.ends("a.edi", step)
    assert (answer["state"], peer.booked) == ("delivered", [sent])
    if step == "failed":
        assert answer["rule"] == "spool.changed" and f"{len(sent)} bytes" in answer["detail"]
        assert spool.hub.run("outbox show --payload 1 --target acme").startswith(sent.decode())
    until(lambda: spool.metric("unsent_files_total", "acme") == (step == "failed"))


@pytest.mark.parametrize("verb, step", [("confirm", "done"), ("drop", "failed")])
@pytest.mark.parametrize("error", [None, "processed/error: oops"])
def test_a_second_file_does_not_resend_a_parked_message(hub, peer, spool, verb, step, error):
    # The outbox itself would allow a resend after the error of a partner that deduplicates.
    hub.configure(dedupes=bool(error))
    peer.script = [lambda it: (it.process(), error and it.answer(*it.mdn(error)))]
    spool.put("a.edi", ONE)
    spool.start()
    assert spool.ends("a.edi", "sending/1")["state"] == "parked"
    spool.put("b.edi", ONE)
    assert spool.ends("b.edi", "sending/1")["state"] == "parked"
    hub.run(f"outbox {verb} 1 --target acme --yes")
    spool.relay.kill()
    spool.start()
    assert spool.ends("a.edi", step) and spool.ends("b.edi", step) and len(peer.requests) == 1
    assert spool.metric("unsent_files_total", "acme") == 0


def test_a_lost_outbox_is_not_replaced_silently(hub, peer, spool):
    peer.script = [Request.process]
    spool.put("a.edi", ONE)
    spool.start()
    spool.ends("a.edi", "sending/1")
    spool.relay.kill()
    hub.outbox = "mistyped.db"
    assert "has used out before" in hub.run(f"{spool.words} --no-listen", 2)
    hub.run("outbox migrate --edi")
    spool.start()
    answer = spool.ends("a.edi", "failed")
    assert answer["rule"] == "outbox.forgotten" and "Ask the partner" in answer["detail"]
    assert len(peer.requests) == 1


def test_folders_follow_the_partners(hub, peer, spool):
    for name in ["a/b", ".."]:
        spool.add_partner(name)
    spool.add_partner("xml", **{"edi = {  }, ": ""})
    without_new = (hub.folder / "partners.toml").read_bytes()
    relay = spool.start()
    until((spool.root / "acme/failed").is_dir)
    assert relay.log().count("gets no folder") == 2
    assert sorted(os.listdir(spool.root)) == [".storybus-relay.lock", "acme"]
    spool.add_partner("new")
    with_new = (hub.folder / "partners.toml").read_bytes()
    spool.reload()
    until((spool.root / "new/failed").is_dir)
    spool.put("1.edi", ONE, "new")
    spool.ends("1.edi", partner="new")
    hub.write("partners.toml", without_new)
    spool.reload()
    for path in ["new/2.edi", "xml/3.edi", "acme/" + "n" * 181, "./4.edi", "./.hidden", "./5.tmp"]:
        spool.put(path.split("/")[1], invoice(2), path.split("/")[0])
    until(lambda: (spool.metric("stray_files", ""), spool.metric("stray_files", "acme")) == (3, 1))
    assert len(re.findall("files are not sent.*(?:new|xml|4.edi)", relay.log())) == 3
    assert not spool.reasons() and len(peer.booked) == 1
    hub.write("partners.toml", with_new)
    spool.reload()
    spool.ends("2.edi", partner="new")
    until(lambda: spool.metric("stray_files", "") == 2)


def test_the_directory_is_never_created_or_shared(hub, spool):
    spool.root.rmdir()
    assert "is no directory" in hub.run(f"{spool.words} --no-listen", 2)
    spool.root.mkdir()
    relay = spool.start()
    assert "another relay watches it" in hub.run(f"{spool.words} --no-listen", 2)
    until((spool.root / "acme/failed").is_dir)
    shutil.rmtree(spool.root.rename(hub.folder / "gone"))
    relay.logs("is missing; mount it again")
    assert not spool.root.exists()


def test_two_partners_never_share_a_folder(peer, spool):
    spool.add_partner("ACME")
    spool.put("a.edi", ONE)
    (spool.root / "ACME").symlink_to("acme")
    relay = spool.start()
    relay.logs("acme and ACME have the same folder")
    relay.logs("ACME and acme have the same folder")
    (spool.root / "ACME").unlink()
    assert spool.ends("a.edi") and spool.hub.sql("SELECT target FROM sender_log") == ["acme"]


def test_a_partners_trouble_delays_no_other(spool):
    with spool.with_troubled_partners():
        spool.put("a.edi", ONE)
        spool.ends("a.edi")
        assert not spool.answers("done", "slow")
    spool.ends("a.edi", partner="slow")


def test_a_stop_moves_the_file_of_the_last_attempt(peer, spool):
    def stop_and_serve(request):
        spool.relay.child.terminate()
        request.serve()

    peer.script = [stop_and_serve]
    spool.put("a.edi", ONE)
    assert spool.start().child.wait(60) == 0 and spool.answers("done")
