"""An upgrade from the bundle, with the commands of docs/aws.md."""

import functools
import pathlib
import re
import shlex
import shutil
import subprocess
import tempfile
import time

from .bus import Workspace, rfc3339, unique_name
from .checks import check, wait_for
from .restore import indexes
from .stack import Stack, local
from .traffic import traffic

# What the local stack needs to run on the emulator.
LOCAL = ("Architecture", "Release", "EndpointUrl", "ArchiveSettleSeconds", "GrantsSeconds")
SETTINGS = {
    "DomainName": f"{unique_name()}.example.org",
    "CertificateArn": "arn:aws:acm:eu-central-1:000000000000:certificate/drill",
    "AlarmEmail": "desk@example.org",
    "ArchiveDays": "90",
}
TAGS = {"Cost Center": "Büro Süd", "team": "news"}
# These hold no data. Every update of the code replaces the versions.
REPLACEABLE = [
    "AWS::Lambda::Version",
    "AWS::Lambda::Permission",
    "AWS::ApiGatewayV2::Route",
    "AWS::CloudWatch::Dashboard",
]


def command_of(bundle: pathlib.Path, task: str, stack: Stack) -> list[str]:
    """The first `sam deploy` for a task of the guide, without its parameters."""
    section = (bundle / "docs/aws.md").read_text().partition("# Update with plain SAM\n")[2]
    line = re.search(r"^sam deploy.*", section.partition(f"[{task}]")[2], re.M)
    check(line, f"docs/aws.md has no `sam deploy` to {task}")
    words = shlex.split(line[0] if line else "", comments=True)
    return [stack.name if word == "STACK" else word for word in words if "=" not in word]


def sam(
    stack: Stack, directory: pathlib.Path, words: list[str], values: dict[str, str], code: int = 0
) -> str:
    """Runs SAM, answers its question with yes, and returns its output."""
    program = local.environment() / "bin" / words[0]
    command = [program, *words[1:], *(f"{name}={value}" for name, value in values.items())]
    env = local.env(stack.address)
    done = subprocess.run(command, cwd=directory, env=env, input=b"y\n", capture_output=True)
    output = (done.stdout + done.stderr).decode()
    check(done.returncode == code, f"{words} ended with {done.returncode}: {output[-3000:]}")
    return output


def physical_ids(stack: Stack) -> set[str]:
    path = f"StackResourceSummaries[?!contains({REPLACEABLE}, ResourceType)].PhysicalResourceId"
    return set(stack.search("cloudformation", "list_stack_resources", path, StackName=stack.name))


@functools.cache
def packed_bundle() -> pathlib.Path:
    """The drills of one run share it, because it takes seconds to compress."""
    out = local.HOME / "packed"
    shutil.rmtree(out, ignore_errors=True)
    command = [local.ROOT / "packaging/build", local.HOME / "build", "aws", "--out", out]
    subprocess.run(command, check=True, stdout=subprocess.DEVNULL)
    archive: pathlib.Path = next(out.glob("*.tar.gz"))
    return archive


def make_bundle(directory: pathlib.Path) -> pathlib.Path:
    bundle: pathlib.Path = local.unpack(packed_bundle(), directory / "bundle")
    return bundle


def upgrade_by_deploy_up(stack: Stack, bundle: pathlib.Path) -> None:
    words = ["--yes", "--storybus", local.storybus(), "--credentials-file", stack.credentials_file]
    words += [f"--tag={name}={value}" for name, value in TAGS.items()]
    old = stack.outputs()["ReleaseVersion"]
    output = local.step(local.env(stack.address), "up", stack.name, *words, root=bundle)
    new = stack.outputs()["ReleaseVersion"]
    # Between releases, the checkout still has the number of the last one.
    warning = f"replace its release {old} with {new}. You cannot go back"
    check(old == new or warning in output, f"no two releases in: {output}")


def upgrade(stack: Stack, source: Stack, old: pathlib.Path | None, new: pathlib.Path) -> None:
    change = command_of(new, "change a parameter", stack)
    values = {k: v for k, v in source.parameters().items() if k in LOCAL}
    if not old:
        refusal = sam(stack, new, change, values, code=1)
        check("Alarms need a recipient" in " ".join(refusal.split()), f"SAM says {refusal}")
    values["AlarmEmail"] = "none"
    sam(stack, old or new, change, values)
    stack.check_bus()
    began, workspace = rfc3339(time.time() - 1), Workspace(stack)
    consumer = workspace.consumer()
    sent = workspace.publish(5)
    wait_for("the archive", lambda: stack.queued("archive") == 0)
    sam(stack, old or new, change, SETTINGS)
    parameters, resources = stack.parameters(), physical_ids(stack)
    check(SETTINGS.items() <= parameters.items(), f"the parameters were not set: {parameters}")
    if not old:
        live = stack.aws("lambda").get_function_configuration(
            FunctionName=f"{stack.name}-publish", Qualifier="live"
        )
        days = live["Environment"]["Variables"]["STORYBUS_ARCHIVE_DAYS"]
        check(days == SETTINGS["ArchiveDays"], f"the alias of publish still has {days} days")

    # Stands for new code: every function gets a new version.
    template, variables = new / "template.yaml", "\n      Variables:\n"
    template.write_text(template.read_text().replace(variables, f"{variables}        NEW: code\n"))
    if old:
        with traffic(stack) as meanwhile:
            upgrade_by_deploy_up(stack, new)
        print(f"{len(meanwhile)} messages passed during the upgrade, each once and in order")
    else:
        sam(stack, new, [*command_of(new, "upgrade", stack), "--tags"], TAGS)

    setup = stack.aws("lambda").get_function_configuration(FunctionName=f"{stack.name}-setup")
    check("NEW" in setup["Environment"]["Variables"], "the stack was not updated")
    lost = parameters.items() - stack.parameters().items()
    check(not lost, f"the upgrade changed the parameters {lost}")
    replaced = resources - physical_ids(stack)
    check(not replaced, f"the upgrade replaced or removed {replaced}")
    check(indexes(stack) == indexes(source), f"the indexes are {indexes(stack)}")
    stack.check_bus()
    # Tokens name the domain now.
    workspace.operator.renew_at = consumer.renew_at = 0
    check(workspace.drain(consumer) == sent, "the waiting messages are not as they were sent")
    period = {"from": began, "to": rfc3339(time.time())}
    workspace.admin(f"consumers/{consumer.id}/replays", period)
    wait_for("the replay", lambda: stack.queued(consumer.id) == len(sent))
    check(workspace.drain(consumer) == sent, "the archived messages are not as they were sent")
    stack.sweep()
    alarms = stack.aws("cloudwatch").describe_alarms(AlarmNamePrefix=f"{stack.name}-{consumer.id}")
    told = [str(alarm["AlarmActions"]).count("-alarms") for alarm in alarms["MetricAlarms"]]
    check(told == [1, 1], "the alarms of an older consumer did not get the address")


def pipeline(stack: Stack, bundle: pathlib.Path) -> None:
    """Deploys as the release workflow does, which names no parameter and no tag."""
    parameters = stack.parameters()
    # The bundle stands for a build, which SAM would zip again. One program tells the architecture.
    (bundle / "PublishFunction").symlink_to(local.HOME / "build/PublishFunction")
    template = bundle / "template.yaml"
    template.write_text(template.read_text().replace("NEW: code", "NEW: release"))
    local.step(local.env(stack.address), "stack", "--build-dir", bundle, stack.name)
    check(stack.parameters() == parameters, f"deploy/stack changed {parameters}")
    tags = {tag["Key"]: tag["Value"] for tag in stack.describe()["Tags"]}
    check(tags == TAGS, f"deploy/stack left the tags {tags}")

    release = stack.outputs()["ReleaseVersion"]
    template.write_text(template.read_text().replace(f'"{release}"', '"0.5.9"'))
    try:
        local.step(local.env(stack.address), "stack", "--build-dir", bundle, stack.name)
        refusal = ""
    except SystemExit as error:
        refusal = str(error)
    check("and this is 0.5.9" in refusal, f"deploy/stack took an older release: {refusal}")


def module(source: Stack, bundle: pathlib.Path, credentials: pathlib.Path) -> None:
    """Deploys module.yaml as Terraform and CDK do, under a name that is too long for a prefix."""
    prefix = unique_name()
    stack, s3 = Stack(f"Parent-Nested-{'X' * 40}", source.address, credentials), source.aws("s3")
    s3.create_bucket(Bucket=prefix, CreateBucketConfiguration={"LocationConstraint": local.REGION})
    for file in [bundle / "module.yaml", *bundle.glob("functions/*")]:
        s3.upload_file(str(file), prefix, str(file.relative_to(bundle)))
    values = {k: v for k, v in source.parameters().items() if k in LOCAL}
    values |= {"Prefix": prefix, "CodeBucket": prefix, "AlarmEmail": "none"}
    created = stack.aws("cloudformation").create_stack(
        StackName=stack.name,
        TemplateURL=f"{source.address}/{prefix}/module.yaml",
        Parameters=[{"ParameterKey": k, "ParameterValue": v} for k, v in values.items()],
        Capabilities=["CAPABILITY_IAM", "CAPABILITY_AUTO_EXPAND"],
    )
    stack.expect(created["StackId"], "CREATE_COMPLETE")
    stack.check_bus()
    check(not stack.resources(), f"these have the stack's name: {stack.resources()}")
    stack.delete()


def run(source: Stack, old: pathlib.Path | None) -> str:
    with tempfile.TemporaryDirectory() as name:
        directory = pathlib.Path(name)
        # The emulator exempts such a stack from the rules that the releases up to 0.3 break.
        prefix = "released-" if old else ""
        stack = Stack(prefix + unique_name(), source.address, directory / "credentials.json")
        bundle = make_bundle(directory)
        upgrade(stack, source, old, bundle)
        pipeline(stack, bundle)
        stack.delete()
        module(source, bundle, directory / "module.json")
    return f"from {old or 'the same release'}: kept parameters, resources and messages"
