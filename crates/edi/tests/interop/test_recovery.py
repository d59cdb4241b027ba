"""A database that has lost attempts, and a clock that was wrong."""

import contextlib
import re
import sqlite3
import subprocess
import time
from pathlib import Path

import pytest
from hub import invoice, psql, request, until
from peer import Request


def copy_in_place(source, target):
    with (
        contextlib.closing(sqlite3.connect(source)) as old,
        contextlib.closing(sqlite3.connect(target, timeout=60)) as new,
    ):
        old.backup(new)


@pytest.mark.parametrize("dedupes", [False, True])
def test_a_restored_dump_doubles_nothing(hub, peer, postgres, dedupes):
    hub.outbox, peer.dedupes = postgres, dedupes
    hub.configure(dedupes=dedupes)
    hub.run("outbox migrate --edi")
    hub.insert({1: invoice(1)})
    dump = subprocess.check_output(["pg_dump", "--clean", postgres], text=True)
    hub.drain()
    psql(postgres, dump)
    # The stored request is lost, so a repetition has the same id and other bytes.
    peer.requests.clear()
    assert "1 unfinished message may have arrived" in hub.send(invoice(2))
    hub.drain(0 if dedupes else 4)
    assert peer.booked == [invoice(1), invoice(2)]


@pytest.mark.parametrize("change", ["dump", "file", "overwritten backup"])
def test_only_messages_from_before_a_change_are_in_doubt(hub, peer, request, change):
    hub.configure(dedupes=False)
    if change == "dump":
        hub.outbox = request.getfixturevalue("postgres")
    hub.run("outbox migrate --edi")
    hub.insert({1: invoice(1)})
    if change == "dump":
        psql(hub.outbox, subprocess.check_output(["pg_dump", "--clean", hub.outbox], text=True))
    else:
        copy_in_place(hub.folder / "hub.db", hub.folder / "moved.db")
        time.sleep(1.1)  # The creation time of a file cannot be set.
    if change == "overwritten backup":
        hub.drain()
        hub.insert({2: invoice(2)})
        copy_in_place(hub.folder / "hub.db", hub.folder / "moved.db")
        hub.drain()
    hub.outbox = hub.outbox.replace("hub.db", "moved.db")
    if change != "overwritten backup":
        hub.insert({2: invoice(2)})
    hub.drain(4)
    assert peer.ids() == (["1", "2"] if change == "overwritten backup" else ["2"])
    assert hub.run("outbox list").count("sender.database_changed") == 1


def test_a_relay_marks_a_whole_backlog_before_it_sends(hub, peer):
    hub.configure(dedupes=False)
    hub.insert(dict.fromkeys(range(5001), b"x"), target="other")
    hub.insert({1: invoice(1)})
    copy_in_place(hub.folder / "hub.db", hub.folder / "moved.db")
    hub.outbox = "moved.db"
    hub.drain(4)
    assert hub.sql("SELECT count(unsure_since) FROM sender_log") == ["5002"] and not peer.requests


def test_a_running_relay_notices_a_restore_into_the_same_file(hub, peer):
    hub.configure(dedupes=False)
    hub.run("outbox migrate --edi")
    hub.insert({1: invoice(1)})
    copy_in_place(hub.folder / "hub.db", hub.folder / "backup.db")
    relay = hub.relay(listens=False)
    hub.reaches(1, "delivered")
    copy_in_place(hub.folder / "backup.db", hub.folder / "hub.db")
    relay.logs("was restored")
    hub.reaches(1, "parked")
    assert peer.ids() == ["1"]


@pytest.mark.parametrize("offset", ["+40d", "+2h"])
def test_a_start_with_the_clock_ahead_neither_gives_up_nor_stalls(hub, peer, offset):
    hub.configure(retry={"first_delay": "1m", "max_delay": "1m", "pause": "1m"})
    hub.insert({1: invoice(1), 2: invoice(2)})
    peer.handler = lambda it: it.answer(status=404) if it.id.startswith("<1") else None
    hub.drain(4)
    with hub.clock(FAKETIME=offset):
        assert "restored" not in hub.drain(4)
    assert hub.show(1)["state"] == "pending"
    peer.handler = Request.serve
    assert "clock was ahead" in hub.drain()
    assert sorted(peer.booked) == [invoice(1), invoice(2)]


def test_a_lease_from_a_clock_that_was_ahead_keeps_its_length_and_its_doubt(hub, peer):
    hub.configure(dedupes=False)
    hub.insert({1: invoice(1)})
    peer.script = [lambda _: peer.stopped.wait(60)]
    with hub.clock(FAKETIME="+90m"):
        relay = hub.relay(listens=False)
    until(lambda: peer.requests)
    relay.kill()
    hub.drain(4)
    assert 200 < int(*hub.sql("SELECT due_at / 1000 - strftime('%s') FROM sender_log")) <= 330
    hub.sql("UPDATE sender_log SET due_at = 0, unsure_since = unsure_since + 3600000")
    hub.drain(4)
    assert hub.show(1)["state"] == "parked" and peer.ids() == ["1"]


def test_a_receiver_forgets_nothing_in_a_start_with_the_clock_ahead(hub, peer):
    for offset, number in [("+0d", 1), ("+100d", 2), ("+0d", 1)]:
        with hub.clock(FAKETIME=offset):
            receiver = hub.receiver()
        message = peer.build(invoice(number), f"m{number}")
        assert request(f"http://{hub.inbound}/", message.headers, message.content)[0] == 200
        receiver.kill()
    assert hub.received() == [invoice(1), invoice(2)]


def test_a_document_and_then_its_record_are_synced_before_the_receipt(hub, peer):
    source, library = Path(__file__).with_name("log_syncs.c"), hub.folder / "log_syncs.so"
    subprocess.run(["cc", "-shared", "-fPIC", "-o", library, source], check=True)
    environment = hub.env() | {"LD_PRELOAD": str(library)}
    hub.env = lambda: environment
    receiver = hub.receiver()
    # The receiver's first writes, for its asynchronous MDNs, can follow its line in the log.
    assert hub.post_message(peer.build(invoice(1), "m1")) == 200
    next((hub.folder / "inbox").glob("acme.*")).unlink()
    before = len(receiver.log())
    assert hub.post_message(peer.build(invoice(2), "m2")) == 200
    receiver.kill()
    [file] = (hub.folder / "inbox").glob("acme.*")
    synced = re.findall(r"synced .*/inbox/(.*)", receiver.log()[before:])
    first = synced[: synced.index(".storybus/inbox.db-wal")]
    assert {f".storybus/staging/{file.name}", ".storybus/staging"} <= set(first)
    origin = f".origin/{file.name}"
    assert {f"{origin}.json", f"{origin}.request.mime", ".origin"} <= set(first)
    assert re.search(r"synced .*/inbox\n", receiver.log()), "the start syncs the new folders"


def test_a_savepoint_and_its_begin_are_queries_of_their_own(hub, peer, postgres):
    """Pgpool-II gives a query of several statements to the primary alone, and then fails."""
    hub.outbox = postgres
    hub.run("outbox migrate --edi")
    name = postgres.rpartition("/")[2]
    hub.sql(f"ALTER DATABASE {name} SET log_statement = 'all'")
    log = Path(hub.sql("SHOW data_directory")[0]).with_name("log")
    before = log.stat().st_size
    hub.insert({1: invoice(1), 2: invoice(2).replace(b"INV-2", b"INV-1")})
    # Each message in doubt reserves its numbers after a savepoint.
    hub.run("outbox restored --yes")
    hub.drain(4)
    control = rb"\[(\d+)\] .*statement: ((?:BEGIN|SAVEPOINT|ROLLBACK|RELEASE|COMMIT).*(?:\n\t.*)*)"
    begins, queries = {}, set()
    for session, query in re.findall(control, log.read_bytes()[before:]):
        if query.startswith(b"BEGIN"):
            begins[session] = query
        elif b"SAVEPOINT" in query:
            queries |= {begins[session], query}
    assert b"ROLLBACK TO SAVEPOINT edi" in queries and not [it for it in queries if b";" in it]
    assert re.search(rb"statement: BEGIN\s*;", log.read_bytes()[before:]), "for a single statement"
