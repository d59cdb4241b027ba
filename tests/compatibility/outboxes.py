"""Outboxes with an EDI partner, on SQLite and on PostgreSQL: how they are recorded and checked."""

import contextlib
import json
import re
import sqlite3
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from devtools import servers
from devtools.program import PATIENCE, Program
from surface import still_says

DUMP = "edi-postgres.sql"
FILE = "edi-sqlite.db"


def interchange(control: int, kind: str, *messages: str, names: str = "HUB+ACME") -> str:
    """EDIFACT messages, each given by its segments."""
    text = f"UNB+UNOC:3+{names}+261005:0930+{control}'"
    for at, body in enumerate(messages, 1):
        text += f"UNH+{at}+{kind}:D:96A:UN'{body}'UNT+{len(body.split(chr(39))) + 2}+{at}'"
    return f"{text}UNZ+{len(messages)}+{control}'"


class Hub:
    """An outbox whose partner `acme` is the program's own receiver."""

    def __init__(self, program: Program, address: str, name: str) -> None:
        self.program, self.address, self.inbox = program, address, f"inbox-{name}"

    def outbox(self, *words: str) -> Any:
        """The JSON of a command of `storybus outbox`."""
        return json.loads(self.program.run("outbox", *words, "--json", "--outbox", self.address))

    def send(self, key: str, *headers: str) -> int:
        """Sends invoices with these `BGM` segments and a new control number. The exit code."""
        text = interchange(self.outbox("number", "acme")["number"], "INVOIC", *headers)
        (self.program.folder / "invoice.edi").write_text(text, "latin-1")
        words = ["send", "invoice.edi", "--target", "acme", "--key", key, "--max-attempts", "1"]
        return self.program.attempt(*words, "--outbox", self.address).returncode

    def received(self) -> list[str]:
        """The `BGM` segments that the partner's application has got."""
        files = (self.program.folder / self.inbox).glob("*.edi")
        return sorted(it for file in files for it in re.findall(r"BGM[^']*", file.read_text()))

    @contextlib.contextmanager
    def partner(self) -> Iterator[None]:
        """Runs the receiver, and points the partner's entry at it."""
        program, address = self.program, f"127.0.0.1:{servers.free_port()}"
        settings, log = program.folder / "partners.toml", program.folder / "receiver.log"
        settings.write_text(re.sub(r"127\.0\.0\.1:\d+", address, settings.read_text()))
        words = ["receive", "--partners", "acme.toml", "--into", self.inbox, "--listen", address]
        with log.open("w") as stderr:
            command = [str(program.path), *words]
            receiver = subprocess.Popen(command, cwd=program.folder, env=program.env, stderr=stderr)
        try:
            end = time.monotonic() + PATIENCE
            while "receiving" not in log.read_text():
                assert receiver.poll() is None and time.monotonic() < end, log.read_text()
                time.sleep(0.02)
            yield
        finally:
            receiver.terminate()
            receiver.wait()

    def fill(self) -> dict[str, Any]:
        """Stores a message of each kind. Returns the operator's view of them, by key."""
        self.outbox("migrate", "--edi")
        with self.partner():
            assert self.send("in-part", "BGM+380+ACCEPTED+9", "BGM+380+REJECTED+9") == 0
            assert self.send("replacement", "BGM+380+REPLACED+5") == 0
        contrl = interchange(1, "CONTRL", "UCI+1+HUB+ACME+7'UCM+2+INVOIC+4", names="ACME+HUB")
        (self.program.folder / "contrl.edi").write_text(contrl, "latin-1")
        self.outbox("receipt", "contrl.edi")
        assert self.send("parked", "BGM+380+PARKED+9") == 4
        keys = ["in-part", "replacement", "parked"]
        return {key: self.outbox("show", key, "--target", "acme") for key in keys}

    def goes_on(self, shown: dict[str, Any]) -> None:
        """Evidence and reserved numbers are as they were, and what is unfinished arrives once."""
        self.outbox("migrate", "--edi")
        for key, answer in shown.items():
            still_says(answer, self.outbox("show", key, "--target", "acme"), key)
        before, new = self.received(), ["BGM+380+PARKED+9", "BGM+380+REJECTED+9"]
        with self.partner():
            for rebuilt in ["BGM+380+ACCEPTED+9", "BGM+380+REPLACED+5"]:
                assert self.send("rebuilt", rebuilt) == 2, f"{rebuilt} was sent again"
            self.outbox("release", "in-part", "--target", "acme", "--yes")
            assert self.send("correction", "BGM+380+REJECTED+9") == 0
            self.outbox("resend", "parked", "--target", "acme")
            relay = ["relay", "--partners", "partners.toml", "--no-bus", "--no-listen"]
            self.program.run(*relay, "--until-empty", "--outbox", self.address)
        assert self.received() == sorted(before + new), self.received()


def dump_postgres(address: str) -> str:
    dump = subprocess.check_output([servers.postgres_program("pg_dump"), address], text=True)
    # Only recent versions of psql know these lines.
    return re.sub(r"(?m)^\\(un)?restrict .*\n", "", dump)


def psql(address: str, *scripts: str) -> list[str]:
    """Runs each `--file` or `--command` in a session of its own. Returns the lines they print."""
    command = [str(servers.postgres_program("psql")), address, "-XqAt", "--set=ON_ERROR_STOP=1"]
    printed = (subprocess.check_output([*command, script], text=True) for script in scripts)
    return "".join(printed).splitlines()


def record(program: Program) -> tuple[dict[str, Any], list[Path]]:
    """Fills both outboxes. Returns the operator's view of each, and the files to keep."""
    for name, ours, theirs, file in [
        ("acme", "HUB", "ACME", "partners.toml"),
        ("hub", "ACME", "HUB", "acme.toml"),
    ]:
        names = ["--from", ours, "--to", theirs, "--partners", file]
        url = f"http://127.0.0.1:{servers.free_port()}/"
        program.run("partners", "add", name, *names, "--url", url)
    shown = {"sqlite": Hub(program, FILE, "sqlite").fill()}
    with servers.postgres("owner") as server:
        address = f"{server}/postgres"
        shown["postgres"] = Hub(program, address, "postgres").fill()
        (program.folder / DUMP).write_text(dump_postgres(address), "utf-8")
    patterns = ["edi-*", "inbox-*", "*.key", "*.crt", "partners.toml", "acme.toml"]
    return shown, [path for pattern in patterns for path in program.folder.glob(pattern)]


# An unpacked outbox would count as restored. Without this row it is one that is upgraded in place.
IN_PLACE = "DELETE FROM sender_database"


def edi_on_sqlite(program: Program, stored: Any) -> None:
    """An outbox with EDI in a file opens whole."""
    with contextlib.closing(sqlite3.connect(program.folder / FILE)) as database, database:
        database.execute(IN_PLACE)
    Hub(program, FILE, "sqlite").goes_on(stored["outboxes"]["sqlite"])


def edi_on_postgres(program: Program, stored: Any) -> None:
    """An outbox with EDI on PostgreSQL opens whole."""
    with servers.postgres("owner") as server:
        address = f"{server}/postgres"
        psql(address, f"--file={program.folder / DUMP}", f"--command={IN_PLACE}")
        Hub(program, address, "postgres").goes_on(stored["outboxes"]["postgres"])
