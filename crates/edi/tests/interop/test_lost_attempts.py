"""An invoice of a plain INSERT was delivered, and the database goes back to the time before that.

The invoice keeps its number, whichever program notices the change.
"""

import subprocess
from concurrent.futures import ThreadPoolExecutor

import pytest
from hub import psql, until
from interchanges import edifact, invoic
from test_recovery import copy_in_place

FIRST, COPY, NEW = invoic(1, ["A"]), invoic(2, ["A"]), invoic(3, ["B"])


def back_up(hub, payloads, **settings):
    """Enqueues them. Returns a function that restores this state."""
    hub.configure(dedupes=False, **settings)
    hub.run("outbox migrate --edi")
    hub.insert(payloads)
    if hub.outbox.startswith("postgres"):
        dump = subprocess.check_output(["pg_dump", "--clean", hub.outbox], text=True)
        # The relays' own lock lets the whole change fall between two of their steps.
        lock = "SELECT pg_advisory_xact_lock(1935832435, 1024)"
        return lambda then="": psql(hub.outbox, f"BEGIN; {lock};\n{dump}\n{then}; COMMIT")
    copy_in_place(hub.folder / "hub.db", hub.folder / "backup.db")
    return lambda: setattr(hub, "outbox", "backup.db")


@pytest.mark.parametrize("is_noticed_by_another", [False, True])
def test_a_running_relay_on_postgres_sends_no_copy(hub, peer, postgres, is_noticed_by_another):
    hub.outbox = postgres
    restore = back_up(hub, {1: FIRST})
    hub.relay(listens=False)
    hub.reaches(1, "delivered")
    # The application is quicker than the relay.
    then = "SET search_path = public; INSERT INTO sender_log (target, key, payload)"
    then += rf" VALUES ('acme', '2', '\x{COPY.hex()}'), ('acme', '3', '\x{NEW.hex()}')"
    if is_noticed_by_another:
        # As a relay without EDI partners does.
        then += "; UPDATE sender_log SET unsure_since = enqueued_at WHERE key = '1'"
        then += "; UPDATE sender_database SET identity = enqueued_on"
        then += " FROM sender_log WHERE key = '3'"
    restore(then)
    hub.reaches(3, "delivered")
    hub.reaches(2, "edi.reference_reused")
    assert peer.booked == [FIRST, NEW]


@pytest.mark.parametrize("first", ["outbox restored --yes", "outbox list", "relay", "send"])
def test_send_refuses_a_copy_after_any_notice(hub, peer, first):
    restore = back_up(hub, {1: FIRST})
    hub.drain()
    restore()
    if first == "relay":
        hub.drain(4)
    elif first != "send":
        hub.run(first)
    assert "edi.reference_reused" in hub.send(COPY, None)
    hub.send(NEW)
    assert peer.booked == [FIRST, NEW]


def test_a_relay_finishes_what_a_killed_command_has_left(hub, peer):
    backlog = {n: invoic(n, [f"N{n}"]) for n in range(10, 260)}
    back_up(hub, backlog | {1: FIRST})()
    hub.run("outbox restored --yes")
    hub.sql("DELETE FROM edi_references")
    hub.insert({2: COPY, 3: NEW})
    hub.drain(4)
    assert peer.booked == [NEW]


def test_the_references_that_a_partner_calls_unique_count(hub, peer):
    first, copy, new = (
        edifact(control, "INVOIC", [f"BGM+380+A+9'RFF+ON:{order}"])
        for control, order in [(1, "X"), (2, "X"), (3, "Y")]
    )
    restore = back_up(hub, {1: first}, edi={"unique": ["RFF.ON"]})
    hub.drain()
    restore()
    hub.run("outbox restored --yes")
    hub.insert({2: copy, 3: new})
    hub.drain(4)
    assert peer.booked == [first, new]


def test_an_invoice_and_its_correction_that_never_left_can_be_resent(hub, peer):
    correction = edifact(2, "INVOIC", ["BGM+380+A+5"])
    back_up(hub, {1: FIRST, 2: correction})()
    hub.drain(4)
    for key in (1, 2):
        hub.run(f"outbox resend {key} --target acme --yes")
        hub.drain(None)
    assert peer.booked == [FIRST, correction]


@pytest.mark.parametrize("tables", ["", "--edi"])
def test_a_restore_needs_no_rights_on_the_edi_tables(hub, postgres, tables):
    hub.outbox, role = postgres, postgres.rpartition("/")[2]
    hub.run(f"outbox migrate {tables}")
    hub.insert({1: FIRST})
    hub.sql(f"CREATE ROLE {role} LOGIN")
    hub.sql(f"GRANT ALL ON sender_log, sender_evidence, sender_database TO {role}")
    hub.sql(f"GRANT ALL ON sender_buses, sender_story_epochs, sender_identity TO {role}")
    hub.outbox = postgres.replace("owner@", f"{role}@")
    assert "1 more message is now in doubt" in hub.run("outbox restored --yes")


@pytest.mark.parametrize("limit", ["statement_timeout", "lock_timeout"])
def test_the_search_outlasts_the_time_limits_of_an_application(hub, postgres, limit):
    hub.outbox = postgres
    back_up(hub, {1: FIRST})
    hub.sql(f"ALTER DATABASE {postgres.rpartition('/')[2]} SET {limit} = '1s'")
    waiting = "SELECT 1 FROM pg_locks WHERE relation = 'edi_references'::regclass"
    waiting += " AND database = (SELECT oid FROM pg_database WHERE datname = current_database())"
    # A lock makes the search slow, as a large backlog does.
    locker = subprocess.Popen(["psql", "-Xq", postgres], stdin=subprocess.PIPE, bufsize=0)
    with ThreadPoolExecutor() as threads, locker:
        locker.stdin.write(b"BEGIN; LOCK edi_references;\n")
        until(lambda: hub.sql(waiting))
        command = threads.submit(hub.run, "outbox restored --yes")
        until(lambda: command.done() or hub.sql(f"{waiting} AND now() - waitstart > '1.5s'"))
    command.result()
    assert "edi.reference_reused" in hub.send(COPY, None)
