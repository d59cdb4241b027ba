"""What an operator or a consumer does about failed messages, with the usual mistakes."""

import operating
from desk import desk


def give_up(d, who, queue, message_id, *, is_known=True):
    """AWS carries the order out later. Unless it can know the message, only the effect counts."""
    path = f"{queue}/messages/{message_id}/dead-letter"
    if is_known:
        d.ask("given up", "POST", path, None, who, drop=("done",))
    else:
        d.w.run.both(lambda side: side.send("POST", path, None, None, who))


def held_up_kill(w, failures, most):
    """A kill waits behind a snapshot that fails, and the wrong messages are given up first."""
    with desk(w, message_types=["story.context"], max_receives=20) as d:
        story = d.story()
        done = d.snapshot(story, 1)
        d.settle("ack", d.receive(1))
        if w.rng.random() < 0.7:
            d.job("POST", f"/admin{d.queue}/replays", {"message_ids": [done]})
            d.drain()
        failing = d.snapshot(story, 2)
        filtered = d.note(story)
        kill = d.kill(story, 3)
        d.archived(kill)
        for _ in range(failures):
            d.settle("nack", d.receive(most))
        # AWS sees only repeated receives, and no acknowledgments.
        mistakes = [(kill, failures > 1), (w.ids.next(), True), (filtered, True), (done, False)]
        for message_id, is_known in w.rng.sample(mistakes, len(mistakes)):
            give_up(d, *d.roles()[0], message_id, is_known=is_known)
        for who, queue in d.roles():
            give_up(d, who, queue, failing)
        # One failure of the kill must not make it a dead letter.
        d.settle("nack", d.receive(most))
        d.drain()
        d.dead_letters()
        give_up(d, *d.roles()[0], failing)


def mistaken_id(w):
    held_up_kill(w, failures=w.rng.randint(2, 4), most=1)


def mistaken_id_at_once(w):
    held_up_kill(w, failures=1, most=1)


def mistaken_id_in_a_batch(w):
    held_up_kill(w, failures=w.rng.randint(1, 3), most=10)


def failing_copy(w):
    """A replayed message fails, and is given up."""
    with desk(w, max_receives=20) as d:
        message_id = d.snapshot(d.story(), 1)
        d.drain()
        d.archived(message_id)
        d.job(
            "POST",
            f"/admin{d.queue}/replays",
            w.rng.choice([{"latest": True}, {"message_ids": [message_id]}]),
        )
        for _ in range(w.rng.randint(1, 3)):
            d.settle("nack", d.receive(1))
        give_up(d, *d.roles()[0], message_id)
        d.drain()
        d.dead_letters()


def rejected(d, count):
    """A dead letter in each of so many stories, the first of which has gone on since."""
    letters = []
    for number in range(count):
        story = d.story()
        letters.append(d.snapshot(story, 1))
        d.settle("reject", d.receive(1), reason=f"reason {number % 2}")
        if number == 0:
            d.archived(d.kill(story, 2))
            d.drain()
    d.dead_letters()
    return letters


def own_jobs(w):
    """The consumer and the operator redrive and replay, and repeat their commands."""
    with desk(w) as d:
        letters = rejected(d, 3)
        own = d.consumer.symbol
        d.ask("its queue", "GET", f"{d.queue}/queue", None, own, **operating.QUEUE)
        listed = operating.member_of("messages")
        d.ask("its dead letters", "GET", f"{d.queue}/dead-letters", None, own, shape=listed)
        body = w.rng.choice(
            [
                {},
                {"skip_outdated": True},
                {"reason": "reason 0"},
                {"cause": "max_receives"},
                {"message_ids": [letters[0], w.ids.next()]},
            ]
        )
        for who, queue in d.roles():
            previews = f"{queue}/redrive-previews"
            d.ask("a preview", "POST", previews, body, who, lag=operating.ARCHIVED)
        job = d.job("POST", f"{d.queue}/redrives", body, own, d.queue)
        d.ask("cancelled too late", "DELETE", job, None, own)
        d.job("POST", f"/admin{d.queue}/redrives", body)
        d.drain()
        d.dead_letters()
        body = w.rng.choice(
            [
                {"latest": True},
                {"latest": True, "skip_ended": True},
                {"message_ids": [*letters[:2], w.ids.next()]},
            ]
        )
        # Each engine has its own order for the last snapshots of different stories.
        shape = operating.member_of("first") if "latest" in body else None
        for who, queue in d.roles():
            previews = f"{queue}/replay-previews"
            d.ask("a preview", "POST", previews, body, who, shape=shape, lag=operating.ARCHIVED)
        d.job("POST", f"{d.queue}/replays", body, own, d.queue)
        d.drain()


def deleted_letters(w):
    """Dead letters are deleted, twice, and then redriven."""
    with desk(w) as d:
        letters = rejected(d, 3)
        queue = f"/admin{d.queue}"
        d.ask("groups", "GET", f"{queue}/dead-letter-groups", shape=operating.member_of("groups"))
        body = w.rng.choice(
            [{}, {"reason": "reason 1"}, {"message_ids": [letters[1], w.ids.next()]}]
        )
        for _ in range(2):
            d.ask("deleted", "POST", f"{queue}/dead-letter-deletions", body)
        d.dead_letters()
        d.job("POST", f"{queue}/redrives", {})
        d.drain()


def outdated_letters(w):
    """The outdated letters are deleted, but not while the filter leaves out the newer snapshot."""
    with desk(w) as d:
        letters = rejected(d, 3)
        queue = f"/admin{d.queue}"
        body = {"only_outdated": True, **w.rng.choice([{}, {"message_ids": letters[:2]}])}
        d.ask("a preview", "POST", f"{queue}/redrive-previews", body, lag=operating.ARCHIVED)
        d.ask("not for a redrive", "POST", f"{queue}/redrives", body)
        for types in (["asset.*"], ["*"], ["*"]):
            d.ask("another filter", "PATCH", queue, {"message_types": types}, drop=("settled_by",))
            d.ask("deleted", "POST", f"{queue}/dead-letter-deletions", body)
            d.dead_letters()


def purge(w):
    """In a workspace of its own, because on AWS a replay follows it."""
    with desk(w) as d:
        d.archived(d.note(d.story()))
        # Only one machine can look into a queue.
        unseen = ("messages", "takedowns", "replay_from")
        d.ask("a preview", "GET", f"/admin{d.queue}/purge-preview", drop=unseen)
        d.ask("purged", "POST", f"/admin{d.queue}/purge", drop=("purged",))
        d.ask("what is left", "GET", f"{d.queue}/messages?wait=0", None, d.consumer.symbol)
