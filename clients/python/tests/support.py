"""A scripted bus, a clock that needs no waiting, and messages."""

import asyncio
import json
import selectors
import sys
from urllib.parse import urlsplit

import httpx
from storybus_client import Message

SYSTEM = {"system_id": "demo-ncs", "system_type": "ncs"}


def story(story_id="harbour", **members):
    payload = {
        "story_id": story_id,
        "slug": "HARBOUR",
        "headline": "Hafen öffnet ⚓",
        "story_type": "PLANNED",
        "sequence_number": 1,
        "updated_at": "2026-01-05T06:30:00Z",
    }
    return Message.create("story.context", {**payload, **members}, system=SYSTEM)


def snapshots(count, story_id="harbour"):
    messages = [story(story_id)]
    while len(messages) < count:
        messages.append(messages[-1].next_snapshot({}))
    return messages


def untidy(message):
    """The same message in text that no JSON writer would give back."""
    extensions = '{ "extensions": {"com.acme.fee": 1.50, "com.acme.place": "caf\\u00e9\\/1"},\t'
    return Message(extensions + message.body.decode()[1:])


def around_resets():
    """A story's number, its epoch, and whether an inbox takes that snapshot after those before."""
    first, second = "1790000000000", "1790000000001"
    return [
        (200, None, True),
        (3, first, True),
        (2, first, False),
        (201, None, False),
        (4, first, True),
        (1, second, True),
        (5, first, False),
    ]


def label(message):
    return f"{message.payload['story_id']}{message.payload['sequence_number']}"


def simulate(work):
    """Runs a coroutine on a clock that jumps to the next timer."""

    class Selector(selectors.SelectSelector):
        now = 0.0

        def select(self, timeout=None):
            assert timeout is not None and self.now < 100_000, "the test waits for ever"
            self.now += timeout
            return []

    selector = Selector()
    loop = asyncio.SelectorEventLoop(selector)
    loop.time = lambda: selector.now
    # If another test has loaded Django, a failure waits for its thread, and this clock would race.
    django = sys.modules.pop("django.db", None)
    try:
        return loop.run_until_complete(work)
    finally:
        loop.close()
        if django:
            sys.modules["django.db"] = django


def now():
    return asyncio.get_running_loop().time()


def accepted(body):
    return {"accepted": True, "message_id": json.loads(body)["message_id"]}


def refusal(rule):
    return {"accepted": False, "violations": [{"source": "policy", "rule": rule, "message": "no"}]}


class Scripted:
    """Issues tokens, and lets an async function answer the other requests."""

    def __init__(self, answer):
        self.answer, self.logins, self.requests, self.times = answer, 0, [], []

    def options(self, client_id="p1", **more):
        login = {"url": "http://127.0.0.1:1", "client_id": client_id, "client_secret": "secret"}
        return {**login, "transport": httpx.MockTransport(self._handle), **more}

    async def _handle(self, request):
        if request.url.path.endswith("/oauth/token"):
            self.logins += 1
            token = {"access_token": f"token{self.logins}", "expires_in": 3600}
            return httpx.Response(200, json=token, headers={"storybus-batch": "100"})
        self.requests.append(request)
        self.times.append(now())
        return await self.answer(request)


def mysql_login(address):
    url = urlsplit(address)
    return {"host": url.hostname, "port": url.port, "user": url.username}, url.path[1:] or None


def connect_mysql(address, **options):
    import pymysql

    login, database = mysql_login(address)
    return pymysql.connect(**login, database=database, **options)


def flask_site(url):
    from flask import Flask
    from flask_sqlalchemy import SQLAlchemy

    app = Flask(__name__)
    app.config["SQLALCHEMY_DATABASE_URI"] = url
    return app, SQLAlchemy(app)
