"""What the bus says about itself and its clients."""

import operating
from desk import desk

# AWS has neither the samples of a queue at once, nor a look at its oldest message.
MEASURED = ("depth", "oldest", "oldest_age_seconds", "queue_url")


def consumer_hints(w):
    """A consumer gets a dead letter, is paused or disabled, and recovers."""
    with desk(w) as d:

        def look():
            late = {"drop": MEASURED, "lag": operating.DIED}
            d.ask("all consumers", "GET", f"{d.admin}/health", **late)
            # The steps of the traffic depend on the clock, and on how late the archive is.
            only = "/admin/findings?tenant=" + d.admin.rpartition("/")[2]
            d.ask("the findings", "GET", only, drop=("tenants",), lag=operating.DIED)
            d.ask("one consumer", "GET", f"/admin{d.queue}/health", **late)

        look()
        d.archived(d.note(d.story()))
        d.settle("reject", d.receive(1), reason="no map")
        own = f"{d.queue}/health"
        d.ask("itself", "GET", own, None, d.consumer.symbol, drop=MEASURED, lag=operating.DIED)
        setting = w.rng.choice(["paused", "disabled"])
        for value in (True, False):
            d.ask("changed", "PATCH", f"/admin{d.queue}", {setting: value}, drop=("settled_by",))
            look()
        d.job("POST", f"/admin{d.queue}/redrives", {})
        look()


def producer_hints(w):
    with desk(w) as d:
        story = d.story()
        d.snapshot(story, 1)
        for _ in range(w.rng.randint(0, 4)):
            d.snapshot(story, 2, no_such_member=True)
        d.ask("producers", "GET", f"{d.admin}/producer-health", lag=operating.NOTED)
        message = d.envelope(story, "asset.note", {"text": "note"})
        d.ask("a dry run", "POST", f"{d.admin}/producers/<<{d.producer.symbol}>>/validate", message)


def no_restore(w):
    workspace, producer = w.any_producer()
    at = f"{operating.tenant(workspace)}/restore"
    w.run.request("a restore", "GET", at, None, "O0")
    w.run.request("closed", "POST", f"{at}/close", None, "O0")
    w.run.request("resumed", "POST", "/admin/restore/resume", None, "O0")
    body = {"known_restore": w.rng.choice([0, 0, 7])}
    w.run.request("a check", "POST", "/jwt/restore-check", body, producer.symbol)


def the_bus(w):
    ask = w.run.request
    ask("the caller", "GET", "/admin/me", None, "O0", drop=("name",))
    ask("the bus", "GET", "/admin/health", None, "O0")
    own = ("max_tenants", "max_consumers", "role_arn_prefix", "reader_accounts")
    ask("limits", "GET", "/admin/limits", None, "O0", drop=own)
    ask("a ticket", "POST", "/admin/tickets", None, "O0", drop=("ticket",))
    ask("signed out", "DELETE", "/admin/sessions", None, "O0")
    ask("the root", "GET", "/", shape=sorted)
    ask(
        "OAuth",
        "GET",
        "/.well-known/oauth-authorization-server",
        drop=("issuer", "token_endpoint", "jwks_uri"),
    )
    ask("a schema", "GET", f"/schemas/{w.rng.choice(['envelope', 'story-context'])}.schema.json")
