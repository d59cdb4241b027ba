"""A consumer whose inbox has this kind of connections: inbox.py KIND URL"""

import asyncio
import sys

import asyncpg
import psycopg
from sqlalchemy import create_engine, orm, text
from storybus_client import AsyncConsumer, AsyncInbox, Consumer, Inbox

kind, url = sys.argv[1:]
RETRIES = {"retry_delay": 1, "max_retry_delay": 2}


def effect(message):
    return f"INSERT INTO effects VALUES ('{kind}', '{message.message_id}')"


def consume(db, run):
    inbox = Inbox(kind)
    Consumer().run(lambda it: inbox.handle(db, it, lambda tx, _: run(tx, effect(it))), **RETRIES)


def with_sqlalchemy():
    engine = create_engine(url.replace("postgresql:", "postgresql+psycopg:"))
    db = engine if kind == "engine" else orm.sessionmaker(engine)
    consume(db, lambda tx, sql: tx.execute(text(sql)))


def with_django():
    from django.conf import settings
    from django.db import connection

    given = psycopg.conninfo.conninfo_to_dict(url)
    database = {name.removeprefix("db").upper(): value for name, value in given.items()}
    database["ENGINE"] = "django.db.backends.postgresql"
    settings.configure(DATABASES={"default": database})
    consume(connection, lambda tx, sql: tx.cursor().execute(sql))


async def with_asyncpg():
    pool, inbox = await asyncpg.create_pool(url, min_size=1, max_size=2), AsyncInbox(kind)
    await AsyncConsumer().run(
        lambda it: inbox.handle(pool, it, lambda tx, _: tx.execute(effect(it))), **RETRIES
    )


if kind == "asyncpg":
    asyncio.run(with_asyncpg())
elif kind == "django":
    with_django()
else:
    with_sqlalchemy()
