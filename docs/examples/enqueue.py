"""Enqueues envelopes with a plain INSERT: enqueue.py OUTBOX FILE…"""

import json
import sqlite3
import sys
from pathlib import Path

connection = sqlite3.connect(sys.argv[1], timeout=10)
for file in sys.argv[2:]:
    payload = Path(file).read_bytes()
    envelope = json.loads(payload)
    with connection:  # One transaction: write your own rows in it too.
        connection.execute(
            "INSERT INTO sender_log (target, key, order_group, payload) VALUES ('bus', ?, ?, ?)",
            (envelope["message_id"].lower(), envelope["correlation_id"].lower(), payload),
        )
