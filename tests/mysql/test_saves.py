"""The table storybus_saves, from MySQL to a consumer."""

import json
import uuid

import pytest
from desk import REPEATED_TAG, gate, state
from vendor import until


def picture(name, status="READY"):
    return {"asset_id": name, "asset_type": "STILL", "status": status}


def test_another_systems_work_stays_and_a_cured_refusal_is_no_failure(desk):
    def add(_):
        members = {"editorial_gates": [gate("own", "APPROVED"), gate("legal")]}
        members["assets"] = [picture("own"), picture("court")]
        return members | {"slug": "LEGAL", "extensions": {"com.a.b": 1, "com.legal.case": 7}}

    own = {"editorial_gates": [gate("own")], "extensions": {"com.a.b": 1}}
    desk.save(state("Accused", assets=[picture("own")], **own))
    relay = desk.start()
    desk.results()
    assert desk.change_as_legal("harbour", add)
    desk.save(state("Denied", assets=[picture("own")], **own))
    desk.save(state("Cleared", slug="OWN"))
    assert desk.results() == ["delivered"] * 3
    *_, denied, cleared = desk.snapshots()
    assert {name: denied[name] for name in add(None)} == add(None)
    assert (cleared["slug"], cleared["extensions"]) == ("OWN", {"com.legal.case": 7})
    assert cleared["editorial_gates"] == [gate("legal")]
    assert cleared["assets"] == [picture("court"), picture("own", "INVALIDATED")]
    assert 'state="refused"} 1' not in relay.get("metrics") and "refused" not in relay.log()
    assert relay.health()["saves"] == {"failed": 0}

    desk.save(state("Twice", tags=REPEATED_TAG))
    desk.save(state("Gone", story_type="KILLED", tags=REPEATED_TAG))
    desk.results()
    assert relay.metric('saves_total{state="not_enqueued"}') == 1
    assert relay.metric("saves_ended_last_snapshot_total") == 1
    assert relay.health()["saves"] == {"failed": 1} and "uniqueItems" in relay.log()
    assert "saves for bus: 4 delivered, 1 not_enqueued" in desk.vendor.operate("stats")


def test_a_restored_outbox_does_not_take_an_earlier_state_for_unchanged(desk):
    desk.save(state("First"))
    assert desk.start("--until-empty").ends() == 0
    desk.back_up_outbox()
    desk.save(state("Second"))
    assert desk.start("--until-empty").ends() == 0
    desk.restore_outbox()
    desk.save(state("First"))
    desk.save(state("First"))
    assert desk.start("--until-empty").ends() == 0
    assert desk.results()[2:] == ["delivered", "unchanged"]
    assert desk.headlines() == ["First", "Second", "First"]


def test_after_both_have_lost_data_nothing_old_arrives_and_a_kill_does(desk):
    desk.save(state("Charged"))
    desk.save_event("harbour")
    desk.back_up_table()
    desk.save(state("Cleared"))
    assert desk.start("--until-empty").ends() == 0
    desk.lose_outbox()
    desk.restore_table()
    desk.save(state("Withdrawn", story_type="KILLED"))
    assert desk.start("--until-empty").ends() == 0
    assert desk.results() == ["superseded save.superseded", "delivered", "delivered"]
    assert desk.headlines() == ["Charged", "Cleared", "Withdrawn"] and len(desk.received()) == 4


def test_a_row_of_a_lost_outbox_is_superseded_even_after_later_saves(desk):
    desk.save(state("Charged"))
    desk.back_up_table()
    desk.start("--until-empty").ends()
    desk.lose_outbox()
    desk.save(state("Cleared"))
    desk.start("--until-empty").ends()
    desk.restore_table()
    assert desk.start("--until-empty").ends() == 0
    assert desk.headlines() == ["Charged", "Cleared"]


def test_an_edit_from_before_another_systems_snapshot_survives_a_lost_outbox(desk):
    desk.save(state("First"))
    desk.start("--until-empty").ends()
    desk.save(state("Second"))
    with desk.vendor.connect() as late:
        desk.save(state("Third"), db=late)
        [(now,)] = desk.vendor.sql("SELECT UTC_TIMESTAMP(3) + INTERVAL 1000 MICROSECOND")
        stamp = {"updated_at": f"{now.isoformat(timespec='milliseconds')}Z"}
        assert desk.change_as_legal("harbour", lambda _: stamp)
        desk.start("--until-empty").ends()
        desk.lose_outbox()
        late.commit()
    assert desk.start("--until-empty").ends() == 0
    assert desk.headlines()[-2:] == ["Second", "Third"]


def test_a_forgotten_story_begins_again_after_a_reset(desk):
    desk.save(state("Mistake", story_type="KILLED"))
    desk.save(state("Too early"))
    assert desk.start("--until-empty").ends() == 3
    desk.vendor.program.run("stories", "reset", "harbour", "--yes")
    desk.vendor.operate("forget", "harbour", "--yes")
    again = desk.vendor.program.attempt(
        "outbox", "forget", "harbour", "--yes", "--outbox=outbox.db"
    )
    assert again.returncode == 3 and "has no story" in again.stderr
    desk.save_event("harbour")
    desk.save(state("Back"))
    assert desk.start("--until-empty").ends() == 0
    assert desk.results()[1] == "not_enqueued story_type.left_terminal"
    assert desk.headlines() == ["Mistake", "Back"]


def test_what_another_system_has_taken_down_stays_down(desk):
    def invalidate(_):
        return {"assets": [picture("court", "INVALIDATED")]}

    court = picture("court") | {"evidential_position": "PRIMARY"}
    for story in "known", "new-to-the-table":
        desk.save(state("Accused", story, assets=[picture("court")]))
    desk.start()
    desk.results()
    desk.vendor.operate("forget", "new-to-the-table", "--yes")
    for story in "known", "new-to-the-table":
        assert desk.change_as_legal(story, invalidate)
        desk.save(state("Denied", story, assets=[court]))
        desk.results()
        assert desk.snapshots(story)[-1]["headline"] == "Denied"
        assert desk.snapshots(story)[-1]["assets"][0]["status"] == "INVALIDATED"

    assert desk.change_as_legal("known", lambda _: {"story_type": "KILLED", "headline": "Gone"})
    desk.save(state("Named again", "known", story_type="ARCHIVED", assets=[court]))
    assert desk.results()[-1] == "unchanged" and desk.headlines("known")[-1] == "Gone"


def test_a_locked_row_and_a_referenced_old_one_stop_nothing(desk):
    vendor = desk.vendor
    for story in "kept", "old", "recent":
        desk.save(state("Done", story))
    vendor.sql("UPDATE storybus_saves SET state = 'delivered', finished_at = created_at")
    vendor.sql("UPDATE storybus_saves SET finished_at = 1 WHERE story_id <> 'recent'")
    vendor.sql("CREATE TABLE notes (id BIGINT, FOREIGN KEY (id) REFERENCES storybus_saves (id))")
    vendor.sql("INSERT INTO notes SELECT id FROM storybus_saves WHERE story_id = 'kept'")
    desk.save(state("Locked"))
    desk.save(state("Next"))
    with vendor.connect() as db:
        db.cursor().execute("SELECT 1 FROM storybus_saves WHERE id = 4 FOR UPDATE")
        desk.start()
        until(lambda: desk.headlines() == ["Locked", "Next"])
    desk.stop()
    assert desk.start("--until-empty").ends() == 0
    assert vendor.sql("SELECT id, state FROM storybus_saves ORDER BY id") == [
        (number, "delivered") for number in (1, 3, 4, 5)
    ]


def test_a_kill_does_not_wait_for_a_locked_row_that_refers_to_an_old_save(desk):
    vendor = desk.vendor
    desk.save(state("Done", "old"))
    vendor.sql("UPDATE storybus_saves SET state = 'delivered', finished_at = 1")
    vendor.sql("CREATE TABLE notes (id BIGINT, FOREIGN KEY (id) REFERENCES storybus_saves (id))")
    desk.save(state("Live"))
    desk.save(state("Gone", story_type="KILLED"))
    vendor.sql("INSERT INTO notes VALUES (1)")
    with vendor.connect() as db:
        db.cursor().execute("SELECT 1 FROM notes WHERE id = 1 FOR UPDATE")
        desk.start()
        until(lambda: desk.headlines() == ["Live", "Gone"])


@pytest.mark.parametrize("body", ["SIGNAL SQLSTATE '45000'", "INSERT INTO gone VALUES (OLD.id)"])
def test_a_kill_goes_out_although_a_trigger_keeps_the_old_saves(desk, body):
    desk.save(state("Done", "old"))
    desk.vendor.sql("UPDATE storybus_saves SET state = 'delivered', finished_at = 1")
    desk.vendor.sql(f"CREATE TRIGGER keep BEFORE DELETE ON storybus_saves FOR EACH ROW {body}")
    desk.save(state("Live"))
    desk.save(state("Gone", story_type="KILLED"))
    relay = desk.start()
    until(lambda: desk.headlines() == ["Live", "Gone"])
    assert "cannot delete old rows" in relay.log()


def test_old_saves_are_deleted_behind_many_that_a_foreign_key_keeps(desk):
    vendor = desk.vendor
    vendor.sql(
        "INSERT INTO storybus_saves (story_id, originating_system, state, finished_at) VALUES "
        + ",".join(["('old', '{}', 'delivered', 1)"] * 700)
    )
    vendor.sql("CREATE TABLE notes (id BIGINT, FOREIGN KEY (id) REFERENCES storybus_saves (id))")
    vendor.sql("INSERT INTO notes SELECT id FROM storybus_saves ORDER BY id LIMIT 600")
    desk.start()
    until(lambda: vendor.sql("SELECT COUNT(*) FROM storybus_saves") == [(600,)])


def test_a_relay_goes_on_without_the_table_or_its_grant(desk):
    vendor, user = desk.vendor, f"relay_{uuid.uuid4().hex[:8]}"
    vendor.sql(f"CREATE USER {user}")
    for table in "storybus_outgoing", "storybus_outgoing_owner":
        vendor.sql(f"GRANT SELECT, INSERT, UPDATE, DELETE ON {table} TO {user}")
    desk.save(state("Waiting"))
    envelope = vendor.program.run("example", "story.context")
    vendor.insert(key := json.loads(envelope)["message_id"], target="bus", payload=envelope)
    relay = vendor.relay(url=vendor.url.replace("root@", f"{user}@"), bus=True)
    vendor.reaches("delivered", key)
    until(lambda: relay.health()["status"] == "ok")
    assert "GRANT" in relay.health()["saves"]["unavailable"] and "GRANT" in relay.log()
    vendor.sql(f"GRANT SELECT, UPDATE, DELETE ON storybus_saves TO {user}")
    assert desk.results() == ["delivered"] and relay.health()["saves"] == {"failed": 0}
