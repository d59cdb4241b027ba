"""A seeded run with a partner that books every copy, lost requests and answers, a proxy that fails
before or after it has forwarded, late and repeated acknowledgments, corrections, and a restore or a
planned switchover. The operator runs only what `outbox show` advises. A second run has batches of
messages that a healthy REST partner fails on.

STORYBUS_SEEDS sets the number of runs.
"""

import collections
import json
import os
import random
import re
import time

import pytest
from hub import toml
from interchanges import acknowledgment, edifact, x12
from server import Handler, Server

SEEDS = range(int(os.environ.get("STORYBUS_SEEDS", "2")))
# These are replaced right after they are enqueued, and the partner rejects none of them.
REPLACED_AT_ONCE = ["X8", "X9", "E8", "E9"]


class Books:
    """The partner. Its choices depend on the seed and the request, not on their order."""

    def __init__(self, seed):
        self.seed, self.sent, self.mail = seed, {}, []
        self.attempts, self.booked = collections.Counter(), collections.Counter()
        self.arrived, self.rejected = {}, {}
        # The control numbers with an attempt whose end the hub cannot know.
        self.doubtful = set()
        self.overtakers = []

    def serve(self, request):
        control = int(re.match(r"<(\d+)", request.id)[1])
        self.attempts[control] += 1
        dice = random.Random(f"{self.seed} {control} {self.attempts[control]}")
        fault = dice.choice(["request", "maintenance", "answer", "gateway", "proxy", None, None])
        if fault:
            self.doubtful.add(control)
        if fault == "maintenance":
            request.answer({"Retry-After": "0"}, status=503)
        if fault in {"request", "maintenance"}:
            return
        mdn, numbers = request.process(), self.sent[control]
        rejected = {at: it for at, it in enumerate(numbers, 1) if dice.random() < 0.25}
        if is_replacement(numbers[0]) or numbers[0] in REPLACED_AT_ONCE:
            rejected = {}
        if is_replacement(numbers[0]) and numbers[0].rstrip("'") not in self.booked:
            self.overtakers.append(numbers[0])
        self.rejected[control] = set(rejected.values())
        self.arrived[control] = set(numbers) - self.rejected[control]
        self.booked.update(self.arrived[control])
        self.mail += [self.acknowledge(control, rejected, dice)] * dice.choice([1, 1, 2])
        if fault == "gateway":
            request.answer(status=504)
        elif fault == "proxy":
            request.answer({"Retry-After": "0"}, status=503)
        elif not fault:
            request.answer(*mdn)

    def acknowledge(self, control, rejected, dice):
        count = len(self.sent[control])
        if self.sent[control][0].startswith("X"):
            sets = dice.choice(["", "".join(f"AK2*810*{at}~AK5*R*5~" for at in rejected)])
            total = f"{'P' if rejected else 'A'}*{count}*{count}*{count - len(rejected)}"
            body = f"AK1*IN*{control}~{sets}AK9*{total}"
        elif rejected and dice.random() < 0.5:
            body = "BGM+313+1+27" + "".join(f"'RFF+IV:{it}" for it in rejected.values())
        else:
            body = f"UCI+{control}+HUB+ACME+7" + "".join(f"'UCM+{at}+INVOIC+4" for at in rejected)
        return acknowledgment(body, control)


def is_replacement(document):
    """A document is its number, with a prime for the replacement of an accepted one."""
    return document.endswith("'")


def build(control, documents):
    numbers = [(it.rstrip("'"), is_replacement(it)) for it in documents]
    if documents[0].startswith("X"):
        sets = [f"BIG*20261005*{it}******0{5 if replaces else 0}" for it, replaces in numbers]
        return x12(control, "IN", 810, sets)
    headers = [f"BGM+380+{it}+{5 if replaces else 9}" for it, replaces in numbers]
    return edifact(control, "INVOIC", headers)


def enqueue(hub, books, batches):
    new = dict(enumerate(batches, len(books.sent) + 1))
    books.sent |= new
    hub.insert({control: build(control, documents) for control, documents in new.items()})


def follow_advice(hub, books, control):
    """The operator phones only where the advice says so. Returns the invoices that are free now."""
    shown, released = hub.run(f"outbox show {control} --target acme"), []
    pattern = r"storybus (outbox (?:confirm|resend|release) .*?acme) +(.*)"
    for command, when in re.findall(pattern, shown):
        commands = [command]
        if "NUMBER" in command:
            unclear = re.findall(r"(\S+): may have arrived", shown)
            missing = [it for it in unclear if it in books.rejected[control]]
            commands = [command.replace("NUMBER", it) for it in missing]
        elif "the partner says" in when and ("has not" in when) == (control in books.arrived):
            continue
        for words in commands:
            output = hub.run(f"{words} --yes --json", None if "others" in when else 0)
            released += json.loads(output).get("documents", [])
    return released


def listed(hub):
    return json.loads(hub.run("outbox list --json --limit 1000"))["messages"]


def move(hub, between):
    """Puts a copy of the outbox in its place, after `between` has run."""
    hub.sql("VACUUM INTO '" + str(hub.folder / "backup.db") + "'")
    between()
    for file in hub.folder.glob("hub.db*"):
        file.unlink()
    (hub.folder / "backup.db").rename(hub.folder / "hub.db")


def build_again(hub, books, batches):
    """After a restore, the application builds some invoices again. None of them may leave."""
    dice = random.Random(f"{books.seed} copies")
    if first_command := dice.choice([None, "outbox restored --yes", "outbox list"]):
        hub.run(first_command)
    if dice.random() < 0.5 or not first_command:
        hub.drain(None)
    copies = dict(enumerate(dice.sample(batches, 3), 901))
    books.sent |= copies
    hub.insert({control: build(control, documents) for control, documents in copies.items()})
    hub.drain(None)
    assert not set(copies) & set(books.attempts)
    hub.sql("DELETE FROM sender_log WHERE CAST(key AS INTEGER) > 900")
    for control in copies:
        del books.sent[control]


@pytest.mark.parametrize("seed", SEEDS)
def test_nothing_is_booked_twice_and_only_doubts_and_rejections_need_a_person(hub, peer, seed):
    books, dice = Books(seed), random.Random(seed)
    peer.dedupes, peer.handler = False, books.serve
    hub.configure(dedupes=False)
    batches = [[f"{kind}{n}{it}" for it in "abc"] for kind in "XE" for n in range(2)]
    batches += [[it + mark] for it in REPLACED_AT_ONCE for mark in ["", "'"]]
    hub.run("outbox migrate --edi")
    if seed % 2:
        enqueue(hub, books, batches)
        move(hub, lambda: hub.drain(None))
        # The stored requests are lost too, so a resend has other bytes.
        peer.requests.clear()
        books.doubtful |= set(books.sent)
        build_again(hub, books, batches)
    else:
        # The application is back before the relay. The creation time of a file cannot be set.
        move(hub, lambda: time.sleep(1.1))
        enqueue(hub, books, batches)
    expected, to_replace = {it for batch in batches for it in batch}, {"X0a", "E0a"}
    corrected = collections.defaultdict(set)
    for _ in range(60):
        hub.drain(None)
        books.mail.sort()
        dice.shuffle(books.mail)
        if due := [books.mail.pop() for _ in range((len(books.mail) + 1) // 2)]:
            hub.receipt(b"".join(due))
        messages = {int(it["key"]): it for it in listed(hub)}
        assert set(books.booked.values()) <= {1} and not books.overtakers
        assert {n for n, it in messages.items() if it["state"] == "delivered"} <= set(books.arrived)
        keys = [n for n, it in messages.items() if it["state"] != "delivered" or "rejected" in it]
        for n in keys:
            is_held = messages[n]["waiting"] and is_replacement(books.sent[n][0])
            assert n in books.doubtful or books.rejected.get(n) or is_held, messages[n]
        if not keys and not books.mail and not to_replace:
            break
        new = [[f"{it}'"] for it in sorted(to_replace & set(books.booked))]
        to_replace -= set(books.booked)
        expected |= {it for (it,) in new}
        for n in keys:
            # The application corrects a clear rejection a round before the operator looks at it.
            documents = hub.show(n).get("edi", {}).get("documents", [])
            free = {it["value"] for it in documents if it["arrival"] == "rejected"} - corrected[n]
            free = free or set(follow_advice(hub, books, n)) - corrected[n]
            corrected[n] |= free
            new += [sorted(free)] if free else []
        if new:
            enqueue(hub, books, new)
    assert not keys and books.booked == dict.fromkeys(expected, 1)


class Order(Handler):
    def message_id(self):
        return self.headers["idempotency-key"].strip('"')

    def serve(self):
        """The key of a bad order ends with its status. With 0, the connection is cut."""
        if status := int(self.id.rpartition("-")[2]):
            self.answer(status=status)


@pytest.mark.parametrize("seed", SEEDS)
def test_the_wait_of_a_good_message_does_not_grow_with_the_bad_ones(hub, seed):
    dice = random.Random(seed)
    api = Server(None, Order, "/orders")
    settings = {"url": api.url, "concurrency": 2}
    hub.write("partners.toml", f"partners.acme = {toml(settings | {'memory': '24h'})}".encode())
    relay = "relay --partners partners.toml --no-bus --no-listen --until-empty --max-attempts 1"

    def bad(batch, count):
        return [f"bad{batch}.{n}-{dice.choice([0, 408, 500, 502, 503])}" for n in range(count)]

    try:
        # Each run has the retries of all earlier batches, which are due, and a new batch.
        for batch, count in enumerate([10, 100, 10]):
            good = [f"good{batch}.{n}-201" for n in range(3)]
            hub.insert(dict.fromkeys(bad(f"{batch}a", 6) + good + bad(batch, count), b"{}"))
            hub.skip_waits()
            api.requests.clear()
            hub.run(relay, 4)
            assert set(good) <= set(api.ids()[:30])
    finally:
        api.stop()
