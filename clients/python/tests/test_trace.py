"""The trace context of a save, with OpenTelemetry's SDK."""

import os
import runpy
import sqlite3
import subprocess
from pathlib import Path

import psycopg
import pytest
import storybus
from opentelemetry import trace
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter
from storybus_client import Consumer, StoryOutbox, enqueue
from support import SYSTEM, connect_mysql, story

GUIDE = Path(__file__).parents[1] / "tracing"
STATE = {"story_id": "ferry", "slug": "FERRY", "headline": "Strike", "story_type": "PLANNED"}
tracer = TracerProvider().get_tracer("test")


def migrate(address):
    subprocess.run([storybus.binary(), "outbox", "migrate", "--outbox", address], check=True)
    return address


def rows(db, statement):
    cursor = db.cursor()
    cursor.execute(statement)
    return list(cursor.fetchall()) if cursor.description else []


def test_the_consumers_span_is_a_child_of_the_editors(bus, monkeypatch):
    provider, spans = TracerProvider(), InMemorySpanExporter()
    provider.add_span_processor(SimpleSpanProcessor(spans))
    monkeypatch.setattr(trace, "get_tracer", provider.get_tracer)
    guide = runpy.run_path(GUIDE / "traced.py")
    db, stories = sqlite3.connect(migrate("outbox.db")), StoryOutbox(SYSTEM)
    stories.create_table(db)
    guide["save"](stories, db, STATE)
    relay = [storybus.binary(), "relay", "--no-listen", "--until-empty", "--outbox", "outbox.db"]
    subprocess.run(relay, env=os.environ | bus.producer.env, check=True)
    with Consumer(**bus.consumer.login) as consumer:
        consumer.run(lambda message: (guide["handle"](message), consumer.stop()))
    saved, handled = spans.get_finished_spans()
    assert handled.context.trace_id == saved.context.trace_id
    assert handled.parent.span_id == saved.context.span_id


@pytest.mark.parametrize("kind", ["sqlite", "postgres", "mysql"])
def test_a_span_goes_into_an_outbox_that_has_the_columns(kind, request):
    table = "storybus_outgoing" if kind == "mysql" else "sender_log"
    address = "outbox.db" if kind == "sqlite" else request.getfixturevalue(kind)
    connect = {"sqlite": sqlite3.connect, "postgres": psycopg.connect, "mysql": connect_mysql}[kind]
    db = connect(address if kind == "mysql" else migrate(address))
    enqueue(db, story("outside"))
    with tracer.start_as_current_span("save") as span:
        enqueue(db, story("inside"))
    span_id = f"{span.get_span_context().span_id:016x}"
    found = f"SELECT traceparent LIKE '00-%-{span_id}-%' FROM {table} ORDER BY id"
    assert rows(db, found) == [(None,), (1,)]

    rows(db, f"ALTER TABLE {table} DROP COLUMN traceparent")
    db.commit()
    db = connect(address)
    with tracer.start_as_current_span("save"):
        assert enqueue(db, story("earlier release"))
    db.commit()
    assert rows(db, f"SELECT count(*) FROM {table}") == [(3,)]


def test_a_connection_can_move_on_to_a_tenant_whose_outbox_lacks_the_columns(postgres):
    db = psycopg.connect(migrate(postgres))
    schema = subprocess.check_output([storybus.binary(), "outbox", "schema", "--postgres"])
    db.execute(b"CREATE SCHEMA other; SET search_path = other;" + schema)
    db.execute("ALTER TABLE sender_log DROP COLUMN traceparent")
    with tracer.start_as_current_span("save"):
        for tenant in ("public", "other"):
            db.execute(f"SET search_path = {tenant}")
            assert enqueue(db, story())
    assert rows(db, "SELECT count(traceparent) FROM public.sender_log") == [(1,)]
