"""The trace context of a row, from MySQL to a consumer."""

import json
import uuid

from desk import SYSTEM, state
from vendor import until

PARENT = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"
CONTEXTS = [(PARENT, "desk=1,cms=a b;c"), (PARENT, None), (None, None), (b"\xff" * 70_000, "a=1")]
EXPECTED = [*CONTEXTS[:3], (None, None)]


def enqueue(desk, **columns):
    key, story = str(uuid.uuid4()), str(uuid.uuid4())
    envelope = {
        "som_version": "1.0.0",
        "message_id": key,
        "correlation_id": story,
        "message_type": "story.context",
        "timestamp": "2026-01-05T06:30:00Z",
        "originating_system": json.loads(SYSTEM),
        "topic": "som.story.context",
        "payload": state("Traced", story, sequence_number=1, updated_at="2026-01-05T06:30:00Z"),
    }
    row = {"target": "bus", "message_key": key, "payload": json.dumps(envelope), **columns}
    marks = ", ".join(["%s"] * len(row))
    insert = f"INSERT INTO storybus_outgoing ({', '.join(row)}) VALUES ({marks})"
    desk.vendor.sql(insert, *row.values())
    return story


def contexts(desk):
    """The context of each story's message, once the relay has sent all."""
    until(lambda: not desk.vendor.sql("SELECT 1 FROM storybus_outgoing WHERE finished_at IS NULL"))
    desk.results()
    queue = f"{desk.workspace}/consumers/{desk.credentials['consumer']['client_id']}"
    messages = desk.bus.call(desk.as_consumer, f"{queue}/messages?max=10")["messages"]
    return {
        it["envelope"]["payload"]["story_id"]: (it.get("traceparent"), it.get("tracestate"))
        for it in messages
    }


def test_a_message_and_a_save_keep_a_valid_context(desk):
    save = (
        "INSERT INTO storybus_saves (story_id, originating_system, payload, traceparent,"
        " tracestate) VALUES (%s, %s, %s, %s, %s)"
    )
    expected = {}
    for number, ((parent, trace_state), kept) in enumerate(zip(CONTEXTS, EXPECTED, strict=True)):
        story = f"saved-{number}"
        desk.vendor.sql(save, story, SYSTEM, json.dumps(state("Saved", story)), parent, trace_state)
        expected |= {story: kept, enqueue(desk, traceparent=parent, tracestate=trace_state): kept}
    desk.start()
    assert contexts(desk) == expected


def test_a_table_of_an_earlier_release_works_and_the_schema_adds_the_columns(desk):
    desk.vendor.sql("ALTER TABLE storybus_outgoing DROP traceparent, DROP tracestate")
    story = enqueue(desk)
    desk.start()
    assert contexts(desk) == {story: (None, None)}
    desk.stop()
    schema = desk.vendor.program.run("outbox", "schema", "--mysql")
    with desk.vendor.connect(autocommit=True) as db, db.cursor() as cursor:
        for statement in schema.split(";\n")[:-1] * 2:
            cursor.execute(statement)
    story = enqueue(desk, traceparent=PARENT)
    desk.start()
    assert contexts(desk) == {story: (PARENT, None)}
