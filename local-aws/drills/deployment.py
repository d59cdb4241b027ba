"""First deployments that fail and are repeated, with retained and protected tables."""

import contextlib
import json
import pathlib
import subprocess
import tempfile
from collections.abc import Iterator

from .bus import Workspace, operator, unique_name
from .checks import check, wait_for
from .stack import Stack, local

# These parameters keep their defaults, as in production. The others come from the local stack.
DEFAULTS = ("DataOnDeletion", "DeletionProtection", "PointInTimeRecovery")


class Deployment:
    """A second stack, from the template and the packages that SAM uploaded for the local one."""

    def __init__(self, source: Stack, credentials_file: pathlib.Path) -> None:
        self.stack = Stack(unique_name(), source.address, credentials_file)
        values = source.parameters()
        self.parameters = {key: value for key, value in values.items() if key not in DEFAULTS}
        stacks, s3, bucket = source.aws("cloudformation"), source.aws("s3"), self.stack.name
        body = stacks.get_template(StackName=source.name, TemplateStage="Original")["TemplateBody"]
        region = {"LocationConstraint": local.REGION}
        s3.create_bucket(Bucket=bucket, CreateBucketConfiguration=region)
        text = body if isinstance(body, str) else json.dumps(body)
        s3.put_object(Bucket=bucket, Key="template", Body=text)
        self.template_url = f"{source.address}/{bucket}/template"

    def create(self, overrides: dict[str, str], wanted: str) -> str:
        """Creates the stack and checks its final status. Returns the reasons of failures."""
        parameters = (self.parameters | overrides).items()
        created = self.stack.aws("cloudformation").create_stack(
            StackName=self.stack.name,
            TemplateURL=self.template_url,
            Parameters=[{"ParameterKey": k, "ParameterValue": v} for k, v in parameters],
            Capabilities=["CAPABILITY_IAM", "CAPABILITY_AUTO_EXPAND"],
            OnFailure="DELETE",  # as in samconfig.toml
        )
        self.stack.expect(created["StackId"], wanted, "ROLLBACK_COMPLETE")
        return self.stack.failures(created["StackId"])

    def fails(self, reason: str, **overrides: str) -> None:
        before = self.stack.resources()
        failures = self.create(overrides, "DELETE_COMPLETE")
        check(reason in failures, f"the deployment failed for another reason: {failures}")
        after = self.stack.resources()
        check(after == before, f"the failed deployment left {after} instead of {before}")

    def succeeds(self, **overrides: str) -> None:
        self.create(overrides, "CREATE_COMPLETE")

    def delete(self) -> None:
        self.stack.delete()
        left = self.stack.resources()
        counts = {kind: len(names) for kind, names in left.items()}
        check(counts == {"tables": 2}, f"the deleted stack left {left} instead of its two tables")


@contextlib.contextmanager
def second_stack(source: Stack) -> Iterator[Deployment]:
    with tempfile.TemporaryDirectory() as directory:
        deployment = Deployment(source, pathlib.Path(directory, "credentials.json"))
        yield deployment
        deployment.delete()


def create_key(stack: Stack, *services: str) -> str:
    """A KMS key that the account and these services may use."""
    principals: list[object] = [{"AWS": "arn:aws:iam::000000000000:root"}]
    principals += [{"Service": f"{service}.amazonaws.com"} for service in services]
    allow = {"Effect": "Allow", "Action": "kms:*", "Resource": "*"}
    policy = {"Version": "2012-10-17", "Statement": [{**allow, "Principal": p} for p in principals]}
    return str(stack.aws("kms").create_key(Policy=json.dumps(policy))["KeyMetadata"]["Arn"])


def foresees(stack: Stack, reason: str, *parameters: str) -> None:
    output = stack.storybus("deploy-preflight", *parameters, code=1)
    check(reason in output, f"deploy-preflight does not say '{reason}': {output}")


def check_key(stack: Stack, key: str) -> None:
    """The stack's own queues have the key, and so has what the bus creates."""
    workspace = Workspace(stack)
    for name in ("archive", workspace.consumer().id):
        url = stack.queue_url(name)
        queue = stack.aws("sqs").get_queue_attributes(QueueUrl=url, AttributeNames=["All"])
        check(queue["Attributes"].get("KmsMasterKeyId") == key, f"{url} lacks the key")
    arn = next(arn for arn in stack.resources()["topics"] if workspace.id in arn)
    topic = stack.aws("sns").get_topic_attributes(TopicArn=arn)
    check(topic["Attributes"].get("KmsMasterKeyId") == key, f"{arn} lacks the key")


def check_credentials_file(stack: Stack) -> None:
    """deploy-check says when the file has another URL, and when it loses an operator."""
    file, first = stack.credentials_file, operator(stack).id
    words = ("--url", stack.base_url(), "--credentials-file", file)
    file.write_text(file.read_text().replace("/v1/", "/earlier/v1/"))
    output = stack.storybus("deploy-check", *words)
    check("set its base_url" in output, f"no warning about the file's URL: {output}")
    output = stack.storybus("deploy-check", *words, "--new-operator")
    check(f"operators delete {first}" in output, f"no word about the earlier operator: {output}")


def check_with_slow_credentials(stack: Stack) -> None:
    """deploy-check asks a credential_process once, and waits for it."""
    directory = stack.credentials_file.parent
    keys = json.dumps({"Version": 1, "AccessKeyId": "local", "SecretAccessKey": "local"})
    (directory / "login").write_text(f"echo >> {directory}/logins; sleep 3; echo '{keys}'")
    (directory / "config").write_text(f"[default]\ncredential_process = sh {directory}/login\n")
    env = {k: v for k, v in local.env(stack.address).items() if "ACCESS_KEY" not in k}
    env["AWS_CONFIG_FILE"] = str(directory / "config")
    command = [local.storybus(), "deploy-check", stack.name, "--url", stack.base_url()]
    command += ["--credentials-file", stack.credentials_file]
    done = subprocess.run(command, env=env, capture_output=True, text=True)
    check(done.returncode == 0, f"deploy-check failed: {done.stderr}")
    check((directory / "logins").read_text() == "\n", "deploy-check logged in more than once")


def check_dropped_message(stack: Stack) -> None:
    """A failure that SNS has counted, and a probe, reach the metrics of the stack's alarms."""

    def counted() -> int:
        return stack.total("StoryBus", "TopicsDropping", Deployment=stack.name, Function="setup")

    topic = [{"Name": "TopicName", "Value": f"{stack.name}-{Workspace(stack).id}.fifo"}]
    stack.sweep()
    check(not counted(), "a sound topic counts as dropping")
    failure = {"MetricName": "NumberOfNotificationsFailed", "Dimensions": topic, "Value": 1}
    stack.aws("cloudwatch").put_metric_data(Namespace="AWS/SNS", MetricData=[failure])
    stack.sweep()
    wait_for("the metric TopicsDropping", counted, 30)
    archive = {"Deployment": stack.name, "Function": "archive"}
    wait_for("a probe", lambda: stack.total("StoryBus", "Probes", **archive), 60)


def short(source: Stack) -> str:
    with second_stack(source) as deployment:
        stack, logs = deployment.stack, f"logs.{local.REGION}"
        foresees(stack, "reserve 1000 instances", "PullConcurrency=1000")
        foresees(stack, "no parameter ArchivDays", "ArchivDays=9")
        foresees(stack, "needs the table", "ExistingTables=true")
        foresees(stack, "SNS would drop", f"KmsKeyArn={create_key(stack, logs)}")
        key = create_key(stack, logs, "sns")
        stack.aws("kms").disable_key(KeyId=key)
        foresees(stack, "state is Disabled", f"KmsKeyArn={key}")
        stack.aws("kms").enable_key(KeyId=key)
        stack.storybus("deploy-preflight", f"KmsKeyArn={key}", "AlarmEmail=none")
        deployment.succeeds(KmsKeyArn=key)
        check_with_slow_credentials(stack)
        check_key(stack, key)
        check_dropped_message(stack)
        check_credentials_file(stack)
    foresees(stack, "Use it with ExistingTables=true")
    return "foresaw five failures, then succeeded with a KMS key"


def long(source: Stack) -> str:
    with second_stack(source) as deployment:
        other = "arm64" if deployment.parameters["Architecture"] == "x86_64" else "x86_64"
        deployment.fails("ReservedConcurrentExecutions", PullConcurrency="1000")
        deployment.fails("timed out", Architecture=other)
        deployment.fails("ResourceNotFoundException", ExistingTables="true")
        deployment.succeeds()
        deployment.stack.check_bus()

        workspace = Workspace(deployment.stack)
        deployment.delete()
        deployment.fails("already exists")
        # The sweep leaves a younger workspace alone, because SNS may not list its topic yet.
        deployment.stack.move_clock(301)
        deployment.succeeds(ExistingTables="true")
        # This needs both the operator and the workspace of the deleted stack.
        operator(deployment.stack).call(f"admin/tenants/{workspace.id}")
        deployment.stack.check_bus()
        topics = str(deployment.stack.resources().get("topics"))
        check(workspace.id in topics, "deploy-check passed while a workspace had no topic")
    return "failed on a quota and on the architecture, succeeded, then reused the retained tables"
