"""A primary, its synchronous standby, and one address that can lead to either."""

import contextlib
import select
import socket
import socketserver
import subprocess
import threading
from pathlib import Path

from devtools.servers import create_postgres_cluster, free_port, postgres_program


class Address(socketserver.ThreadingTCPServer):
    """As with a name in DNS, a change of `port` moves only new connections."""

    daemon_threads = True
    request_queue_size = 128

    def __init__(self, port):
        super().__init__(("127.0.0.1", 0), None)
        self.port = port
        self.era = 0
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def finish_request(self, client, _):
        with contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", self.port)) as db:
            other, era = {client: db, db: client}, self.era
            for side in other:
                side.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while True:
                for side in select.select(list(other), [], [])[0]:
                    if not (data := side.recv(65536)):
                        return
                    if era != self.era:
                        threading.Event().wait()
                    other[side].sendall(data)

    def silence(self):
        """Neither side of an open connection hears anything more, as when a firewall forgets it."""
        self.era += 1


class Cluster:
    def __init__(self, folder: Path):
        self.folder = folder
        self.user = create_postgres_cluster(folder, "hub")
        self.ports = {"db": free_port(), "standby": free_port()}
        self.address = Address(self.ports["db"])
        self.url = f"postgresql://hub@127.0.0.1:{self.address.server_address[1]}/postgres"

    def start(self):
        # A commit waits from now on, until the standby has it.
        self._start("db", "-c synchronous_standby_names='*'")
        source = ["--host=127.0.0.1", f"--port={self.ports['db']}", "--username=hub"]
        self._run("pg_basebackup", *source, "-Dstandby", "-R", "--checkpoint=fast", "--no-sync")
        self._start("standby")

    def promote(self):
        """The primary crashes, and comes back read-only. The address still leads to it."""
        self._stop("db")
        self._run("pg_ctl", "-Dstandby", "promote")
        (self.folder / "db/standby.signal").touch()
        self._start("db")

    def restart(self, mode):
        self._run("pg_ctl", "-Ddb", "restart", f"--mode={mode}", "--log=db.log")

    def move_address(self):
        self.address.port = self.ports["standby"]

    def close(self):
        self.address.shutdown()
        for name in self.ports:
            if (self.folder / name / "postmaster.pid").exists():
                self._stop(name)

    def _start(self, name, more=""):
        options = f"-c fsync=off -h 127.0.0.1 -p {self.ports[name]} -k {self.folder} {more}"
        self._run("pg_ctl", f"-D{name}", "start", f"--log={name}.log", f"--options={options}")

    def _stop(self, name):
        self._run("pg_ctl", f"-D{name}", "stop", "--mode=immediate")

    def _run(self, program, *words):
        subprocess.check_output(
            [postgres_program(program), *words], cwd=self.folder, user=self.user
        )
