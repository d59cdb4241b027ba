"""Runs steps, and writes their results without secrets and account ids."""

import contextlib
import pathlib
import re
import sys
import textwrap
import time
from collections.abc import Callable

from deployment.logs import FunctionLogs

from .sandbox import NotTriedError, Sandbox

# Account ids, access keys, tokens, the queries of signed URLs, and email addresses.
PRIVATE = re.compile(
    r"(?<![0-9a-f])\d{12}(?![0-9a-f])|\bA[KS]IA[A-Z0-9]{16}\b|\beyJ[\w.-]+"
    r"|\?X-Amz-\S+|[\w.+-]+@[\w.-]+"
)


def say(text: str) -> None:
    # A closed terminal must not keep the sandbox from being deleted.
    with contextlib.suppress(OSError):
        print(text, flush=True)


class Report:
    def __init__(self, file: pathlib.Path, sandbox: Sandbox) -> None:
        self.file, self.secrets, self.has_failure = file, sandbox.secrets, False
        self.logs = FunctionLogs(sandbox.account, sandbox.name)
        self.step_began = time.time()
        place = "an emulator" if sandbox.endpoint else "AWS"
        version = sandbox.storybus("--version").strip()
        try:
            file.write_text(f"# Rehearsal of {version} on {place}, {sandbox.region}\n\n", "utf-8")
        except OSError as error:
            sys.exit(f"cannot write {file}: {error.strerror}. Choose another --report.")

    def run(self, step: Callable[[Sandbox], str | None], sandbox: Sandbox) -> bool:
        """Runs a step, whose docstring says what should hold. Returns whether it did."""
        claim, began = step.__doc__ or step.__name__, time.monotonic()
        self.step_began = time.time()
        say(f"trying: {claim}")
        try:
            result, detail = "ok", step(sandbox)
        except NotTriedError as reason:
            result, detail = "not tried", str(reason)
        except Exception as error:  # whatever AWS answers belongs into the report
            result, detail = "FAILED", f"{type(error).__name__}: {error}"
        self.add(result, f"{claim} ({time.monotonic() - began:.0f} s)", detail)
        if result == "FAILED":
            self.add_logs(waits=True)
        return result == "ok"

    def add_logs(self, *, waits: bool) -> None:
        """Copies what the functions logged in the last step. Their logs go with the stack."""
        say("reading the functions' logs")
        lines = self.logs.after_failure(self.step_began, waits=waits)
        self.add("logs", "The functions' errors and warnings during that step.", lines)

    def add(self, result: str, claim: str, detail: str | None) -> None:
        self.has_failure |= result == "FAILED"
        text = f"- {result}: {claim}\n"
        if detail:
            text += f"\n{textwrap.indent(detail.strip(), ' ' * 6)}\n\n"
        for secret in self.secrets:
            text = text.replace(secret, "[hidden]")
        text = PRIVATE.sub("[hidden]", text)
        with self.file.open("a", encoding="utf-8") as file:
            file.write(text)
        say(text.rstrip())
