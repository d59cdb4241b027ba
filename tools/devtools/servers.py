"""Starts a bus or PostgreSQL on loopback.

Importing this removes the developer's settings, so that no later command reaches their own servers.
"""

import contextlib
import json
import os
import random
import shutil
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Mapping
from pathlib import Path

from . import ROOT
from .settings import remove_user_settings

sys.path.append(str(ROOT / "packaging/python"))
from storybus import Json, _environment, _started  # noqa: E402

remove_user_settings()


def processor_seconds(pid: int) -> float:
    """The processor time of a process on Linux, including its threads that have ended."""
    return time.clock_gettime(~pid << 3 | 2)


def free_port() -> int:
    """Below the ports that the system hands out, so it stays free while a process restarts."""
    while True:
        port = random.SystemRandom().randrange(10_000, 32_000)
        with socket.socket() as probe, contextlib.suppress(OSError):
            probe.bind(("127.0.0.1", port))
            return port


@contextlib.contextmanager
def serving(
    program: str | Path,
    folder: Path,
    *flags: str,
    handover: str | None = None,
    env: Mapping[str, str] | None = None,
) -> Iterator[tuple[subprocess.Popen[bytes], Json]]:
    """Runs a bus in a folder, on a free port, and yields its process and its credentials.

    It logs to bus.log. A bus on existing data needs `handover`, a name for its credentials file.
    """
    file = folder.resolve() / (handover or "storybus-data/credentials.json")
    command = [str(Path(program).absolute()), "serve", *flags]
    if handover:
        file.unlink(missing_ok=True)
        command.append(f"--credentials-file={file}")
    env = {"STORYBUS_ADDR": "127.0.0.1:0", **(env or _environment())}
    with _started(command, env, file, folder / "bus.log", 120, folder) as process:
        yield process, json.loads(file.read_bytes())


def postgres_program(name: str) -> Path:
    """The path of one of PostgreSQL's programs. Debian keeps them off the PATH."""
    of_debian = max(Path("/usr/lib/postgresql").glob("*/bin/initdb"), default=None)
    if not (initdb := shutil.which("initdb") or of_debian):
        sys.exit("PostgreSQL's initdb is not on the PATH: install the package postgresql")
    return Path(initdb).resolve().with_name(name)


def create_postgres_cluster(folder: Path, owner: str) -> str | None:
    """Creates the cluster `db` in a folder. Returns the user to run it as: it refuses root."""
    user = "nobody" if os.geteuid() == 0 else None
    if user:
        shutil.chown(folder, user)
    flags = ["-Ddb", f"-U{owner}", "--auth=trust", "--encoding=UTF8", "--no-locale", "--no-sync"]
    subprocess.check_output([postgres_program("initdb"), *flags], cwd=folder, user=user)
    return user


@contextlib.contextmanager
def postgres(owner: str = "postgres", *, syncs: bool = False) -> Iterator[str]:
    """The address of an empty PostgreSQL server, without a database's name."""
    with tempfile.TemporaryDirectory() as folder:
        user, port = create_postgres_cluster(Path(folder), owner), free_port()
        pg_ctl = [str(postgres_program("pg_ctl")), "-Ddb"]
        options = f"-c fsync={syncs} -h 127.0.0.1 -p {port} -k {folder}"
        start = ["start", "--log=log", f"--options={options}"]
        subprocess.check_output([*pg_ctl, *start], cwd=folder, user=user)
        try:
            yield f"postgres://{owner}@127.0.0.1:{port}"
        finally:
            subprocess.check_output([*pg_ctl, "stop", "--mode=immediate"], cwd=folder, user=user)
