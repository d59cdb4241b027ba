"""deploy/up from the bundle, in an account that is new."""

import contextlib
import json
import os
import pathlib
import shlex
import subprocess
import sys
import tempfile
import urllib.error
import urllib.request
from collections.abc import Iterator

from . import commands
from .bus import Workspace, operator, unique_name
from .checks import check
from .stack import Stack, local
from .upgrade import make_bundle

QUICK = ("ArchiveSettleSeconds=1", "GrantsSeconds=1", "PushAllow=127.0.0.1")
SILENT = "AlarmEmail=none"
VENDOR = "044455556666"
ANYONE = json.dumps(
    {"Statement": [{"Effect": "Allow", "Principal": {"AWS": "*"}, "Action": "sts:AssumeRole"}]}
)


@contextlib.contextmanager
def ten_instances(stack: Stack) -> Iterator[None]:
    def limit(instances: int) -> None:
        body = json.dumps({"ConcurrentExecutions": instances}).encode()
        url = f"{stack.address}/2016-08-19/account-settings"
        urllib.request.urlopen(urllib.request.Request(url, body, method="PUT"), timeout=30).close()

    usual = stack.aws("lambda").get_account_settings()["AccountLimit"]["ConcurrentExecutions"]
    limit(10)
    try:
        yield
    finally:
        limit(usual)


class Shell:
    """A terminal in the directory of the bundle."""

    def __init__(self, address: str, directory: pathlib.Path) -> None:
        self.address, self.bundle = address, make_bundle(directory)
        self.env = local.env(address)
        # The tools are those of the local stack, and the program is on the PATH.
        (directory / "storybus").symlink_to(local.storybus())
        path = [os.path.dirname(sys.executable), str(directory), self.env["PATH"]]
        self.env["PATH"] = os.pathsep.join(path)

    def stack(self, name: str) -> Stack:
        file = self.bundle / f"operator.{name}.000000000000.{local.REGION}.json"
        return Stack(name, self.address, file)

    def run(self, line: str, *expected: str, code: int = 0, answer: str = "y\n") -> str:
        done = subprocess.run(
            f"exec 2>&1; {line}",
            shell=True,
            cwd=self.bundle,
            env=self.env,
            input=answer,
            stdout=subprocess.PIPE,
            text=True,
        )
        end = done.stdout[-3000:]
        check(done.returncode == code, f"{line} ended with {done.returncode}: {end}")
        for text in expected:
            check(text in " ".join(done.stdout.split()), f"{line} lacks '{text}': {done.stdout}")
        return done.stdout

    def up(self, stack: Stack, words: str, *expected: str, code: int = 0) -> str:
        line = f"deploy/up {stack.name} {shlex.join(QUICK)} {words}"
        return self.run(line, *expected, code=code)

    def remove(self, output: str) -> None:
        """Runs the last line that deploy/up has printed."""
        self.run(f"{output.splitlines()[-1]} --no-prompts")


def packages(stack: Stack) -> list[str]:
    buckets = [bucket["Name"] for bucket in stack.aws("s3").list_buckets()["Buckets"]]
    bucket = next(name for name in buckets if name.startswith("aws-sam-cli-managed"))
    keys = {"Bucket": bucket, "Prefix": f"{stack.name}/"}
    return stack.search("s3", "list_objects_v2", "Contents[].Key", **keys)


def leave_empty_stack(stack: Stack) -> None:
    """What a refused first change set leaves."""
    template = {"Resources": {"Topic": {"Type": "AWS::SNS::Topic"}}}
    stack.aws("cloudformation").create_change_set(
        StackName=stack.name,
        ChangeSetName="refused",
        ChangeSetType="CREATE",
        TemplateBody=json.dumps(template),
    )


def check_reader_accounts(stack: Stack) -> None:
    workspace, role = Workspace(stack), f"arn:aws:iam::{VENDOR}:role/reader"
    consumer = workspace.connect("consumers", reader_role_arn=role)
    queue = {"QueueUrl": stack.queue_url(consumer.id), "AttributeNames": ["Policy"]}
    policy = stack.aws("sqs").get_queue_attributes(**queue)["Attributes"]["Policy"]
    check(role in policy, f"the queue's policy lacks the vendor's role: {policy}")
    url, token = stack.base_url(), workspace.operator.token
    foreign = role.replace("044", "144")
    for path, members in [
        (f"admin/tenants/{workspace.id}/consumers", {"reader_role_arn": foreign}),
        ("admin/operators", {"role": "viewer", "role_arn": role}),
    ]:
        try:
            local.call(url, path, token, body={"name": "other", **members})
            refusal = ""
        except urllib.error.HTTPError as error:
            refusal = error.read().decode()
        check("must lie in the account" in refusal, f"{path} took {members}: {refusal}")


def fail_then_succeed(shell: Shell, source: Stack, stack: Stack) -> str:
    """Returns the output of the run that succeeds."""
    shell.run(f"env -u AWS_ACCESS_KEY_ID deploy/up {stack.name}", "Log in", code=1)
    shell.run(f"deploy/up {stack.name}", "would notify no one", code=1)
    shell.run(f"deploy/up {stack.name} {SILENT}", "nothing was changed", code=1, answer="n\n")
    shell.up(stack, SILENT, "first error: Setup", "signing key in Secrets Manager", code=1)
    check(len(stack.resources().get("tables", [])) == 2, "the failure in Setup has left no tables")
    leave_empty_stack(stack)
    output = stack.storybus("deploy-preflight", code=1)
    check("alarms need a recipient" in output, f"it says {output}")
    check("will be a new stack" in output and "-bus exists" in output, f"it says {output}")

    expected = ("left unused", "at most 10 functions", "everything works", "5 waiting consumers")
    words = f"{SILENT} ReaderAccounts={VENDOR} PointInTimeRecovery=false"
    output = shell.up(stack, words, *expected, "Alarms notify no one")
    check("AlarmTopic" not in stack.outputs(), "AlarmEmail=none has made a topic")
    check(stack.parameters()["ExistingTables"] == "false", "the stack does not own its tables")
    pasted = [line for line in output.partition("link into")[2].splitlines()[2:] if line][:-2]
    shell.run("\n".join(pasted), "/console/")
    for flags in ((), ("--new-operator",)):
        refusal = stack.storybus(
            "deploy-check", "--credentials-file", source.credentials_file, *flags, code=2
        )
        check("belongs to another bus" in refusal, f"it says {refusal}")
    shell.up(stack, "--sandbox", "is no sandbox", code=1)
    return output


def second_run(shell: Shell, stack: Stack) -> None:
    """The question names both releases, and an older one is refused. Nothing is deployed."""
    template = shell.bundle / "template.yaml"
    text, deployed = template.read_text(), stack.outputs()["ReleaseVersion"]
    for release, said in [
        ("0.100.0-rc.1", f"replace its release {deployed} with 0.100.0-rc.1. You cannot go back"),
        (f"{deployed}9", f"replace its release {deployed} with {deployed}9 - set"),
        (deployed, "that the stack has - set ArchiveDays=9, in place of ArchiveDays=30"),
        ("0.5.9", f"has release {deployed}, and this is 0.5.9"),
    ]:
        template.write_text(text.replace(f'"{deployed}"', f'"{release}"'))
        line = f"deploy/up {stack.name} ArchiveDays=9 --skip-preflight"
        shell.run(line, said, code=1, answer="n\n")
    template.write_text(text)


def with_profiles(shell: Shell, stack: Stack) -> None:
    """A profile is used and printed, also one that asks for the code of an MFA device."""
    role = stack.aws("iam").create_role(RoleName=unique_name(), AssumeRolePolicyDocument=ANYONE)
    everything = json.dumps({"Statement": [{"Effect": "Allow", "Action": "*", "Resource": "*"}]})
    name, arn = role["Role"]["RoleName"], role["Role"]["Arn"]
    stack.aws("iam").put_role_policy(RoleName=name, PolicyName="all", PolicyDocument=everything)
    (shell.bundle / "config").write_text(
        "[profile desk]\naws_access_key_id = local\naws_secret_access_key = local\n"
        f"[profile mfa]\nsource_profile = desk\nrole_arn = {arn}\n"
        "mfa_serial = arn:aws:iam::000000000000:mfa/desk\n"
    )
    # Without a terminal, the code is read from the standard input.
    up = f"AWS_CONFIG_FILE=$PWD/config setsid -w deploy/up {stack.name} --yes"
    before = operator(stack).id
    shell.run(f"{up} --profile desk --new-operator", "everything works", "--profile desk")
    check(operator(stack).id != before, "--new-operator has kept the operator")
    shell.run(f"{up} --profile mfa", "everything works", "--profile mfa", answer="123456\n")


def after_an_interrupted_sam(shell: Shell, source: Stack) -> None:
    """SAM's own stack is empty if Ctrl-C came at its first change set."""
    sam_stack, stack = shell.stack("aws-sam-cli-managed-default"), shell.stack(unique_name())
    source.aws("cloudformation").delete_stack(StackName=sam_stack.name)
    leave_empty_stack(sam_stack)
    output = shell.up(stack, "--sandbox", f"delete the empty stack {sam_stack.name}", "works")
    shell.remove(output)


def sandbox_leaves_nothing(shell: Shell, other: Stack) -> None:
    stack, kept = shell.stack(unique_name()), packages(other)
    for _ in range(2):  # the second time, the file has the operator of a deleted bus
        output = shell.up(stack, "--sandbox ArchiveDays=3", "everything works")
        check(packages(stack), "the sandbox has no packages of its own")
        shell.remove(output)
        check(not stack.resources() and not packages(stack), f"left: {stack.resources()}")
    check(kept and packages(other) == kept, "another stack has lost packages")


def continue_with_tables(shell: Shell, stack: Stack, output: str) -> None:
    workspace = Workspace(stack)
    shell.remove(output)
    check(list(stack.resources()) == ["tables"], f"left: {stack.resources()}")
    shell.up(stack, "--sandbox", "may hold data", code=1)
    shell.up(stack, SILENT, "continue with the data", "everything works")
    # This needs the earlier operator, and the new address in its file.
    login = f"--credentials-file {stack.credentials_file}"
    shell.run(f"storybus workspaces show {workspace.id} {login}")
    before = operator(stack).id
    shell.up(stack, "ArchiveDays=90", "update the stack", "set ArchiveDays=90")
    check(operator(stack).id == before, "the update has replaced the operator")
    check(stack.parameters()["ExistingTables"] == "true", "the update has changed a parameter")


def run(source: Stack, is_long: bool) -> str:
    with tempfile.TemporaryDirectory() as directory, ten_instances(source):
        shell = Shell(source.address, pathlib.Path(directory))
        if is_long:
            after_an_interrupted_sam(shell, source)
        # The emulator lets Setup fail for this name, and makes it wait the next time.
        stack = shell.stack(f"new-{unique_name()}")
        output = fail_then_succeed(shell, source, stack)
        second_run(shell, stack)
        check_reader_accounts(stack)
        result = commands.run(stack)
        if is_long:
            with_profiles(shell, stack)
            sandbox_leaves_nothing(shell, stack)
            continue_with_tables(shell, stack, output)
        stack.delete()
    return f"failed in Setup, then delivered a message; {result}"
