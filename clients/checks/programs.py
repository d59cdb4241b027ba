"""Runs the programs of a check."""

import contextlib
import os
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "tools"))
from devtools.install import install_group as install_group
from devtools.install import install_newest as install_newest
from devtools.mysql import mysql as mysql
from devtools.servers import free_port as free_port
from devtools.servers import postgres as postgres
from devtools.servers import postgres_program as postgres_program
from devtools.servers import serving as serving

Command = Sequence[str | Path]
Variables = Mapping[str, str]

PATIENCE = 120


class Failed(Exception):
    """A check has failed. The text says how."""


def environment(variables: Variables | None = None) -> dict[str, str]:
    # A developer's own settings must not lead a check to a real bus or account.
    own = {
        name: value
        for name, value in os.environ.items()
        if not name.startswith(("STORYBUS_", "AWS_"))
    }
    own["AWS_EC2_METADATA_DISABLED"] = "true"
    return {**own, "PYTHONDONTWRITEBYTECODE": "1", "PYTHONUNBUFFERED": "1", **(variables or {})}


@contextlib.contextmanager
def started(
    command: Command, where: Path, log: Path, variables: Variables | None = None
) -> Iterator[subprocess.Popen[bytes]]:
    """A process, which is killed at the end with its children."""
    with log.open("ab") as output:
        process = subprocess.Popen(
            command,
            cwd=where,
            env=environment(variables),
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=output,
            start_new_session=True,
        )
    try:
        yield process
    finally:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        process.wait()


def run(
    command: Command, where: Path, variables: Variables | None = None, minutes: int = 30
) -> str:
    """The output of a command, which has to succeed within so many minutes."""
    with tempfile.NamedTemporaryFile() as log:
        with started(command, where, Path(log.name), variables) as process:
            with contextlib.suppress(subprocess.TimeoutExpired):
                process.wait(60 * minutes)
            code = process.returncode
        output = log.read().decode(errors="replace")
    if code != 0:
        end = f"did not end in {minutes} minutes" if code is None else f"ended with {code}"
        raise Failed(f"{output}\n{' '.join(map(str, command))[:500]}\n{end}")
    return output


def wait_for(what: str, is_there: Callable[[], object], log: Path) -> None:
    end = time.monotonic() + PATIENCE
    while not is_there():
        if time.monotonic() > end:
            raise Failed(f"{log.read_text()[-5000:]}\nno {what} within {PATIENCE} s")
        time.sleep(0.02)


@contextlib.contextmanager
def dynamodb(root: Path) -> Iterator[str]:
    """The address of the emulator of AWS. With STORYBUS_DYNOXIDE, that program has the tables."""
    command: Command = [sys.executable, root / "local-aws/ministack", "--until-eof"]
    with subprocess.Popen(
        command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
    ) as emulator:
        if not (address := emulator.stdout and emulator.stdout.readline().strip()):
            raise Failed("the emulator of AWS did not start")
        yield address
