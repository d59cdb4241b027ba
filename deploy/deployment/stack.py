"""One CloudFormation stack, and the only `sam deploy` of these scripts."""

import contextlib
import dataclasses
import pathlib
import re
import subprocess
import tempfile
import time
from typing import Any

from .account import AWS_ERRORS, Account
from .release import UNNAMED, minor_release, release_of_template
from .tools import DeployError

Json = dict[str, Any]
# What a first change set leaves, until it is executed. Such a stack has no resources.
EMPTY = "REVIEW_IN_PROGRESS"


def parameter(text: str) -> tuple[str, str]:
    """Parses NAME=VALUE."""
    name, value = text.split("=", 1)
    return name, value


def quoted(text: str) -> str:
    """Without quotes, SAM refuses an empty value and splits one with a space."""
    return '"' + text.replace('"', '\\"') + '"'


@dataclasses.dataclass(frozen=True)
class Stack:
    account: Account
    name: str

    def describe(self) -> Json:
        """Empty if the stack does not exist."""
        try:
            answer = self.account.aws("cloudformation").describe_stacks(StackName=self.name)
        except AWS_ERRORS as error:
            if "does not exist" in str(error):
                return {}
            raise DeployError(f"cannot read the stack {self.name}: {error}") from error
        stack: Json = answer["Stacks"][0]
        return {} if stack["StackStatus"] == "DELETE_COMPLETE" else stack

    def status(self) -> str:
        return str(self.describe().get("StackStatus", ""))

    def parameters(self) -> dict[str, str]:
        """The values of a stack that is deployed."""
        stack = self.describe()
        found = [] if stack.get("StackStatus") == EMPTY else stack.get("Parameters", [])
        return {one["ParameterKey"]: one.get("ParameterValue", "") for one in found}

    def outputs(self) -> dict[str, str]:
        return {one["OutputKey"]: one["OutputValue"] for one in self.describe().get("Outputs", [])}

    def release(self) -> str:
        return self.outputs().get("ReleaseVersion", UNNAMED)

    def refuse_downgrade(self, template: pathlib.Path) -> None:
        """Only the versions of one minor release read each other's data."""
        deployed, own = self.release(), release_of_template(template)
        if minor_release(own) < minor_release(deployed):
            raise DeployError(
                f"the stack {self.name} has release {deployed}, and this is {own}, which may "
                f"misread its data\nUse a clone or a bundle of {deployed}."
            )

    def own_url(self) -> str:
        """The base URL at the API's own address. A domain may still lead to another bus."""
        api = self.outputs()["ApiId"]
        if self.account.endpoint:
            return f"{self.account.endpoint}/_aws/execute-api/{api}/$default/v1/"
        return f"{self.account.aws('apigatewayv2').get_api(ApiId=api)['ApiEndpoint']}/v1/"

    def is_busy(self) -> bool:
        status = self.status()
        return status.endswith("_IN_PROGRESS") and status != EMPTY

    def wait(self) -> None:
        """Waits until CloudFormation has finished its operation."""
        while self.is_busy():
            time.sleep(1 if self.account.endpoint else 10)

    def delete(self) -> None:
        self.account.aws("cloudformation").delete_stack(StackName=self.name)
        self.wait()
        if self.status():
            raise DeployError(f"cannot delete the stack {self.name}: {self.first_error()}")

    def newest(self) -> Json:
        """The summary of the newest stack of this name, also of a deleted one. Empty for none."""
        found = self.account.search("cloudformation", "list_stacks", "StackSummaries[]")
        named = [stack for stack in found if stack["StackName"] == self.name]
        return max(named, key=lambda stack: stack["CreationTime"], default={})

    def first_error(self) -> str:
        """The first failure of the last operation. Later ones are mostly its cancellations."""
        stack = self.describe() or self.newest()
        if not stack:
            return "none, because it has no such stack"
        # These events have the reason for a refused change set; SAM names no resource.
        # https://github.com/aws/aws-sam-cli/issues/9154
        if stack["StackStatus"] == EMPTY:
            with contextlib.suppress(*AWS_ERRORS):
                cloudformation = self.account.aws("cloudformation")
                failed = {"StackName": stack["StackId"], "Filters": {"FailedEvents": True}}
                # The stack's name alone may not find them.
                sets = cloudformation.list_change_sets(StackName=stack["StackId"])["Summaries"]
                if sets:
                    newest = max(sets, key=lambda it: it["CreationTime"])
                    failed["ChangeSetName"] = newest["ChangeSetId"]
                answer = cloudformation.describe_events(**failed)
                for event in answer["OperationEvents"]:
                    if reason := event.get("ValidationStatusReason"):
                        return f"{event.get('LogicalResourceId', self.name)}: {reason}"
        error = "none in its events"
        # A failed creation is followed by a deletion, which is no new operation here.
        starts = ["CREATE_IN_PROGRESS", "UPDATE_IN_PROGRESS"]
        if stack["StackStatus"] == "DELETE_FAILED":
            starts.append("DELETE_IN_PROGRESS")
        events = self.account.aws("cloudformation").get_paginator("describe_stack_events")
        for event in events.paginate(StackName=stack["StackId"]).search("StackEvents"):
            resource, reason = event["LogicalResourceId"], event.get("ResourceStatusReason", "")
            if resource == self.name and event["ResourceStatus"] in starts:
                break
            if event["ResourceStatus"].endswith("_FAILED") and "cancelled" not in reason:
                error = f"{resource} ({event['ResourceType']}): {reason}"
        return error

    def package_options(self, bucket: str | None) -> list[str]:
        """Where SAM uploads: below the stack's name, since `sam delete` removes shared packages.

        A stack keeps another place that it has. The same code at a new place would ask Lambda for
        an unchanged version, which CloudFormation refuses. From release 0.4 on, all code changes.
        """
        prefix = self.name
        if "ReaderAccounts" in self.parameters() and not bucket:
            with contextlib.suppress(*AWS_ERRORS):
                answer = self.account.aws("cloudformation").get_template(
                    StackName=self.name, TemplateStage="Original"
                )
                package = r"CodeUri\W+s3://([^/]+)/(?:(\S+)/)?[0-9a-f]{32}"
                if found := re.search(package, str(answer["TemplateBody"])):
                    prefix = found[2] or ""
                    bucket = None if found[1].startswith("aws-sam-cli-managed-") else found[1]
        place = ["--s3-bucket", bucket, "--no-resolve-s3"] if bucket else ["--resolve-s3"]
        return [*place, f"--s3-prefix={prefix}"]

    def deploy(
        self,
        template: pathlib.Path,
        parameters: dict[str, str],
        *,
        tags: dict[str, str] | None = None,
        bucket: str | None = None,
        reads_samconfig: bool = False,
        keeps_failed: bool = False,
    ) -> None:
        """Creates or updates the stack without asking. It keeps its other parameters and tags."""
        self.refuse_downgrade(template)
        command = ["sam", "deploy", "--template-file", str(template), "--stack-name", self.name]
        command += self.package_options(bucket)
        command += ["--capabilities", "CAPABILITY_IAM", "CAPABILITY_AUTO_EXPAND"]
        command += ["--no-confirm-changeset", "--no-fail-on-empty-changeset", "--no-progressbar"]
        # With `--on-failure DO_NOTHING`, SAM would still let CloudFormation roll back.
        command += ["--disable-rollback"] if keeps_failed else ["--on-failure", "DELETE"]
        # Without tags, SAM sends an empty list, which removes them.
        kept = {tag["Key"]: tag["Value"] for tag in self.describe().get("Tags", [])}
        if tags := kept | (tags or {}):
            # One argument each: within one, SAM splits a value such as "Büro Süd".
            command += ["--tags", *(f"{quoted(k)}={quoted(v)}" for k, v in tags.items())]
        if parameters:
            values = (f"{name}={quoted(value)}" for name, value in parameters.items())
            command += ["--parameter-overrides", *values]
        with tempfile.TemporaryDirectory() as directory:
            if not reads_samconfig:
                empty = pathlib.Path(directory, "samconfig.toml")
                empty.write_text("version = 0.1\n")
                command += ["--config-file", str(empty)]
            before = self.newest_event()
            done = subprocess.run(command, env=self.account.env, stdin=subprocess.DEVNULL)
        if done.returncode:
            cause = "SAM's reason is above"
            with contextlib.suppress(*AWS_ERRORS):
                self.wait()
                # Otherwise the events are those of an earlier attempt.
                if self.status() == EMPTY or self.newest_event() != before:
                    cause = f"CloudFormation's first error: {self.first_error()}"
            raise DeployError(f"cannot deploy {self.name}. {cause}")

    def newest_event(self) -> str | None:
        with contextlib.suppress(*AWS_ERRORS):
            if stack := self.describe() or self.newest():
                events = self.account.aws("cloudformation").describe_stack_events
                return str(events(StackName=stack["StackId"])["StackEvents"][0]["EventId"])
        return None
