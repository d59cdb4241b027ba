"""From a row to its partner, and the result back."""

import contextlib
import json
import sqlite3
import time
import uuid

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
    assert vendor.row("reused", RESULT) == ("not_enqueued", 1, None, "outbox.key_reused")
    until(lambda: relay.log().count("is no message that can be sent") == 3)
    assert relay.metric('table_rows_total{state="not_enqueued"}') == 3
    assert relay.health()["status"] == "ok" and "secret" not in relay.log()
    assert "printable ASCII" in vendor.program.run("explain", "table.invalid_row")


def test_a_reused_key_may_have_arrived_unless_its_message_was_refused(vendor):
    statuses = {"booked": 200, "invalid": 200, "refused": 402, "doubtful": 500, "waiting": 429}
    vendor.partner.respond = statuses.get
    vendor.insert(*statuses)
    vendor.relay()
    until(lambda: vendor.counts() == {"delivered": 2, "refused": 1, "parked": 1, "pending": 1})
    vendor.sql("DELETE FROM storybus_outgoing")
    vendor.insert(*statuses.keys() - {"invalid"}, payload=b"[]")
    vendor.insert("invalid", group="with space")
    vendor.reaches("not_enqueued", *statuses)
    assert [key for key in statuses if vendor.row(key, "may_have_arrived") == (0,)] == ["refused"]


def test_an_edited_row_says_that_its_former_bytes_went_out(vendor):
    vendor.partner.respond = lambda key: 429
    vendor.insert("edited", "rewritten", payload=b"900")
    vendor.relay()
    vendor.reaches("pending", "edited", "rewritten")
    vendor.sql("UPDATE storybus_outgoing SET payload = IF(message_key = 'edited', '90', '900')")
    vendor.partner.respond = lambda key: 200
    until(lambda: vendor.counts() == {"delivered": 1, "not_enqueued": 1})
    assert vendor.row("edited", RESULT) == ("not_enqueued", 1, 200, "outbox.key_reused")
    assert "former bytes" in vendor.row("edited", "last_detail")[0]
    assert vendor.partner.bodies["edited"][0] == b"900" and len(vendor.partner.booked) == 2


def test_a_row_for_the_bus_without_a_group_gets_that_of_its_story(vendor):
    story, keys = str(uuid.uuid4()), [str(uuid.uuid4()) for _ in range(3)]
    for key, group in zip(keys, [None, story, None], strict=True):
        envelope = json.dumps({"message_id": key, "correlation_id": story.upper()})
        vendor.insert(key, target="bus", group=group, payload=envelope)
    vendor.insert("payment", payload=envelope)
    with vendor.connect() as db:
        db.cursor().execute("SELECT 1 FROM storybus_outgoing WHERE id = 1 FOR UPDATE")
        vendor.relay()
        vendor.reaches("delivered", "payment")
        assert vendor.counts() == {"new": 3, "delivered": 1}
    vendor.reaches("pending", *keys)
    with contextlib.closing(sqlite3.connect(vendor.folder / vendor.outbox)) as db:
        enqueued = db.execute("SELECT key, order_group FROM sender_log ORDER BY id").fetchall()
    assert enqueued == [("payment", None), *((key, story) for key in keys)]


def test_a_row_does_not_wait_for_the_backlogs_of_other_targets(vendor):
    for target in ("first", "second"):
        vendor.insert(*(f"key-{number}" for number in range(30_000)), target=target, group="a")
    vendor.insert("kill")
    relay = vendor.relay()
    vendor.reaches("delivered", "kill")
    relay.kill()
    with contextlib.closing(sqlite3.connect(vendor.folder / vendor.outbox)) as db:
        enqueued = db.execute("SELECT target, key FROM sender_log ORDER BY id").fetchall()
    assert enqueued.index(("forgetful", "kill")) < 30_000
    for target in ("first", "second"):
        keys = [key for of, key in enqueued if of == target]
        assert keys == [f"key-{number}" for number in range(len(keys))]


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


def test_an_old_row_that_cannot_be_deleted_is_skipped_and_tried_again(vendor):
    vendor.insert(*(f"old-{number}" for number in range(40)))
    vendor.script(
        "UPDATE storybus_outgoing SET state = 'delivered', finished_at = 1;"
        "CREATE TABLE payments (id BIGINT, FOREIGN KEY (id) REFERENCES storybus_outgoing (id));"
        "INSERT INTO payments VALUES (1), (9), (10)"
    )
    relay = vendor.relay().becomes("active")
    until(lambda: relay.metric("table_undeletable_rows") == 3)
    assert vendor.counts() == {"delivered": 3} and "ON DELETE SET NULL" in relay.log()
    vendor.sql("DELETE FROM payments WHERE id = 1")
    until(lambda: relay.metric("table_undeletable_rows") == 2)
    assert vendor.counts() == {"delivered": 2} and relay.metric("table_failures_total") == 0


def test_a_broken_trigger_on_deletion_does_not_fail_the_table(vendor):
    vendor.insert("old")
    vendor.script(
        "UPDATE storybus_outgoing SET state = 'delivered', finished_at = 1;"
        "CREATE TRIGGER keep BEFORE DELETE ON storybus_outgoing FOR EACH ROW "
        "INSERT INTO gone VALUES (OLD.id)"
    )
    vendor.insert("new")
    relay = vendor.relay().becomes("active")
    until(lambda: relay.metric("table_undeletable_rows") == 1)
    vendor.reaches("delivered", "new")
    assert relay.metric("table_failures_total") == 0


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
