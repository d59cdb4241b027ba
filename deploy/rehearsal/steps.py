"""The life of the sandbox, from its deployment to its deletion."""

import concurrent.futures
import json
import time

from deployment.account import AWS_ERRORS
from deployment.stack import Stack
from deployment.tools import DeployError

from .bus import operator
from .sandbox import Sandbox, StepError, check, wait_for
from .stages import STAGE

HOUR = 3600


def deploy(sandbox: Sandbox) -> str:
    """deploy/up creates the stack and an operator, and gets a message through the bus."""
    values = {"AlarmEmail": "none"} | sandbox.parameters
    given = (f"{name}={value}" for name, value in values.items())
    findings = sandbox.run(sandbox.program, "deploy-preflight", sandbox.name, *given).stdout
    check("no parameter" not in findings, findings)
    location = {"CreateBucketConfiguration": {"LocationConstraint": sandbox.region}}
    location = {} if sandbox.region == "us-east-1" else location
    sandbox.aws("s3").create_bucket(Bucket=sandbox.name, **location)
    sandbox.up(sandbox.parameters)
    sandbox.base_url = sandbox.stack.own_url()
    credentials = json.loads(sandbox.credentials_file.read_text())
    sandbox.secrets.add(credentials["operator"]["client_secret"])
    return findings


def verify(sandbox: Sandbox) -> str:
    """No message is lost, doubled, reordered or changed."""
    login = ("--credentials-file", sandbox.credentials_file)
    return sandbox.storybus("verify", "--duration", sandbox.duration, *login)


def change_under_load(sandbox: Sandbox) -> str:
    """A parameter changes while verify runs, and the others keep their values."""
    before = sandbox.stack.parameters()
    days = str(int(before["ArchiveDays"]) % 365 + 1)
    with concurrent.futures.ThreadPoolExecutor() as pool:
        update = pool.submit(sandbox.up, {"ArchiveDays": days})
        # One at a time: each run holds several of the ten instances that a new account has.
        runs = [verify(sandbox)]
        while not update.done():
            runs.append(verify(sandbox))
        update.result()
    results = "\n".join(runs)
    after = sandbox.stack.parameters()
    check(after == before | {"ArchiveDays": days}, f"changed: {after.items() - before.items()}")
    name = f"{sandbox.name}-publish"
    live = sandbox.aws("lambda").get_function_configuration(FunctionName=name, Qualifier="live")
    found = live["Environment"]["Variables"]["STORYBUS_ARCHIVE_DAYS"]
    check(found == days, "the alias of publish still has the old value")
    return results


def restore(sandbox: Sandbox) -> None:
    """A restore returns to an earlier time. The bus works afterwards, and knows of it."""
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
    login = ("--url", sandbox.base_url, "--credentials-file", sandbox.credentials_file)
    sandbox.storybus("restores", "resume", "--yes", *login)
    sandbox.storybus("deploy-check", sandbox.name, *login)
    ids = {it["name"]: it["tenant"] for it in operator(sandbox).call("GET")["tenants"]}
    check(ids.keys() & {"earlier", "later"} == {"earlier"}, f"the workspaces are {list(ids)}")
    status = operator(sandbox).call("GET", f"/{ids['earlier']}/restore")
    check(status.get("open"), "the bus knows of no open restore, so no producer would resend")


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


def delete_stage(sandbox: Sandbox) -> None:
    """CloudFormation deletes no bus while the stack of a vendor's stage exists."""
    stack = Stack(sandbox.account, f"{sandbox.name}-stage-{STAGE}")
    stack.wait()
    if stack.status():
        stack.delete()


def delete_stack(sandbox: Sandbox) -> None:
    stack = sandbox.stack

    def is_updating() -> bool:
        return stack.status().startswith("UPDATE") and stack.is_busy()

    wait_for("the end of the update", lambda: not is_updating(), HOUR)
    sandbox.aws("cloudformation").delete_stack(StackName=sandbox.name)
    wait_for("the deletion", lambda: stack.status() in ("", "DELETE_FAILED"), HOUR)
    if stack.status():
        raise StepError(f"the stack is left: {stack.first_error()}")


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
    for part in (delete_stage, delete_stack, delete_others):
        try:
            part(sandbox)
        except (StepError, DeployError, *AWS_ERRORS) as error:
            failures.append(str(error))
    try:
        # SQS lists a deleted queue for up to a minute.
        wait_for("empty lists", lambda: not any(remaining(sandbox).values()), 120)
    except StepError:
        failures.append(f"left: {remaining(sandbox)}")
    check(not failures, "\n".join([*failures, f"Delete what is named {sandbox.name} yourself."]))
