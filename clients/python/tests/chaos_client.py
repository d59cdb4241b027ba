"""The programs of clients/checks/chaos.py: chaos_client.py make|produce|consume|batch NUMBER…

Even starts use the blocking interface, odd ones asyncio.
"""

import asyncio
import os
import random
import sqlite3
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from storybus_client import AsyncConsumer, AsyncProducer, Consumer, Inbox, Message, Producer
from support import SYSTEM, story

OPTIONS = {"timeout": 2, "patience": 120}
RUN = {"visibility": 3, "retry_delay": 0}


def make(stories, length):
    """Half of the messages are no snapshots: the bus does not check their order."""
    with open("messages.ndjson", "wb") as file:
        for number in range(stories):
            snapshot = story(f"story-{number}")
            for _ in range(length // 2):
                note = Message.create("acme.note", {}, system=SYSTEM, cause=snapshot)
                file.write(snapshot.body + b"\n" + note.body + b"\n")
                snapshot = snapshot.next_snapshot({})


def produce(start):
    confirmed = os.open("confirmed", os.O_WRONLY | os.O_APPEND)
    done, stories = set(Path("confirmed").read_text().split()), {}
    for message in map(Message, Path("messages.ndjson").read_bytes().splitlines()):
        if message.message_id not in done:
            stories.setdefault(message.correlation_id, []).append(message)

    def portions(messages):
        return [messages[n : n + 4] for n in range(0, len(messages), 4)]

    def confirm(results):
        os.write(confirmed, "".join(f"{it.message_id}\n" for it in results).encode())

    def with_threads(messages):
        for portion in portions(messages):
            is_batch = random.random() < 0.3
            confirm(blocking.publish_all(portion) if is_batch else map(blocking.publish, portion))

    async def with_tasks(producer, messages):
        for portion in portions(messages):
            if random.random() < 0.3:
                confirm(await producer.publish_all(portion))
            else:
                confirm(await asyncio.gather(*map(producer.publish, portion)))

    async def all_tasks():
        async with AsyncProducer(**OPTIONS) as producer:
            await asyncio.gather(*(with_tasks(producer, it) for it in stories.values()))

    if start % 2:
        asyncio.run(all_tasks())
    else:
        with Producer(**OPTIONS) as blocking, ThreadPoolExecutor(16) as threads:
            list(threads.map(with_threads, stories.values()))


def consume(start):
    db, inbox = sqlite3.connect("effects.db", timeout=60), Inbox("desk")
    db.execute("PRAGMA synchronous = NORMAL")
    inbox.create_table(db)

    def handle(message):
        with db:
            table = "effects" if inbox.record(db, message) else "repeats"
            db.execute(f"INSERT INTO {table} VALUES (?)", [message.body.decode()])
            if random.random() < 0.01:
                raise RuntimeError("fails before its commit")
        if random.random() < 0.01:
            raise RuntimeError("fails after its commit")

    run(start, handle)


def batch(start):
    """Receives batches, without an inbox."""
    db = sqlite3.connect("effects.db", timeout=60)
    db.execute("PRAGMA synchronous = NORMAL")

    def handle(message):
        if random.random() < 0.01:
            raise RuntimeError("fails")
        with db:
            db.execute("INSERT INTO calls VALUES (?)", [message.body.decode()])

    run(start, handle, max_messages=10)


def run(start, handle, **options):
    async def handle_async(message):
        handle(message)

    if start % 2:
        asyncio.run(AsyncConsumer(**OPTIONS).run(handle_async, **RUN, **options))
    else:
        Consumer(**OPTIONS).run(handle, **RUN, **options)


if __name__ == "__main__":
    verbs = {"make": make, "produce": produce, "consume": consume, "batch": batch}
    verbs[sys.argv[1]](*map(int, sys.argv[2:]))
