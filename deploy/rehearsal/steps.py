"""The life of the sandbox, from its deployment to its deletion."""

import concurrent.futures
import json
import time

from botocore.exceptions import BotoCoreError, ClientError  # type: ignore[import-not-found]

from .bus import operator
from .sandbox import Sandbox, StepError, check, wait_for

HOUR = 3600


def deploy(sandbox: Sandbox) -> str:
    """The first deployment succeeds."""
    given = (f"{name}={value}" for name, value in sandbox.parameters.items())
    # CloudFormation has the last word, so a finding does not end the rehearsal.
    findings = sandbox.run(sandbox.program, "deploy-preflight", sandbox.name, *given).stdout
    check("no parameter" not in findings, findings)
    location = {"CreateBucketConfiguration": {"LocationConstraint": sandbox.region}}
    location = {} if sandbox.region == "us-east-1" else location
    sandbox.aws("s3").create_bucket(Bucket=sandbox.name, **location)
    sandbox.sam_deploy(sandbox.parameters)
    outputs = {o["OutputKey"]: o["OutputValue"] for o in sandbox.describe()["Outputs"]}
    # Never BaseUrl: a domain may lead to another bus.
    if sandbox.endpoint:
        address = f"{sandbox.endpoint}/_aws/execute-api/{outputs['ApiId']}/$default"
    else:
        address = sandbox.aws("apigatewayv2").get_api(ApiId=outputs["ApiId"])["ApiEndpoint"]
    sandbox.base_url = f"{address}/v1/"
    return findings


def check_deployment(sandbox: Sandbox) -> str:
    """deploy-check creates an operator, and gets a message through the bus."""
    login = ("--url", sandbox.base_url, "--credentials-file", sandbox.credentials_file)
    lines = sandbox.storybus("deploy-check", sandbox.name, *login).splitlines()
    credentials = json.loads(sandbox.credentials_file.read_text())
    sandbox.secrets.add(credentials["operator"]["client_secret"])
    sandbox.credentials_file.write_text(json.dumps(credentials | {"base_url": sandbox.base_url}))
    return "\n".join(line for line in lines if line.startswith("warning"))


def verify(sandbox: Sandbox) -> str:
    """No message is lost, doubled, reordered or changed."""
    login = ("--credentials-file", sandbox.credentials_file)
    return sandbox.storybus("verify", "--duration", sandbox.duration, *login)


def change_under_load(sandbox: Sandbox) -> str:
    """A parameter changes while verify runs, and the others keep their values."""

    def parameters() -> dict[str, str]:
        return {p["ParameterKey"]: p["ParameterValue"] for p in sandbox.describe()["Parameters"]}

    before = parameters()
    days = str(int(before["ArchiveDays"]) % 365 + 1)
    with concurrent.futures.ThreadPoolExecutor() as pool:
        update = pool.submit(sandbox.sam_deploy, {"ArchiveDays": days})
        runs = [pool.submit(verify, sandbox)]
        # On AWS a run ends with a quiet minute, so the next one starts when its traffic ends.
        while concurrent.futures.wait([update], max(sandbox.duration, 30)).not_done:
            runs.append(pool.submit(verify, sandbox))
        update.result()
    results = "\n".join(run.result() for run in runs)
    after = parameters()
    check(after == before | {"ArchiveDays": days}, f"changed: {after.items() - before.items()}")
    if sandbox.endpoint:
        return f"{results}\nnot checked: the new version, which the emulator does not publish"
    name = f"{sandbox.name}-publish"
    live = sandbox.aws("lambda").get_function_configuration(FunctionName=name, Qualifier="live")
    found = live["Environment"]["Variables"]["STORYBUS_ARCHIVE_DAYS"]
    check(found == days, "the alias of publish still has the old value")
    return results


def restore(sandbox: Sandbox) -> None:
    """A restore returns to an earlier time, and the bus works afterwards."""
    operator(sandbox).call("POST", "", {"name": "earlier"})
    # Our clock may differ from DynamoDB's.
    margin = 2 if sandbox.endpoint else 30
    point = int(time.time()) + margin
    time.sleep(2 * margin)
    operator(sandbox).call("POST", "", {"name": "later"})

    def is_restorable() -> bool:
        table = f"{sandbox.name}-bus"
        backups = sandbox.aws("dynamodb").describe_continuous_backups(TableName=table)
        history = backups["ContinuousBackupsDescription"]["PointInTimeRecoveryDescription"]
        return bool(history["LatestRestorableDateTime"].timestamp() > point)

    wait_for("the table's history", is_restorable, 900)
    to = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(point))
    sandbox.storybus("restore-stack", sandbox.name, "--to", to, "--yes")
    check_deployment(sandbox)
    names = {workspace["name"] for workspace in operator(sandbox).call("GET")["tenants"]}
    check(names & {"earlier", "later"} == {"earlier"}, f"the workspaces are {names}")


def remaining(sandbox: Sandbox) -> dict[str, list[str]]:
    """What has the sandbox's name, by kind."""
    name, search = sandbox.name, sandbox.search
    everything = {
        "queues": search("sqs", "list_queues", "QueueUrls", QueueNamePrefix=name),
        "topics": search("sns", "list_topics", "Topics[].TopicArn"),
        "alarms": search("cloudwatch", "describe_alarms", "MetricAlarms[].AlarmName"),
        "tables": search("dynamodb", "list_tables", "TableNames"),
        "backups": search("dynamodb", "list_backups", "BackupSummaries[].BackupArn"),
        "buckets": [bucket["Name"] for bucket in sandbox.aws("s3").list_buckets()["Buckets"]],
    }
    return {kind: [one for one in found if name in one] for kind, found in everything.items()}


def delete_stack(sandbox: Sandbox) -> None:
    def status() -> str:
        return str(sandbox.describe().get("StackStatus", "gone"))

    def is_updating() -> bool:
        return status().startswith("UPDATE") and status().endswith("_IN_PROGRESS")

    wait_for("the end of the update", lambda: not is_updating(), HOUR)
    sandbox.aws("cloudformation").delete_stack(StackName=sandbox.name)
    wait_for("the deletion", lambda: status() in ("gone", "DELETE_FAILED"), HOUR)
    check(status() == "gone", f"the stack is left: {sandbox.first_error('DELETE_FAILED')}")


def delete_others(sandbox: Sandbox) -> None:
    """Deletes what the rehearsal itself and its restore have created."""
    found, dynamodb, s3 = remaining(sandbox), sandbox.aws("dynamodb"), sandbox.aws("s3")
    for bucket in found["buckets"]:
        for key in sandbox.search("s3", "list_objects_v2", "Contents[].Key", Bucket=bucket):
            s3.delete_object(Bucket=bucket, Key=key)
        s3.delete_bucket(Bucket=bucket)
    for url in found["queues"]:
        if url.endswith("-trial.fifo"):
            sandbox.aws("sqs").delete_queue(QueueUrl=url)
    for arn in found["topics"]:
        if arn.endswith("-trial.fifo"):
            sandbox.aws("sns").delete_topic(TopicArn=arn)
    for table in found["tables"]:
        # An interrupted restore may still be creating it.
        patience = {"Delay": 10, "MaxAttempts": 360}
        dynamodb.get_waiter("table_exists").wait(TableName=table, WaiterConfig=patience)
        dynamodb.delete_table(TableName=table)
    for arn in found["backups"]:
        dynamodb.delete_backup(BackupArn=arn)


def delete(sandbox: Sandbox) -> None:
    """The sandbox is deleted, and nothing with its name is left."""
    failures = []
    for part in (delete_stack, delete_others):
        try:
            part(sandbox)
        except (StepError, BotoCoreError, ClientError) as error:
            failures.append(str(error))
    try:
        # SQS lists a deleted queue for up to a minute.
        wait_for("empty lists", lambda: not any(remaining(sandbox).values()), 120)
    except StepError:
        failures.append(f"left: {remaining(sandbox)}")
    check(not failures, "\n".join([*failures, f"Delete what is named {sandbox.name} yourself."]))
