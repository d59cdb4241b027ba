"""The faults that a vendor's test orders from its bus."""

import json
import os
import sys
import urllib.error
import urllib.request
from concurrent.futures import ThreadPoolExecutor

import pytest
from support import ROOT, run, running, wait_for


def post(client, body, path="jwt/messages"):
    """One request without retries: the status, the first rule and Retry-After."""
    headers = {"authorization": f"Bearer {client.token()}"}
    request = urllib.request.Request(client.url + path, json.dumps(body).encode(), headers)
    try:
        with urllib.request.urlopen(request, timeout=60) as answer:
            return answer.status, None, None
    except urllib.error.HTTPError as error:
        return error.code, json.load(error)["violations"][0]["rule"], error.headers["retry-after"]


def test_refusals_come_in_order_and_store_nothing(storybus):
    with storybus.server() as bus:
        message, rules = (
            bus.example(),
            ["bus.unavailable", "bus.publish_failed", "message.in_flight"],
        )
        bus.refuse_token(client=bus.consumer)
        bus.refuse_publish(times=2, retry_after=7)
        for rule in rules:
            bus.refuse_publish(rule)
        bus.refuse_token(client=bus.producer)
        assert [post(bus.producer, message) for _ in range(7)] == [
            *[(429, "rate.exceeded", "7")] * 2,
            *[(503, rule, "1") for rule in rules],
            (401, "producer.unauthenticated", None),
            (202, None, None),
        ]
        with pytest.raises(storybus.Error, match="must be one of"):
            bus.refuse_publish("typo")


def test_a_request_whose_answer_is_lost_has_its_effect(storybus):
    with storybus.server() as bus:
        message = bus.example()
        bus.lose_answer("receive")
        bus.lose_answer()
        with pytest.raises(ConnectionError):
            post(bus.producer, message)
        assert bus.consumer.pull() == [message]


def test_only_a_request_that_records_a_message_is_interrupted(storybus):
    with storybus.server() as bus:
        known = bus.example()
        bus.producer.publish(known)
        path = f"tenants/{bus.producer.tenant}/messages"
        bus.interrupt_publish(client=bus.consumer)
        bus.interrupt_publish(times=2, client=bus.producer)
        bus.refuse_publish()
        assert [post(bus.producer, it, path)[0] for it in (known, {})] == [200, 400]
        event = bus.example("telling.started")
        with pytest.raises(ConnectionError):
            post(bus.producer, event, path)
        assert post(bus.producer, event)[:2] == (503, "message.in_flight")
        with pytest.raises(ConnectionError):
            post(bus.producer, bus.example(), path + ":batch")
        later = bus.example()
        assert [post(bus.producer, later)[0] for _ in range(2)] == [429, 202]
        assert bus.consumer.pull() == [known, later]


def test_each_producer_outlasts_an_interrupted_publish_with_its_default_retries(storybus, tmp_path):
    program = storybus.binary()
    examples = ROOT / "docs/examples"
    files = [ROOT / "events/story" / name for name in ("1-planned.json", "2-breaking.json")]
    producers = {
        "publish": [[program, "publish", *files]],
        "send": [[program, "send", *files]],
        "example": [[sys.executable, examples / "producer.py", *files]],
        "relay": [
            [program, "outbox", "migrate"],
            [sys.executable, examples / "enqueue.py", "relay.db", *files],
        ],
    }

    def delivered(name):
        with storybus.server() as bus:
            bus.interrupt_publish()
            env = os.environ | bus.producer.env | {"STORYBUS_OUTBOX": f"{name}.db"}
            for command in producers[name]:
                run(*command, env=env, cwd=tmp_path)
            if name == "relay":
                listing = [program, "outbox", "list"]
                with running(program, "relay", "--no-listen", env=env, cwd=tmp_path):
                    wait_for(lambda: run(*listing, env=env, cwd=tmp_path).count("delivered") == 2)
            assert "interrupted a publish" in bus.log()
            return name, bus.consumer.pull()

    # Side by side, because each waits for the real 30 seconds.
    with ThreadPoolExecutor() as threads:
        results = dict(threads.map(delivered, producers))
    assert results == dict.fromkeys(producers, [json.loads(it.read_bytes()) for it in files])


def test_only_the_admin_of_a_bus_for_tests_orders_faults(storybus, tmp_path, monkeypatch):
    order = {"fault": "interrupt_publish"}, "testing/faults"
    with storybus.server() as bus:
        assert post(bus.producer, *order)[0] in {401, 403}
    ordinary = tmp_path / "storybus"
    ordinary.write_text(f'#!/bin/sh\nunset STORYBUS_ALLOW_FAULTS\nexec "{storybus.binary()}" "$@"')
    ordinary.chmod(0o700)
    monkeypatch.setenv("STORYBUS_BINARY", str(ordinary))
    with storybus.server() as bus:
        assert post(bus.operator, *order)[:2] == (404, "route.not_found")
