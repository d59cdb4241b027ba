"""Restores in a seeded order, some of which the operator gives up without deleting their copies.

The rule: an open restore names the time of the table's state, because producers resend from there.
"""

import enum
import random
import subprocess

from .bus import Workspace, rfc3339
from .checks import check, wait_for
from .deployment import second_stack
from .restore import drop_table, env_without_listing, interrupt, next_second, table
from .stack import Stack, local


class RestoreEnding(enum.Enum):
    FINISHED = enum.auto()
    FINISHED_AND_RESTORED_ONCE_MORE = enum.auto()
    ABORTED_BEFORE_REPLACEMENT = enum.auto()
    ABORTED_AFTER_REPLACEMENT = enum.auto()
    ABORTED_WITHOUT_LIST_TABLES = enum.auto()


# The first leaves a note in its copy, which the last finds after the table was replaced again.
OUTDATED_NOTE = [
    RestoreEnding.ABORTED_WITHOUT_LIST_TABLES,
    RestoreEnding.FINISHED,
    RestoreEnding.ABORTED_BEFORE_REPLACEMENT,
]


def back_up(stack: Stack) -> tuple[str, str]:
    """The ARN of a new backup, and its second, which no other backup has."""
    next_second()
    answer = stack.aws("dynamodb").create_backup(TableName=f"{stack.name}-bus", BackupName="drill")
    details = answer["BackupDetails"]
    return details["BackupArn"], rfc3339(details["BackupCreationDateTime"].timestamp())[:19]


def restore_with_ending(stack: Stack, backup: str, ending: RestoreEnding) -> None:
    if ending in (RestoreEnding.FINISHED, RestoreEnding.FINISHED_AND_RESTORED_ONCE_MORE):
        output = stack.storybus("restore-stack", "--backup", backup, "--yes")
        if ending is RestoreEnding.FINISHED_AND_RESTORED_ONCE_MORE:
            of_copy = output.partition("backed up the copy as ")[2].split()[0]
            stack.storybus("restore-stack", "--backup", of_copy, "--yes")
        return
    if ending is RestoreEnding.ABORTED_BEFORE_REPLACEMENT:
        interrupt(stack, "the traffic is stopped", "DeleteTable", "--backup", backup)
    else:
        interrupt(stack, f"waiting for {stack.name}-bus\n", "PutItem", "--backup", backup)
        wait_for("the table", lambda: table(stack, "bus")["TableStatus"] == "ACTIVE")
    may_list = ending is not RestoreEnding.ABORTED_WITHOUT_LIST_TABLES
    env = local.env(stack.address) if may_list else env_without_listing(stack)
    command = [local.storybus(), "restore-stack", stack.name, "--abort"]
    done = subprocess.run(command, env=env, capture_output=True, text=True)
    check(done.returncode == 0, f"--abort failed: {done.stderr}")
    check(("ListTables" in done.stdout) != may_list, f"--abort said: {done.stdout}")


def run(source: Stack, is_long: bool) -> str:
    dice = random.Random(0)
    endings = list(RestoreEnding) * (10 if is_long else 2)
    dice.shuffle(endings)
    endings += OUTDATED_NOTE
    with second_stack(source) as deployment:
        deployment.succeeds()
        stack = deployment.stack
        stack.check_bus()
        workspace = Workspace(stack)
        states = [back_up(stack) for _ in endings]
        dice.shuffle(states)
        state_of = None
        for step, (ending, (backup, backed_up_at)) in enumerate(zip(endings, states, strict=True)):
            restore_with_ending(stack, backup, ending)
            if ending is not RestoreEnding.ABORTED_BEFORE_REPLACEMENT:
                state_of = backed_up_at
            restore = workspace.admin("restore").get("open")
            named = restore and str(restore.get("backed_up_at"))[:19]
            was_warned = ending is RestoreEnding.ABORTED_WITHOUT_LIST_TABLES and not restore
            check(
                named == state_of or was_warned,
                f"the table has the state of {state_of}, but the bus names {named}, after "
                + ", ".join(earlier.name for earlier in endings[: step + 1]),
            )
        for name in stack.resources()["tables"]:
            if "-restored-" in name:
                drop_table(stack, name)
    return f"the bus named the right backup through {len(endings)} restores"
