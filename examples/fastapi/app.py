"""Keeps the headline of each story, and serves it."""

import asyncio
import os
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from fastapi import FastAPI, HTTPException, Response
from sqlalchemy import text
from sqlalchemy.ext.asyncio import AsyncConnection, create_async_engine
from storybus_client import AsyncConsumer, AsyncInbox, ConsumerHealth, Received

CREATE = text("CREATE TABLE IF NOT EXISTS stories (story_id TEXT PRIMARY KEY, headline TEXT)")
STORE = text(
    "INSERT INTO stories VALUES (:story_id, :headline)"
    " ON CONFLICT (story_id) DO UPDATE SET headline = excluded.headline"
)
READ = text("SELECT headline FROM stories WHERE story_id = :story_id")

# With the ping, a restart of the database between two messages fails neither.
engine = create_async_engine(os.environ["DATABASE_URL"], pool_pre_ping=True)
consumer = AsyncConsumer()
inbox = AsyncInbox(consumer.client_id)


async def store(tx: AsyncConnection, message: Received) -> None:
    if story := message.story:
        await tx.execute(STORE, {"story_id": story["story_id"], "headline": story["headline"]})


@asynccontextmanager
async def lifespan(_: FastAPI) -> AsyncIterator[None]:
    async with engine.begin() as tx:
        await inbox.create_table(tx)
        await tx.execute(CREATE)
    async with consumer:
        loop = consumer.run(lambda message: inbox.handle(engine, message, store), concurrency=4)
        running = asyncio.create_task(loop)
        yield
        consumer.stop()
        await running
    await engine.dispose()


app = FastAPI(lifespan=lifespan)


@app.get("/stories/{story_id}")
async def read_story(story_id: str) -> dict[str, str]:
    async with engine.connect() as connection:
        headline = await connection.scalar(READ, {"story_id": story_id})
    if headline is None:
        raise HTTPException(404, "no snapshot of this story has arrived")
    return {"headline": headline}


@app.get("/health")
async def read_health(response: Response) -> ConsumerHealth:
    """A loop that has ended does not end the server, so let your supervisor watch this."""
    health = consumer.health()
    response.status_code = 200 if health.is_healthy else 503
    return health
