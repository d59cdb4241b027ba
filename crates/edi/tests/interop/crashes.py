"""What the tests with killed relays share."""

import os

INVOICES = int(os.environ.get("STORYBUS_INVOICES", "80"))
SETTLE = "UPDATE ON sender_log WHEN NEW.lease_owner IS NULL AND OLD.lease_owner IS NOT NULL"


def kill_before(hub, *writes, payload):
    """Lets a relay run until it tries these writes, kills it, and starts another."""
    hub.run("outbox migrate --edi")
    for n, write in enumerate(writes):
        hub.sql(f"CREATE TRIGGER stop{n} BEFORE {write} BEGIN SELECT RAISE(ABORT, 'halt'); END")
    hub.insert({1: payload})
    relay = hub.relay()
    relay.logs("halt")
    relay.kill()
    for n in range(len(writes)):
        hub.sql(f"DROP TRIGGER stop{n}")
    hub.skip_waits()
    hub.relay()
