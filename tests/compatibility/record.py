"""Records what a release stores and offers, with that release's own program.

    python3 tests/compatibility/record.py PROGRAM VERSION

The stack of local-aws/up must run the same release: `just record-release VERSION` sees to both.
It writes releases/VERSION. The secrets in there were made for it, and protect nothing.
"""

import json
import shutil
import subprocess
import sys
import tarfile
import tempfile
import time
from pathlib import Path
from typing import Any

sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "tools"))
import on_machine
import outboxes
import saves
import stored_kinds
import vendor_table
from devtools.program import Bus, Program
from surface import RELEASES, flags, variables

EVENTS = Path(__file__).resolve().parents[2] / "events" / "story"
# The first is acknowledged, the second a dead letter, the third in flight; the fourth waits.
PUBLISHED = ["1-planned", "2-breaking", "telling-started", "3-developing"]
IN_THE_OUTBOX = ["4-corrected", "5-resolved"]


def event(name: str) -> str:
    """A message of events/story."""
    return (EVENTS / f"{name}.json").read_text("utf-8")


def fill(bus: Bus) -> dict[str, Any]:
    """Stores a message in each state. Returns the operator's view of it, by path."""
    operator, producer, consumer = (
        bus.log_in(bus.credentials[kind]) for kind in ("operator", "producer", "consumer")
    )
    workspace = f"tenants/{bus.credentials['tenant']}"
    queue = f"{workspace}/consumers/{bus.credentials['consumer']['client_id']}"
    filtered = {"name": "Grafik Süd", "message_types": ["telling.*"], "max_receives": 3}
    bus.call(operator, f"admin/{workspace}/consumers", filtered)
    bus.call(operator, "admin/tenants", {"name": "Harbour News"})
    for name in PUBLISHED:
        status, answer = bus.send("POST", "jwt/messages", producer, event(name).encode())
        assert status == 202, answer

    def receive() -> dict[str, Any]:
        (message,) = bus.call(consumer, f"{queue}/messages?max=1")["messages"]
        return {"receipt_handles": [message["receipt_handle"]]}

    bus.call(consumer, f"{queue}/ack", receive())
    bus.call(consumer, f"{queue}/reject", receive() | {"reason": "no map field"})
    receive()
    lists = ["tenants", "operators", "audit", f"{queue}/dead-letters"]
    lists += [f"{workspace}/{noun}" for noun in ("producers", "consumers", "stories")]
    return {f"admin/{path}": bus.call(operator, f"admin/{path}") for path in lists}


def record_commands(binary: Path, out: Path) -> None:
    """The commands and routes, a backup, and outboxes with the bus that they send to."""
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        program = Program(binary, folder)
        with program.serve("bus", "--demo") as bus:
            answers, routes = fill(bus), bus.routes()
            program.run("backup", "bus", "backup")
        # The bus is gone, so the first message is parked, and the second waits behind it.
        send = ["send", "--outbox", "outbox.db", "--max-attempts", "1"]
        files = [str(EVENTS / f"{name}.json") for name in IN_THE_OUTBOX]
        sent = program.attempt(*send, *files, STORYBUS_CREDENTIALS="handover.json")
        assert sent.returncode == 4, sent.stdout + sent.stderr
        shown, edi_files = outboxes.record(program)
        states, table_files = vendor_table.record(program)
        saves_credentials, saves_files = saves.record(program)
        pages = dict(program.help_pages())
        shared = program.attempt("help", "connection").stdout
        surface = {
            "commands": {command: " ".join(flags(page)) for command, page in pages.items()},
            "connection flags": " ".join(flags(shared)),
            "variables": variables("".join(pages.values()) + shared),
            "routes": routes,
        }
        stored = {
            "recorded at": int(time.time()),
            "credentials": bus.credentials,
            "published": [event(name) for name in PUBLISHED],
            "in the outbox": [event(name) for name in IN_THE_OUTBOX],
            "stale": event("stale-snapshot"),
            "answers": answers,
            "outboxes": shown,
            "table": states,
            "saves": saves_credentials,
        }
        outbox_files = [*folder.glob("outbox.db*"), *edi_files, *table_files, *saves_files]
        with tarfile.open(out / "data.tar.xz", "w:xz") as archive:
            for path in [folder / "bus", folder / "backup", *outbox_files]:
                archive.add(path, path.name)
    for file, content in [("surface.json", surface), ("stored.json", stored)]:
        (out / file).write_text(json.dumps(content, indent=1, ensure_ascii=False) + "\n", "utf-8")


def main() -> None:
    """Writes the folder of one release, once the release itself has passed its checks."""
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    program = Path(sys.argv[1]).resolve()
    version = sys.argv[2]
    if (RELEASES / version).exists():
        sys.exit(f"{RELEASES / version} exists: what a release stored never changes")
    with tempfile.TemporaryDirectory() as folder:
        if version not in Program(program, Path(folder)).run("--version").split():
            sys.exit(f"{program} is not of release {version}: give that release's own program")
        out = Path(folder, version)
        out.mkdir()
        on_aws = Path(__file__).with_name("on_aws.py")
        subprocess.run([sys.executable, on_aws, "--record", out], check=True)
        on_machine.record(program, out)
        on_machine.check(program, out)
        record_commands(program, out)
        # A test of the core decodes and encodes each of them.
        (out / "memos.json").write_text(json.dumps(stored_kinds.memos(out), indent=1) + "\n")
        stored_kinds.check(program, out)
        # Only the last release's commands and routes are promised.
        for surface in RELEASES.glob("*/surface.json"):
            surface.unlink()
        shutil.copytree(out, RELEASES / version)


if __name__ == "__main__":
    main()
