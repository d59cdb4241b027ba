import asyncio
import json
import signal
import subprocess
import sys
import threading

import httpx
import pytest
from storybus_client import AsyncConsumer, Consumer, Producer, Refused, Reject, StorybusError
from support import Scripted, label, now, refusal, simulate, snapshots, story


def publish(bus, messages):
    """One by one, because a batch gives different stories no order."""
    with Producer(**bus.producer.login) as producer:
        for message in messages:
            producer.publish(message)


def consume(bus, last, handler=lambda _: None, **options):
    """Runs a consumer until it has handled the message with this label."""
    seen = []

    def handle(message):
        assert threading.current_thread() is threading.main_thread()
        seen.append(message)
        handler(message)
        if label(message) == last:
            consumer.stop()

    with Consumer(**bus.consumer.login) as consumer:
        limit = threading.Timer(50, consumer.stop)
        limit.start()
        try:
            consumer.run(handle, **options)
        finally:
            limit.cancel()
    return seen


def operate(bus, *words):
    return json.loads(bus.operator.run(*words, "--json"))


def test_a_handler_gets_the_bytes_of_the_producer(bus):
    text = story(extensions={"com.a.b": {"envelope": {"x": '"}]\\'}}}).body.replace(
        b":1,", b": 1.0,"
    )
    text = text.replace(b'{"x"', b'{"long":' + b"9" * 5000 + b',"x"')
    publish(bus, [text])
    [message] = consume(bus, "harbour1.0")
    assert (message.body, message.receive_count) == (text, 1)
    assert bus.consumer.pull() == []


def test_a_failure_holds_back_its_story_and_makes_no_other_dead_letter(bus):
    publish(bus, snapshots(3, "a"))

    def handler(message):
        if label(message) == "a1":
            raise StopIteration

    seen = [label(it) for it in consume(bus, "a3", handler, retry_delay=0)]
    assert seen == [*["a1"] * 5, "a2", "a3"]
    [letter] = operate(bus, "dead-letters", "list", bus.consumer.client_id)["messages"]
    assert letter["reason"] == "the handler failed: RuntimeError"


@pytest.mark.parametrize("reason", ["no template\n" + "😀" * 2000, "", "\ud800"], ids=len)
def test_a_rejected_message_is_a_dead_letter_and_its_story_goes_on(bus, reason):
    publish(bus, snapshots(2))

    def handler(message):
        if label(message) == "harbour1":
            raise Reject(reason)

    assert len(consume(bus, "harbour2", handler)) == 2
    listed = operate(bus, "dead-letters", "list", bus.consumer.client_id)["messages"]
    assert len(listed) == 1 and reason[:11].strip("\ud800") in listed[0]["reason"]


def test_a_blocking_handler_keeps_its_messages_hidden(bus):
    publish(bus, snapshots(2, "a"))
    taken = []

    def handler(message):
        if label(message) == "a1":
            login = {"authorization": f"Bearer {bus.consumer.token()}"}
            path = (
                f"tenants/{bus.consumer.tenant}/consumers/{bus.consumer.client_id}/messages?wait=4"
            )
            answer = httpx.get(bus.url + path, headers=login, timeout=50, trust_env=False)
            taken.append(answer.json()["messages"])

    assert [it.receive_count for it in consume(bus, "a2", handler, visibility=3)] == [1, 1]
    assert taken == [[]]


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGINT])
def test_a_signal_finishes_the_message_and_returns_the_others(bus, storybus_env, number):
    storybus_env(bus.consumer)
    publish(bus, messages := snapshots(3))
    script = f"""
import signal
from storybus_client import Consumer
signal.signal(signal.SIGINT, signal.default_int_handler)
Consumer().run(lambda _: (signal.raise_signal({int(number)}), print("finished")))
"""
    done = subprocess.run([sys.executable, "-c", script], capture_output=True, timeout=50)
    assert (done.returncode, done.stdout, done.stderr) == (0, b"finished\n", b"")
    assert bus.consumer.pull() == [it.envelope for it in messages[1:]]


@pytest.mark.parametrize(
    "start",
    [
        "Consumer(**login, transport=Bus()).run(handle, max_messages=10)",
        "asyncio.run(AsyncConsumer(**login, transport=httpx.MockTransport(Bus().handle_request))"
        ".run(handle_async, max_messages=10))",
    ],
    ids=["blocking", "asyncio"],
)
def test_an_exit_in_a_signal_handler_acknowledges_what_is_handled(start):
    """The bus is in the process: an exit waits only 2 seconds, and a busy bus can take longer."""
    script = f"""
import asyncio, json, os, signal, sys, httpx
from storybus_client import AsyncConsumer, Consumer
login = dict(url="http://127.0.0.1:1", client_id="c1", client_secret="secret")
waiting = [
    dict(receipt_handle=str(number), receive_count=1, envelope=json.loads(body))
    for number, body in enumerate(sys.argv[1:], 1)
]
class Bus(httpx.BaseTransport):
    def handle_request(self, request):
        messages, verb = [], request.url.path.rpartition("/")[2]
        if request.method == "GET":
            most = int(request.url.params["max"])
            messages, waiting[:] = waiting[:most], waiting[most:]
        elif verb != "token":
            for handle in json.loads(request.content)["receipt_handles"]:
                os.write(1, f"{{verb}}:{{handle}} ".encode())
        return httpx.Response(200, json=dict(access_token="token", messages=messages, ok=[]))
signal.signal(signal.SIGTERM, lambda *_: sys.exit(0))
def handle(message):
    if message.payload["sequence_number"] == 6:
        signal.raise_signal(signal.SIGTERM)
async def handle_async(message):
    handle(message)
{start}
"""
    command = [sys.executable, "-c", script, *(it.body for it in snapshots(8))]
    done = subprocess.run(command, capture_output=True, text=True, timeout=50)
    assert done.returncode == 0, done.stderr
    settled = {f"{'ack' if number < 6 else 'nack'}:{number}" for number in range(1, 9)}
    assert set(done.stdout.split()) == settled


def test_an_async_handler_is_not_acknowledged_unrun(bus):
    publish(bus, [message := story()])

    async def handler(_):
        pass

    with (
        Consumer(**bus.consumer.login) as consumer,
        pytest.raises(TypeError, match="AsyncConsumer"),
    ):
        consumer.run(handler)
    assert bus.consumer.pull() == [message.envelope]


def test_a_new_process_starts_from_the_latest_snapshots(bus):
    publish(bus, [*snapshots(3, "a"), *snapshots(2, "b")])
    bus.consumer.pull()
    seen = []

    def handler(message):
        seen.append((label(message), message.redelivery.split(":")[0]))
        if len(seen) == 2:
            consumer.stop()

    with Consumer(**bus.consumer.login) as consumer:
        consumer.run(handler, from_latest=True)
    assert sorted(seen) == [("a3", "replay"), ("b2", "replay")]


def test_a_new_process_drops_the_outdated_snapshots_of_a_replay(bus):
    publish(bus, snapshots(3))
    bus.consumer.pull()
    operate(bus, "replay", bus.consumer.client_id, "--last", "1h", "--wait")
    assert [label(it) for it in consume(bus, "harbour3", drop_outdated=True)] == ["harbour3"]
    assert bus.consumer.pull() == []


def test_drop_outdated_follows_a_reset(bus):
    publish(bus, [story(sequence_number=200)])
    operate(bus, "stories", "reset", "harbour", "--yes")
    publish(bus, snapshots(2))
    seen = consume(bus, "harbour2", drop_outdated=True)
    assert [label(it) for it in seen] == ["harbour200", "harbour1", "harbour2"]
    operate(bus, "replay", bus.consumer.client_id, "--last", "1h", "--wait")
    assert [label(it) for it in consume(bus, "harbour2", drop_outdated=True)] == ["harbour2"]


def delivery(*messages):
    listed = [{"receipt_handle": label(it), "envelope": it.envelope} for it in messages]
    return httpx.Response(200, json={"messages": listed})


class Queue(Scripted):
    """Answers receives from a list, and stops its consumer after the last."""

    def __init__(self, *receives, failing=lambda verb, body: []):
        super().__init__(self._answer)
        self.receives, self.failing, self.settled = list(receives), failing, []
        self.consumer = AsyncConsumer(**self.options("c1"))

    async def _answer(self, request):
        if request.method == "GET":
            if not self.receives:
                self.consumer.stop()
                await asyncio.sleep(20)
            return self.receives.pop(0)
        verb, body = request.url.path.rpartition("/")[2], json.loads(request.content)
        rules = self.failing(verb, body)
        if isinstance(rules, httpx.Response):
            return rules
        await asyncio.sleep(2 if body.get("delay_seconds") == 60 else 0)
        self.settled.append((now(), verb, body["receipt_handles"], body.get("delay_seconds")))
        failed = [{"receipt_handle": body["receipt_handles"][0], "rule": it} for it in rules]
        return httpx.Response(200, json={"ok": [], "failed": failed})

    def run(self, seconds=0, error=None, **options):
        seen = []

        async def handler(message):
            seen.append(label(message))
            await asyncio.sleep(seconds)
            if error:
                raise error

        simulate(self.consumer.run(handler, **options))
        return seen


def test_a_lost_receive_is_repeated_with_its_attempt_for_as_long_as_it_takes():
    queue = Queue(*[httpx.Response(502), httpx.Response(404)] * 25, delivery(), delivery(story()))
    assert queue.run() == ["harbour1"]
    attempts = [it.url.params["attempt"] for it in queue.requests if it.method == "GET"]
    assert len(set(attempts[:52])) == 1 and attempts[52] != attempts[0]


def test_an_extension_in_flight_does_not_replace_the_delay_of_a_nack():
    queue = Queue(delivery(story()))
    queue.run(seconds=21, error=OSError())
    assert queue.settled == [(22, "nack", ["harbour1"], 60), (22, "nack", ["harbour1"], 30)]


@pytest.mark.parametrize("verb", ["ack", "nack"])
def test_a_story_that_another_process_may_have_is_left_to_it(verb):
    def failing(given, body):
        return ["receipt_handle.invalid"] * (given == verb and "a1" in body["receipt_handles"])

    queue = Queue(delivery(*snapshots(2, "a"), story("b")), failing=failing)
    assert queue.run(seconds=30) == ["a1", "b1"]


def test_no_message_is_begun_after_its_visibility_timeout():
    queue = Queue(delivery(story("a"), story("b")), failing=lambda *_: httpx.Response(503))
    assert queue.run(seconds=61) == ["a1"]


def test_a_reject_is_repeated_until_the_message_is_archived():
    answers = [["message.not_archived"], []]
    queue = Queue(delivery(story()), failing=lambda *_: answers.pop(0))
    queue.run(error=Reject("why"))
    assert [verb for _, verb, *_ in queue.settled] == ["reject", "reject"]


def test_an_older_snapshot_is_acknowledged_unseen():
    first, second = snapshots(2)
    queue = Queue(delivery(second), delivery(first))
    assert queue.run(drop_outdated=True) == ["harbour2"]
    assert [handles for _, _, handles, _ in queue.settled] == [["harbour2"], ["harbour1"]]


def test_stop_does_not_wait_long_for_a_bus_that_is_away():
    queue = Queue(delivery(story("a"), story("b")), failing=lambda *_: httpx.Response(503))

    async def handler(_):
        queue.consumer.stop()

    async def work():
        await queue.consumer.run(handler)
        assert now() <= 10

    simulate(work())


def test_a_cancelled_loop_returns_its_messages():
    queue = Queue(delivery(story("a"), story("b")))
    with pytest.raises(asyncio.TimeoutError):
        simulate(asyncio.wait_for(queue.consumer.run(lambda _: asyncio.sleep(10)), 5))
    assert queue.settled == [(5, "nack", ["a1", "b1"], 0)]


def test_a_refused_receive_ends_the_loop():
    with pytest.raises(Refused, match="consumer.push_enabled"):
        Queue(httpx.Response(409, json=refusal("consumer.push_enabled"))).run()


def test_a_replay_waits_for_an_earlier_job_and_its_failure_ends_the_loop():
    answers = [
        httpx.Response(409, json=refusal("job.limit")),
        httpx.Response(202, json={"job_id": "j1", "state": "failed"}),
    ]
    queue = Queue(*[delivery()] * 100, failing=lambda *_: answers.pop(0))
    with pytest.raises(StorybusError, match="j1"):
        queue.run(from_latest=True)
