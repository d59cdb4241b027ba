"""Four processes save random states of the same stories, while the bus is killed.

The states lose assets and members, and some are invalid or rolled back. The bus has to accept each
valid state, and to end with each story's last one. Rounds of mistakes, corrections and purges
follow, in which each save finds the answer to the one before it.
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
    rounds: int


SHORT = Size(stories=6, saves_of_a_process=30, kills=1, rounds=4)
LONG = Size(stories=30, saves_of_a_process=400, kills=5, rounds=20)


def random_state(dice: random.Random, number: int, progress: float) -> State:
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


def topic_of(story_id: str) -> str | None:
    """What a program gives when it creates the story."""
    return [None, "som.story.sport", "som.story.local"][int(story_id.split("-")[1]) % 3]


def random_step(dice: random.Random, state: State) -> str:
    step = {"state": state, "topic": topic_of(state["story_id"])}
    return json.dumps(step | {"rollback": dice.random() < 0.15, "validate": dice.random() < 0.3})


@dataclass(frozen=True)
class Desk:
    """A program that saves stories, with its outbox and its bus."""

    binary: Path
    client: Command
    where: Path
    variables: dict[str, str]
    #: On PostgreSQL, the program has a schema of its own.
    client_variables: dict[str, str]

    def storybus(self, *arguments: str) -> Any:
        return json.loads(run([self.binary, *arguments, "--json"], self.where, self.variables))

    def ask(self, task: str) -> Any:
        output = run([*self.client, task], self.where, self.client_variables)
        return json.loads(output) if output else None

    def count(self, *states: str) -> int:
        counts = self.storybus("outbox", "stats")["counts"]
        return sum(it["count"] for it in counts if it["state"] in states)

    def drain(self) -> None:
        wait_for("empty outbox", lambda: not self.count("pending"), self.where / "relay.log")

    def check_stories(self, checked: int = 0) -> list[State]:
        """Compares the bus with what the program was told. Returns the committed steps.

        It asks the bus only about stories with a valid state after the first `checked` steps.
        """
        report = self.ask("report")
        steps: list[State] = report["steps"]
        for step in steps:
            if step["has_raised"] != (step["validate"] and not is_valid(step["state"])):
                raise Failed(f"validation is wrong about {step}")
        saved = [it["state"] for it in steps if not it["has_raised"]]
        last = {it["story_id"]: it for it in saved}
        recent = [it["state"] for it in steps[checked:]]
        last_valid = {it["story_id"]: it for it in recent if is_valid(it)}
        expected = {name: "delivered" if is_valid(it) else "refused" for name, it in last.items()}
        refused = sorted(name for name, it in expected.items() if it == "refused")
        if report["states"] != expected or sorted(report["problems"]) != refused:
            raise Failed(f"{report['states']} and {report['problems']}\nare not {expected}")
        for story_id, state in last_valid.items():
            snapshot = self.storybus("stories", "snapshot", story_id)
            topic = topic_of(story_id) or "som.story.context"
            if as_state(snapshot["payload"]) != state or snapshot["topic"] != topic:
                raise Failed(f"the bus has {snapshot}\nand not {state} with the topic {topic}")
            warning = self.storybus("stories", "show", story_id)["status"]["refused_snapshot"]
            if warning and story_id not in refused:
                raise Failed(f"{story_id} is delivered, and its page warns of {warning}")
        return steps


def correct_mistakes(desk: Desk, dice: random.Random, size: Size, steps: list[State]) -> None:
    """Half of the stories are new, and most of their first saves are mistakes."""
    for _ in range(size.rounds):
        last = {it["state"]["story_id"]: it["state"] for it in steps if is_valid(it["state"])}
        plan = []
        for number in range(size.stories * 2):
            fresh = random_state(dice, number, progress=0)
            undone = last.get(fresh["story_id"], fresh)
            mistake = undone | {"tags": [{"scheme": "INVALID", "value": "v"}]}
            is_known = any(it["state"]["story_id"] == fresh["story_id"] for it in steps)
            weights = [2, 2, 1] if is_known else [4, 0, 1]
            [state] = dice.choices([mistake, undone, fresh], weights)
            plan.append(random_step(dice, state))
        (desk.where / "round").write_text("\n".join(plan))
        desk.ask("round")
        desk.drain()
        if dice.random() < 0.5:
            desk.ask("age")
            desk.storybus("outbox", "purge", "--older-than", "7d")
        steps = desk.check_stories(checked=len(steps))


def check(binary: Path, client: Command, where: Path, outbox: str, size: Size, seed: int) -> str:
    """`client` saves the lines of a plan. Its other tasks are `create`, `age` and `report`."""
    where.mkdir()
    dice = random.Random(seed)
    for process in range(PROCESSES):
        with (where / f"plan{process}").open("w") as plan:
            for step in range(size.saves_of_a_process):
                number = dice.randrange(size.stories)
                state = random_state(dice, number, step / size.saves_of_a_process)
                print(random_step(dice, state), file=plan)
    variables = {"STORYBUS_OUTBOX": outbox}
    own_schema = {"PGOPTIONS": "-c search_path=planning,public"}
    desk = Desk(binary, client, where, variables, variables | own_schema)
    desk.storybus("outbox", "migrate")
    desk.ask("create")
    flags = "--demo", f"--addr=127.0.0.1:{free_port()}"
    log = where / "relay.log"

    with contextlib.ExitStack() as stack:
        bus = stack.enter_context(contextlib.ExitStack())
        bus.enter_context(serving(binary, where, *flags))
        stack.enter_context(started([binary, "relay", "--no-listen"], where, log, variables))
        savers = [
            stack.enter_context(
                started([*client, f"plan{n}"], where, where / "savers.log", desk.client_variables)
            )
            for n in range(PROCESSES)
        ]
        for kill in range(size.kills):
            # More than half of the saves are enqueued, so each kill finds the relay at work.
            due = (kill + 1) * PROCESSES * size.saves_of_a_process // (3 * size.kills + 3)

            def is_due(due: int = due) -> bool:
                return desk.count("delivered", "refused") >= due or any(it.poll() for it in savers)

            wait_for("progress", is_due, log)
            bus.close()
            bus.enter_context(serving(binary, where, *flags, handover="again.json"))
        wait_for("end of the saves", lambda: None not in map(subprocess.Popen.poll, savers), log)
        if any(saver.returncode for saver in savers):
            raise Failed((where / "savers.log").read_text()[-5000:])
        desk.drain()
        try:
            steps = desk.check_stories()
            invalid = sum(not is_valid(it["state"]) for it in steps if it["is_enqueued"])
            if not invalid or desk.count("refused", "parked") != invalid:
                raise Failed(f"{invalid} are invalid, and {desk.count('refused')} refused")
            correct_mistakes(desk, dice, size, steps)
        except Failed as failure:
            raise Failed(f"seed {seed}: {failure}") from None
    return f"{len(steps)} saves, {invalid} invalid; {size.kills} kills; {size.rounds} rounds"
