"""deploy/rehearse from the bundle, next to a stack that it must not touch."""

import os
import pathlib
import subprocess
import tempfile

from .checks import check
from .first_day import ten_instances
from .stack import Stack, local
from .upgrade import make_bundle

# To the emulator, a key of twelve digits is that account.
DESK = "111122223333"
PROFILE = f"[profile desk]\naws_access_key_id = {DESK}\naws_secret_access_key = local\n"


def rehearse(stack: Stack, bundle: pathlib.Path, answer: str, code: int, *words: str) -> str:
    """Answers its question, and checks that it leaves everything as it was.

    Returns its report, or its output if there is none.
    """

    def account() -> object:
        buckets = [bucket["Name"] for bucket in stack.aws("s3").list_buckets()["Buckets"]]
        path = "StackSummaries[?StackStatus != 'DELETE_COMPLETE']"
        stacks = stack.search("cloudformation", "list_stacks", path)
        return buckets, stacks, stack.search("sqs", "list_queues", "QueueUrls")

    before, env = account(), local.env(stack.address)
    env["PATH"] = f"{local.environment() / 'bin'}{os.pathsep}{env['PATH']}"
    env["AWS_CONFIG_FILE"] = str(bundle / "config")
    command = [f"{bundle}/deploy/rehearse", "--endpoint-url", stack.address, "--duration", "3"]
    command += ["--storybus", local.storybus(), *words]
    done = subprocess.run(command, cwd=bundle, env=env, input=answer.encode(), capture_output=True)
    output = (done.stdout + done.stderr).decode()
    check(done.returncode == code, f"it ended with {done.returncode}: {output}")
    check(account() == before, f"it left or changed something: {output}")
    report = "".join(file.read_text() for file in bundle.glob("rehearsal.md"))
    check("000000000000" not in report, f"the report has the account: {report}")
    return report or output


def run(stack: Stack, is_long: bool) -> str:
    with tempfile.TemporaryDirectory() as directory:
        bundle = make_bundle(pathlib.Path(directory))
        (bundle / "config").write_text(PROFILE)
        said = rehearse(stack, bundle, "n\n", 1, "--profile", "desk", "--region", "eu-west-1")
        check(f"{DESK} and the region eu-west-1" in said, f"it names another place: {said}")
        check("nothing was created" in said, f"it went on after a no: {said}")
        said = rehearse(stack, bundle, "y\n", 1, "Push=false")
        check("Leave Push out" in said, f"it has not refused Push=false: {said}")
        if not is_long:
            report = rehearse(stack, bundle, "y\n", 1, "PullConcurrency=1000")
            check("first error: PullFunction" in report, f"the cause is missing: {report}")
            return "named the cause of a failed deployment, and left nothing"
        with ten_instances(stack):
            report = rehearse(stack, bundle, "y\n", 0)
    check("on a new instance: " in report, f"the times of a publish are missing: {report}")
    check("has the time of the move" in report, f"the form of the number is missing: {report}")
    return f"{report.count('- ok')} steps held, {report.count('- not tried')} were not tried"
