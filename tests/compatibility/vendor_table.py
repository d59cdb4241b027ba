"""A vendor's table in MySQL with its relay's outbox: how they are recorded and checked."""

import contextlib
import sqlite3
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from devtools.mysql import MySqlServer, mysql
from devtools.program import Program
from newsroom import endpoint
from outboxes import IN_PLACE

DUMP = "table-mysql.sql"
OUTBOX = "table-outbox.db"
PARTNERS = "table-partners.toml"


class VendorTable:
    def __init__(self, program: Program, server: MySqlServer) -> None:
        self.program, self.server = program, server

    def sql(self, script: str, *database: str) -> list[str]:
        """The lines that the statements print."""
        client = ["mariadb", "--no-defaults", "--host=127.0.0.1", f"--port={self.server.port}"]
        client += ["--user=root", "--batch", "--raw", "--skip-column-names", *database]
        return subprocess.check_output(client, input=script, text=True).splitlines()

    def rows(self, statement: str) -> list[str]:
        return self.sql(statement, "news")

    def insert(self, key: str, target: str) -> None:
        self.rows(
            "INSERT INTO storybus_outgoing (target, message_key, payload)"
            f" VALUES ('{target}', '{key}', '{key}')"
        )

    def states(self) -> dict[str, str]:
        lines = self.rows("SELECT message_key, state FROM storybus_outgoing")
        return dict(line.split("\t") for line in lines)

    def relay(self, status: int, *partners: str) -> list[str]:
        """Runs a relay for partners without a memory. Returns the bodies that they got."""
        self.program.run("outbox", "migrate", "--outbox", OUTBOX)
        with endpoint(status) as (url, requests):
            entries = (f'[partners.{name}]\nurl = "{url}"\ndedupes = false\n' for name in partners)
            (self.program.folder / PARTNERS).write_text("".join(entries))
            words = ["relay", "--partners", PARTNERS, "--no-bus", "--no-listen", "--until-empty"]
            words += ["--outbox", OUTBOX, "--from-table", f"{self.server.url}/news"]
            done = self.program.attempt(*words)
        # 4 says that a message is parked.
        assert done.returncode in (0, 4), done.stderr
        return sorted(body.decode() for _, body in requests)

    def inserts(self) -> Iterator[str]:
        """Statements that write all rows again."""
        for table in self.rows("SHOW TABLES"):
            columns = [line.split("\t")[0] for line in self.rows(f"SHOW COLUMNS FROM {table}")]
            values = ", ".join(f"QUOTE({column})" for column in columns)
            for row in self.rows(f"SELECT CONCAT_WS(', ', {values}) FROM {table}"):
                yield f"INSERT INTO {table} ({', '.join(columns)}) VALUES ({row});\n"


@contextlib.contextmanager
def vendor_table(program: Program, script: str) -> Iterator[VendorTable]:
    """A new server, on which this script has run."""
    with mysql() as server:
        table = VendorTable(program, server)
        table.sql("CREATE DATABASE news")
        table.rows(script)
        yield table


def record(program: Program) -> tuple[dict[str, str], list[Path]]:
    """Stores a row in each lasting state. Returns the states by key, and the files to keep."""
    schema = program.run("outbox", "schema", "--mysql")
    with vendor_table(program, schema) as table:
        table.insert("paid", "bank")
        assert table.relay(200, "bank") == ["paid"]
        table.insert("doubtful", "bank")
        table.insert("waiting", "shop")
        assert table.relay(500, "bank") == ["doubtful"]
        table.insert("untaken", "bank")
        states = table.states()
        assert sorted(states.values()) == ["delivered", "new", "parked", "pending"], states
        (program.folder / DUMP).write_text(schema + "".join(table.inserts()), "utf-8")
    return states, [program.folder / DUMP, *program.folder.glob(f"{OUTBOX}*")]


def table_in_mysql(program: Program, stored: Any) -> None:
    """The table still belongs to its outbox, and only the rows that were never sent arrive."""
    with contextlib.closing(sqlite3.connect(program.folder / OUTBOX)) as database, database:
        database.execute(IN_PLACE)
    with vendor_table(program, (program.folder / DUMP).read_text("utf-8")) as table:
        sent = table.relay(200, "bank", "shop")
        assert sent == ["untaken", "waiting"], f"the partners got {sent}"
        states = table.states()
        assert states == stored["table"] | dict.fromkeys(sent, "delivered"), states
