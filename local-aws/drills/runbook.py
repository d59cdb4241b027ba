"""The manual's sections that alarms name, and a shell that runs their commands."""

import json
import os
import pathlib
import re
import shlex
import shutil
import subprocess
import textwrap

from .checks import PATIENCE, Failure, check
from .stack import Json, Stack, local

MAX_DESCRIPTION = 1024


def install_aws_cli() -> pathlib.Path:
    """Returns the path of the program `aws`."""
    requirements = pathlib.Path(__file__).with_name("requirements.txt")
    venv = local.install_requirements(requirements, local.HOME / "venv-cli")
    return pathlib.Path(venv, "bin/aws").absolute()


class Section:
    """A section of the manual, up to the next heading."""

    def __init__(self, page: str, anchor: str) -> None:
        self.page = page
        parts = re.split(r"\n##+ ", (local.ROOT / page).read_text())
        texts = {part.partition("\n")[0].lower().replace(" ", "-"): part for part in parts}
        check(anchor in texts, f"{page} has no section {anchor}")
        self.text: str = texts[anchor]
        blocks = re.findall(r"```sh\n(.*?) *```", self.text, re.S)
        self.blocks = [textwrap.dedent(block) for block in blocks]

    def says(self, words: str) -> bool:
        return words in " ".join(self.text.split())

    def link(self, words: str) -> Section:
        """Follows the link, within the page, whose text begins with these words."""
        found = re.search(rf"\[{words}[^]]*]\(#([\w-]+)\)", " ".join(self.text.split()))
        if not found:
            raise Failure(f"'{self.text.splitlines()[0]}' has no link '{words}'")
        return Section(self.page, found[1])


class Alarm:
    """An alarm as it is deployed."""

    def __init__(self, stack: Stack, name: str) -> None:
        self.stack = stack
        self.name = name
        described = stack.aws("cloudwatch").describe_alarms(AlarmNames=[f"{stack.name}-{name}"])
        self.rule: Json = described["MetricAlarms"][0]
        self.dimensions = {one["Name"]: one["Value"] for one in self.rule["Dimensions"]}

    def section(self) -> Section:
        description = self.rule["AlarmDescription"]
        check(len(description) <= MAX_DESCRIPTION, f"the description of {self.name} is too long")
        found = re.search(r"(docs/[\w-]+\.md)#([\w-]+)", description)
        if not found:
            raise Failure(f"{self.name} names no section of the manual: {description}")
        return Section(found[1], found[2])

    def queued(self) -> int:
        """The number of messages in the queue that it watches."""
        name = self.dimensions["QueueName"].removeprefix(f"{self.stack.name}-")
        return self.stack.queued(name.removesuffix(".fifo"))

    def values(self) -> list[float]:
        """The values that a function has logged for its metric, oldest first."""
        metric = self.rule["MetricName"]
        group = f"/aws/lambda/{self.stack.name}-{self.dimensions['Function']}"
        path = "events[].message"
        lines = self.stack.search("logs", "filter_log_events", path, logGroupName=group)
        return [json.loads(line)[metric] for line in lines if f'"{metric}":' in line]


class Shell:
    """An operator's shell in an empty directory. Its tools reach only the emulator."""

    def __init__(self, stack: Stack, directory: pathlib.Path, **variables: str) -> None:
        check(shutil.which("jq"), "the manual's commands need jq: install it")
        self.directory = directory
        (directory / "storybus").symlink_to(pathlib.Path(local.storybus()).resolve())
        # This version of the AWS CLI ignores AWS_ENDPOINT_URL for SQS.
        aws = shlex.join([str(install_aws_cli()), "--endpoint-url", stack.address])
        (directory / "aws").write_text(f'#!/bin/sh\nexec {aws} "$@"\n')
        (directory / "aws").chmod(0o700)
        (directory / "profiles.toml").touch()
        self.env = {
            **{k: v for k, v in local.env(stack.address).items() if not k.startswith("STORYBUS_")},
            "PATH": os.pathsep.join([str(directory), os.environ["PATH"]]),
            "STORYBUS_CONFIG": str(directory / "profiles.toml"),
            "STORYBUS_CREDENTIALS": str(stack.credentials_file.resolve()),
            "STACK": stack.name,
            **variables,
        }

    def paste(self, commands: str, **variables: str) -> str:
        """Runs commands that must succeed, and returns their output."""
        done = subprocess.run(
            ["bash", "-euc", commands],
            cwd=self.directory,
            env=self.env | variables,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=PATIENCE,
        )
        check(not done.returncode, f"{commands}\nexited with {done.returncode}: {done.stderr}")
        return done.stdout
