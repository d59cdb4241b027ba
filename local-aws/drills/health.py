"""Refusals, slow consumers, dead letters and failing pushes reach `status` and the alarms."""

import base64
import functools
import gzip
import json
import subprocess
import threading
import time
import urllib.error
import uuid
from collections.abc import Iterator
from contextlib import contextmanager

from . import advice
from .bus import Client, Workspace, unique_name
from .checks import Failure, check, wait_for
from .push import Endpoint
from .stack import Json, Stack, local

RULE = "story-context.additionalProperties"


def status(stack: Stack, workspace: Workspace) -> Json:
    words = ["status", "--json", "-w", workspace.id, f"--credentials-file={stack.credentials_file}"]
    document: Json = json.loads(subprocess.check_output([local.storybus(), *words]))
    return document


def log_earlier_refusals(stack: Stack, workspace: Workspace, producer: Client, count: int) -> None:
    """Hands the function `activity` the log lines of refusals of a quarter of an hour ago."""
    at = int(time.time() - 900) * 1000
    entry = {"at": at, "workspace": workspace.id, "producer": producer.id}
    refused = json.dumps({**entry, "kind": "invalid", "rules": [RULE]})
    line = json.dumps({"target": "storybus::refused", "refused": refused})
    events = [{"id": uuid.uuid4().hex, "timestamp": at, "message": line} for _ in range(count)]
    source = {"owner": "1", "logGroup": "g", "logStream": "s", "subscriptionFilters": ["f"]}
    data = json.dumps({"messageType": "DATA_MESSAGE", **source, "logEvents": events})
    event = {"awslogs": {"data": base64.b64encode(gzip.compress(data.encode())).decode()}}
    stack.aws("lambda").invoke(FunctionName=f"{stack.name}-activity", Payload=json.dumps(event))


def refused_producer(stack: Stack, workspace: Workspace) -> None:
    system_id = unique_name()
    producer = workspace.connect("producers", system_ids=[system_id])
    with_typo = workspace.connect("producers", system_ids=[unique_name()])
    log_earlier_refusals(stack, workspace, producer, 3)
    log_earlier_refusals(stack, workspace, with_typo, 1)

    def alarm_metric() -> int:
        return stack.total("StoryBus", "ProducersRefused", Deployment=stack.name, Function="setup")

    def streak() -> Json:
        all_named = status(stack, workspace)["producers"]
        return next((p["refusals"] for p in all_named if p["client_id"] == producer.id), {})

    def story() -> Json:
        return dict(workspace.admin("story-status?story_id=ferry-strike-2026"))

    def is_counted(client: Client) -> bool:
        """The metric also counts the producers of earlier tests. The sweep logs each one."""
        group = f"/aws/lambda/{stack.name}-setup"
        lines = stack.search("logs", "filter_log_events", "events[].message", logGroupName=group)
        return any(client.id in line and "keep being refused" in line for line in lines)

    before = alarm_metric()
    stack.sweep()
    wait_for("the alarm's metric", lambda: alarm_metric() > before and is_counted(producer))
    check(not is_counted(with_typo), "one typo counts towards the alarm")
    check(streak().get("count") == 3, f"status says {streak()}")

    first = json.loads((local.ROOT / "events/story/1-planned.json").read_text())
    first["originating_system"]["system_id"] = system_id

    def publish(**members: object) -> None:
        payload = {**first["payload"], **members}
        message = {**first, "message_id": str(uuid.uuid4()), "payload": payload}
        local.call(producer.base_url, "jwt/messages", token=producer.token, body=message)

    producer.call(f"tenants/{workspace.id}/validate", first)
    publish()
    wait_for("the end of the refusals", lambda: not streak())
    try:
        publish(sequence_number=2, desk="sport")
    except urllib.error.HTTPError as error:
        check(error.code == 400, f"the wrong snapshot was answered {error.code}")
    wait_for("the story's mark", lambda: story()["refused_snapshot"])
    wait_for("the new refusal", lambda: streak().get("rule") == RULE)
    publish(sequence_number=2)
    check(story()["refused_snapshot"] is None, "the story is marked after its correction")


def slow_consumers(stack: Stack, workspace: Workspace) -> None:
    """The emulator measures no ages or counts, so the drill reports them as SQS would."""
    role = reader_role(stack)
    ages = {
        workspace.consumer().id: (3000, "behind"),
        workspace.connect("consumers", reader_role_arn=role).id: (3000, "behind"),
        workspace.connect("consumers", push_url="http://127.0.0.1:9/hook").id: (3000, "behind"),
        workspace.consumer().id: (70, ""),
    }
    workspace.publish(1)
    wait_for("the message", lambda: all(map(stack.queued, ages)))
    for consumer, (age, _) in ages.items():
        queue = [{"Name": "QueueName", "Value": f"{stack.name}-{consumer}.fifo"}]
        point = {"MetricName": "ApproximateAgeOfOldestMessage", "Dimensions": queue}
        points = [{**point, "Value": age, "Timestamp": time.time() - 120}]
        for name, count in (("NumberOfMessagesSent", 120), ("NumberOfMessagesDeleted", 80)):
            points.append({**points[0], "MetricName": name, "Value": count})
        stack.aws("cloudwatch").put_metric_data(Namespace="AWS/SQS", MetricData=points)
    for row in status(stack, workspace)["consumers"]:
        said = "".join(hint["why"].partition(",")[0] for hint in row["hints"])
        check((row.get("oldest_age_seconds"), said) == ages[row["client_id"]], f"status says {row}")

    # The bus waits only a second for CloudWatch, which a busy emulator can exceed.
    health = f"consumers/{next(iter(ages))}/health"
    wait_for("the counts of SQS", lambda: "120 arrived and 80 left" in str(workspace.admin(health)))

    pulling, _, pushed, _ = (f"admin/tenants/{workspace.id}/consumers/{id}" for id in ages)
    workspace.operator.patch(pushed, {"push_url": None})
    name = f"{stack.name}-{next(iter(ages))}-oldest-message"
    rules: list[tuple[Json, tuple[int, int]]] = [
        ({"paused": False}, (300, 2)),
        ({"paused": True}, (3600, 1)),
        ({"paused": False, "disabled": True}, (3600, 1)),
        ({"disabled": False}, (300, 2)),
        ({"visibility_seconds": 900}, (1800, 2)),
        ({"visibility_seconds": 60}, (300, 2)),
    ]
    for change, rule in rules:
        workspace.operator.patch(pulling, change)
        (alarm,) = stack.aws("cloudwatch").describe_alarms(AlarmNames=[name])["MetricAlarms"]
        check((alarm["Threshold"], alarm["EvaluationPeriods"]) == rule, f"after {change}: {alarm}")


def moves_alarm(stack: Stack, alarm: str) -> int:
    """How much a sweep adds to the metric that this alarm of the stack watches."""
    described = stack.aws("cloudwatch").describe_alarms(AlarmNames=[f"{stack.name}-{alarm}"])
    (found,) = described["MetricAlarms"]
    dimensions = {dimension["Name"]: dimension["Value"] for dimension in found["Dimensions"]}

    def total() -> int:
        return stack.total(found["Namespace"], found["MetricName"], **dimensions)

    before = total()
    stack.sweep()
    return total() - before


def refused_kill(stack: Stack) -> None:
    """A stranger's refused kill moves the alarms until a dismissal, even next to an import."""
    workspace = Workspace(stack)
    owner, stranger, importer = (unique_name() for _ in range(3))
    producers = {
        system: workspace.connect("producers", system_ids=[system])
        for system in (owner, stranger, importer)
    }
    first = json.loads((local.ROOT / "events/story/1-planned.json").read_text())
    story = first["payload"]["story_id"]

    def publish(system: str, stories: list[str], **members: object) -> set[int]:
        origin = {**first["originating_system"], "system_id": system}
        lines = (
            {
                **first,
                "originating_system": origin,
                "message_id": str(uuid.uuid4()),
                "correlation_id": str(uuid.uuid5(uuid.NAMESPACE_URL, one)),
                "payload": {**first["payload"], **members, "story_id": one},
            }
            for one in stories
        )
        data = "\n".join(map(json.dumps, lines)).encode()
        results = producers[system].call("jwt/messages:batch", data=data)["results"]
        return {result["status"] for result in results}

    def alarmed() -> int:
        return moves_alarm(stack, "kill-refused")

    def counted() -> int:
        """The route `refusals` stops counting early on a busy emulator."""
        health = workspace.admin("producer-health")["producers"]
        return sum((one.get("refusals") or {}).get("count", 0) for one in health)

    check(publish(owner, [story]) == {202}, "the story was refused")
    # Other tests may have left refused kills, and a scheduled sweep may count them a second time.
    others = min(alarmed(), alarmed())
    refused = publish(stranger, [story], story_type="KILLED", desk="sport")
    for part in range(6):
        old = [f"old-{part}-{number}" for number in range(100)]
        refused |= publish(importer, old, story_type="ARCHIVED", desk="sport")
    check(refused == {400}, f"the wrong snapshots were answered {refused}")
    try:
        wait_for("a count of 601 refusals", lambda: counted() == 601)
    except Failure as failure:
        raise Failure(f"{failure}, and it is {counted()}") from None
    named = [row["story_id"] for row in status(stack, workspace)["stories"]]
    check(named == [story], f"status names {named}")
    wait_for("one more kill in the alarm's metric", lambda: alarmed() == others + 1)
    check(moves_alarm(stack, "new-kill-refused") > 0, "the kill does not count as new")
    dismissal = f"admin/tenants/{workspace.id}/stories/{story}/dismiss-refusals"
    workspace.operator.call(dismissal, data=b"{}")
    wait_for("the end of the alarm", lambda: alarmed() == others)
    # Each later sweep would read the stories of the import.
    for path in (*(f"/producers/{one.id}" for one in producers.values()), ""):
        workspace.operator.call(f"admin/tenants/{workspace.id}{path}", method="DELETE")


def one_message(stack: Stack) -> None:
    """An operator finds the message that holds back a story, gives it up, and resends it."""
    workspace = Workspace(stack)
    consumer = workspace.connect("consumers", max_receives=20)
    path = f"consumers/{consumer.id}"
    own = f"tenants/{workspace.id}/{path}"
    failing, kill = workspace.publish(2)
    for _ in range(2):
        (message,) = consumer.call(f"{own}/messages?max=1&wait=20")["messages"]
        consumer.call(f"{own}/nack", {"receipt_handles": [message["receipt_handle"]]})

    def listed() -> list[Json]:
        page = workspace.admin("messages?from=2001-01-01T00:00:00Z")
        return [message["envelope"] for message in page["messages"]]

    wait_for("the list of messages", lambda: listed() == [failing, kill])
    (delivery,) = workspace.admin(f"messages/{kill['message_id']}")["consumers"][0]["deliveries"]
    check(delivery.get("waits_behind") == failing["message_id"], f"the trace says {delivery}")

    consumer.call(f"{own}/messages/{failing['message_id']}/dead-letter", data=b"{}")
    check(workspace.drain(consumer) == [kill], "the story did not go on")
    for alarm in ("dead-letters", "new-dead-letters"):
        wait_for(f"the metric of {alarm}", functools.partial(moves_alarm, stack, alarm), 60)

    # SQS must not take the second copy for a duplicate of the first.
    for _ in range(2):
        workspace.admin(f"{path}/replays", {"message_ids": [kill["message_id"]]})
        wait_for("the resent message", lambda: workspace.drain(consumer) == [kill])


class RefusesFirst(Endpoint):
    """Answers 500 to the first message of a story, and takes all others."""

    def answer(self, body: bytes, headers: dict[str, str]) -> int:
        envelope = json.loads(body)
        if envelope["payload"]["n"] == 0:
            return 500
        self.handled.append(envelope)
        return 204


@contextmanager
def failing_push(stack: Stack) -> Iterator[None]:
    """One push fails while the caller does something else, and another story arrives."""
    with RefusesFirst() as endpoint:
        threading.Thread(target=endpoint.serve_forever, daemon=True).start()
        workspace = Workspace(stack)
        url = f"http://127.0.0.1:{endpoint.server_port}/hook"
        consumer = workspace.connect("consumers", push_url=url, max_receives=100)
        path = f"consumers/{consumer.id}"
        workspace.publish(2, is_one_story=False)
        wait_for("the other story", lambda: endpoint.handled)
        yield
        health = f"{path}/health"
        wait_for("the hint", lambda: "push_stalled" in workspace.admin(health)["problems"])
        wait_for("the alarm's metric", lambda: moves_alarm(stack, "consumer-stalled"), 60)
        workspace.operator.patch(f"admin/tenants/{workspace.id}/{path}", {"push_url": None})
        endpoint.shutdown()


def reader_role(stack: Stack) -> str:
    trust = {"Effect": "Allow", "Principal": {"Service": "lambda.amazonaws.com"}}
    policy = {"Version": "2012-10-17", "Statement": [{**trust, "Action": "sts:AssumeRole"}]}
    request = {"RoleName": unique_name(), "AssumeRolePolicyDocument": json.dumps(policy)}
    return str(stack.aws("iam").create_role(**request)["Role"]["Arn"])


def run(stack: Stack, is_long: bool) -> str:
    workspace = Workspace(stack)
    with failing_push(stack):
        refused_producer(stack, workspace)
        refused_kill(stack)
        slow_consumers(stack, workspace)
        one_message(stack)
        advice.run(stack)
    if is_long:
        advice.run(stack, advice.LONG)
    return "refusals, slow consumers and failures are named, and the alarms' advice works"
