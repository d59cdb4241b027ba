"""A partner's folder with XML, tables and files that are still being written."""

import hashlib
import os
import random
import time

import pytest
from hub import invoice, until
from spool import numbered

XML = b'<?xml version="1.0"?>\n<Invoice><ID>17</ID></Invoice>\n'


def test_xml_goes_once_its_root_is_closed_and_only_once(hub, peer, spool):
    hub.configure(dedupes=False, any_file=True)
    slow = spool.put("slow.xml", XML[:-5])
    spool.put("table.csv", b"UNBILLED;17\n")
    spool.put("a.edi", invoice(1))
    spool.put("b.edi", numbered(2, "INV-1"))
    spool.start()
    assert spool.ends("b.edi", "failed")["rule"] == "edi.reference_reused"
    assert spool.ends("a.edi") and peer.booked == [invoice(1)]
    with slow.open("ab") as file:
        file.write(XML[-5:])
    answer = spool.ends("slow.xml")
    assert answer["key"] == f"file-{hashlib.sha256(XML).hexdigest()[:32]}"
    spool.put("again.xml", XML)
    assert spool.ends("again.xml")["repeated"] and "repeated" not in answer
    assert peer.booked == [invoice(1), XML], "a table waits for a quiet minute"
    assert until(lambda: spool.answers("done").get("table.csv"), 120)
    assert peer.booked[2:] == [b"UNBILLED;17\n"]


@pytest.mark.parametrize("text", [b"UNBILLED;17", b"UNA;UNB;x", b"ISA;name;x", b"ISAAC,1", XML])
def test_other_formats_need_the_setting(hub, peer, text):
    assert "edi.malformed" in hub.send(text, 2, "--key k")
    hub.configure(any_file=True)
    hub.send(text)
    assert "edi.malformed" in hub.send(invoice(1)[:-9], 2)
    assert peer.booked == [text]


def test_a_file_waits_while_its_writer_has_it_open(peer, spool):
    with spool.put("a.edi", invoice(1)).open("r+b", buffering=0) as file:
        with spool.put("read.edi", invoice(3)).open("rb"):
            spool.start()
            spool.ends("read.edi")
        time.sleep(1)
        file.write(invoice(2))
    spool.ends("a.edi")
    assert peer.booked == [invoice(3), invoice(2)]


def test_a_finished_file_that_grows_fails(spool):
    spool.put("a.edi", invoice(1))
    spool.start()
    spool.ends("a.edi")
    with (spool.root / "acme/done/a.edi").open("ab") as file:
        file.write(invoice(2))
    assert spool.ends("a.edi", "failed")["rule"] == "spool.changed"


def test_files_that_can_never_be_sent_name_their_cause_at_once(hub, peer, spool):
    hub.configure(dedupes=False, keep_file_names=True)
    spool.put("May/a.edi", invoice(1))
    spool.put("June/a.edi.part", invoice(2))
    os.truncate(spool.put("large.edi", b""), 100 << 20)
    long, short = "請" * 50 + ".edi", "請求書.edi"
    spool.put(long, invoice(3))
    spool.put(short, invoice(4))
    spool.start()
    assert until(lambda: spool.answers("failed").get("large.edi"), 40)["rule"] == "spool.too_large"
    assert spool.ends(long, "failed")["rule"] == "edi.name_too_long"
    until(lambda: spool.metric("stray_files", "acme") == 1)
    assert spool.ends(short) and peer.booked == [invoice(4)]


def test_a_spool_refuses_or_sends_a_file_that_returns_to_earlier_content(hub, peer, spool):
    hub.configure(dedupes=False, any_file=True)
    high, low = b"<Price>9.90</Price>", b"<Price>4.90</Price>"
    for name, content in ("monday.xml", high), ("tuesday.xml", low):
        hub.write(name, content)
        hub.run(f"send --target acme {name}")
    spool.put("wednesday.xml", high)
    spool.start()
    assert spool.ends("wednesday.xml", "failed")["rule"] == "edi.reverted_file"
    hub.configure(dedupes=False, any_file=True, send_reverted_files=True)
    spool.reload()
    spool.put("wednesday.xml", high)
    answer = spool.ends("wednesday.xml")
    spool.put("copy.xml", high)
    assert spool.ends("copy.xml").items() >= {"repeated": True, "key": answer["key"]}.items()
    assert peer.booked == [high, low, high]


@pytest.mark.parametrize("database", ["sqlite", "postgres"])
def test_a_send_of_several_files_can_be_repeated(hub, peer, request, database):
    if database == "postgres":
        hub.outbox = request.getfixturevalue("postgres")
    hub.run("outbox migrate --edi")
    hub.configure(any_file=True)
    files = {"a.xml": XML, "copy.xml": XML, "1/b.xml": b"<b1/>", "2/b.xml": b"<b2/>"}
    for name, content in (files | {"c.edi": invoice(1)}).items():
        (hub.folder / name).parent.mkdir(exist_ok=True)
        hub.write(name, content)
    for _ in range(2):
        hub.run(f"send --target acme {' '.join(files)} c.edi")
    assert len(peer.booked) == 4


@pytest.mark.parametrize("is_feed", [False, True])
def test_a_repeated_send_from_another_folder_is_no_return_to_earlier_content(hub, peer, is_feed):
    hub.configure(any_file=True, send_reverted_files=is_feed)
    for folder in "ab":
        (hub.folder / folder).mkdir()
        hub.write(f"{folder}/invoice.xml", f"<Invoice>{folder}</Invoice>".encode())
    for folder in "abab":
        hub.run(f"send --target acme {folder}/invoice.xml")
    assert peer.booked == [b"<Invoice>a</Invoice>", b"<Invoice>b</Invoice>"]


@pytest.mark.parametrize("seed", range(int(os.environ.get("STORYBUS_SEEDS", "2"))))
def test_seeded_feeds(hub, peer, seed):
    """An accepted file is the newest of the partner or of its name, and no copy goes out."""
    dice, is_feed = random.Random(seed), seed % 2 == 1
    hub.configure(any_file=True, send_reverted_files=is_feed)
    by_name = {}
    for number in range(1, 21):
        name, content = f"{dice.choice('abcdef')}.xml", b"<Price>%d</Price>" % dice.randint(1, 3)
        if dice.random() < 0.2:
            hub.send(invoice(number))
        before = [it for it in peer.booked if it.startswith(b"<")]
        is_copy = before[-1:] == [content] or by_name.get(name) == content
        is_refused = not is_copy and content in before and not is_feed
        hub.write(name, content)
        said = hub.run(f"send --target acme {name}", 2 if is_refused else 0)
        assert is_refused == ("edi.reverted_file" in said)
        if not is_refused:
            by_name[name] = content
        sent = [] if is_copy or is_refused else [content]
        assert [it for it in peer.booked if it.startswith(b"<")] == before + sent, (seed, number)
