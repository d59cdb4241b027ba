import os
from collections.abc import Mapping
from sqlalchemy import Connection, create_engine
from storybus_client import Inbox, Message, SignatureError, enqueue, som, verify_webhook

system: som.OriginatingSystem = {"system_id": "demo-ncs", "system_type": "ncs"}
engine, inbox = create_engine(os.environ["DATABASE_URL"]), Inbox(os.environ["CONSUMER_ID"])
inbox.create_table(engine)

def answer(tx: Connection, message: Message) -> None:
    if message.story:
        enqueue(tx, Message.create("acme.stored", {}, system=system, cause=message))

def on_webhook(body: bytes, headers: Mapping[str, str]) -> int:      # returns the HTTP status
    try:
        message = verify_webhook(body, headers, os.environ["WEBHOOK_SECRET"])
    except SignatureError:
        return 401
    inbox.handle(engine, message, answer)
    return 204
