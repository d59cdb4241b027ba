"""A partner gets no success for what we could not store, so it sends that again."""

import os
import signal

import pytest
from hub import DATA, invoice, until
from peer import Request


def fail_insert(sql, table):
    sql(f"CREATE TRIGGER fault AFTER INSERT ON {table} BEGIN SELECT RAISE(ABORT, 'full'); END")


def fail_commit(sql, table):
    """SQLite checks a deferred reference only at the commit."""
    sql("CREATE TABLE orphan (id PRIMARY KEY, up REFERENCES orphan DEFERRABLE INITIALLY DEFERRED)")
    sql(f"CREATE TRIGGER fault AFTER INSERT ON {table} BEGIN INSERT INTO orphan VALUES (1, 2); END")


@pytest.mark.parametrize("fail", [fail_insert, fail_commit])
def test_a_message_whose_record_fails(hub, peer, fail):
    hub.receiver()
    message = peer.build(invoice(1))
    fail(hub.inbox_sql, "edi_inbox_interchanges")
    assert hub.post_message(message) == 503
    assert hub.received() == []
    hub.inbox_sql("DROP TRIGGER fault")
    assert hub.post_message(message) == 200
    assert hub.received() == [invoice(1)]


def test_a_message_whose_file_fails(hub, peer):
    hub.receiver()
    message = peer.build(invoice(1))
    staging = hub.folder / "inbox/.storybus/staging"
    staging.rmdir()
    staging.touch()
    assert hub.post_message(message) == 503
    staging.unlink()
    assert hub.post_message(message) == 200
    assert hub.received() == [invoice(1)]


def test_a_repetition_finishes_a_rename_that_failed(hub, peer):
    hub.receiver()
    assert hub.post_message(peer.build(invoice(1), "m1")) == 200
    changed = peer.build(invoice(1).replace(b"119", b"991"), "m2")
    held = hub.folder / "inbox/.held"
    held.rmdir()
    held.touch()
    assert hub.post_message(changed) == 503
    held.unlink()
    assert hub.post_message(changed) == 200
    assert len(list(held.iterdir())) == 1


def test_a_repetition_stores_an_acknowledgment_that_failed(hub, peer):
    hub.send(invoice(4711))
    hub.receiver()
    contrl = peer.build((DATA / "contrl.edi").read_bytes())
    fail_commit(hub.sql, "edi_evidence")
    assert hub.post_message(contrl) == 503
    hub.sql("DROP TRIGGER fault")
    assert hub.post_message(contrl) == 200
    assert "CONTRL" in hub.sql("SELECT kind FROM edi_evidence")


def test_an_mdn_whose_commit_fails(hub, peer):
    hub.configure(within="3h")
    peer.script = [Request.answer]
    hub.send(invoice(1), 4)
    hub.relay()
    [sent] = peer.requests
    mdn = sent.process()
    fail_commit(hub.sql, "edi_evidence")
    assert sent.post(*mdn) == 503
    hub.sql("DROP TRIGGER fault")
    assert sent.post(*mdn) == 200
    assert hub.sql("SELECT state FROM sender_log") == ["delivered"]


def test_a_request_that_is_not_stored_is_not_sent(hub, peer):
    hub.run("outbox migrate --edi")
    fail_commit(hub.sql, "edi_requests")
    hub.send(invoice(1), 4, "--max-attempts 1")
    assert not peer.requests


def test_a_cleanup_of_old_files_spares_the_memory_of_a_quiet_receiver(hub, peer):
    receiver, state = hub.receiver(), hub.folder / "inbox/.storybus"
    assert hub.post_message(peer.build(invoice(1))) == 200
    files = [state / "inbox.db", state / "lock"]
    for file in files:
        os.utime(file, (1, 1))
    # The upkeep begins again after a reload, which saves the wait for its next turn.
    receiver.child.send_signal(signal.SIGHUP)
    until(lambda: all(file.stat().st_mtime > 1 for file in files))


def test_a_receiver_names_its_lost_memory_and_keeps_running(hub, peer):
    receiver = hub.receiver()
    hub.inbox_sql("DROP TABLE edi_inbox")
    assert hub.post_message(peer.build(invoice(1))) == 503
    receiver.logs("inbox.db has lost its tables")
    assert receiver.child.poll() is None and "outbox migrate" not in receiver.log()


def test_a_used_directory_needs_its_memory(hub, peer):
    hub.receiver().kill()
    state = hub.folder / "inbox/.storybus"

    def lose_memory():
        for file in state.glob("inbox.db*"):
            file.unlink()

    lose_memory()
    receiver = hub.receiver()
    assert hub.post_message(peer.build(invoice(1))) == 200
    receiver.kill()
    lose_memory()
    assert "inbox.db is missing" in hub.run("receive --into inbox --listen 127.0.0.1:0", 2)
    (state / "inbox.db").touch()
    hub.receiver()
    assert hub.post_message(peer.build(invoice(2), "m2")) == 200


def test_an_idle_receiver_has_no_empty_log_for_a_cleanup(hub):
    hub.receiver().kill()
    # The last connection to close removes the log.
    hub.inbox_sql("SELECT count(*) FROM edi_inbox")
    hub.receiver()
    log = hub.folder / "inbox/.storybus/inbox.db-wal"
    until(lambda: log.exists() and log.stat().st_size)
