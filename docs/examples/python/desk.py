import sqlite3
from storybus_client import Consumer, Inbox, Received

db, inbox = sqlite3.connect("desk.db"), Inbox()
inbox.create_table(db)

def store(tx: sqlite3.Connection, message: Received) -> None:
    tx.execute("INSERT INTO headlines VALUES (?)", [message.payload.get("headline")])

Consumer().run(lambda message: print("stored:", inbox.handle(db, message, store)))
