"""The table storybus_saves in each database, with its bus: how they are recorded and checked."""

import contextlib
import json
import sqlite3
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

from devtools import servers
from devtools.program import Bus, Program
from outboxes import IN_PLACE, dump_postgres, psql
from vendor_table import vendor_table

BUS = "saves-bus"
TRACEPARENT = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"
# Runs a statement, and returns the first column of its rows.
type Sql = Callable[[str], list[str]]


def save(story: str, headline: str, **members: object) -> str:
    """The statement that saves a state."""
    state = {"story_id": story, "slug": "FERRY", "headline": headline, "story_type": "PLANNED"}
    system = {"system_id": "demo-ncs", "system_type": "ncs"}
    return (
        "INSERT INTO storybus_saves (story_id, originating_system, payload, traceparent) VALUES"
        f" ('{story}', '{json.dumps(system)}', '{json.dumps(state | members)}', '{TRACEPARENT}')"
    )


def in_file(file: Path) -> Sql:
    def sql(statement: str) -> list[str]:
        with contextlib.closing(sqlite3.connect(file)) as database, database:
            return [row[0] for row in database.execute(statement)]

    return sql


@contextlib.contextmanager
def databases(program: Program) -> Iterator[dict[str, tuple[Sql, list[str]]]]:
    """Each database with its relay's flags, as the folder has it. Afterwards it is dumped there."""
    folder = program.folder
    mysql_dump, postgres_dump = folder / "saves-mysql.sql", folder / "saves-postgres.sql"
    is_recorded = mysql_dump.exists()
    schema = mysql_dump.read_text() if is_recorded else program.run("outbox", "schema", "--mysql")
    with servers.postgres("owner") as server, vendor_table(program, schema) as table:
        address = f"{server}/postgres"
        if is_recorded:
            psql(address, f"--file={postgres_dump}", f"--command={IN_PLACE}")
            for file in folder.glob("saves-*.db"):
                in_file(file)(IN_PLACE)
        found: dict[str, tuple[Sql, list[str]]] = {
            "sqlite": (in_file(folder / "saves-sqlite.db"), ["--outbox=saves-sqlite.db"]),
            "postgres": (lambda it: psql(address, f"--command={it}"), [f"--outbox={address}"]),
            "mysql": (
                table.rows,
                ["--outbox=saves-mysql.db", f"--from-table={table.server.url}/news"],
            ),
        }
        for _, flags in found.values():
            program.run("outbox", "migrate", flags[0])
        yield found
        postgres_dump.write_text(dump_postgres(address), "utf-8")
        mysql_dump.write_text(schema + "".join(table.inserts()), "utf-8")


def relay(program: Program, bus: Bus, credentials: Any, flags: list[str]) -> list[Any]:
    """Sends what waits. Returns the messages that the consumer has then got."""
    program.run(
        "relay",
        "--no-listen",
        "--until-empty",
        *flags,
        STORYBUS_URL=bus.url,
        STORYBUS_CLIENT_ID=credentials["producer"]["client_id"],
        STORYBUS_CLIENT_SECRET=credentials["producer"]["client_secret"],
    )
    login, received = bus.log_in(credentials["consumer"]), []
    queue = f"tenants/{credentials['tenant']}/consumers/{credentials['consumer']['client_id']}"
    while messages := bus.call(login, f"{queue}/messages?wait=0")["messages"]:
        received += messages
        handles = [message["receipt_handle"] for message in messages]
        bus.call(login, f"{queue}/ack", {"receipt_handles": handles})
    return received


def record(program: Program) -> tuple[Any, list[Path]]:
    """Each database gets a story with one save that is delivered, and one that is new.

    Returns the bus's credentials, and the files to keep.
    """
    gate = {"gate_id": "legal", "gate_type": "LEGAL", "status": "PENDING"}
    with program.serve(BUS, "--demo") as bus, databases(program) as found:
        for story, (sql, flags) in found.items():
            sql(save(story, "Strike", editorial_gates=[gate]))
            assert len(relay(program, bus, bus.credentials, flags)) == 1
            sql(save(story, "Strike ends"))
    return bus.credentials, list(program.folder.glob("saves-*"))


def saves_go_on(program: Program, stored: Any) -> None:
    """The new save follows the delivered one, with its trace context."""
    with program.serve(BUS) as bus, databases(program) as found:
        for story, (sql, flags) in found.items():
            (message,) = relay(program, bus, stored["saves"], flags)
            payload = message["envelope"]["payload"]
            assert (payload["story_id"], payload["sequence_number"]) == (story, 2), payload
            # A relay that had lost its copy of the story would take the gate for another system's.
            assert not payload.get("editorial_gates"), payload
            assert TRACEPARENT.split("-")[1] in json.dumps(message), message
            assert sql("SELECT state FROM storybus_saves") == ["delivered"] * 2
