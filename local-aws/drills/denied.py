"""If the functions lack a permission, the scripts name the function and the refused action."""

import contextlib
import pathlib
import re
import subprocess
import sys
import tempfile
from collections.abc import Iterator

from .checks import check
from .first_day import Shell
from .rehearsal import rehearse
from .stack import local

# Each action, and the function that first needs it.
ACTIONS = {
    "dynamodb:UpdateItem": "token",
    "sns:CreateTopic": "admin",
    "sqs:CreateQueue": "admin",
    "secretsmanager:PutSecretValue": "setup",
    "cloudwatch:PutMetricAlarm": "admin",
}


@contextlib.contextmanager
def shell_without(action: str) -> Iterator[Shell]:
    """On an emulator of its own, because local-aws/policies takes each denial for a fault."""
    command = [sys.executable, local.HERE / "ministack", "--auth", "--until-eof"]
    pipe = subprocess.PIPE
    with (
        tempfile.TemporaryDirectory() as directory,
        subprocess.Popen(command, env=local.env(), stdin=pipe, stdout=pipe, text=True) as emulator,
    ):
        address = emulator.stdout.readline().strip() if emulator.stdout else ""
        check(address, "the second emulator did not start")
        shell = Shell(address, pathlib.Path(directory))
        template = shell.bundle / "template.yaml"
        template.write_text(template.read_text().replace(action, "sts:GetCallerIdentity"))
        yield shell


def check_named(action: str, output: str) -> None:
    line = rf"^ *{ACTIONS[action]}: .*not authorized to perform: {action}"
    check(re.search(line, output, re.M), f"no line names {action} and its function: {output}")


def by_deploy_up(action: str) -> None:
    with shell_without(action) as shell:
        output = shell.up(shell.stack("denied"), "--sandbox", "deploy/logs denied", code=1)
        check_named(action, output)
        check_named(action, shell.run(re.findall("deploy/logs .*", output)[0]))


def by_rehearsal(action: str) -> None:
    with shell_without(action) as shell:
        check_named(action, rehearse(shell.stack("none"), shell.bundle, "y\n", 1))


def run(is_long: bool) -> str:
    by_deploy_up("cloudwatch:PutMetricAlarm")
    if not is_long:
        return "deploy/up and deploy/logs named the refused action"
    for action in ACTIONS:
        by_rehearsal(action)
    return f"deploy/up, deploy/logs and {len(ACTIONS)} rehearsals named the refused action"
