"""A restore that is killed after each of its steps, and the deletion of a stack without tables.

The emulator's backups of a copy lack the mark of the restore, as those of DynamoDB can.
"""

import contextlib
import json
import pathlib
import signal
import subprocess
import tempfile
import time
import urllib.error
import urllib.request
from collections.abc import Iterator
from typing import Any

from . import newer_stack, restore_stages
from .bus import Workspace, operator, rfc3339
from .checks import check, wait_for
from .deployment import Deployment
from .health import reader_role
from .stack import Stack, local
from .stages import deploy_stage, limits


def next_second() -> str:
    """A time after all writes so far, and before all later ones."""
    second = int(time.time()) + 1
    wait_for("the next second", lambda: time.time() > second)
    return rfc3339(second)


def is_stopped(stack: Stack) -> bool:
    """Whether the API, the mappings and the schedule are all stopped. They must agree."""
    try:
        refuses = not local.call(stack.base_url(), ".well-known/jwks.json")
    except urllib.error.HTTPError as error:
        refuses = error.code == 429
    path = f"EventSourceMappings[?contains(EventSourceArn, '{stack.name}-')].State"
    states = set(stack.search("lambda", "list_event_source_mappings", path))
    schedule = stack.aws("scheduler").get_schedule(Name=f"{stack.name}-sweep")["State"]
    expected = ({"Disabled"}, "DISABLED") if refuses else ({"Enabled"}, "ENABLED")
    check((states, schedule) == expected, f"refuses: {refuses}, but {states} and {schedule}")
    (restore_stages.check_closed if refuses else restore_stages.check_as_before)(stack)
    return refuses


def resume(stack: Stack) -> None:
    operator(stack).call("admin/restore/resume", method="POST")


def table(stack: Stack, name: str) -> Any:
    return stack.aws("dynamodb").describe_table(TableName=f"{stack.name}-{name}")["Table"]


def indexes(stack: Stack) -> list[Any]:
    found = [i for name in ("bus", "archive") for i in table(stack, name)["GlobalSecondaryIndexes"]]
    return sorted((i["IndexName"], str(i["KeySchema"]), str(i["Projection"])) for i in found)


def backups(stack: Stack) -> dict[str, str]:
    found = stack.aws("dynamodb").list_backups()["BackupSummaries"]
    return {b["BackupName"]: b["BackupArn"] for b in found if stack.name in b["BackupName"]}


def env_without_listing(stack: Stack) -> dict[str, str]:
    """As an operator who may not list the account's tables."""
    return env_without(stack, "dynamodb:ListTables")


def env_without(stack: Stack, action: str, resource: str = "*") -> dict[str, str]:
    """As an operator who may do everything else."""
    role = reader_role(stack)
    rules = [("Allow", "*", "*"), ("Deny", action, resource)]
    statements = [dict(zip(("Effect", "Action", "Resource"), it, strict=True)) for it in rules]
    policy = json.dumps({"Version": "2012-10-17", "Statement": statements})
    name = role.rpartition("/")[2]
    stack.aws("iam").put_role_policy(RoleName=name, PolicyName="own", PolicyDocument=policy)
    keys = stack.aws("sts").assume_role(RoleArn=role, RoleSessionName="operator")["Credentials"]
    return {
        **local.env(stack.address),
        "AWS_ACCESS_KEY_ID": keys["AccessKeyId"],
        "AWS_SECRET_ACCESS_KEY": keys["SecretAccessKey"],
        "AWS_SESSION_TOKEN": keys["SessionToken"],
    }


def run_with_kills(stack: Stack, *words: str) -> tuple[int, str]:
    """Kills the command after each line that is new, until it ends by itself."""
    command = [local.storybus(), "restore-stack", stack.name, *words]
    env = env_without_listing(stack)
    seen: set[str] = set()
    while True:
        output = ""
        with subprocess.Popen(command, env=env, stdout=subprocess.PIPE, text=True) as process:
            for line in process.stdout or []:
                output += line
                if (step := line.partition(" as arn:")[0]) not in seen:
                    seen.add(step)
                    process.kill()
                    break
            # The last lines come at once, so the command may have ended before the kill.
            output += "".join(process.stdout or [])
        if process.returncode >= 0:
            check(process.returncode == 0, f"the restore failed after: {output}")
            return len(seen), output
        tables = stack.resources()["tables"]
        for name in (f"{stack.name}-bus", f"{stack.name}-archive"):
            saved = " ".join(backups(stack))
            is_saved = f"{name}-restored-" in saved and f"{name}-before-" in saved
            check(name in tables or is_saved, f"{name} is gone without both backups")
        if step.startswith(("the traffic is stopped", f"deleting {stack.name}-bus\n")):
            check(is_stopped(stack), "the traffic runs during the restore")


def check_settings(stack: Stack, name: str) -> None:
    dynamodb, argument = stack.aws("dynamodb"), {"TableName": f"{stack.name}-{name}"}
    check(table(stack, name)["DeletionProtectionEnabled"], f"{name} is not protected")
    expiry = dynamodb.describe_time_to_live(**argument)["TimeToLiveDescription"]
    check(expiry.get("AttributeName") == "expires_at", f"{name} has no time to live")
    history = dynamodb.describe_continuous_backups(**argument)["ContinuousBackupsDescription"]
    check("EarliestRestorableDateTime" in str(history), f"{name} has no point-in-time recovery")


def drop_table(stack: Stack, name: str) -> None:
    dynamodb = stack.aws("dynamodb")
    dynamodb.update_table(TableName=name, DeletionProtectionEnabled=False)
    dynamodb.delete_table(TableName=name)


def refusals(stack: Stack, too_early: str, good: str) -> None:
    """None of these changes a table or leaves the traffic stopped."""
    before = table(stack, "bus")["TableId"]
    for reason, *words in [
        ("can be restored to a time from", "--to", "2020-01-01T00:00:00Z", "--yes"),
        ("needs a date", "--to", "5m ago", "--yes"),
        ("confirm with --yes", "--to", good),
        ("it has no operator", "--to", too_early, "--yes"),
    ]:
        output = stack.storybus("restore-stack", *words, code=2)
        check(reason in output, f"{words} was refused for another reason: {output}")
        check(not is_stopped(stack), f"{words} left the traffic stopped")
    stack.storybus("restore-stack", "--to", good, "--prepare")
    check(table(stack, "bus")["TableId"] == before, "a refused restore replaced the table")


@contextlib.contextmanager
def holding(stack: Stack, action: str) -> Iterator[None]:
    """The emulator does not answer this action on the bus's table."""

    def hold(**call: str) -> None:
        url = f"{stack.address}/2016-08-19/account-settings/hold"
        request = urllib.request.Request(url, json.dumps(call).encode(), method="PUT")
        urllib.request.urlopen(request, timeout=30).close()

    hold(Action=action, TableName=f"{stack.name}-bus")
    try:
        yield
    finally:
        hold()


def interrupt(stack: Stack, step: str, before_action: str, *words: str) -> None:
    """Presses Ctrl-C after a step. However late that comes, the command cannot pass the action."""
    command = [local.storybus(), "restore-stack", stack.name, *words, "--yes"]
    env, pipe = local.env(stack.address), subprocess.PIPE
    with (
        holding(stack, before_action),
        subprocess.Popen(command, env=env, stdout=pipe, stderr=pipe, text=True) as process,
    ):
        check(any(line.startswith(step) for line in process.stdout or []), f"no step '{step}'")
        process.send_signal(signal.SIGINT)
        said = process.communicate()[1]
    check(process.returncode == 4 and "--abort" in said, f"Ctrl-C ended it with: {said}")


def give_up(stack: Stack, backup: str, restore_path: str) -> None:
    """Gives up before and after the table is replaced. Each time, the table gets its settings."""
    interrupt(stack, "the traffic is stopped", "DeleteTable", "--backup", backup)
    for command in ("deploy-check", "deploy-preflight"):
        output = stack.storybus(command, code=1)
        check("a restore has stopped" in output, f"{command} does not name the restore: {output}")
    output = deploy_stage(stack, "graphics", "--rate", 99, code=1)
    check("a restore has stopped" in output, f"deploy/stage does not name the restore: {output}")
    # As the restore does just before it deletes the table.
    name = f"{stack.name}-bus"
    stack.aws("dynamodb").update_table(TableName=name, DeletionProtectionEnabled=False)
    output = stack.storybus("restore-stack", "--abort")
    check("already replaced" not in output and not is_stopped(stack), f"--abort said: {output}")
    check_settings(stack, "bus")

    earlier = operator(stack).call(restore_path)["open"]["restored_at"]
    interrupt(stack, f"waiting for {name}\n", "UpdateContinuousBackups", "--backup", backup)
    wait_for("the table", lambda: table(stack, "bus")["TableStatus"] == "ACTIVE")
    output = stack.storybus("restore-stack", "--abort")
    check("already replaced" in output and not is_stopped(stack), f"--abort said: {output}")
    check_settings(stack, "bus")
    newest = operator(stack).call(restore_path)["open"]
    check(newest["restored_at"] > earlier, "the bus does not know of this restore")
    check(newest.get("held") and "restores resume" in output, f"--abort holds nothing: {output}")
    resume(stack)
    output = stack.storybus("restore-stack", "--abort")
    check("no restore is in progress" in output, f"--abort said: {output}")


def restore_without_rights_to_stages(stack: Stack, backup: str) -> None:
    """A role that may change only the usual address still restores and gives up, with warnings."""

    def warns(env: dict[str, str], warning: str, *words: str) -> None:
        command = [local.storybus(), "restore-stack", stack.name, *words]
        done = subprocess.run(command, env=env, capture_output=True, text=True)
        check(not done.returncode and warning in done.stderr, f"{words} said: {done.stderr}")

    may_not_list = env_without(stack, "apigateway:GET")
    warns(may_not_list, "closes only the usual address", "--backup", backup, "--yes")
    check(not is_stopped(stack), "the traffic is still stopped")

    saved = stack.aws("dynamodb").create_backup(TableName=f"{stack.name}-bus", BackupName="stages")
    words = ("--backup", saved["BackupDetails"]["BackupArn"])
    interrupt(stack, "the traffic is stopped", "DeleteTable", *words)
    may_not_change = env_without(stack, "apigateway:PATCH", "*/stages/graphics")
    warns(may_not_change, "the stage graphics (apigateway:PATCH), so it stays closed", "--abort")
    check(limits(stack, "graphics") == (0, 0), "the role was not denied")
    stack.storybus("restore-stack", "--abort")
    check(not is_stopped(stack), "the traffic is still stopped")
    warns(may_not_change, "graphics (apigateway:PATCH), so it stays open", *words, "--yes")
    check(not is_stopped(stack), "the traffic is still stopped")


def restore_without_cleaning_up(stack: Stack) -> None:
    """A failure after the traffic has started does not hide the hold."""
    saved = stack.aws("dynamodb").create_backup(TableName=f"{stack.name}-bus", BackupName="held")
    backup = saved["BackupDetails"]["BackupArn"]
    command = [local.storybus(), "restore-stack", stack.name, "--backup", backup, "--yes"]
    env = env_without(stack, "sns:ListTopics")
    done = subprocess.run(command, env=env, capture_output=True, text=True)
    check(done.returncode and "restores resume" in done.stdout, f"{done.stdout}{done.stderr}")


def restore(stack: Stack) -> int:
    too_early = next_second()
    stack.check_bus()
    workspace = Workspace(stack)
    consumer = workspace.consumer()
    sent = workspace.publish(3)
    wait_for("the archive", lambda: stack.queued("archive") == 0)
    expected, good = indexes(stack), next_second()

    # The damage, and what the restored table cannot know.
    later, later_workspace = workspace.consumer(), Workspace(stack)
    path = f"admin/tenants/{workspace.id}/consumers/{consumer.id}"
    workspace.operator.patch(path, {"visibility_seconds": 777, "disabled": True})
    stack.storybus("rotate-signing-key")
    # As a table of release 0.2.
    stack.aws("dynamodb").update_table(
        TableName=f"{stack.name}-archive",
        GlobalSecondaryIndexUpdates=[{"Delete": {"IndexName": "by_change"}}],
    )

    refusals(stack, too_early, good)
    kills, output = run_with_kills(stack, "--to", good, "--table", "both", "--yes")
    check(workspace.admin("restore")["open"].get("held"), "the kills have lost the hold")
    resume(stack)

    check(not is_stopped(stack), "the traffic is still stopped")
    check(indexes(stack) == expected, f"the indexes are {indexes(stack)}")
    for name in ("bus", "archive"):
        check_settings(stack, name)
    secret = stack.aws("secretsmanager").get_secret_value(SecretId=f"{stack.name}-signing-keys")
    key = {"pk": {"S": "KEYS"}, "sk": {"S": "-"}}
    public = stack.aws("dynamodb").get_item(TableName=f"{stack.name}-bus", Key=key)["Item"]
    kids = [text.count('"kid"') for text in (secret["SecretString"], public["keys"]["S"])]
    check(kids == [2, 2], f"the secret and the table have {kids} keys")
    stack.check_bus()
    check(workspace.drain(consumer) == sent, "the consumer did not get its waiting messages")
    queue = stack.aws("sqs").get_queue_attributes(
        QueueUrl=stack.queue_url(consumer.id), AttributeNames=["VisibilityTimeout"]
    )
    check(queue["Attributes"]["VisibilityTimeout"] != "777", "the queue kept a later setting")
    check(later.id in output and later_workspace.id in output, f"no orphans in: {output}")
    left_to_do = workspace.admin("restore")["open"]
    check(left_to_do["backed_up_at"][:19] == good[:19], f"the restore is shown as {left_to_do}")
    check(len(left_to_do["producers"]) == 1, f"the restore lists {left_to_do}")
    newer_stack.check_refusals(stack, good)
    stack.storybus("orphans", "--remove", "--yes")
    left = str(stack.resources())
    check(later.id not in left and later_workspace.id not in left, f"orphans are left: {left}")
    check(consumer.id in left, "a consumer of the registry lost its queue")

    # A deleted table, and a restore that is taken back.
    drop_table(stack, f"{stack.name}-bus")
    stack.storybus("restore-stack", "--abort", code=2)
    before = next(arn for name, arn in backups(stack).items() if "-bus-before-" in name)
    output = stack.storybus("restore-stack", "--backup", before, "--resume", "--yes")
    check("since the backup of 20" in output, f"the backup's time is not in: {output}")
    check(operator(stack).call(path)["visibility_seconds"] == 777, "the backup lacks a change")
    output = stack.storybus("restore-stack", "--backup", before, "--yes")
    check("had ended" in output and "restored;" not in output, f"a repetition said: {output}")
    of_copy = next(arn for name, arn in backups(stack).items() if "-bus-restored-" in name)
    give_up(stack, of_copy, f"admin/tenants/{workspace.id}/restore")
    saved = stack.aws("dynamodb").create_backup(TableName=f"{stack.name}-bus", BackupName="rights")
    restore_without_rights_to_stages(stack, saved["BackupDetails"]["BackupArn"])
    restore_without_cleaning_up(stack)
    return kills


def run(source: Stack) -> str:
    with tempfile.TemporaryDirectory() as directory:
        deployment = Deployment(source, pathlib.Path(directory, "credentials.json"))
        deployment.succeeds()
        stack = deployment.stack
        restore_stages.add(stack)
        kills = restore(stack)
        deploy_stage(stack, "graphics", "--remove")
        for name in stack.resources()["tables"]:
            drop_table(stack, name)
        stack.delete()
        check(not stack.resources(), f"the stack without tables left {stack.resources()}")
    return f"restored both tables through {kills} kills; deleted the stack without its tables"
