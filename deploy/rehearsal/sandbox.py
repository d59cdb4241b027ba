"""The stack of a rehearsal, and the tools that reach it."""

import argparse
import os
import pathlib
import secrets
import subprocess
import sys
import time
from collections.abc import Callable
from typing import Any, ClassVar, TypeVar

import boto3  # type: ignore[import-not-found]
from botocore.exceptions import BotoCoreError, ClientError  # type: ignore[import-not-found]

Json = dict[str, Any]
T = TypeVar("T")


class StepError(Exception):
    """What a step claims does not hold."""


class NotTriedError(Exception):
    """A step cannot run here."""


def check(holds: object, otherwise: str) -> None:
    if not holds:
        raise StepError(otherwise)


def wait_for(event: str, look: Callable[[], T], seconds: float = 300) -> T:
    """Polls until `look` returns something true."""
    began = time.monotonic()
    while not (found := look()):
        waited = time.monotonic() - began
        check(waited < seconds, f"waited {seconds:.0f} s for {event}")
        time.sleep(min(0.3 + waited / 10, 10))
    return found


class Sandbox:
    """All its resources begin with its name, which no other stack has."""

    FIXED_PARAMETERS: ClassVar = {
        "PointInTimeRecovery": "true",
        "DeletionProtection": "false",
        "DataOnDeletion": "Delete",
        "ExistingTables": "false",
    }

    def __init__(
        self, options: argparse.Namespace, template: pathlib.Path, directory: pathlib.Path
    ) -> None:
        self.name = f"rehearsal-{secrets.token_hex(5)}"
        self.template, self.directory = template, directory
        self.program: str = options.storybus
        self.duration: int = options.duration
        self.endpoint: str | None = options.endpoint_url
        self.parameters: dict[str, str] = dict(options.parameters) | self.FIXED_PARAMETERS
        self.credentials_file = directory / "operator.json"
        self.secrets: set[str] = set()
        self.base_url = ""
        self.clients: Json = {}
        try:
            self.session = boto3.Session(region_name=os.environ.get("AWS_REGION"))
            self.region: str = self.aws("cloudformation").meta.region_name
            self.account: str = self.aws("sts").get_caller_identity()["Account"]
        except (BotoCoreError, ClientError) as error:
            sys.exit(f"cannot use the AWS account: {error}\nLog in, and set AWS_REGION.")
        # The caller's variables and profiles could name another bus.
        self.env = {k: v for k, v in os.environ.items() if not k.startswith("STORYBUS_")}
        self.env |= {"AWS_REGION": self.region, "AWS_DEFAULT_REGION": self.region}
        self.env["STORYBUS_CONFIG"] = str(directory / "profiles.toml")
        (directory / "profiles.toml").touch()
        if self.endpoint:
            self.env["AWS_ENDPOINT_URL"] = self.endpoint
            self.parameters |= {"EndpointUrl": self.endpoint, "PushAllow": "127.0.0.1"}

    def aws(self, service: str) -> Any:
        if service not in self.clients:
            self.clients[service] = self.session.client(service, endpoint_url=self.endpoint)
        return self.clients[service]

    def search(self, service: str, operation: str, path: str, **arguments: str) -> list[Any]:
        """The values at a JMESPath in all pages of a list."""
        pages = self.aws(service).get_paginator(operation).paginate(**arguments)
        return [value for value in pages.search(path) if value]

    def describe(self) -> Json:
        """Empty if the stack does not exist."""
        try:
            answer = self.aws("cloudformation").describe_stacks(StackName=self.name)
        except ClientError as error:
            check("does not exist" in str(error), str(error))
            return {}
        stack: Json = answer["Stacks"][0]
        return {} if stack["StackStatus"] == "DELETE_COMPLETE" else stack

    def first_error(self, status: str = "_FAILED") -> str:
        """The oldest failure. Later ones are mostly its cancellations."""
        if not self.describe():
            return "none, because it has no such stack"
        path = f"StackEvents[?ends_with(ResourceStatus, '{status}')]"
        events = self.search("cloudformation", "describe_stack_events", path, StackName=self.name)
        for event in reversed(events):
            if "cancelled" not in (reason := event.get("ResourceStatusReason", "")):
                return f"{event['LogicalResourceId']} ({event['ResourceType']}): {reason}"
        return "none in its events"

    def run(self, *command: object) -> subprocess.CompletedProcess[str]:
        words, nothing = list(map(str, command)), subprocess.DEVNULL
        return subprocess.run(words, env=self.env, stdin=nothing, capture_output=True, text=True)

    def storybus(self, *words: object) -> str:
        done = self.run(self.program, *words)
        errors = "\n".join(done.stderr.splitlines()[-10:])
        check(not done.returncode, f"storybus {words[0]} failed:\n{done.stdout}{errors}")
        return done.stdout

    def sam_deploy(self, parameters: dict[str, str]) -> None:
        # Without samconfig.toml, whose resolve_s3 would create or change SAM's own stack.
        settings = self.directory / "samconfig.toml"
        settings.write_text("version = 0.1\n")
        done = self.run(
            *("sam", "deploy", "--template-file", self.template, "--config-file", settings),
            *("--stack-name", self.name, "--s3-bucket", self.name, "--region", self.region),
            *("--capabilities", "CAPABILITY_IAM", "CAPABILITY_AUTO_EXPAND"),
            *("--no-confirm-changeset", "--no-progressbar", "--tags", "purpose=rehearsal"),
            *("--parameter-overrides", *(f'{k}="{v}"' for k, v in parameters.items())),
        )
        if done.returncode:
            # Not SAM's tables: they break lines within an account id.
            summary = done.stderr.rpartition("Error: ")[2].strip()
            raise StepError(f"CloudFormation's first error: {self.first_error()}\nSAM: {summary}")
