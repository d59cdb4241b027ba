"""The stack of a rehearsal, and the tools that reach it."""

import argparse
import pathlib
import re
import secrets
import subprocess
import sys
import time
from collections.abc import Callable
from typing import Any, ClassVar

from deployment.account import Account
from deployment.build import BUILD_DIR
from deployment.plan import LEAVES_NOTHING
from deployment.stack import Stack
from deployment.tools import IS_BUNDLE, ROOT

Json = dict[str, Any]
# SAM's progress, and the advice to read logs that the rehearsal deletes.
IRRELEVANT = re.compile(r"^.*(skipping upload|deploy/logs ).*\n+", re.M)


class StepError(Exception):
    """What a step claims does not hold."""


class NotTriedError(Exception):
    """A step cannot run here."""


def check(holds: object, otherwise: str) -> None:
    if not holds:
        raise StepError(otherwise)


def wait_for[T](event: str, look: Callable[[], T], seconds: float = 300) -> T:
    """Polls until `look` returns something true."""
    began = time.monotonic()
    while not (found := look()):
        waited = time.monotonic() - began
        check(waited < seconds, f"waited {seconds:.0f} s for {event}")
        time.sleep(min(0.3 + waited / 10, 10))
    return found


class Sandbox:
    """All its resources begin with its name, which no other stack has."""

    FIXED_PARAMETERS: ClassVar = LEAVES_NOTHING | {"PointInTimeRecovery": "true"}

    def __init__(
        self, options: argparse.Namespace, account: Account, program: str, directory: pathlib.Path
    ) -> None:
        self.name = f"rehearsal-{secrets.token_hex(5)}"
        self.program, self.directory = program, directory
        self.duration: int = options.duration
        self.parameters: dict[str, str] = dict(options.parameters) | self.FIXED_PARAMETERS
        self.credentials_file = directory / "operator.json"
        self.secrets: set[str] = {account.id}
        self.base_url = ""
        self.account = account
        self.stack = Stack(self.account, self.name)
        self.aws, self.search = self.account.aws, self.account.search
        self.endpoint, self.region = self.account.endpoint, self.account.region
        (directory / "profiles.toml").touch()
        if self.endpoint:
            self.parameters["PushAllow"] = "127.0.0.1"

    @property
    def env(self) -> dict[str, str]:
        """For a program that starts now: the keys of an assumed role end before a rehearsal."""
        # The caller's variables and profiles could name another bus.
        env = {k: v for k, v in self.account.env.items() if not k.startswith("STORYBUS_")}
        return env | {"STORYBUS_CONFIG": str(self.directory / "profiles.toml")}

    def run(self, *command: object) -> subprocess.CompletedProcess[str]:
        words, nothing = list(map(str, command)), subprocess.DEVNULL
        return subprocess.run(words, env=self.env, stdin=nothing, capture_output=True, text=True)

    def storybus(self, *words: object) -> str:
        done = self.run(self.program, *words)
        errors = "\n".join(done.stderr.splitlines()[-10:])
        check(not done.returncode, f"storybus {words[0]} failed:\n{done.stdout}{errors}")
        return done.stdout

    def up(self, parameters: dict[str, str]) -> str:
        """Runs deploy/up. CloudFormation has the last word, so the preflight does not stop it."""
        done = self.run(
            *(sys.executable, ROOT / "deploy" / "up", self.name, "--sandbox", "--yes"),
            # With its own bucket, it does not create or change SAM's stack.
            *("--bucket", self.name, "--tag", "purpose=rehearsal", "--skip-preflight"),
            "--in-rehearsal",
            *("--storybus", self.program, "--credentials-file", self.credentials_file),
            *(() if IS_BUNDLE else ("--build-dir", BUILD_DIR)),
            *(f"{name}={value}" for name, value in parameters.items()),
        )
        # Not SAM's tables: they break lines within an account id.
        reason = IRRELEVANT.sub("", done.stderr.rpartition("Error: ")[2])
        check(not done.returncode, reason.strip()[-3000:])
        return done.stdout
