"""The loop against a queue that counts receives, on a simulated clock."""

import asyncio
import contextlib
import json
import math
import os
import random
from collections import defaultdict
from pathlib import Path
from types import SimpleNamespace

import httpx
import pytest
from storybus_client import AsyncConsumer, ConfigError, Refused, Reject
from support import Scripted, label, now, refusal, simulate, snapshots

SCENARIOS = json.loads(Path(os.environ["TEST_SCENARIOS"]).read_text())["scenarios"]
SCALE = int(os.environ.get("TEST_SCALE", 1))


class Fifo(Scripted):
    """As SQS: it holds back only what is behind a hidden message."""

    def __init__(self, stories, length=1, max_receives=5):
        super().__init__(self._answer)
        messages = [it for n in range(stories) for it in snapshots(length, f"{n}-")]
        self.entries = [SimpleNamespace(message=it, count=0, until=0, handle="") for it in messages]
        self.max_receives, self.dead, self.done, self.polls = max_receives, [], [], 0
        self.reasons, self.expired, self.round_trip, self.away = [], [], 0.01, (0, 0)
        self._settled = asyncio.Event()
        self.consumer, self.broken = AsyncConsumer(**self.options("c1")), None

    async def _answer(self, request):
        await asyncio.sleep(self.round_trip)
        if self.broken:
            return self.broken
        if self.away[0] <= now() < self.away[1]:
            return httpx.Response(503)
        if request.method == "GET":
            self.polls += 1
            end = now() + int(request.url.params["wait"])
            while not (listed := self._take(request.url.params)) and now() < end:
                ends = [it.until - now() for it in self.entries if it.until > now()]
                with contextlib.suppress(asyncio.TimeoutError):
                    seconds = max(min([end - now(), *ends]), 0.001)
                    await asyncio.wait_for(self._settled.wait(), seconds)
            self.polls -= 1
            headers = {"storybus-max-receives": str(self.max_receives)}
            return httpx.Response(200, json={"messages": listed}, headers=headers)
        body = json.loads(request.content)
        assert 1 <= len(body["receipt_handles"]) <= 10
        valid = [
            it for it in self.entries if it.handle in body["receipt_handles"] and it.until > now()
        ]
        self.expired += set(body["receipt_handles"]) - {it.handle for it in valid}
        for entry in valid:
            if "delay_seconds" in body:
                entry.until = now() + body["delay_seconds"]
            else:
                self._remove(entry, self.dead if "reason" in body else self.done)
                self.reasons += filter(None, [body.get("reason")])
        self._settled.set()
        self._settled = asyncio.Event()
        return httpx.Response(200, json={"ok": []})

    def _remove(self, entry, place):
        self.entries.remove(entry)
        place.append(label(entry.message))

    def _take(self, query):
        listed, hidden = [], set()
        for it in list(self.entries):
            if len(listed) == int(query["max"]):
                break
            if it.until > now() or it.message.correlation_id in hidden:
                hidden.add(it.message.correlation_id)
            elif it.count >= self.max_receives:
                self._remove(it, self.dead)
            else:
                it.count, it.until = it.count + 1, now() + int(query["visibility"])
                it.handle = f"{label(it.message)}/{it.count}"
                entry = {"receipt_handle": it.handle, "receive_count": it.count}
                listed.append({**entry, "envelope": it.message.envelope})
        return listed

    def drain(self, handler, loops=1, **options):
        """Returns the time that it took."""

        async def work():
            running = asyncio.gather(*(self.consumer.run(handler, **options) for _ in range(loops)))
            while self.entries and not running.done():
                assert now() < 10_000
                await asyncio.sleep(1)
            self.consumer.stop()
            await running
            assert not self.expired
            return now()

        return simulate(work())


@pytest.mark.parametrize(
    "scenario",
    [it for it in SCENARIOS if SCALE > 1 or not it.get("is_long")],
    ids=lambda it: it["name"],
)
def test_the_scenarios_of_every_language(scenario, caplog):
    caplog.set_level("CRITICAL")
    arrivals = sorted(
        (it["at"] + n * it["every"], it["kinds"][n % len(it["kinds"])])
        for it in scenario["arrivals"]
        for n in range(
            it["count"] * (1 if {"is_long", "is_fixed_size"} & scenario.keys() else SCALE)
        )
    )
    length = scenario.get("story_length", 1)
    queue = Fifo(len(arrivals) // length, length, scenario.get("max_receives", 5))
    queue.round_trip, queue.away = (
        scenario.get("round_trip", 0.01),
        scenario.get("bus_away", (0, 0)),
    )
    timed, successes = [], []
    # When each good message can first succeed.
    good, waits, states = {}, {}, set()
    for entry, (at, kind) in zip(queue.entries, arrivals, strict=True):
        entry.until = at
        timed += [label(entry.message)] * (kind in scenario.get("timed_kinds", kind))
        if (end := scenario.get("fails_until", {}).get(kind, 0)) is not None:
            good[label(entry.message)] = max(entry.until, end)

    async def broken(_):
        raise ConnectionError

    async def handler(message):
        if now() < good.get(label(message), math.inf):
            raise ConnectionError
        waits[label(message)] = now() - good[label(message)]
        successes.append(label(message))
        await asyncio.sleep(scenario.get("handler_seconds", 0))

    async def run_until(end):
        consumer = AsyncConsumer(**queue.options("c1"))
        handlers = [broken] * scenario.get("has_broken_replica", 0) + [handler]
        concurrency = scenario.get("concurrency", 1)
        running = asyncio.gather(*(consumer.run(it, concurrency=concurrency) for it in handlers))
        while now() < end and (
            queue.entries if "drains" in scenario else good.keys() - waits.keys() - set(queue.dead)
        ):
            assert now() < arrivals[-1][0] + 7200, "it has stalled"
            states.add(consumer.health().state)
            await asyncio.sleep(1)
        consumer.stop()
        await running

    async def work():
        await run_until(scenario.get("restart_at", 0))
        await run_until(math.inf)

    simulate(work())
    assert len(successes) == len(waits) and not queue.expired
    assert max(waits.get(it, 0) for it in timed) <= scenario["longest_wait"]
    assert len(good) - len(waits) <= scenario["most_dead"]
    assert scenario.get("pauses") in (None, "paused" in states)


@pytest.mark.parametrize(
    ("options", "times", "reason"),
    [
        ({}, [0, 30, 90, 210, 450], "KeyError"),
        ({"max_retry_delay": 70, "send_error_text": True}, [0, 30, 90, 160, 230], "KeyError: 'pw'"),
        ({"retry_delay": 400}, [0, 400, 800, 1200, 1600], "KeyError"),
    ],
)
def test_a_bad_message_waits_longer_each_time_and_is_rejected_with_its_error(
    options, times, reason
):
    queue, attempts = Fifo(1), []

    async def handler(_):
        attempts.append(round(now(), -1))
        raise KeyError("pw")

    queue.drain(handler, **options)
    assert (attempts, queue.reasons) == (times, [f"the handler failed: {reason}"])


def test_a_stop_gives_a_reason_to_the_messages_that_cannot_come_again():
    queue = Fifo(7, max_receives=1)

    async def handler(_):
        if now() > 100:
            queue.consumer.stop()
        raise OSError

    queue.drain(handler)
    assert queue.reasons == ["the handler failed: OSError"] * 7


def test_a_loop_that_keeps_up_has_about_one_receive():
    queue, polls = Fifo(40), []
    for number, entry in enumerate(queue.entries):
        entry.until = number

    async def handler(_):
        await asyncio.sleep(0.5)
        polls.append(queue.polls)

    queue.drain(handler, concurrency=12)
    assert max(polls[5:]) == 1


@pytest.mark.parametrize("seed", range(1, 1 + int(os.environ.get("TEST_SEEDS", 3))))
def test_stories_stay_in_order_through_outages_and_bad_messages(seed, caplog):
    caplog.set_level("CRITICAL")
    chance, queue, applied = random.Random(seed), Fifo(12, 4), defaultdict(list)
    bad = {label(it.message) for it in chance.sample(queue.entries, 2)}
    up, down = chance.uniform(3, 20), chance.uniform(10, 200)

    async def handler(message):
        await asyncio.sleep(chance.random())
        if label(message) in bad or (now() < 500 and now() % (up + down) > up):
            raise ConnectionError
        applied[message.correlation_id].append(label(message))

    options = {"max_messages": [1, 10][seed % 2], "concurrency": [1, 4][seed // 2 % 2]}
    queue.drain(handler, loops=chance.choice([1, 2]), **options)
    assert bad <= set(queue.dead) and len(queue.dead) <= 6
    assert all(it == sorted(set(it)) for it in applied.values())
    assert sum(map(len, applied.values())) + len(queue.dead) == 48


@pytest.mark.parametrize(("concurrency", "max_receives"), [(1, 1), (5, 5)])
def test_a_message_that_kills_the_process_dies_alone(concurrency, max_receives):
    queue = Fifo(20, 2, max_receives)

    async def live():
        async def handler(message):
            await asyncio.sleep(0.2)
            if label(message) == "9-1":
                queue.broken = httpx.Response(502)
                process.cancel()
            await asyncio.sleep(0.2)

        process = asyncio.create_task(queue.consumer.run(handler, concurrency=concurrency))
        await asyncio.wait([process], timeout=100)
        process.cancel()
        await asyncio.wait([process])
        queue.broken = None

    async def supervise():
        while queue.entries:
            await live()

    simulate(supervise())
    assert queue.dead == ["9-1"]


def test_stories_run_side_by_side_and_an_idle_loop_has_one_receive():
    queue, running, polls = Fifo(16, 2), [], []

    async def handler(message):
        running.append(queue.consumer.health().in_progress)
        await asyncio.sleep(50 if label(message) == "15-2" else 5)
        polls.append(queue.polls)

    assert queue.drain(handler, concurrency=8) < 75
    assert (max(running), polls[-1]) == (8, 1)


@pytest.mark.parametrize(("max_messages", "seconds"), [(1, 1), (10, 62)])
def test_a_hanging_handler_leaves_other_stories_to_an_idle_loop(max_messages, seconds):
    queue, times = Fifo(30), []

    async def handler(message):
        times.append(now())
        await asyncio.sleep(500 if label(message) == "5-1" else 0)

    queue.drain(handler, loops=2, max_messages=max_messages)
    assert len(times) == 30 and max(times) < seconds


def test_a_handler_gets_a_warning_and_then_fails(caplog):
    queue, ends = Fifo(1, 2), []

    async def handler(message):
        if label(message) == "0-1":
            await asyncio.sleep(9)
            ends.append(queue.consumer.health().state)
            await asyncio.sleep(2)
            ends.append("not cancelled")

    queue.drain(handler, handler_timeout=10)
    assert (ends, queue.dead, queue.done) == (["slow"] * 5, ["0-1"], ["0-2"])
    assert caplog.text.index("more than 5 s") < caplog.text.index("handler_timeout of 10 s")
    assert queue.consumer.health().state == "stopped"


def test_the_health_follows_the_bus_and_says_why_the_loop_has_ended(caplog):
    queue = Fifo(0)
    seen = [queue.consumer.health()]

    async def work():
        running = asyncio.create_task(queue.consumer.run(print))
        for answer in (httpx.Response(503), None, httpx.Response(403, json=refusal("a.rule"))):
            queue.broken = answer
            await asyncio.sleep(40)
            seen.append(queue.consumer.health())
        await running

    with pytest.raises(Refused):
        simulate(work())
    assert [it.state for it in seen] == ["starting", "disconnected", "running", "failed"]
    assert [it.is_healthy for it in seen] == [False, False, True, False]
    assert "a.rule" in seen[-1].reason and "the consumer ends" in caplog.text


@pytest.mark.parametrize("name", ["concurrency", "handler_timeout", "max_retry_delay"])
def test_an_option_out_of_range_is_named(name):
    with pytest.raises(ConfigError, match=name):
        Fifo(1).drain(print, **{name: 0})


def acks(queue):
    sent = [it for it in queue.requests if it.url.path.endswith("/ack")]
    return [len(json.loads(it.content)["receipt_handles"]) for it in sent]


@pytest.mark.parametrize(("stories", "length"), [(201, 1), (1, 201)])
@pytest.mark.parametrize("returned", [0, 9], ids=["new", "after a deployment"])
def test_the_messages_of_a_receive_are_acknowledged_together(stories, length, returned):
    queue = Fifo(stories, length)
    for entry in queue.entries[:returned]:
        entry.count = 1
    queue.round_trip = 0.3
    seconds = queue.drain(lambda _: asyncio.sleep(0), max_messages=10)
    assert acks(queue) == [1] + [10] * 20
    assert seconds / 0.3 / 201 < 0.15


@pytest.mark.parametrize(("arrival", "size"), [(10, 10), (115, 1), (170, 1), (190, 10)])
def test_a_failure_turns_batches_off_only_around_its_retry(arrival, size, caplog):
    queue = Fifo(22)
    for entry in queue.entries[2:]:
        entry.until = arrival

    async def handler(message):
        if label(message) == "0-1" and message.receive_count == 1:
            raise OSError

    queue.drain(handler, max_messages=10, retry_delay=120)
    assert max(acks(queue)) == size


@pytest.mark.parametrize("concurrency", [1, 4])
@pytest.mark.parametrize("first_fails", [1, 5])
def test_the_messages_behind_a_failing_one_keep_their_receives(concurrency, first_fails, caplog):
    queue, seen = Fifo(60, 4), defaultdict(list)
    for place, entry in enumerate(queue.entries[4:]):
        entry.until = 1 + place // 4 * 13

    async def handler(message):
        if label(message).startswith("1-"):
            calls = seen[label(message)]
            calls.append(message.receive_count)
            if len(calls) <= (first_fails if label(message) == "1-1" else 1):
                raise OSError

    queue.drain(handler, max_messages=10, concurrency=concurrency)
    assert [seen[f"1-{number}"] for number in (2, 3, 4)] == [[2, 3]] * 3


@pytest.mark.parametrize("has_finished", [False, True])
@pytest.mark.parametrize("is_handler_first", [False, True])
def test_cancelling_all_tasks_acknowledges_only_a_finished_handler(has_finished, is_handler_first):
    queue = Fifo(1)

    def cancel_all(handling, spared):
        tasks = asyncio.all_tasks() - {spared}
        for task in sorted(tasks, key=lambda it: (it is handling) != is_handler_first):
            task.cancel()

    async def work():
        main = asyncio.current_task()

        async def handler(_):
            asyncio.get_running_loop().call_soon(cancel_all, asyncio.current_task(), main)
            if not has_finished:
                with contextlib.suppress(asyncio.CancelledError):
                    await asyncio.sleep(5)

        await asyncio.wait([asyncio.create_task(queue.consumer.run(handler))])

    simulate(work())
    assert queue.done == ["0-1"] * has_finished


def test_a_handler_that_returns_when_its_time_is_over_has_failed(caplog):
    queue = Fifo(1)

    async def handler(_):
        with contextlib.suppress(asyncio.CancelledError):
            await asyncio.sleep(20)

    queue.drain(handler, handler_timeout=10)
    assert queue.dead == ["0-1"]


def test_a_handler_that_is_cancelled_from_inside_has_failed(caplog):
    queue = Fifo(1, 2)

    async def handler(message):
        if label(message) == "0-1":
            # As a call does whose pool is closed meanwhile.
            call = asyncio.create_task(asyncio.sleep(1))
            call.cancel()
            await call

    queue.drain(handler)
    assert (queue.dead, queue.done) == (["0-1"], ["0-2"])
    assert queue.requests[0].url.params["visibility"] == "60"


def test_an_extension_also_covers_the_handled_messages_of_its_story():
    """Otherwise a late acknowledgment could fail for those, and succeed for later ones."""
    queue = Fifo(1, 11)
    queue.drain(lambda _: asyncio.sleep(0.3), max_messages=10, visibility=4)
    unacknowledged, extensions = [f"0-{number}/1" for number in range(1, 12)], 0
    for request in (it for it in queue.requests if it.method == "POST"):
        handles = json.loads(request.content)["receipt_handles"]
        if request.url.path.endswith("/ack"):
            del unacknowledged[: len(handles)]
        else:
            assert handles == unacknowledged
            extensions += 1
    assert extensions


def test_a_message_that_has_failed_here_is_no_suspect_and_holds_up_no_other(caplog):
    queue, times = Fifo(2, max_receives=2), []
    queue.entries[1].until = 45

    async def handler(message):
        times.append(round(now()))
        if label(message) == "0-1":
            await asyncio.sleep(10)
            raise OSError

    queue.drain(handler, concurrency=2)
    assert times == [0, 40, 45]


@pytest.mark.parametrize(("has_failure", "receives"), [(False, [4, 4, 4]), (True, [3, 3, 3])])
def test_a_worn_story_is_received_singly_unless_handlers_fail(has_failure, receives, caplog):
    queue, seen = Fifo(3, 3), []
    for entry in queue.entries[6:]:
        entry.count, entry.until = 2, 5

    async def handler(message):
        if has_failure and label(message) == "0-1" and message.receive_count == 1:
            raise OSError
        if label(message).startswith("2-"):
            seen.append(message.receive_count)

    queue.drain(handler, max_messages=10)
    assert seen == receives


@pytest.mark.parametrize("event", ["hang", "failure", "reject", "stop"])
def test_handled_messages_do_not_wait_long_for_their_acknowledgment(event, caplog):
    queue, seen = Fifo(11), []

    async def handler(message):
        if label(message) == "4-1" and not seen:
            seen.append(list(queue.done))
            if event in ("failure", "reject"):
                raise OSError if event == "failure" else Reject
            if event == "stop":
                queue.consumer.stop()
            await asyncio.sleep(1.1 if event == "hang" else 0.1)
        if label(message) in ("4-1", "5-1"):
            seen.append(list(queue.done))

    queue.drain(handler, max_messages=10)
    assert seen[:2] == [["0-1"], ["0-1", "1-1", "2-1", "3-1"]]
    assert ("4-1" in queue.done) == (event != "reject")
