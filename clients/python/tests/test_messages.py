import json
from datetime import UTC, datetime, timedelta, timezone
from uuid import UUID

import pytest
from storybus_client import InvalidMessage, Message, Producer, new_id
from support import SYSTEM, story


def test_ids_sort_in_the_order_in_which_they_were_made():
    ids = [new_id() for _ in range(10_000)]
    assert ids == sorted(set(ids))
    assert {UUID(it).version for it in ids} == {7}


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_text_keeps_its_form_however_it_was_saved(encoding):
    text = '{\r\n "message_id": "é", "number": 1.50}\r\n'
    assert Message(text.encode(encoding)).body == text.encode()


@pytest.mark.parametrize(
    "content",
    ['{"a": "é"}'.encode("latin-1"), "[]", "{", 7, None, {"a": float("nan")}, {"a": "\ud800"}],
)
def test_what_is_no_message_is_refused(content):
    with pytest.raises(InvalidMessage):
        Message(content)


def test_fffe_and_ffff_are_escaped_unless_the_caller_gives_text():
    envelope = {"a\uffff": "\\\ufffe"}
    assert Message(envelope).body == rb'{"a\uffff":"\\\ufffe"}'
    text = json.dumps(envelope, ensure_ascii=False)
    assert Message(text).body == text.encode()


def test_times_and_uuids_become_text():
    at, name = datetime(2026, 1, 5, tzinfo=UTC), UUID(new_id())
    ids = {"message_id": name, "correlation_id": name}
    message = Message.create("acme.x", {"at": at}, system=SYSTEM, timestamp=at, **ids)
    assert (message.message_id, message.payload) == (str(name), {"at": "2026-01-05T00:00:00+00:00"})
    with pytest.raises(InvalidMessage, match="time zone"):
        Message.create("acme.x", {"at": datetime(2026, 1, 5)}, system=SYSTEM, **ids)


def test_the_messages_of_a_story_share_their_correlation_id():
    def create(payload, **options):
        return Message.create("acme.x", payload, system=SYSTEM, **options)

    first = create({"story_id": "ferry-strike"})
    # Each language derives this one.
    assert first.correlation_id == "8b49babb-e678-5c2d-bc99-5a65f8753d8b"
    assert create({"story_id": "other"}).correlation_id != first.correlation_id
    assert create({}, cause=first).correlation_id == first.correlation_id
    own, nameless = create({"story_id": "own"}, correlation_id=new_id()), create({})
    assert create({"story_id": "ferry-strike"}, cause=own).correlation_id == first.correlation_id
    assert create({"story_id": "own"}, cause=own).correlation_id == own.correlation_id
    assert create({"story_id": "own"}, cause=nameless).correlation_id == nameless.correlation_id
    assert create({}).correlation_id != create({}).correlation_id
    with pytest.raises(InvalidMessage, match="correlation_id"):
        Message.create("telling.ended", {}, system=SYSTEM)


def test_a_changed_envelope_changes_neither_the_bytes_nor_the_next_snapshot():
    message = story()
    message.payload["headline"] = "changed"
    assert b"changed" not in message.body + message.next_snapshot({}).body
    assert "Hafen" not in repr(message)


def test_the_bus_accepts_each_next_snapshot(bus):
    def asset(name, status="READY"):
        return {"asset_id": name, "asset_type": "VIDEO", "status": status}

    # The first producer's clock is ahead, and it speaks a later SOM.
    ahead = datetime.now(timezone(timedelta(hours=-5))) + timedelta(hours=1)
    first = story(updated_at=ahead, assets=[asset("a"), asset("b")], new_in_1_1=True)
    first = Message({**first.envelope, "som_version": "1.1.0", "topic": "som.story.context.x"})
    lifecycle = {"phase": "BREAKING", "phase_entered_at": "2026-01-05T06:30:00Z"}
    second = first.next_snapshot({"story_type": "ACTIVE", "lifecycle": lifecycle})
    third = second.next_snapshot({"assets": [asset("c"), asset("a", "INVALIDATED")]}, cause=first)
    last = third.next_snapshot({"story_type": "KILLED"})
    with Producer(**bus.producer.login) as producer:
        for result in producer.publish_all([first, second, third, last]):
            assert [it.rule for it in result.tolerated] == ["story-context.additionalProperties"]
    assert last.payload["assets"] == [asset("a", "INVALIDATED"), asset("b"), asset("c")]
    assert (last.story["sequence_number"], last.envelope["topic"]) == (4, "som.story.context.x")
    assert json.loads(third.body)["causation_id"] == first.message_id


def test_a_mistyped_year_is_not_handed_on():
    assert story(updated_at="2926-01-05T06:30:00Z").next_snapshot({}).payload["updated_at"] < "29"
