"""deploy/rehearse from the bundle, next to a stack that it must not touch."""

import os
import pathlib
import subprocess
import tempfile

from .checks import check
from .first_day import ten_instances
from .stack import Stack, local
from .upgrade import make_bundle


def rehearse(stack: Stack, bundle: pathlib.Path, answer: str, code: int, *words: str) -> str:
    """Answers its question, checks that it leaves everything as it was, and returns its report."""

    def account() -> object:
        buckets = [bucket["Name"] for bucket in stack.aws("s3").list_buckets()["Buckets"]]
        path = "StackSummaries[?StackStatus != 'DELETE_COMPLETE']"
        stacks = stack.search("cloudformation", "list_stacks", path)
        return buckets, stacks, stack.search("sqs", "list_queues", "QueueUrls")

    before, env = account(), local.env(stack.address)
    env["PATH"] = f"{local.environment() / 'bin'}{os.pathsep}{env['PATH']}"
    command = [f"{bundle}/deploy/rehearse", "--endpoint-url", stack.address, "--duration", "3"]
    command += ["--storybus", local.storybus(), *words]
    done = subprocess.run(command, cwd=bundle, env=env, input=answer.encode(), capture_output=True)
    output = (done.stdout + done.stderr).decode()
    check(done.returncode == code, f"it ended with {done.returncode}: {output}")
    check(account() == before, f"it left or changed something: {output}")
    report = "".join(file.read_text() for file in bundle.glob("rehearsal.md"))
    check("000000000000" not in report, f"the report has the account: {report}")
    return report


def run(stack: Stack, is_long: bool) -> str:
    with tempfile.TemporaryDirectory() as directory:
        bundle = make_bundle(pathlib.Path(directory))
        check(not rehearse(stack, bundle, "n\n", 1), "it went on after a no")
        if not is_long:
            report = rehearse(stack, bundle, "y\n", 1, "PullConcurrency=1000")
            check("first error: PullFunction" in report, f"the cause is missing: {report}")
            return "named the cause of a failed deployment, and left nothing"
        with ten_instances(stack):
            report = rehearse(stack, bundle, "y\n", 0)
    return f"{report.count('- ok')} steps held, {report.count('- not tried')} were not tried"
