"""Sends one payment with the settings or the commands of the guide."""

import contextlib
import re
import sqlite3
import subprocess
from pathlib import Path

from devtools import ROOT
from devtools.program import Program
from faults import PATIENCE, Fault, Payment, Surroundings
from partners import running

GUIDE = ROOT / "docs/rest-partners.md"
# More than a server gives while its handler still runs.
MOST_CONFLICTS = 7


def guide_block(language: str) -> str:
    section = GUIDE.read_text("utf-8").split("\n## Connect a real partner\n")[1].split("\n## ")[0]
    [block] = re.findall(rf"```{language}\n(.*?)```", section, re.DOTALL)
    return str(block)


def guide_settings(name: str) -> list[str]:
    """The lines of a partner's entry, without its heading and its URL."""
    entry = guide_block("toml").split(f"[partners.{name}]")[1].split("\n\n")[0]
    return without(entry.splitlines()[1:], "url")


def without(settings: list[str], *names: str) -> list[str]:
    return [line for line in settings if line.split(" = ")[0] not in names]


class Trial:
    def __init__(
        self, binary: Path, folder: Path, partner: Surroundings, settings: list[str], fault: Fault
    ) -> None:
        self.payment = Payment(fault)
        self.folder = folder / self.payment.key
        self.folder.mkdir()
        self.program = Program(binary, self.folder, TMPDIR=str(self.folder))
        entry = ["[partners.acme]", f'url = "{partner.url}/payments"', *settings]
        (self.folder / "test-partners.toml").write_text("\n".join(entry))
        (self.folder / "payment.json").write_text(partner.expect(self.payment))

    def follow_guide(self) -> str:
        """Sends the payment twice. Returns "delivered", or else what the commands have printed."""
        (self.folder / "storybus").symlink_to(self.program.path)
        done = subprocess.run(
            ["sh", "-ec", f'PATH="$PWD:$PATH"\n{guide_block("sh")}'],
            cwd=self.folder,
            env=self.program.env,
            capture_output=True,
            text=True,
            timeout=PATIENCE,
        )
        is_delivered = done.stdout.count("delivered") == self.payment.requests == 2
        return "delivered" if is_delivered and done.returncode == 0 else done.stdout + done.stderr

    def relay(self) -> str:
        """Lets a relay send the payment. Returns its last state."""
        payment = self.payment
        self.program.run("outbox", "migrate", "--outbox=outbox.db")
        insert = "INSERT INTO sender_log (target, key, payload) VALUES ('acme', ?, ?)"
        self._query(insert, payment.key, (self.folder / "payment.json").read_bytes())
        command = [str(self.program.path), "relay", "--no-bus", "--no-listen", "--max-attempts=10"]
        command += ["--outbox=outbox.db", "--partners=test-partners.toml"]
        log = self.folder / "relay.log"
        if payment.fault is Fault.KILL:
            with running(command, log, self.program.env) as wait_until:
                wait_until(lambda: payment.statuses)
            payment.relay_killed.set()
        with running(command, log, self.program.env) as wait_until:
            wait_until(self._has_ended)
        return self._state()

    def _has_ended(self) -> bool:
        statuses = self.payment.statuses
        is_decided = self._state() != "pending" or statuses.count(409) >= MOST_CONFLICTS
        return is_decided and len(statuses) == self.payment.requests

    def _state(self) -> str:
        [(state,)] = self._query("SELECT state FROM sender_log")
        return state

    def _query(self, sql: str, *values: object) -> list[tuple[str]]:
        with contextlib.closing(sqlite3.connect(self.folder / "outbox.db", PATIENCE)) as db, db:
            return db.execute(sql, values).fetchall()
