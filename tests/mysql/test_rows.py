"""From a row to its partner, and the result back."""

import contextlib
import sqlite3
import time

from vendor import INSERT, until
from wire import Wire

RESULT = "state, may_have_arrived, last_status, last_rule"


def test_each_row_gets_its_result_and_follows_the_operator(vendor):
    vendor.partner.respond = lambda key: {"refused": 402, "doubtful": 500}.get(key, 200)
    odd = "it's\\100%;--"
    vendor.insert("Ab", "aB", odd, "refused", "doubtful", payload=bytes(range(256)))
    vendor.sql("UPDATE storybus_outgoing SET content_type = 'text/csv' WHERE message_key = 'Ab'")
    vendor.relay()
    until(lambda: vendor.counts() == {"delivered": 3, "refused": 1, "parked": 1})
    assert vendor.partner.bodies["Ab"] == (bytes(range(256)), "text/csv")
    assert vendor.row(odd, RESULT) == ("delivered", None, 200, None)
    assert vendor.row("refused", RESULT)[:3] == ("refused", 0, 402)
    assert vendor.row("doubtful", RESULT)[:3] == ("parked", 1, 500)
    vendor.operate("confirm", "doubtful", "--target=forgetful", "--yes")
    vendor.reaches("delivered", "doubtful")
    assert len(vendor.partner.booked) == 5


def test_a_late_commit_arrives_and_a_rollback_does_not(vendor):
    relay = vendor.relay()
    with vendor.connect() as late, vendor.connect() as undone:
        late.cursor().execute(INSERT, ("forgetful", "late", "a", b"{}"))
        undone.cursor().execute(INSERT, ("forgetful", "undone", "b", b"{}"))
        vendor.insert("prompt")
        vendor.reaches("delivered", "prompt")
        assert relay.health()["table"]["locked_rows"] == 0
        undone.rollback()
        late.commit()
    vendor.reaches("delivered", "late")
    assert vendor.partner.booked == ["prompt", "late"] and "WARN" not in relay.log()


def test_a_bad_row_stops_no_other(vendor):
    relay = vendor.relay()
    vendor.insert("reused", "repeated")
    vendor.reaches("delivered", "reused", "repeated")
    vendor.sql("DELETE FROM storybus_outgoing")
    with vendor.connect() as db:
        rows = [("first", b"{}"), ("with space", b"secret"), ("reused", b"[]"), ("repeated", b"{}")]
        rows += [(b"\xff\n", b"{}"), ("last", b"{}")]
        db.cursor().executemany(INSERT, [("forgetful", key, "a", body) for key, body in rows])
        db.commit()
    until(lambda: vendor.counts() == {"delivered": 3, "not_enqueued": 3})
    assert vendor.partner.booked[2:] == ["first", "last"]
    assert vendor.row("with space", RESULT) == ("not_enqueued", 0, None, "table.invalid_row")
    assert vendor.row("reused", RESULT) == ("not_enqueued", 0, None, "outbox.key_reused")
    until(lambda: relay.log().count("is no message that can be sent") == 3)
    assert relay.metric('table_rows_total{state="not_enqueued"}') == 3
    assert relay.health()["status"] == "ok" and "secret" not in relay.log()
    assert "printable ASCII" in vendor.program.run("explain", "table.invalid_row")


def test_a_locked_row_holds_up_only_its_group(vendor):
    story = [f"story-{number}" for number in range(520)]
    vendor.insert(*story, group="story")
    vendor.insert("loose", "other")
    with vendor.connect() as db:
        for key in (story[1], "loose"):
            [row] = vendor.row(key, "id")
            db.cursor().execute(f"SELECT 1 FROM storybus_outgoing WHERE id = {row} FOR UPDATE")
        relay = vendor.relay()
        vendor.reaches("delivered", story[0], "other")
        until(lambda: relay.metric("table_locked_rows") == 2)
        assert relay.health()["status"] == "ok"
        until(lambda: "table_row_locked" in relay.reasons())
        assert relay.log().count("has locked this row") == 2 and len(vendor.partner.booked) == 2
    until(lambda: vendor.counts() == {"delivered": 522}, 300)
    assert [key for key in vendor.partner.booked if key in story] == story
    assert relay.health()["status"] == "ok"


def test_a_result_waits_for_its_locked_row(vendor):
    vendor.partner.respond = lambda key: 429
    vendor.insert("locked", "free")
    relay = vendor.relay()
    vendor.reaches("pending", "locked", "free")
    with vendor.connect() as db:
        db.cursor().execute("SELECT 1 FROM storybus_outgoing WHERE id = 1 FOR UPDATE")
        vendor.partner.respond = lambda key: 200
        vendor.reaches("delivered", "free")
        until(lambda: relay.metric("table_locked_rows") == 1)
    vendor.reaches("delivered", "locked")
    assert relay.metric("table_failures_total") == 0


def test_messages_that_the_outbox_has_lost_come_before_later_ones(vendor):
    vendor.partner.respond = lambda key: 429
    vendor.insert("first", "second", target="careful", group="a")
    vendor.relay()
    vendor.reaches("pending", "first", "second")
    # As in a failover to a standby that was behind.
    with contextlib.closing(sqlite3.connect(vendor.folder / vendor.outbox, timeout=60)) as db, db:
        db.execute("DELETE FROM sender_log WHERE key = 'second'")
    vendor.insert("third", target="careful", group="a")
    vendor.reaches("pending", "third")
    vendor.partner.respond = lambda key: 200
    until(lambda: vendor.counts() == {"delivered": 3})
    assert vendor.partner.booked == ["first", "second", "third"]


def test_a_message_that_cannot_be_read_is_named_and_stops_no_other(vendor):
    vendor.insert("damaged", "sound", target="unserved")
    assert vendor.relay("--until-empty").ends() == 0
    with contextlib.closing(sqlite3.connect(vendor.folder / vendor.outbox)) as db, db:
        db.execute("PRAGMA ignore_check_constraints = ON")
        db.execute("UPDATE sender_log SET state = 'odd' WHERE key = 'damaged'")
    vendor.insert("later")
    relay = vendor.relay("--until-empty")
    assert relay.ends() == 0 and vendor.partner.booked == ["later"]
    warnings = [line for line in relay.log().splitlines() if "gets no result" in line]
    assert warnings and all("damaged" in line for line in warnings)


def test_a_backlog_needs_few_round_trips_and_may_have_large_rows(vendor):
    vendor.insert(*(f"key-{number}" for number in range(3000)), target="elsewhere")
    for number in range(3):
        vendor.insert(f"large-{number}", payload=bytes([65 + number]) * 5_000_000)
    with contextlib.closing(Wire(vendor)) as wire:
        vendor.relay(url=wire.url)
        until(lambda: vendor.counts() == {"pending": 3000, "delivered": 3})
        # An idle poll follows the clock, and not the rows.
        assert sum("@@read_only" not in query for query in wire.queries) < 150
    assert vendor.partner.bodies["large-2"][0] == b"C" * 5_000_000


def test_only_delivered_rows_are_deleted_and_only_after_a_week(vendor):
    old = [f"old-{number}" for number in range(1200)]
    vendor.insert("recent", "refused", *old)
    week_ago = int(time.time() - 7 * 86400) * 1000
    vendor.script(
        f"UPDATE storybus_outgoing SET state = 'delivered', finished_at = {week_ago - 3_600_000};"
        f"UPDATE storybus_outgoing SET finished_at = {week_ago + 3_600_000} WHERE id = 1;"
        "UPDATE storybus_outgoing SET state = 'refused' WHERE id = 2"
    )
    vendor.relay()
    until(lambda: vendor.counts() == {"delivered": 1, "refused": 1})
    assert vendor.row("recent") == ("delivered",) and not vendor.partner.booked


def test_a_scheduled_job_counts_the_rows(vendor):
    vendor.insert(*(f"key-{number}" for number in range(600)))
    assert vendor.relay("--until-empty").ends() == 0 and vendor.counts() == {"delivered": 600}
    vendor.insert("with space")
    assert vendor.relay("--until-empty").ends() == 3
    vendor.insert("locked")
    with vendor.connect() as db:
        [row] = vendor.row("locked", "id")
        db.cursor().execute(f"SELECT 1 FROM storybus_outgoing WHERE id = {row} FOR UPDATE")
        assert vendor.relay("--until-empty").ends() == 4
    assert vendor.relay("--until-empty").ends() == 0 and vendor.row("locked") == ("delivered",)


def test_a_scheduled_job_that_is_stopped_does_not_report_an_empty_table(vendor):
    vendor.insert("waiting")
    with vendor.connect() as db:
        db.cursor().execute("LOCK TABLES storybus_outgoing WRITE")
        relay = vendor.relay("--until-empty")
        until(lambda: "reading storybus_outgoing" in relay.log())
        relay.process.terminate()
        assert relay.ends() == 4 and "may still have new rows" in relay.log()
    assert vendor.row("waiting") == ("new",)
