"""Starts MariaDB or MySQL on loopback.

The server is the program that STORYBUS_MYSQLD names, or else the installed one.
"""

import contextlib
import os
import shutil
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

from .servers import free_port

PATIENCE = 120


def server_program() -> Path:
    path = f"{os.environ['PATH']}:/usr/sbin"
    names = [os.environ["STORYBUS_MYSQLD"]] if os.environ.get("STORYBUS_MYSQLD") else []
    for name in names or ["mariadbd", "mysqld"]:
        if program := shutil.which(name, path=path):
            return Path(program).resolve()
    sys.exit("there is no MySQL server: install mariadb-server-core, or set STORYBUS_MYSQLD")


class MySqlServer:
    """A server with its built-in defaults, whose user `root` has no password."""

    def __init__(self, folder: Path, options: list[str]) -> None:
        program = server_program()
        base = program.parents[1]
        self.folder, self.port = folder, free_port()
        self.is_mariadb = b"MariaDB" in subprocess.check_output([program, "--version"])
        common = ["--no-defaults", f"--basedir={base}", f"--datadir={folder}/data"]
        common += [f"--tmpdir={folder}", *(["--user=root"] if os.geteuid() == 0 else [])]
        if self.is_mariadb:
            create = [str(base / "bin/mariadb-install-db"), *common, "--skip-test-db", "--force"]
            create.append("--auth-root-authentication-method=normal")
        else:
            create = [str(program), *common, "--initialize-insecure"]
            options = ["--mysqlx=OFF", *options]
        if (done := subprocess.run(create, capture_output=True, text=True)).returncode:
            sys.exit(f"{program} cannot create its files:\n{done.stdout}{done.stderr}")
        self._command = [str(program), *common, "--bind-address=127.0.0.1", f"--port={self.port}"]
        self._command += [f"--socket={folder}/socket", f"--connect-timeout={PATIENCE}", *options]
        self.start()

    @property
    def url(self) -> str:
        """Without a database's name."""
        return f"mysql://root@127.0.0.1:{self.port}"

    def start(self) -> None:
        log, end = self.folder / "server.log", time.monotonic() + PATIENCE
        with log.open("ab") as output:
            self.process = subprocess.Popen(self._command, stdout=output, stderr=output)
        while self.process.poll() is None and time.monotonic() < end:
            address = "127.0.0.1", self.port
            with contextlib.suppress(OSError), socket.create_connection(address, PATIENCE) as probe:
                if probe.recv(1):
                    return
            time.sleep(0.05)
        self.kill()
        sys.exit(f"the server has not started:\n{log.read_text()}")

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()


@contextlib.contextmanager
def mysql(*options: str, syncs: bool = False) -> Iterator[MySqlServer]:
    """A new server, with these options."""
    quick = [] if syncs else ["--innodb-flush-log-at-trx-commit=2", "--sync-binlog=0"]
    with tempfile.TemporaryDirectory() as folder:
        server = MySqlServer(Path(folder), [*quick, *options])
        try:
            yield server
        finally:
            server.kill()
