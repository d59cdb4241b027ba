"""The Python program of clients/checks/saves.py: save_client.py create|log|PLAN"""

import json
import os
import sqlite3
import sys
from pathlib import Path

from storybus_client import StoryConflict, StoryOutbox
from support import SYSTEM

address, stories = os.environ["STORYBUS_OUTBOX"], StoryOutbox(SYSTEM)
if address.startswith("postgres"):
    import psycopg

    db, key, value = psycopg.connect(address), "SERIAL", "%s"
else:
    db, key, value = sqlite3.connect(address, timeout=100), "INTEGER", "?"

if sys.argv[1] == "create":
    stories.create_table(db)
    db.execute(f"CREATE TABLE saves (id {key} PRIMARY KEY, line TEXT)")
    db.commit()
elif sys.argv[1] == "log":
    for (line,) in db.execute("SELECT line FROM saves ORDER BY id"):
        print(line)
else:
    for step in map(json.loads, Path(sys.argv[1]).read_text().splitlines()):
        try:
            step["is_enqueued"] = bool(stories.save(db, step["state"]))
            # The story is locked, so the ids have the order of its saves.
            db.execute(f"INSERT INTO saves (line) VALUES ({value})", [json.dumps(step)])
        except StoryConflict as conflict:
            assert conflict.rule == "story_type.left_terminal"
        db.rollback() if step["rollback"] else db.commit()
