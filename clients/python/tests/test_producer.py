import asyncio
import json
import pickle
import subprocess
import sys
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import httpx
import pytest
from storybus_client import AsyncProducer, BatchError, Message, Producer, Refused, Unavailable
from support import (
    SYSTEM,
    Scripted,
    accepted,
    label,
    now,
    refusal,
    simulate,
    snapshots,
    story,
    untidy,
)


def test_a_retry_is_a_duplicate_and_a_refusal_has_its_rules(bus):
    first, second = snapshots(2)
    with Producer(**bus.producer.login) as producer:
        assert [producer.publish(it).duplicate for it in (second, second.body)] == [False, True]
        with pytest.raises(Refused) as refused:
            producer.publish(first)
    copy = pickle.loads(pickle.dumps(refused.value))
    assert (copy.status, copy.rules[0]) == (409, "sequence_number.not_increasing")
    assert bus.consumer.pull() == [second.envelope]


@pytest.mark.parametrize("count", [5, 7])
def test_a_refusal_counts_the_violations_that_it_does_not_name(bus, count):
    message = story("a").envelope | {f"unknown_{number}": 1 for number in range(count)}
    with Producer(**bus.producer.login) as producer, pytest.raises(Refused) as refused:
        producer.publish(message)
    assert len(refused.value.violations) == count
    assert str(refused.value).partition("; and ")[2] == {5: "", 7: "2 more in `violations`"}[count]


def test_the_default_retries_outlast_an_interrupted_publish_and_batch(bus):
    producer = AsyncProducer(**bus.producer.login)
    single = story("a")
    batch = snapshots(2, "b") + snapshots(2, "c")
    bus.interrupt_publish(times=2)

    async def publish():
        await asyncio.gather(producer.publish(single), producer.publish_all(batch))

    asyncio.run(publish())
    received = sorted(bus.consumer.pull(), key=lambda it: it["payload"]["story_id"])
    assert received == [it.envelope for it in (single, *batch)]
    assert bus.log().count("interrupted a publish") == 2


def test_tasks_keep_each_story_in_order_also_on_a_second_event_loop(bus):
    producer = AsyncProducer(**bus.producer.login)

    async def publish(messages):
        await asyncio.gather(*map(producer.publish, messages))

    for names in ("ab", "cd"):
        asyncio.run(publish([it for name in names for it in snapshots(15, name)]))
    received = [label(Message(it)) for it in bus.consumer.pull()]
    for name in "abcd":
        assert [it for it in received if it[0] == name] == [f"{name}{n}" for n in range(1, 16)]


def test_a_batch_of_any_size_goes_on_after_a_refused_message(bus):
    messages = [it.body for it in snapshots(120)]
    messages[50] = json.dumps(json.loads(messages[50]), indent=1).encode()
    messages.insert(10, story(sequence_number=0).body)
    messages += [story(name, headline="é" * 110_000).body + b"\r\n" for name in "abcdef"]
    with Producer(**bus.producer.login) as producer, pytest.raises(BatchError) as error:
        producer.publish_all(iter(messages))
    results = error.value.results
    assert [n for n, it in enumerate(results) if isinstance(it, Exception)] == [10]
    assert (len(results), results[10].status, error.value.pending) == (127, 409, [])
    assert len(bus.consumer.pull()) == 126


def test_the_present_snapshot_leads_to_the_next(bus):
    first = story("wire/2026 ?#{x}.é")
    with Producer(**bus.producer.login) as producer:
        assert producer.snapshot("..") is None
        producer.publish(first)
        present = producer.snapshot("wire/2026 ?#{x}.é")
        assert present == first
        assert producer.publish(present.next_snapshot({"headline": "new"})).tolerated == ()


def test_a_forked_child_and_a_thread_that_outlives_main_can_publish(bus, storybus_env):
    storybus_env(bus.producer)
    script = """
import os, sys, threading
from storybus_client import Producer
producer = Producer(url=os.environ["STORYBUS_URL"].replace("127.0.0.1", "localhost"))
producer.publish(sys.argv[1])
if not os.fork():
    producer.publish(sys.argv[2])
    os._exit(0)
os.wait()
def late():
    threading.main_thread().join()
    producer.close()
    producer.publish(sys.argv[3])
threading.Thread(target=late).start()
"""
    texts = [it.body for it in snapshots(3)]
    subprocess.run([sys.executable, "-c", script, *texts], check=True, timeout=50)
    assert len(bus.consumer.pull()) == 3


async def frozen(_):
    await asyncio.sleep(10_000)


async def trickling(_):
    async def drops():
        while True:
            yield b" "
            await asyncio.sleep(1)

    return httpx.Response(202, content=drops())


async def login_page(_):
    return httpx.Response(200, text="<html>")


async def no_backend(_):
    return httpx.Response(404)


async def answer_for_another(_):
    return httpx.Response(202, json=accepted(story().body))


@pytest.mark.parametrize("answer", [frozen, trickling, login_page, no_backend, answer_for_another])
def test_after_a_minute_without_a_final_answer_the_message_comes_back(answer):
    bus, message = Scripted(answer), untidy(story())

    async def work():
        with pytest.raises(Unavailable) as error:
            await AsyncProducer(**bus.options()).publish(message.body)
        assert 60 <= now() <= 90
        assert pickle.loads(pickle.dumps(error.value)).pending == message

    simulate(work())
    assert {request.content for request in bus.requests} == {message.body}


def test_no_message_overtakes_one_without_a_final_answer():
    first, other, is_down = story(), story("other"), True
    # One has only the story's id in common with the first, and one only its correlation id.
    note = Message.create(
        "desk.note", {}, system=SYSTEM, correlation_id=first.correlation_id.upper()
    )
    later = [story(sequence_number=2), note, first.next_snapshot({})]

    async def answer(request):
        if is_down and request.content == first.body:
            return httpx.Response(503)
        return httpx.Response(202, json=accepted(request.content))

    async def work():
        nonlocal is_down
        producer = AsyncProducer(**bus.options())
        waiting = [asyncio.create_task(producer.publish(it)) for it in [*later, other]]
        with pytest.raises(Unavailable):
            await producer.publish(first)
        is_down = False
        await producer.publish(first)
        *held, free = await asyncio.gather(*waiting, return_exceptions=True)
        assert [it.pending for it in held] == later and free.message_id == other.message_id

    bus = Scripted(answer)
    simulate(work())
    assert {request.content for request in bus.requests} == {first.body, other.body}


def test_a_cancelled_call_does_not_let_the_next_one_go_early():
    async def slow(request):
        await asyncio.sleep(5)
        return httpx.Response(202, json=accepted(request.content))

    async def work():
        producer = AsyncProducer(**bus.options())
        first, second, third = (asyncio.create_task(producer.publish(it)) for it in snapshots(3))
        await asyncio.sleep(1)
        second.cancel()
        await asyncio.gather(first, third)

    bus = Scripted(slow)
    simulate(work())
    assert bus.times == [0, 5]


def test_calls_share_a_token_and_renew_it_before_it_expires():
    async def answer(request):
        return httpx.Response(202, json=accepted(request.content))

    async def work():
        producer = AsyncProducer(**bus.options())
        for logins in (1, 2):
            await asyncio.gather(*(producer.publish(story(str(n))) for n in range(100)))
            assert bus.logins == logins
            await asyncio.sleep(3500)

    bus = Scripted(answer)
    simulate(work())


def test_a_batch_repeats_only_its_open_lines_and_hands_them_back_in_order():
    messages = [untidy(it) for it in snapshots(3)]

    async def answer(request):
        busy = {"status": 429, "retry_after": 7, "body": refusal("rate.exceeded")}
        skipped = {"status": 503, "body": refusal("batch.not_attempted")}
        done = {"status": 202, "body": accepted(messages[0].body)}
        lines = len(request.content.splitlines())
        return httpx.Response(200, json={"results": [done, busy, skipped][-lines:]})

    bus = Scripted(answer)
    with pytest.raises(BatchError, match="2 of 3") as error:
        simulate(AsyncProducer(**bus.options()).publish_all(messages))
    assert error.value.pending == messages[1:] and bus.times[:3] == [0, 7, 14]
    assert bus.requests[1].content.splitlines() == [it.body for it in messages[1:]]


def test_single_messages_pass_a_proxy_that_blocks_batches():
    async def answer(request):
        if request.url.path.endswith(":batch"):
            return httpx.Response(413, text="<html>")
        return httpx.Response(202, json=accepted(request.content))

    bus, messages = Scripted(answer), snapshots(3)
    assert len(simulate(AsyncProducer(**bus.options()).publish_all(messages))) == 3
    assert [request.content for request in bus.requests[1:]] == [it.body for it in messages]


@pytest.mark.parametrize("seconds", [5, 10_000])
def test_many_calls_wait_for_a_slow_bus_but_not_for_a_frozen_one(seconds):
    async def answer(request):
        await asyncio.sleep(seconds)
        return httpx.Response(202, json=accepted(request.content))

    async def work():
        producer = AsyncProducer(**Scripted(answer).options(patience=0))
        calls = [producer.publish(story(str(n))) for n in range(160)]
        return await asyncio.gather(*calls, return_exceptions=True), now()

    results, end = simulate(work())
    failed = sum(isinstance(result, Unavailable) for result in results)
    assert (failed, end) == ((0, 50) if seconds == 5 else (160, 15))


class MovedBus(BaseHTTPRequestHandler):
    """The first connection leads to a gateway that fails. It never closes one itself."""

    protocol_version = "HTTP/1.1"

    def setup(self):
        super().setup()
        self.server.connections += 1
        self.is_old = self.server.connections == 1

    def do_POST(self):
        body = self.rfile.read(int(self.headers["content-length"]))
        status, answer = 200, {"access_token": "token"}
        if self.path.endswith("/messages"):
            status, answer = (500, {}) if self.is_old else (202, accepted(body))
        if b"refused" in body:
            status, answer = 422, refusal("a.rule")
        text = json.dumps(answer).encode()
        head = f"HTTP/1.1 {status} X\r\nretry-after: 0\r\ncontent-length: {len(text)}\r\n\r\n"
        self.wfile.write(head.encode() + text)
        self.close_connection = False


@pytest.mark.parametrize("transport", [None, httpx.HTTPTransport, httpx.AsyncHTTPTransport])
def test_a_producer_follows_a_bus_that_has_moved_and_then_keeps_its_connection(transport):
    with ThreadingHTTPServer(("127.0.0.1", 0), MovedBus) as server:
        server.connections = 0
        threading.Thread(target=server.serve_forever, args=[0.01], daemon=True).start()
        login = {"url": f"http://127.0.0.1:{server.server_port}", "client_id": "p1"}
        own = {"transport": transport()} if transport else {}
        with Producer(**login, **own, client_secret="secret", max_attempts=1) as producer:
            for _ in range(2):
                with pytest.raises(Unavailable):
                    producer.publish(story())
            for _ in range(5):
                producer.publish(story())
                with pytest.raises(Refused):
                    producer.publish(story("refused"))
        server.shutdown()
    assert server.connections == 3


def test_a_transport_with_http2_gets_no_header_that_it_forbids():
    async def answer(request):
        assert request.headers.get("connection") != "close"
        status = 503 if len(bus.requests) < 3 else 202
        extensions = {"http_version": b"HTTP/2"}
        return httpx.Response(status, json=accepted(request.content), extensions=extensions)

    bus = Scripted(answer)
    simulate(AsyncProducer(**bus.options()).publish(story()))
