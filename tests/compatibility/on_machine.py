"""Records the scenario on one machine, and checks a recording."""

import contextlib
import json
import shutil
import sqlite3
import sys
import tarfile
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

import scenario_checks
from devtools.program import Program
from newsroom import Json, Newsroom
from scenario import IDLE_SECONDS, Scenario

RECORDING = "machine.tar.xz"
DATA = "scenario"
FACTS = "facts.json"
ALLOW_PUSH = "--push-allow=127.0.0.1"


def moved_clock(seconds: int) -> dict[str, str]:
    """The variables that move a program's clock."""
    libraries = sorted(Path("/usr").glob("lib*/**/faketime/libfaketimeMT.so.1"))
    if not libraries:
        sys.exit("libfaketime is missing: install it, such as with `apt-get install libfaketime`")
    return {
        "LD_PRELOAD": str(libraries[0]),
        "FAKETIME": f"{seconds:+d}",
        "FAKETIME_DONT_FAKE_MONOTONIC": "1",
    }


class Machine:
    """The scenario's deployment. To move the clock, it kills the bus and starts it again."""

    # Each large note fills a block, and 64 blocks get an index. The newest 2,048 stay as rows,
    # and the compactor begins only when there are an eighth more.
    bulk_sizes = [140_000] * 70 + [1] * 2400

    def __init__(self, program: Program, running: contextlib.ExitStack) -> None:
        self.program = program
        self.running = running
        self.seconds_ahead = -IDLE_SECONDS
        self.url = ""
        self.operator: Json = self.start()["operator"]

    def start(self) -> Json:
        self.program.env |= moved_clock(self.seconds_ahead)
        bus = self.running.enter_context(self.program.serve(DATA, ALLOW_PUSH, "--allow-faults"))
        self.url = bus.url
        return bus.credentials

    def now(self) -> float:
        return time.time() + self.seconds_ahead

    def pass_time(self, seconds: int) -> None:
        # The bus writes refusals a moment after it has answered them.
        time.sleep(2)
        self.running.close()
        self.seconds_ahead += seconds
        self.start()

    def await_archive(self) -> None:
        """A publish writes the archive itself."""

    def await_upkeep(self) -> None:
        """The sampler first runs a minute after the start. stored_kinds.py notices if it didn't."""
        time.sleep(70)

    def restore(self) -> None:
        self.program.run("backup", DATA, "scenario-backup")
        self.running.close()
        shutil.rmtree(self.program.folder / DATA)
        self.program.run("restore", "scenario-backup", DATA, "--resume")
        self.start()

    def interrupt(self, room: Newsroom, message: str) -> None:
        room.call("operator", "testing/faults", {"fault": "interrupt_publish"})
        with contextlib.suppress(ConnectionError):
            answer = room.publish(message)
            raise AssertionError(f"{message} was answered {answer.status}")

    def stop_background_work(self) -> None:
        """The kill at the end interrupts the last job."""


@contextlib.contextmanager
def unpacked(release: Path) -> Iterator[Path]:
    with tempfile.TemporaryDirectory() as folder, tarfile.open(release / RECORDING) as archive:
        archive.extractall(folder)
        yield Path(folder)


def database(data: Path) -> contextlib.closing[sqlite3.Connection]:
    (file,) = data.glob("*.db")
    return contextlib.closing(sqlite3.connect(file))


def record(program: Path, release: Path) -> None:
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        with contextlib.ExitStack() as running:
            facts = Scenario(Machine(Program(program, folder), running)).run()
        (folder / FACTS).write_text(json.dumps(facts, indent=1))
        with tarfile.open(release / RECORDING, "w:xz") as archive:
            for entry in (DATA, FACTS):
                archive.add(folder / entry, entry)
    with unpacked(release) as folder, database(folder / DATA) as tables:
        unfinished = tables.execute("SELECT 1 FROM job WHERE finished_at IS NULL").fetchone()
    assert unfinished, "the last job ended before the kill: record the release again"


def check(path: Path, release: Path) -> None:
    with unpacked(release) as folder:
        facts = json.loads((folder / FACTS).read_bytes())
        program = Program(path, folder, **moved_clock(int(facts["recorded at"] + 5 - time.time())))
        with program.serve(DATA, ALLOW_PUSH) as bus:
            room = Newsroom(bus, facts)
            scenario_checks.read_everything(room)
            scenario_checks.continue_work(room)
        log = (folder / "bus.log").read_text()
        assert scenario_checks.UNREADABLE_MEMO not in log, log
        program.run("check", DATA)
