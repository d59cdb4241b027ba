"""What the bus assumes about AWS without a record of the real service."""

import contextlib
import functools
import json
import time
import urllib.error
import urllib.request

from botocore.exceptions import ClientError, WaiterError  # type: ignore[import-not-found]

from .bus import TrialWorkspace
from .sandbox import Json, NotTriedError, Sandbox, StepError, check, wait_for

ODD_TOPIC = 'som.Zürich "雪" \\ \t 🙂'
# CloudFormation uses the second wording for a template with a transform.
EMPTY_CHANGE_SET = ("didn't contain changes", "No updates are to be performed")


def wait_for_metric(sandbox: Sandbox, namespace: str, metric: str, **dimensions: str) -> None:
    def is_counted() -> bool:
        answer = sandbox.aws("cloudwatch").get_metric_statistics(
            Namespace=namespace,
            MetricName=metric,
            Dimensions=[{"Name": name, "Value": value} for name, value in dimensions.items()],
            StartTime=int(time.time()) - 3600,
            EndTime=int(time.time()) + 60,
            Period=300,
            Statistics=["Sum"],
        )
        return any(point["Sum"] for point in answer["Datapoints"])

    wait_for(f"the metric {metric}", is_counted, 20 if sandbox.endpoint else 900)


def wait_for_alarm_metric(sandbox: Sandbox, metric: str) -> None:
    wait_for_metric(sandbox, "StoryBus", metric, Deployment=sandbox.name, Function="setup")


def sweep(sandbox: Sandbox) -> None:
    function, event = f"{sandbox.name}-setup", b'{"sweep": true}'
    answer = sandbox.aws("lambda").invoke(FunctionName=function, Payload=event)
    check("FunctionError" not in answer, answer["Payload"].read().decode())


def trial_queue(sandbox: Sandbox, prefix: str = "", **attributes: str) -> str:
    name, fifo = f"{sandbox.name}-{prefix}trial.fifo", {"FifoQueue": "true", **attributes}
    return str(sandbox.aws("sqs").create_queue(QueueName=name, Attributes=fifo)["QueueUrl"])


def queue_attribute(sandbox: Sandbox, url: str, name: str) -> str:
    found = sandbox.aws("sqs").get_queue_attributes(QueueUrl=url, AttributeNames=[name])
    return str(found["Attributes"][name])


def trial_topic(sandbox: Sandbox, prefix: str = "", **attributes: str) -> str:
    name, fifo = f"{sandbox.name}-{prefix}trial.fifo", {"FifoTopic": "true", **attributes}
    return str(sandbox.aws("sns").create_topic(Name=name, Attributes=fifo)["TopicArn"])


def subscribe_queue(sandbox: Sandbox, topic: str, url: str) -> None:
    """With raw delivery, like the queue of a consumer."""
    # A new queue can be used after a second.
    time.sleep(1)
    arn = queue_attribute(sandbox, url, "QueueArn")
    statement = {
        "Effect": "Allow",
        "Principal": {"Service": "sns.amazonaws.com"},
        "Action": "sqs:SendMessage",
        "Resource": arn,
        "Condition": {"ArnEquals": {"aws:SourceArn": topic}},
    }
    policy = json.dumps({"Version": "2012-10-17", "Statement": [statement]})
    sandbox.aws("sqs").set_queue_attributes(QueueUrl=url, Attributes={"Policy": policy})
    raw = {"RawMessageDelivery": "true"}
    sandbox.aws("sns").subscribe(TopicArn=topic, Protocol="sqs", Endpoint=arn, Attributes=raw)


def publish_quote(sandbox: Sandbox, topic: str) -> None:
    sandbox.aws("sns").publish(
        TopicArn=topic,
        Message="{}",
        MessageGroupId="trial",
        MessageDeduplicationId=str(time.time_ns()),
        MessageAttributes={"topic": {"DataType": "String", "StringValue": 'som."'}},
    )


def challenge(sandbox: Sandbox) -> None:
    """A 401 keeps its header WWW-Authenticate."""
    try:
        urllib.request.urlopen(f"{sandbox.base_url}admin/tenants", timeout=35).close()
    except urllib.error.HTTPError as error:
        found = f"it answered {error.code} with {error.headers.keys()}"
        check(error.code == 401 and "www-authenticate" in error.headers, found)
    else:
        raise StepError("it asked for no login")


def first_message(sandbox: Sandbox) -> str:
    """A new consumer gets the first message, and a receive can be repeated by its attempt id."""
    workspace = TrialWorkspace(sandbox)
    workspace.publish()
    first, again = (workspace.receive("wait=20&attempt=one") for _ in range(2))
    check(first, "the first message did not arrive within 20 s")
    check(again, "the repeated receive was empty")
    workspace.settle("nack", again)
    found = "found" if workspace.receive("wait=0") else "missed"
    return f"a receive without a wait {found} a returned message"


def dead_letter(sandbox: Sandbox) -> None:
    """A last receive leads to a dead letter, and its handle then fails alone in its batch."""
    workspace = TrialWorkspace(sandbox, max_receives=1)
    messages = workspace.publish_until_received()[:1]
    workspace.settle("nack", messages)

    def is_stored() -> bool:
        workspace.receive()
        return bool(workspace.consumer.call("GET", "/queue")["dead_lettered"])

    wait_for("the dead letter", is_stored)
    rules = workspace.settle("nack", messages)
    check(rules == ["receipt_handle.invalid"], f"the old handle failed with {rules}")


def time_of_move(sandbox: Sandbox) -> str:
    """SQS moves a message to a dead-letter queue. Its new sequence number may tell when."""
    sqs, target = sandbox.aws("sqs"), trial_queue(sandbox, "target-")
    target_arn = queue_attribute(sandbox, target, "QueueArn")
    policy = json.dumps({"deadLetterTargetArn": target_arn, "maxReceiveCount": 1})
    source = trial_queue(sandbox, "source-", RedrivePolicy=policy, VisibilityTimeout="3")
    # A new queue can be used after a second.
    time.sleep(1)
    began = time.monotonic()
    ids = {"MessageGroupId": "trial", "MessageDeduplicationId": "trial"}
    sqs.send_message(QueueUrl=source, MessageBody="{}", **ids)

    def moved() -> list[Json]:
        # SQS can throttle the first receive of a FIFO queue.
        with contextlib.suppress(sqs.exceptions.RequestThrottled):
            sqs.receive_message(QueueUrl=source, WaitTimeSeconds=1)
            found = sqs.receive_message(QueueUrl=target, WaitTimeSeconds=1, AttributeNames=["All"])
            return list(found.get("Messages", []))
        return []

    attributes = wait_for("the move", moved)[0]["Attributes"]
    number, sent = int(attributes["SequenceNumber"]), int(attributes["SentTimestamp"])
    # As the bus reads it. The move comes after the visibility timeout.
    seconds = (number % 2**64 // 256_000 - sent) / 1000
    if 2 <= seconds <= time.monotonic() - began + 1:
        return "the number has the time of the move, so a redrive keeps the order of a story"
    return (
        f"the number {number} has another form, with SentTimestamp {sent}. So a redrive can deliver"
        " a rejected message before an earlier one that ran out of receives"
    )


def filters(sandbox: Sandbox) -> None:
    """A filter takes quotes, umlauts and emoji. It can be removed, and so can its consumer."""
    workspace = TrialWorkspace(sandbox, topic_prefixes=[ODD_TOPIC.partition("\t")[0]])
    messages = workspace.publish_until_received(ODD_TOPIC)
    check(messages[0]["topic"] == ODD_TOPIC, f"the topic arrived as {messages[0]['topic']}")
    while messages:
        workspace.settle("ack", messages)
        messages = workspace.receive()
    workspace.operator.call("PATCH", workspace.consumer_path, {"topic_prefixes": []})
    workspace.publish_until_received()
    workspace.operator.call("DELETE", workspace.consumer_path)
    left = sandbox.aws("sqs").list_queues
    prefix = f"{sandbox.name}-{workspace.consumer.id}"
    wait_for("its queues to go", lambda: not left(QueueNamePrefix=prefix).get("QueueUrls"))


def dropped_copy(sandbox: Sandbox) -> None:
    """SQS keeps one of a topic's message and a direct copy, as the archiver sends them."""
    sqs, sns = sandbox.aws("sqs"), sandbox.aws("sns")
    scope = {"DeduplicationScope": "messageGroup", "FifoThroughputLimit": "perMessageGroupId"}
    url = trial_queue(sandbox, "copy-", **scope)
    topic = trial_topic(sandbox, "copy-", FifoThroughputScope="MessageGroup")
    subscribe_queue(sandbox, topic, url)
    numbers: dict[str, list[str]] = {}

    def message(name: str) -> dict[str, str]:
        return {"MessageGroupId": "trial", "MessageDeduplicationId": name}

    def has_arrived(name: str) -> bool:
        # SQS can throttle the first receive of a FIFO queue.
        with contextlib.suppress(sqs.exceptions.RequestThrottled):
            found = sqs.receive_message(QueueUrl=url, WaitTimeSeconds=2, AttributeNames=["All"])
            for it in found.get("Messages", []):
                numbers.setdefault(it["Body"], []).append(it["Attributes"]["SequenceNumber"])
                sqs.delete_message(QueueUrl=url, ReceiptHandle=it["ReceiptHandle"])
        return name in numbers

    def publish(name: str) -> str:
        sns.publish(TopicArn=topic, Message=name, **message(name))
        return name

    def copy(name: str) -> str:
        answer = sqs.send_message(QueueUrl=url, MessageBody=name, **message(name))
        return str(answer["SequenceNumber"])

    # SNS drops messages until the queue's new policy applies.
    wait_for("the subscription", lambda: has_arrived(publish(f"probe-{time.time_ns()}")) or numbers)
    publish("published-first")
    wait_for("the topic's message", lambda: has_arrived("published-first"))
    number_of_copy = copy("published-first")
    copy("copied-first")
    publish("copied-first")
    publish("last")
    wait_for("the last message", lambda: has_arrived("last"))
    for name in ("published-first", "copied-first"):
        count = len(numbers.get(name, []))
        check(count == 1, f"{name} came {count} times, so a change of a filter causes duplicates")
    check(
        [number_of_copy] == numbers["published-first"],
        "SQS drops the copy, but answers with a new sequence number. So the bus cannot notice "
        "when a newer snapshot overtakes a copy",
    )


def reader_role(sandbox: Sandbox) -> None:
    """SQS accepts the policies that allow a consumer's role, and deny it while it is disabled."""
    # This function reads no queue, so a denial cannot disturb it.
    token = sandbox.aws("lambda").get_function_configuration(FunctionName=f"{sandbox.name}-token")
    workspace = TrialWorkspace(sandbox, reader_role_arn=token["Role"])
    name = f"{sandbox.name}-{workspace.consumer.id}.fifo"
    url = sandbox.aws("sqs").get_queue_url(QueueName=name)["QueueUrl"]

    def effects() -> list[str]:
        statements = json.loads(queue_attribute(sandbox, url, "Policy"))["Statement"]
        return [it["Effect"] for it in statements if token["Role"] in json.dumps(it)]

    wait_for("the role's permission", lambda: effects() == ["Allow"])
    workspace.operator.call("PATCH", workspace.consumer_path, {"disabled": True})
    wait_for("the role's denial", lambda: effects() == ["Deny"])
    workspace.operator.call("PATCH", workspace.consumer_path, {"disabled": False})
    wait_for("the end of the denial", lambda: effects() == ["Allow"])
    workspace.operator.call("DELETE", workspace.consumer_path)


def push(sandbox: Sandbox) -> None:
    """Push reaches an endpoint: the sandbox's own API, which answers 404."""
    workspace = TrialWorkspace(sandbox, push_url=f"{sandbox.base_url}no-such-route")
    workspace.publish()

    def is_answered() -> bool:
        return '"status": 404' in json.dumps(workspace.consumer.call("GET", "/push-attempts"))

    wait_for("an attempt with an answer", is_answered)
    workspace.operator.call("DELETE", workspace.consumer_path)


def push_concurrency(sandbox: Sandbox) -> str:
    """Lambda changes a consumer's instances, and the bus knows how many it has granted."""
    workspace = TrialWorkspace(sandbox, push_url=f"{sandbox.base_url}no-such-route")

    def granted(wanted: int) -> int:
        limit = workspace.health()["push"].get("concurrency_limit")
        return int(limit["granted"]) if limit else wanted

    def is_applied(wanted: int) -> bool:
        listed = sandbox.aws("lambda").list_event_source_mappings(
            FunctionName=f"{sandbox.name}-push"
        )
        own = [m for m in listed["EventSourceMappings"] if workspace.consumer.id in str(m)]
        if [mapping["State"] for mapping in own] != ["Enabled"]:
            return False
        if own[0]["ScalingConfig"]["MaximumConcurrency"] == granted(wanted):
            return True
        # Lambda was busy with the change before.
        sweep(sandbox)
        return False

    for wanted in (3, 16):
        workspace.operator.call("PATCH", workspace.consumer_path, {"push_concurrency": wanted})
        wait_for(f"the mapping for {wanted}", functools.partial(is_applied, wanted), 600)
    instances = granted(16)
    workspace.operator.call("DELETE", workspace.consumer_path)
    limits = sandbox.aws("lambda").get_account_settings()["AccountLimit"]
    fits = limits["UnreservedConcurrentExecutions"] // 5 >= 16 + 5
    is_chosen = sandbox.parameters.get("PushConcurrency", "0") != "0"
    check(instances == 16 or is_chosen or not fits, "the bus cannot read the account's limits")
    return f"it granted {instances} of 16"


def failing_push(sandbox: Sandbox) -> str:
    """A push that keeps failing gets a hint, and reaches the metric of `consumer-stalled`."""
    workspace = TrialWorkspace(sandbox, push_url=f"{sandbox.base_url}no-such-route")
    workspace.publish()
    began = time.monotonic()
    wait_for("the hint", lambda: "push_stalled" in workspace.health()["problems"], 600)
    sweep(sandbox)
    wait_for_alarm_metric(sandbox, "ConsumersStalled")
    # The emulator measures no ages.
    if not sandbox.endpoint:
        wait_for("six minutes", lambda: time.monotonic() - began >= 360, 400)
    age = workspace.health()["queue"].get("oldest_age_seconds")
    workspace.operator.call("DELETE", workspace.consumer_path)
    check(sandbox.endpoint or age is not None, "the bus cannot read the age from CloudWatch")
    measured = "no age" if age is None else f"an age of {age} s"
    return f"after {time.monotonic() - began:.0f} s of failures, CloudWatch had {measured}"


def freed_story(sandbox: Sandbox) -> None:
    """A message that is given up frees its story, and reaches the metric of `dead-letters`."""
    workspace = TrialWorkspace(sandbox)
    workspace.publish()
    failing = wait_for("the message", workspace.receive)
    message_id = failing[0]["envelope"]["message_id"]
    workspace.publish()
    workspace.consumer.call("POST", f"/messages/{message_id}/dead-letter")
    workspace.settle("nack", failing)
    later = wait_for("the next message", workspace.receive)
    check(later[0]["envelope"]["message_id"] != message_id, "the message came again")
    sweep(sandbox)
    wait_for_alarm_metric(sandbox, "ConsumersWithDeadLetters")


def refused_kill(sandbox: Sandbox) -> None:
    """The log line of a refused kill marks its story, and reaches the metric of `kill-refused`."""
    workspace = TrialWorkspace(sandbox)
    workspace.publish_snapshot(1)
    with contextlib.suppress(StepError):
        workspace.publish_snapshot(2, story_type="KILLED", no_such_member=True)
    marked = f"{workspace.path}/stories?mark=kill_refused"
    wait_for("the story's mark", lambda: workspace.operator.call("GET", marked)["stories"], 600)
    sweep(sandbox)
    wait_for_alarm_metric(sandbox, "RefusedKills")


def status_of(request: urllib.request.Request | str) -> int:
    try:
        with urllib.request.urlopen(request, timeout=35) as answer:
            return int(answer.status)
    except urllib.error.HTTPError as error:
        return error.code


def own_rate(sandbox: Sandbox) -> None:
    """The access log tells a producer's own 429 from one of the gateway."""
    workspace = TrialWorkspace(sandbox)
    producer = workspace.producer
    rate = {"rate": {"per_second": 1, "burst": 1}}
    workspace.operator.call("PATCH", f"{workspace.path}/producers/{producer.id}", rate)
    url = f"{sandbox.base_url}tenants{workspace.path}/messages"

    def is_limited() -> bool:
        bodies = (json.dumps(workspace.envelope()).encode() for _ in range(10))
        requests = (urllib.request.Request(url, body, producer.headers) for body in bodies)
        return any(status_of(request) == 429 for request in requests)

    def logged() -> list[Json]:
        query = {"logGroupName": f"/aws/vendedlogs/{sandbox.name}-access"}
        query["filterPattern"] = f'"{workspace.path}/messages"'
        lines = sandbox.search("logs", "filter_log_events", "events[].message", **query)
        return [line for line in map(json.loads, lines) if line["status"] == "429"]

    wait_for("the producer's 429", is_limited)
    errors = {line["gateway_error"] for line in wait_for("its line in the access log", logged)}
    check("THROTTLED" not in errors, "it would fire the alarm `gateway-throttles`")


def gateway_throttle(sandbox: Sandbox) -> None:
    """A 429 of the gateway reaches the metric of `gateway-throttles`."""
    gateway = sandbox.aws("apigatewayv2")
    stage = {"ApiId": sandbox.stack.outputs()["ApiId"], "StageName": "$default"}
    parameters = sandbox.stack.parameters()

    def limit(rate: float, burst: int) -> None:
        limits = {"ThrottlingRateLimit": rate, "ThrottlingBurstLimit": burst}
        gateway.update_stage(**stage, DefaultRouteSettings=limits)

    # With limits of 0, a single request is enough.
    limit(0, 0)
    try:
        wait_for("the gateway's 429", lambda: status_of(sandbox.base_url) == 429)
    finally:
        limit(float(parameters["ThrottleRate"]), int(parameters["ThrottleBurst"]))
        wait_for("the old limits", lambda: status_of(sandbox.base_url) != 429)
    wait_for_metric(sandbox, f"StoryBus/{sandbox.name}", "GatewayThrottles")


def probe(sandbox: Sandbox) -> None:
    """A sweep succeeds, and its probe reaches the metric of the alarm `stopped`."""
    sweep(sandbox)
    wait_for_metric(sandbox, "StoryBus", "Probes", Deployment=sandbox.name, Function="archive")


def drop_metric(sandbox: Sandbox) -> str:
    """A FIFO topic may drop a message with a quote. The bus sends none, so any result is fine."""
    topic, url = trial_topic(sandbox), trial_queue(sandbox)
    sandbox.aws("sns").subscribe(
        TopicArn=topic,
        Protocol="sqs",
        Endpoint=queue_attribute(sandbox, url, "QueueArn"),
        Attributes={"FilterPolicy": '{"topic": [{"prefix": "som."}]}'},
    )
    metric = "NumberOfNotificationsFilteredOut-InvalidAttributes"
    try:
        publish_quote(sandbox, topic)
        wait_for_metric(sandbox, "AWS/SNS", metric, TopicName=topic.rpartition(":")[2])
    except StepError as error:
        return f"SNS has counted no drop: {error}"
    except ClientError as error:
        if error.operation_name != "Publish" or "InvalidParameter" not in str(error):
            raise
        return "SNS has refused the message"
    return "SNS has dropped it, and counted it in the metric of `topic-drops`"


def closed_topic(sandbox: Sandbox) -> None:
    """A topic's policy can deny every publish, as it does while the sweep repairs a topic."""
    topic = trial_topic(sandbox)
    deny = {"Effect": "Deny", "Principal": "*", "Action": "sns:Publish", "Resource": topic}
    policy = json.dumps({"Version": "2012-10-17", "Statement": [{"Sid": "Closed", **deny}]})
    sandbox.aws("sns").set_topic_attributes(
        TopicArn=topic, AttributeName="Policy", AttributeValue=policy
    )

    def is_refused() -> bool:
        try:
            publish_quote(sandbox, topic)
        except ClientError as error:
            return "AuthorizationError" in str(error)
        return False

    wait_for("a refusal", is_refused)


def key_removal(sandbox: Sandbox) -> None:
    """One call takes a queue from a KMS key back to the encryption of SQS."""
    sqs, url = sandbox.aws("sqs"), trial_queue(sandbox)
    for key, is_managed in (("alias/aws/sqs", "false"), ("", "true")):
        attributes = {"KmsMasterKeyId": key, "SqsManagedSseEnabled": is_managed}
        sqs.set_queue_attributes(QueueUrl=url, Attributes=attributes)

    def is_back() -> bool:
        found = sqs.get_queue_attributes(QueueUrl=url, AttributeNames=["All"])["Attributes"]
        return found.get("SqsManagedSseEnabled") == "true" and not found.get("KmsMasterKeyId")

    wait_for("the new attributes", is_back)


def own_key(sandbox: Sandbox) -> None:
    """The functions can use your KMS key through each service, also for their logs."""
    if not sandbox.parameters.get("KmsKeyArn"):
        raise NotTriedError("give KmsKeyArn=ARN; a key of the rehearsal would stay for a week")
    TrialWorkspace(sandbox).publish_until_received()
    wait_for_metric(sandbox, "StoryBus", "Deliveries", Deployment=sandbox.name, Function="pull")


def protected_keys(sandbox: Sandbox) -> None:
    """IAM lets the function push write a memo, and no signing key."""
    if sandbox.endpoint:
        raise NotTriedError("it needs IAM's policy simulator")
    function = sandbox.aws("lambda").get_function_configuration(FunctionName=f"{sandbox.name}-push")
    table = sandbox.aws("dynamodb").describe_table(TableName=f"{sandbox.name}-bus")["Table"]
    context = {"ContextKeyName": "dynamodb:LeadingKeys", "ContextKeyType": "stringList"}
    # The simulator applies an organization's policies, and knows no region by itself.
    region = {"ContextKeyName": "aws:RequestedRegion", "ContextKeyType": "string"}
    for key, expected in (("MEMO#trial", "allowed"), ("KEYS", "explicitDeny")):
        result = sandbox.aws("iam").simulate_principal_policy(
            PolicySourceArn=function["Role"],
            ActionNames=["dynamodb:PutItem"],
            ResourceArns=[table["TableArn"]],
            ContextEntries=[
                {**context, "ContextKeyValues": [key]},
                {**region, "ContextKeyValues": [sandbox.region]},
            ],
        )["EvaluationResults"][0]
        decision, organization = result["EvalDecision"], result.get("OrganizationsDecisionDetail")
        if decision != expected and organization and not organization["AllowedByOrganizations"]:
            raise NotTriedError("in IAM's simulator, your organization's policy denies the write")
        check(decision == expected, f"a write of {key} is {decision}")


def deletion_policies(sandbox: Sandbox) -> None:
    """CloudFormation takes ExistingTables=true, and DataOnDeletion=RetainExceptOnCreate."""
    stacks, s3 = sandbox.aws("cloudformation"), sandbox.aws("s3")
    body = stacks.get_template(StackName=sandbox.name, TemplateStage="Original")["TemplateBody"]
    text = body if isinstance(body, str) else json.dumps(body)
    s3.put_object(Bucket=sandbox.name, Key="trial", Body=text)
    for existing, policy in (("true", "Retain"), ("false", "RetainExceptOnCreate")):
        values = sandbox.stack.parameters() | {"ExistingTables": existing, "DataOnDeletion": policy}
        # A change set runs the transform and the validation. It is never executed.
        change = {"StackName": sandbox.name, "ChangeSetName": f"trial-{policy}"}
        stacks.create_change_set(
            **change,
            TemplateURL=f"{s3.meta.endpoint_url}/{sandbox.name}/trial",
            Parameters=[{"ParameterKey": k, "ParameterValue": v} for k, v in values.items()],
            Capabilities=["CAPABILITY_IAM", "CAPABILITY_AUTO_EXPAND"],
        )
        with contextlib.suppress(WaiterError):
            created = stacks.get_waiter("change_set_create_complete")
            created.wait(**change, WaiterConfig={"Delay": 3, "MaxAttempts": 200})
        found = stacks.describe_change_set(**change)
        stacks.delete_change_set(**change)
        reason = found.get("StatusReason", "")
        # A valid change set that alters no resource fails too.
        is_empty = any(words in reason for words in EMPTY_CHANGE_SET)
        check(found["Status"] == "CREATE_COMPLETE" or is_empty, f"with {policy}: {reason}")


ALL = (
    *(challenge, first_message, dead_letter, time_of_move, filters, reader_role, push, probe),
    *(dropped_copy, push_concurrency, failing_push, freed_story, refused_kill, own_rate),
    *(gateway_throttle, drop_metric, closed_topic, key_removal, own_key, protected_keys),
    deletion_policies,
)
