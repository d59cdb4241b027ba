"""Installs the partners' servers, and starts them on loopback."""

import contextlib
import os
import shutil
import socket
import subprocess
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path

from devtools import ROOT
from devtools.install import install_group
from devtools.servers import free_port
from faults import PATIENCE, Surroundings, surrounding

SERVERS = Path(__file__).resolve().parent / "servers"
NAMES = ["asgi", "django", "express", "fiber", "powertools"]


@contextlib.contextmanager
def running(
    command: Sequence[str | Path], log: Path, env: dict[str, str]
) -> Iterator[Callable[[Callable[[], object]], None]]:
    """Runs a process, and kills it afterwards. Yields a function that waits for a condition."""
    with log.open("ab") as output:
        process = subprocess.Popen(command, cwd=log.parent, env=env, stdout=output, stderr=output)

    def wait_until(holds: Callable[[], object]) -> None:
        end = time.monotonic() + PATIENCE
        while not holds():
            if process.poll() is not None or time.monotonic() > end:
                sys.exit(f"{log.read_text()[-3000:]}\nthe process of {log} has ended or is stuck")
            time.sleep(0.2)

    try:
        yield wait_until
    finally:
        process.kill()
        process.wait()


@contextlib.contextmanager
def partner(name: str, folder: Path) -> Iterator[Surroundings]:
    """A server that runs, with its gateway and its ledger."""
    tools = install_group("rest")
    port = free_port()
    with surrounding(port) as surroundings, contextlib.ExitStack() as stack:
        # None of the developer's proxies and AWS settings.
        env = {
            "AWS_EC2_METADATA_DISABLED": "true",
            "HOME": str(folder),
            "LEDGER": f"{surroundings.url}/ledger",
            "NODE_PATH": str(tools / "node_modules"),
            "PATH": os.environ["PATH"],
            "PORT": str(port),
        }
        if name == "powertools":
            env["DYNAMODB"] = stack.enter_context(_emulator())
        with running(_command(name, tools), folder / f"{name}.log", env) as wait_until:
            wait_until(lambda: _is_listening(port))
            yield surroundings


def _command(name: str, tools: Path) -> list[str | Path]:
    if name == "express":
        return ["node", SERVERS / "express_server.cjs"]
    if name == "fiber":
        if not shutil.which("go"):
            sys.exit("Fiber needs Go 1.27 or later: install it, and put it on the PATH")
        build = ["go", "build", "-buildvcs=false", "-o", str(tools / "fiber")]
        env = os.environ | {"CGO_ENABLED": "0"}
        subprocess.run(build, cwd=SERVERS / "fiber", env=env, check=True)
        return [tools / "fiber"]
    return [tools / "python/bin/python", SERVERS / f"{name}_server.py"]


@contextlib.contextmanager
def _emulator() -> Iterator[str]:
    command = [sys.executable, str(ROOT / "local-aws/ministack"), "--until-eof"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as it:
        if not (address := it.stdout and it.stdout.readline().strip()):
            sys.exit("the emulator of AWS did not start")
        yield address


def _is_listening(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0
