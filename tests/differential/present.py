"""The present state of a story: its last snapshot, its page, resets, handovers and erasures."""

import operating
import pulling
from desk import desk

LATE = {"lag": operating.ARCHIVED}


def history_known_to_both(body):
    return {**body, "events": [operating.known_to_both(event) for event in body["events"]]}


def last_snapshot(w):
    with desk(w) as d:
        story = d.story()
        first = d.snapshot(story, 1)
        d.note(story)
        last = d.kill(story, 2) if w.rng.random() < 0.3 else d.snapshot(story, 2)
        d.archived(last)
        path = f"{d.own}/stories/{story}/snapshot"
        for who in (d.consumer.symbol, d.producer.symbol):
            d.ask("the last snapshot", "GET", path, None, who, **LATE)

        def unchanged(side):
            tag = side.send("GET", path, None, None, d.consumer.symbol).headers["etag"]
            return side.send("GET", path, None, {"if-none-match": tag}, d.consumer.symbol)

        w.run.alike("a snapshot that it has", unchanged)
        d.ask("for an operator", "GET", f"/admin{path}")
        d.ask("no such story", "GET", f"{d.own}/stories/other/snapshot", None, d.consumer.symbol)
        operating.trace(w, d.workspace, last)
        d.ask("its messages", "GET", f"{d.admin}/stories/{story}", **LATE)
        history = f"{d.admin}/story-history?story_id={story}"
        d.ask("its history", "GET", history, shape=history_known_to_both, **LATE)
        since = w.rng.choice([first, last])
        d.ask("a difference", "GET", f"{d.admin}/messages/{last}/difference?since={since}")
        d.ask("from nothing", "GET", f"{d.admin}/messages/{last}/difference?since={w.ids.next()}")
        query = w.rng.choice(
            [
                f"message_ids={last}&message_ids={first}",
                f"from={operating.written(w.began)}&story_ids={story}&with_events=true",
                f"from={operating.written(w.began)}&message_types=asset.*",
            ]
        )
        # `incomplete` says that the archive may be behind, which only that of AWS can be.
        d.ask("listed", "GET", f"{d.admin}/messages?{query}", drop=("incomplete",), **LATE)


def story_page(w):
    """A kill is refused, or becomes a dead letter, and is then sent again."""
    with desk(w) as d:
        story = d.story()
        d.snapshot(story, 1)
        d.drain()
        if w.rng.random() < 0.5:
            d.kill(story, 2, no_such_member=True)
        else:
            d.archived(d.snapshot(story, 2))
            d.settle("reject", d.receive(1), reason="no map")

        def without_acknowledgments(body):
            holders = [it for it in body["consumers"] if it["state"] == "dead_letter"]
            return {**body, "consumers": holders}

        def look():
            late = {"lag": operating.NOTED}
            status = f"{d.admin}/story-status?story_id={story}"
            d.ask("its page", "GET", status, shape=without_acknowledgments, **late)
            for mark in ("kill_refused", "refused", "dead_letter"):
                d.ask("marked", "GET", f"{d.admin}/stories?mark={mark}", **late)
            d.ask("refusals", "GET", f"{d.admin}/refusals", **late)

        look()
        d.archived(d.kill(story, 3))
        d.drain()
        look()


def dismissal(w):
    """A stranger's kill is refused and dismissed, and is then refused again."""
    with desk(w) as d:
        stranger = w.producer(d.workspace)
        story = d.story()
        d.archived(d.snapshot(story, 5))
        marked = f"{d.admin}/stories?mark=kill_refused"
        for _ in range(2):
            d.kill(story, 2, producer=stranger)
            d.ask("marked", "GET", marked, lag=operating.NOTED)
            for name in ["no-such-story", *[story] * w.rng.randint(1, 2)]:
                d.ask("a dismissal", "POST", f"{d.admin}/stories/{name}/dismiss-refusals")
            d.ask("no longer marked", "GET", marked)
        # A round reports a takedown after seconds on one machine, and after minutes on AWS.
        for members in {"story_ids": []}, {"story_ids": ["no-such-story"]}:
            d.ask("a dismissal of takedowns", "POST", f"/admin{d.queue}/dismiss-takedowns", members)
        d.drain()


def reset(w):
    """A story begins again; the reset is repeated, and is given for another story."""
    with desk(w) as d:
        story = d.story()
        d.archived(d.kill(story, 5) if w.rng.random() < 0.5 else d.snapshot(story, 5))
        d.snapshot(story, 1)
        for name in ["no-such-story", *[story] * w.rng.randint(1, 2)]:
            d.ask("a reset", "POST", f"{d.admin}/stories/{name}/reset")
        d.archived(d.snapshot(story, 1))
        d.snapshot(story, 1)
        d.drain()
        path = f"{d.own}/stories/{story}/snapshot"
        d.ask("the last snapshot", "GET", path, None, d.consumer.symbol, **LATE)
        d.job("POST", f"/admin{d.queue}/replays", {"latest": True})
        d.drain()


def handover(w):
    with desk(w, {"enforce_story_owner": True}) as d:
        other = w.producer(d.workspace)
        story = d.story()
        d.snapshot(story, 1)
        d.snapshot(story, 2, other)
        for owner in (d.consumer.symbol, other.symbol, other.symbol):
            body = {"producer_id": f"<<{owner}>>"}
            d.ask("a handover", "POST", f"{d.admin}/stories/{story}/handover", body)
        d.snapshot(story, 3)
        d.snapshot(story, 3, other)
        d.drain()


def erasure(w):
    """A story with a dead letter and a waiting message is erased, twice; another one stays."""
    with desk(w) as d:
        story = d.story()
        erased = d.snapshot(story, 1)
        d.settle("reject", d.receive(1), reason="no map")
        d.dead_letters()
        d.note(story)
        d.archived(d.snapshot(story, 2))
        d.archived(d.snapshot(d.story(), 1))
        at = f"{d.admin}/stories/{story}"
        d.ask("a preview", "GET", f"{at}/erasure-preview", **LATE)
        d.ask("another story", "DELETE", f"{d.admin}/stories/no-such-story")
        for _ in range(w.rng.randint(1, 2)):
            d.job("DELETE", at)
        d.ask("erasures", "GET", f"{d.admin}/erasures")
        d.ask("its content", "GET", f"{d.admin}/messages/{erased}/envelope")
        d.ask("its last snapshot", "GET", f"{at}/snapshot", shape=lambda body: body["payload"])
        d.dead_letters()
        w.run.check("what is left", *w.run.both(lambda side: left_over(d, side)))
        d.snapshot(story, 9)


def left_over(d, side):
    """The headlines that the consumer gets, and the last payload of each story.

    On AWS the kill of an erasure comes more than once. The bus gives that kill its id and time.
    """
    _, got = pulling.receive_all(side, d.queue, d.consumer.symbol, pulling.HIDDEN, 2)
    payloads = [{**it["envelope"]["payload"], "updated_at": None} for it in got]
    headlines = sorted({str(it.get("headline")) for it in payloads})
    return headlines, {it.get("story_id"): it for it in payloads}
