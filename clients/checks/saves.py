"""Four processes save random states of the same stories, while the bus is killed.

The states lose assets and members, and some are invalid or rolled back. The bus has to accept each
valid state, and to end with each story's last one.
"""

import contextlib
import json
import random
import subprocess
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from .programs import Command, Failed, free_port, run, serving, started, wait_for

PROCESSES = 4

State = dict[str, Any]


@dataclass(frozen=True)
class Size:
    stories: int
    saves_of_a_process: int
    kills: int


SHORT = Size(stories=6, saves_of_a_process=30, kills=1)
LONG = Size(stories=30, saves_of_a_process=400, kills=5)


def random_state(dice: random.Random, stories: int, progress: float) -> State:
    number = dice.randrange(stories)
    state: State = {"story_id": f"story-{number}", "slug": "S", "headline": dice.choice("AB")}
    # Every second story can end, and then refuses to return.
    is_killed = number % 2 and progress > 0.5 and dice.random() < 0.3
    state["story_type"] = "KILLED" if is_killed else dice.choice(["PLANNED", "ACTIVE"])
    if state["story_type"] == "ACTIVE":
        state["lifecycle"] = {"phase": "BREAKING", "phase_entered_at": "2026-01-05T07:00:00Z"}
    ids = dice.sample(range(int(progress * 20) + 3), dice.randrange(4))
    assets = [{"asset_id": f"a{it}", "asset_type": "STILL", "status": "READY"} for it in ids]
    if dice.random() < 0.15:
        fault = dice.choice([{"status": "INVALID"}, {"INVALID": "member"}])
        new = {"asset_id": f"b{dice.random()}", "asset_type": "MAP", "status": "READY"}
        assets.append((assets.pop() if assets and dice.random() < 0.5 else new) | fault)
    if assets:
        state["assets"] = assets
    if dice.random() < 0.3:
        state["tags"] = [{"scheme": dice.choice(["newsroom"] * 4 + ["INVALID"]), "value": "v"}]
    return state


def is_valid(state: State) -> bool:
    return '"INVALID"' not in json.dumps(state)


def as_state(payload: State) -> State:
    """A snapshot's payload without what a save has added."""
    assets = [it for it in payload.get("assets", []) if it["status"] != "INVALIDATED"]
    members = payload | {"assets": assets, "sequence_number": None, "updated_at": None}
    return {name: value for name, value in members.items() if value}


def check(binary: Path, client: Command, where: Path, outbox: str, size: Size, seed: int) -> str:
    """`client` saves the lines of a plan, and `client` with `log` prints the committed states."""
    where.mkdir()
    dice = random.Random(seed)
    for process in range(PROCESSES):
        with (where / f"plan{process}").open("w") as plan:
            for step in range(size.saves_of_a_process):
                state = random_state(dice, size.stories, step / size.saves_of_a_process)
                print(json.dumps({"state": state, "rollback": dice.random() < 0.15}), file=plan)
    variables = {"STORYBUS_OUTBOX": outbox}
    run([binary, "outbox", "migrate"], where, variables)
    run([*client, "create"], where, variables)
    flags = "--demo", f"--addr=127.0.0.1:{free_port()}"
    log = where / "relay.log"

    def count(*states: str) -> int:
        counts = json.loads(run([binary, "outbox", "stats", "--json"], where, variables))["counts"]
        return sum(it["count"] for it in counts if it["state"] in states)

    with contextlib.ExitStack() as stack:
        bus = stack.enter_context(contextlib.ExitStack())
        bus.enter_context(serving(binary, where, *flags))
        stack.enter_context(started([binary, "relay", "--no-listen"], where, log, variables))
        savers = [
            stack.enter_context(
                started([*client, f"plan{n}"], where, where / "savers.log", variables)
            )
            for n in range(PROCESSES)
        ]
        for kill in range(size.kills):
            # More than half of the saves are enqueued, so each kill finds the relay at work.
            due = (kill + 1) * PROCESSES * size.saves_of_a_process // (3 * size.kills + 3)

            def is_due(due: int = due) -> bool:
                return count("delivered", "refused") >= due or any(it.poll() for it in savers)

            wait_for("progress", is_due, log)
            bus.close()
            bus.enter_context(serving(binary, where, *flags, handover="again.json"))
        wait_for("end of the saves", lambda: None not in map(subprocess.Popen.poll, savers), log)
        if any(saver.returncode for saver in savers):
            raise Failed((where / "savers.log").read_text()[-5000:])
        wait_for("empty outbox", lambda: not count("pending"), log)

        saved = [json.loads(it) for it in run([*client, "log"], where, variables).splitlines()]
        invalid = sum(not is_valid(it["state"]) for it in saved if it["is_enqueued"])
        if not invalid or count("refused", "parked") != invalid:
            raise Failed(f"seed {seed}: {invalid} are invalid, and {count('refused')} refused")
        last = {it["state"]["story_id"]: it["state"] for it in saved if is_valid(it["state"])}
        for story_id, state in last.items():
            snapshot = json.loads(run([binary, "stories", "snapshot", story_id], where))
            if as_state(snapshot["payload"]) != state:
                raise Failed(f"seed {seed}: the bus has {snapshot['payload']}\nand not {state}")
    return f"{len(saved)} saves of {len(last)} stories, {invalid} invalid; {size.kills} kills"
