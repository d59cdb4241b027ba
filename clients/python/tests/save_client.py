"""The Python program of clients/checks/saves.py: save_client.py create|age|report|PLAN"""

import json
import os
import sqlite3
import sys
from pathlib import Path

from storybus_client import RuleViolation, StoryConflict, StoryOutbox
from support import SYSTEM

address, stories = os.environ["STORYBUS_OUTBOX"], StoryOutbox(SYSTEM, validate=False)
validating = StoryOutbox(SYSTEM)
if address.startswith("postgres"):
    import psycopg

    db, key, value = psycopg.connect(address), "SERIAL", "%s"
else:
    db, key, value = sqlite3.connect(address, timeout=100), "INTEGER", "?"

if sys.argv[1] == "create":
    if address.startswith("postgres"):
        db.execute("CREATE SCHEMA planning")
    stories.create_table(db)
    db.execute(f"CREATE TABLE saves (id {key} PRIMARY KEY, line TEXT)")
    db.commit()
elif sys.argv[1] == "age":
    db.execute("UPDATE sender_log SET finished_at = 1")
    db.commit()
elif sys.argv[1] == "report":
    steps = [json.loads(line) for (line,) in db.execute("SELECT line FROM saves ORDER BY id")]
    ids = {it["state"]["story_id"] for it in steps}
    states = {it: status.state for it in ids if (status := stories.status(db, it))}
    problems = [it.story_id for it in stories.problems(db)]
    print(json.dumps({"steps": steps, "states": states, "problems": problems}))
else:
    for step in map(json.loads, Path(sys.argv[1]).read_text().splitlines()):
        topic = None if stories.status(db, step["state"]["story_id"]) else step["topic"]
        step |= {"is_enqueued": False, "has_raised": False}
        try:
            outbox = validating if step["validate"] else stories
            step["is_enqueued"] = bool(outbox.save(db, step["state"], topic=topic))
        except RuleViolation:
            step["has_raised"] = True
        except StoryConflict as conflict:
            assert conflict.rule == "story_type.left_terminal"
            db.rollback()
            continue
        # The story is locked, so the ids have the order of its saves.
        db.execute(f"INSERT INTO saves (line) VALUES ({value})", [json.dumps(step)])
        db.rollback() if step["rollback"] else db.commit()
