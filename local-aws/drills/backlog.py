"""A relay sends a backlog with trace contexts to the stack, in runs and batches."""

import contextlib
import itertools
import json
import sqlite3
import subprocess
import tempfile
import uuid
from pathlib import Path

from .bus import Workspace, envelopes_of, unique_name
from .checks import check
from .stack import Stack, local

#: How many messages each story has.
STORIES = [12, 12, *[1] * 12]
ENQUEUE = (
    "INSERT INTO sender_log (target, key, payload, traceparent, tracestate)"
    " VALUES ('bus', ?, ?, ?, ?)"
)


def run(stack: Stack) -> str:
    workspace, system_id = Workspace(stack), unique_name()
    consumer = workspace.consumer()
    producer = workspace.connect("producers", system_ids=[system_id])
    stories = [list(itertools.islice(envelopes_of(system_id), count)) for count in STORIES]
    sent = list(itertools.chain(*stories))
    contexts = {
        it["message_id"]: (f"00-{uuid.uuid4().hex}-00f067aa0ba902b7-01", f"desk={n},cms=a b")
        for n, it in enumerate(sent)
    }
    login = {
        "STORYBUS_URL": stack.base_url(),
        "STORYBUS_CLIENT_ID": producer.id,
        "STORYBUS_CLIENT_SECRET": producer.secret,
    }
    with tempfile.TemporaryDirectory() as folder:
        outbox = Path(folder) / "outbox.db"

        def command(*words: str) -> None:
            line = [local.storybus(), *words, f"--outbox={outbox}"]
            done = subprocess.run(line, env=login, capture_output=True, text=True, timeout=600)
            check(done.returncode == 0, f"{words} ended with {done.returncode}: {done.stderr}")

        command("outbox", "migrate")
        rows = [(it["message_id"], json.dumps(it), *contexts[it["message_id"]]) for it in sent]
        with contextlib.closing(sqlite3.connect(outbox)) as db, db:
            db.executemany(ENQUEUE, rows)
        command("relay", "--no-listen", "--until-empty")

    deliveries = workspace.receive_all(consumer)
    got = [it["envelope"] for it in deliveries]
    for story in stories:
        own = [it for it in got if it["correlation_id"] == story[0]["correlation_id"]]
        check(own == story, f"a story of {len(story)} has come as {[it['payload'] for it in own]}")
    for it in deliveries:
        context = it.get("traceparent"), it.get("tracestate")
        check(context == contexts[it["envelope"]["message_id"]], f"a wrong context: {context}")
    workspace.operator.call(
        f"admin/tenants/{workspace.id}/consumers/{consumer.id}", method="DELETE"
    )
    return f"{len(got)} messages came once, in order, and with their trace contexts"
