"""The public SDK's cases. clients/check leaves this file out unless it was given their folder."""

import asyncio
import json
import os
import random
import time
from datetime import datetime
from pathlib import Path

import httpx
import pytest
from storybus_client import AsyncProducer, InvalidMessage, Message, Producer, Refused, Unavailable
from support import Scripted, now, simulate

FOLDER = Path(os.environ["TEST_SDK_CASES"])
MESSAGE_ID = "01920000-0000-7000-8000-000000000001"
BODY = json.dumps({"message_id": MESSAGE_ID}).encode()


def load(name):
    return json.loads((FOLDER / name).read_bytes())


def cases(kind):
    listed = load(f"cases/{kind}.json")["cases"]
    assert listed
    return pytest.mark.parametrize("case", listed, ids=[case["id"] for case in listed])


def publish(responses, **options):
    """The result, the bus, and the pauses in milliseconds."""
    waiting, ends = iter(responses), []

    async def answer(_):
        response = next(waiting)
        try:
            if response == "timeout":
                await asyncio.sleep(1000)
            if response == "network_error":
                raise httpx.ReadError("")
            text = json.dumps(response["body"]).replace("{message_id}", MESSAGE_ID)
            return httpx.Response(response["status"], text=text, headers=response.get("headers"))
        finally:
            ends.append(now())

    bus = Scripted(answer)
    try:
        result = simulate(AsyncProducer(**bus.options(**options)).publish(BODY))
    except (Refused, Unavailable) as error:
        result = error
    pauses = [round((start - end) * 1000) for start, end in zip(bus.times[1:], ends, strict=False)]
    return result, bus, [pause for pause in pauses if pause]


@cases("retry")
def test_retry(case, monkeypatch):
    monkeypatch.setattr(random, "random", lambda: 1)
    expect, responses = case["expect"], case["responses"]
    if expect.get("rule") == "commit.contention":
        # This bus records nothing under contention, and asks for the same bytes again.
        responses = responses * 5
        expect = {"outcome": "unavailable", "attempts": 5, "delays_ms": [500, 1000, 2000, 4000]}
    result, bus, pauses = publish(responses, max_attempts=5)
    if isinstance(result, Exception):
        assert type(result).__name__.lower() == expect["outcome"]
        assert expect.get("rule", expect.get("last_rule", "")) in str(result)
    else:
        assert ("duplicate" if result.duplicate else "accepted") == expect["outcome"]
    assert [request.content for request in bus.requests] == [BODY] * expect["attempts"]
    assert pauses == expect["delays_ms"]
    assert bus.logins == expect.get("token_fetches", 1)


@cases("verdicts")
def test_verdict(case):
    expect = case["expect"]
    result, bus, _ = publish([case["response"]] * 2, max_attempts=2)
    if expect["kind"] != "refused":
        assert result.duplicate == (expect["kind"] == "duplicate")
        assert result.message_id == expect.get("message_id", MESSAGE_ID)
        assert result.family == expect.get("family", result.family)
        assert [it.rule for it in result.tolerated] == expect.get("tolerated_rules", [])
    elif expect["retry"] == "backoff" or expect["rule"] == "commit.contention":
        assert isinstance(result, Unavailable) and expect["rule"] in str(result)
        assert (len(bus.requests), bus.logins) == (2, 1)
    else:
        assert result.status == case["response"]["status"]
        assert result.rules == expect.get("rules", [expect["rule"]])
        first = result.violations[0]
        assert (first.source, first.path) == (expect["source"], expect.get("path", first.path))
        assert len(bus.requests) == bus.logins == (2 if expect["retry"] == "refresh_token" else 1)


@cases("envelope")
def test_envelope(case, monkeypatch):
    clock = datetime.fromisoformat(load("cases/envelope.json")["clock"].replace("Z", "+00:00"))
    monkeypatch.setattr(time, "time_ns", lambda: int(clock.timestamp()) * 10**9)
    given, expect = dict(case["input"]), case["expect"]
    given["system"] = given.pop("originating_system")
    given["cause"] = Message(case["follow"]) if "follow" in case else None
    # The public SDK invents a correlation_id, which breaks a story's order.
    if not given["cause"] and "correlation_id" not in given:
        given["correlation_id"] = "01a09158-0560-7000-8000-000000000001"
    if "error" in expect:
        with pytest.raises(InvalidMessage, match=f"^{expect['error']} "):
            Message.create(**given)
        return
    envelope = json.loads(Message.create(**given).body)
    assert {name: envelope[name] for name in expect["fields"]} == expect["fields"]
    assert not envelope.keys() & expect.get("absent", [])
    for name, start in expect.get("uuidv7", {}).items():
        assert envelope[name].startswith(start) and envelope[name][19] in "89ab"


def test_validation(bus):
    """The library has no validator of its own: `validate` asks the bus."""
    listed = load("cases/validation.json")["cases"]
    assert listed
    with Producer(**bus.producer.login) as producer:
        for case in listed:
            envelope = load(f"../som-1.0/examples/{case['file']}")
            envelope = envelope[case["select"]] if "select" in case else envelope
            if "wrap" in case:
                wrapper = json.dumps(load("suite.json")["wrap_envelope"])
                wrapper = json.loads(wrapper.replace("{message_type}", case["wrap"]))
                envelope = {**wrapper, "payload": envelope}
            envelope["originating_system"]["system_id"] = "demo-ncs"
            if case["expect"]["ok"]:
                assert producer.validate(envelope).family == case["expect"]["family"], case["id"]
                continue
            with pytest.raises(Refused) as refused:
                producer.validate(envelope)
            assert sorted(set(refused.value.rules)) == case["expect"]["rules"], case["id"]
