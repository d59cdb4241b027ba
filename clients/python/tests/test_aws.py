"""The parts for Lambda, with an emulator of DynamoDB."""

import asyncio
import json
import os
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from types import SimpleNamespace

import boto3
import httpx
import pytest
from botocore.exceptions import ClientError
from opentelemetry.sdk.trace import TracerProvider
from storybus_client import (
    AsyncInbox,
    AsyncProducer,
    ConfigError,
    Consumer,
    Inbox,
    InvalidMessage,
    LoginError,
    Message,
    Producer,
    Unavailable,
    new_id,
)
from storybus_client.aws import AsyncRoleProducer, RoleProducer, UnhandledMessages, sqs_handler
from storybus_client.dynamodb import DynamoInbox, DynamoOutbox, outbox_handler
from support import (
    Scripted,
    accepted,
    around_resets,
    label,
    now,
    refusal,
    simulate,
    snapshots,
    story,
    untidy,
)

SESSION = boto3.Session("local", "local", region_name="eu-west-1")
A, B = [untidy(it) for it in snapshots(3, "a")], snapshots(2, "b")


def context(seconds_left):
    return SimpleNamespace(get_remaining_time_in_millis=lambda: seconds_left() * 1000)


def returned(handler, messages, seconds_left=lambda: 60):
    records = [
        {
            "messageId": label(it),
            "receiptHandle": label(it),
            "eventSourceARN": "arn:aws:sqs:eu-west-1:000000000000:desk.fifo",
            "body": it.body.decode(),
            "attributes": {"MessageGroupId": it.correlation_id, "ApproximateReceiveCount": "2"},
            "messageAttributes": {"redelivery": {"stringValue": "replay:j1"}},
        }
        for it in messages
    ]
    answer = sqs_handler(handler)({"Records": records}, context(seconds_left))
    return [it["itemIdentifier"] for it in answer["batchItemFailures"]]


@pytest.mark.parametrize("is_async", [False, True])
def test_a_failure_returns_the_rest_of_its_story_and_no_other(is_async):
    seen = []

    def handle(message):
        seen.append(message)
        assert label(message) != "a2"

    async def handle_async(message):
        handle(message)

    assert returned(handle_async if is_async else handle, A + B) == ["a2", "a3"]
    assert seen == A[:2] + B and (seen[0].receive_count, seen[0].redelivery) == (2, "replay:j1")


def test_a_handler_that_is_cancelled_from_inside_has_failed():
    async def handle(message):
        if label(message) == "a2":
            raise asyncio.CancelledError

    assert returned(handle, A + B) == ["a2", "a3"]


def test_no_message_is_begun_without_the_time_for_it():
    seen = []
    assert returned(seen.append, A + B, lambda: 100 - 40 * len(seen)) == ["a3", "b1", "b2"]
    with pytest.raises(ConfigError, match="not from SQS"):
        sqs_handler(print)({}, None)


@pytest.mark.parametrize("sleep", [time.sleep, asyncio.sleep])
def test_a_hanging_handler_is_interrupted(sleep):
    assert returned(lambda _: sleep(20), B, lambda: 0.55) == ["b1", "b2"]


@pytest.fixture
def sqs(monkeypatch):
    """The process is a Lambda function, and this is its SQS."""
    state = SimpleNamespace(deleted=[], answers=threading.Event())

    class Queue(BaseHTTPRequestHandler):
        def do_POST(self):
            request = json.loads(self.rfile.read(int(self.headers["content-length"])))
            state.answers.wait()
            assert request["QueueUrl"].endswith("/000000000000/desk.fifo")
            state.deleted += [it["ReceiptHandle"] for it in request["Entries"]]
            self.send_response(200)
            self.end_headers()
            self.wfile.write(b"{}")

    with ThreadingHTTPServer(("127.0.0.1", 0), Queue) as server:
        threading.Thread(target=server.serve_forever).start()
        monkeypatch.setenv("AWS_ENDPOINT_URL", f"http://127.0.0.1:{server.server_port}")
        monkeypatch.setenv("AWS_DEFAULT_REGION", "eu-west-1")
        for name in ["LAMBDA_FUNCTION_NAME", "ACCESS_KEY_ID", "SECRET_ACCESS_KEY"]:
            monkeypatch.setenv(f"AWS_{name}", "local")
        yield state
        state.answers.set()
        server.shutdown()


def fail_a2(message):
    assert label(message) != "a2"


def test_in_lambda_a_failure_deletes_the_handled_messages_and_raises(sqs, monkeypatch):
    # A busy machine can exceed the time that a deletion has.
    monkeypatch.setattr("storybus_client._sqs_deletion._LONGEST_SECONDS", 50)
    sqs.answers.set()
    assert returned(fail_a2, B) == sqs.deleted == []
    with pytest.raises(UnhandledMessages, match="2 of 5"):
        returned(fail_a2, A + B)
    assert sqs.deleted == ["a1", "b1", "b2"]


def test_a_function_that_cannot_reach_sqs_still_raises(sqs, caplog):
    with pytest.raises(UnhandledMessages):
        returned(fail_a2, A + B)
    assert "cannot delete the handled messages" in caplog.text


def test_a_future_is_awaited_and_a_generator_is_refused():
    with ThreadPoolExecutor() as pool:
        assert returned(lambda it: pool.submit(fail_a2, it), A + B) == ["a2", "a3"]
    assert returned(lambda it: (yield it), B) == ["b1", "b2"]
    assert returned(lambda it: [iter([it]), "other results mean nothing"], B) == []


def test_an_inbox_needs_a_name():
    for create in [Inbox, AsyncInbox, lambda: DynamoInbox("table")]:
        with pytest.raises(ConfigError, match='"default"'):
            create()


def role(answer, kind=RoleProducer, **options):
    settings = {"url": "http://127.0.0.1:1", "workspace": "t1", "session": SESSION, **options}
    return kind(**settings, transport=httpx.MockTransport(answer))


def accept(sent):
    return lambda it: sent.append(it) or httpx.Response(202, json=accepted(it.content))


def test_a_role_signs_the_stored_bytes():
    sent, session = [], boto3.Session("key", "secret", "token", "eu-west-1")
    role(accept(sent), session=session).publish(A[0])
    asyncio.run(role(accept(sent), AsyncRoleProducer, session=session).publish(A[0]))
    assert [(it.url.path, it.content) for it in sent] == [
        ("/v1/tenants/t1/iam/messages", A[0].body)
    ] * 2
    assert "/eu-west-1/execute-api/" in sent[0].headers["authorization"]
    assert sent[0].headers["x-amz-security-token"] == "token"
    with pytest.raises(LoginError, match="execute-api:Invoke"):
        role(lambda _: httpx.Response(403, json={"message": "Forbidden"})).publish(A[0])


def test_a_role_signs_the_path_with_a_vendors_stage():
    from botocore.auth import SigV4Auth
    from botocore.awsrequest import AWSRequest

    sent, session = [], boto3.Session("key", "secret", None, "eu-west-1")
    role(accept(sent), session=session, url="http://127.0.0.1:1/graphics/v1/").publish(A[0])
    [request] = sent
    assert request.url.path == "/graphics/v1/tenants/t1/iam/messages"
    headers = {name: request.headers[name] for name in ("content-type", "x-amz-date")}
    arrived = AWSRequest("POST", str(request.url), headers, request.content)
    arrived.context["timestamp"] = headers["x-amz-date"]
    signer = SigV4Auth(session.get_credentials(), "execute-api", "eu-west-1")
    text = signer.string_to_sign(arrived, signer.canonical_request(arrived))
    assert request.headers["authorization"].endswith(signer.signature(text, arrived))


@pytest.mark.parametrize("delay", [0, 1000])
def test_retries_end_with_the_time_of_the_function(delay):
    async def work():
        producer = AsyncProducer(
            **Scripted(lambda _: asyncio.sleep(delay, httpx.Response(503))).options()
        )
        with pytest.raises(Unavailable) as error:
            await producer.publish(A[0], context=context(lambda: 10 - now()))
        assert 3 < now() <= 9 and error.value.pending == A[0]

    simulate(work())


def test_a_publish_in_a_handler_knows_the_time_of_the_function(caplog):
    producer = role(lambda _: httpx.Response(429, headers={"retry-after": "30"}))
    assert returned(producer.publish, A[:1], lambda: 20) == ["a1"]
    assert "after 1 attempts" in caplog.text


@pytest.fixture
def client():
    """The emulator answers whole and fresh, and AWS may not."""
    faults = []

    def check(params, model, **_):
        if model.name in ("GetItem", "Query", "Scan") and not params.get("ConsistentRead"):
            faults.append(f"a {model.name} may be stale")
        if model.name in ("Query", "Scan"):
            params["Limit"] = 2
        for write in params.get("TransactItems", []):
            expiry = write.get("Put", {}).get("Item", {}).get("expires_at")
            if expiry and not 3600 < int(expiry["N"]) - time.time() < 365 * 86400:
                faults.append(f"{expiry} is no time in seconds")

    client = SESSION.client("dynamodb", endpoint_url=os.environ["TEST_DYNAMODB"])
    client.meta.events.register("before-parameter-build.dynamodb", check)
    yield client
    assert faults == []


def items(client, table):
    pages = client.get_paginator("scan").paginate(TableName=table, ConsistentRead=True)
    return [it for page in pages for it in page["Items"]]


@pytest.fixture
def table(client):
    name, keys = new_id(), {"pk": "HASH", "sk": "RANGE"}
    client.create_table(
        TableName=name,
        BillingMode="PAY_PER_REQUEST",
        AttributeDefinitions=[{"AttributeName": it, "AttributeType": "S"} for it in keys],
        KeySchema=[{"AttributeName": it, "KeyType": kind} for it, kind in keys.items()],
    )
    client.get_waiter("table_exists").wait(TableName=name, WaiterConfig={"Delay": 1})
    return name


def once(table, name):
    item = {"pk": {"S": "effect"}, "sk": {"S": name}}
    return [
        {
            "Put": {
                "TableName": table,
                "Item": item,
                "ConditionExpression": "attribute_not_exists(pk)",
            }
        }
    ]


def test_the_inbox_follows_a_reset(client, table):
    inbox, taken = DynamoInbox(table, name="desk", client=client), []
    earlier = {"pk": {"S": "story#harbour"}, "sk": {"S": "inbox#desk"}}
    client.put_item(TableName=table, Item=earlier | {"sequence_number": {"N": "100"}})
    assert not inbox.commit(story(sequence_number=99), [])
    handler = sqs_handler(lambda message: taken.append(inbox.commit(message, [])))
    for number, epoch, _ in around_resets():
        record = {"messageId": "m", "body": story(sequence_number=number).body.decode()}
        attributes = {"story_epoch": {"stringValue": epoch}} if epoch else {}
        handler({"Records": [record | {"messageAttributes": attributes}]}, None)
    assert taken == [it[2] for it in around_resets()]


def test_the_inbox_tells_a_duplicate_from_other_cancellations(client, table):
    inbox, conflicts = (
        DynamoInbox(table, name="desk", client=client),
        ["TransactionConflict", "ThrottlingError"],
    )

    def conflict(**_):
        if conflicts:
            reasons = [{"Code": it} for it in ("None", conflicts.pop(), "None")]
            raise ClientError({"CancellationReasons": reasons}, "TransactWriteItems")

    client.meta.events.register("before-call.dynamodb.TransactWriteItems", conflict)
    assert [inbox.commit(A[n], once(table, str(n))) for n in (1, 1, 0)] == [True, False, False]
    with pytest.raises(ClientError):
        inbox.commit(A[2], once(table, "1"))
    assert (
        inbox.reset_story("a") and inbox.commit(A[0], once(table, "0")) and inbox.commit(A[2], [])
    )
    assert DynamoInbox(table, name="other", client=client).commit(A[0], [])
    own = [it for it in items(client, table) if it["pk"]["S"] != "effect"]
    assert {round((int(it["expires_at"]["N"]) - time.time()) / 3600) for it in own} == {60 * 24}


def test_relays_side_by_side_keep_the_order_and_what_is_refused(client, table, bus, capsys):
    outbox = DynamoOutbox(table, client=client)
    good = snapshots(1, "large")
    good += [
        good[0].next_snapshot({"sequence_number": n, "headline": "x" * 200_000})
        for n in range(2, 9)
    ]
    bad = good[0].next_snapshot({"story_type": "WRONG"})
    for message in [good[0], bad, *good[1:]]:
        outbox.commit(message)
    relay = outbox_handler(outbox, Producer(**bus.producer.login))
    with ThreadPoolExecutor() as threads:
        counts = list(threads.map(relay, [{}, {}], [None, None]))
    assert [sum(it[name] for it in counts) for name in ("published", "refused")] == [8, 1]
    assert bus.consumer.pull() == [it.envelope for it in good]
    [refused] = outbox.refused()
    assert refused.message == bad and "story-context.enum" in refused.reason
    assert outbox.discard(bad.message_id) and not list(outbox.refused())
    assert '"refused": 1' in capsys.readouterr().out


@pytest.mark.storybus(in_flight_seconds=10)
def test_a_later_run_of_the_relay_finishes_an_interrupted_publish(client, table, bus):
    outbox = DynamoOutbox(table, client=client)
    for message in A:
        outbox.commit(message)
    bus.interrupt_publish()
    impatient = outbox_handler(outbox, Producer(**bus.producer.login, patience=0))
    assert impatient({}, None) == {"published": 0, "refused": 0, "delayed": 1}
    assert outbox_handler(outbox, Producer(**bus.producer.login))({}, None)["published"] == 3
    assert bus.consumer.pull() == [it.envelope for it in A]


def test_the_order_is_that_of_the_commits_whatever_clock_and_stream_say(client, table, monkeypatch):
    outbox, sent = DynamoOutbox(table, client=client), []
    spaced = Message(json.dumps(A[2].envelope, indent=1))
    overtaken = outbox.items(spaced)
    client.transact_write_items(TransactItems=outbox.items(A[0], B[0], A[1]) + once(table, "1"))
    with pytest.raises(ClientError):
        client.transact_write_items(TransactItems=overtaken)
    with pytest.raises(ClientError):
        outbox.commit(B[1], once(table, "1"))
    monkeypatch.setattr(time, "time_ns", lambda: 0)
    outbox.commit(spaced)

    def miss_the_first(parsed, **_):
        del parsed["Items"][0]
        client.meta.events.unregister("after-call.dynamodb.Query", miss_the_first)

    client.meta.events.register("after-call.dynamodb.Query", miss_the_first)
    relay = outbox_handler(outbox, role(accept(sent)))
    record = {"eventName": "INSERT", "dynamodb": {"Keys": overtaken[0]["Put"]["Item"]}}
    assert [relay(it, None)["published"] for it in ({"Records": [record]}, {})] == [3, 1]
    assert [it.content for it in sent] == [A[0].body, A[1].body, spaced.body, B[0].body]


def test_the_relay_publishes_with_the_context_of_the_commit(client, table, bus):
    outbox, sent = DynamoOutbox(table, client=client), []
    with TracerProvider().get_tracer("test").start_as_current_span("save") as span:
        outbox.commit(A[0])
    outbox.commit(A[1])
    outbox_handler(outbox, role(accept(sent)))({}, None)
    span_id = f"{span.get_span_context().span_id:016x}"
    assert [span_id in it.headers.get("traceparent", "") for it in sent] == [True, False]

    trace = {"traceparent": sent[0].headers["traceparent"], "tracestate": "a=\n"}
    Producer(**bus.producer.login).publish(A[0], trace=trace)
    with Consumer(**bus.consumer.login) as consumer:
        consumer.run(lambda it: (sent.append(it), consumer.stop()))
    assert (sent[2].traceparent, sent[2].tracestate) == (trace["traceparent"], None)


def test_a_sweep_reads_every_page(client, table):
    outbox = DynamoOutbox(table, client=client)
    for name in "abcd":
        outbox.commit(snapshots(1, name)[0])
    assert outbox_handler(outbox, role(accept([])))({}, None)["published"] == 4


def test_a_message_keeps_its_place_after_the_head_of_its_story_has_expired(client, table):
    outbox = DynamoOutbox(table, client=client)
    sent = []
    for message in A:
        write, _head = outbox.items(message)
        client.transact_write_items(TransactItems=[write])
    outbox_handler(outbox, role(accept(sent)))({}, None)
    assert [it.content for it in sent] == [it.body for it in A]


@pytest.mark.parametrize("reasons", [[], [{"Code": "TransactionConflict"}]])
def test_a_transaction_that_keeps_failing_is_an_error(client, table, monkeypatch, reasons):
    def fail(**_):
        raise ClientError({"CancellationReasons": reasons}, "TransactWriteItems")

    outbox = DynamoOutbox(table, client=client)
    outbox.commit(A[0])
    monkeypatch.setattr("random.random", lambda: 0)
    client.meta.events.register("before-call.dynamodb.TransactWriteItems", fail)
    with pytest.raises(ClientError):
        outbox.commit(A[1])
    with pytest.raises(ClientError):
        DynamoInbox(table, name="desk", client=client).commit(A[0], [])
    refusing = role(lambda _: httpx.Response(400, json=refusal("envelope.required")))
    with pytest.raises(ClientError):
        outbox_handler(outbox, refusing)({}, None)


def test_messages_wait_without_an_expiry_while_they_cannot_be_sent(client, table):
    outbox = DynamoOutbox(table, client=client)
    client.transact_write_items(TransactItems=outbox.items(*A))
    away = outbox_handler(outbox, role(lambda _: httpx.Response(503), patience=0))
    late = outbox_handler(outbox, role(accept([])))
    assert (
        away({}, None)
        == late({}, context(lambda: 1))
        == {"published": 0, "refused": 0, "delayed": 1}
    )
    for answer in [
        lambda _: httpx.Response(403, json=refusal("producer.not_registered")),
        lambda _: httpx.Response(401, json=refusal("producer.unauthenticated")),
        lambda _: httpx.Response(404, json=refusal("request.invalid")),
        lambda _: httpx.Response(405, json=refusal("request.invalid")),
    ]:
        with pytest.raises(LoginError):
            outbox_handler(outbox, role(answer))({}, None)
    assert sum("expires_at" not in it for it in items(client, table)) == 3
    assert late({}, None)["published"] == 3
    assert outbox.items(A[0].body.ljust(262_144))
    with pytest.raises(InvalidMessage, match="bytes"):
        outbox.commit(A[0].body.ljust(262_145))
