"""Runs loops with drawn settings and faults. loop-simulation.json has the draws and the rules.

LOOP_SEEDS=17 repeats one seed, and LOOP_SEEDS=1-2000 runs many.
"""

import asyncio
import json
import math
import os
import random
import re
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from types import SimpleNamespace

import httpx
import pytest
from simulated_bus import SimulatedBus, draw
from storybus_client import AsyncConsumer, Reject
from support import now, simulate

FILE = json.loads(Path(os.environ["TEST_SCENARIOS"]).with_name("loop-simulation.json").read_text())
RANGES = [it.split("-") for it in os.environ.get("LOOP_SEEDS", FILE["quick_seeds"]).split(",")]
SEEDS = [seed for it in RANGES for seed in range(int(it[0]), int(it[-1]) + 1)]
HISTORY = int(os.environ.get("LOOP_HISTORY", 40))
OUTAGES = [
    "late_settlements",
    "lost_settlements",
    "refused_settlements",
    "bus_outage",
    "handler_outage",
]
CONSUMER_OPTIONS = ["timeout", "patience", "max_attempts"]
RUN_OPTIONS = [
    "max_messages",
    "concurrency",
    "visibility",
    "retry_delay",
    "max_retry_delay",
    "handler_timeout",
    "send_error_text",
    "drop_outdated",
    "from_latest",
]
OF_SCENARIOS = ["warm_up", "loses_first_ack", "fatal_place", "trickle_seconds", "dead_letters"]
BACKLOG = 15
STALLED_SECONDS = 20_000


def plan_of(seed):
    drawn = {name: values[draw(seed, name, len(values))] for name, values in FILE["draws"].items()}
    return SimpleNamespace(seed=seed, **dict.fromkeys(OF_SCENARIOS), **drawn)


def scenario_plan(name):
    unset = dict.fromkeys([*OF_SCENARIOS, *FILE["draws"]])
    return SimpleNamespace(seed=0, **unset | FILE["calm"] | FILE["scenarios"][name])


@dataclass(eq=False)
class Process:
    name: str
    release: str
    state: str = "running"
    has_settlement_fault: bool = False
    #: When each receive came, and for how many messages it asked.
    receives: list = field(default_factory=list)
    #: When each handler succeeded, its message, and the message's receive count.
    handled: list = field(default_factory=list)
    #: When the messages that have failed here are due again.
    retries_due: list = field(default_factory=list)
    consumer: AsyncConsumer = None
    task: asyncio.Task = None


class Simulation:
    """The processes of one consumer, their supervisor, and the faults."""

    def __init__(self, plan):
        self.plan = plan
        self.bus = SimulatedBus(plan)
        self.processes = []
        #: Each call of the handler, in the order of their beginnings.
        self.calls = []
        self.violations = []
        self.release = "good"
        self.has_handler_failed = False
        self._restarts = []

    async def run(self):
        bus = self.bus
        for _ in range(self.plan.processes):
            self._start()
        await asyncio.gather(self._publish(), *self._faults())
        await asyncio.gather(*self._restarts)
        bus.note("the faults have ended")
        await asyncio.sleep(60)
        await check_new_story(self)
        await check_backlog(self)
        await bus.until(lambda: not bus.queue)
        await asyncio.gather(*map(self._stop, self._running()))
        await asyncio.sleep(2 * self.plan.visibility + 60)
        check_last_calls(self)
        check_dead_letters(self)
        check_retries(self)
        check_nothing_is_lost(self)

    def require(self, holds, text):
        if not holds:
            self.violations.append(text)
            self.bus.note(f"VIOLATION {text}")

    def _draw(self, name, count):
        return draw(self.plan.seed, name, count)

    async def _publish(self):
        bus, plan = self.bus, self.plan
        kinds = ["good"] * plan.messages
        for kind in ("rejected", "fatal"):
            for count in range(getattr(plan, f"{kind}_messages")):
                kinds[self._draw(f"{kind} {count}", plan.messages)] = kind
        if plan.fatal_place is not None:
            kinds[plan.fatal_place] = "fatal"
        if plan.warm_up:
            # A loop receives batches only after a quick success.
            bus.publish("warm", 1)
            await bus.until(lambda: not bus.queue)
            await asyncio.sleep(25)
        for place, kind in enumerate(kinds):
            bus.publish(f"s{place // plan.story_length}", place % plan.story_length + 1, kind)
            if (place + 1) % plan.burst == 0:
                await asyncio.sleep(plan.seconds_between_bursts)
        while any(it.kind == "fatal" for it in bus.queue):
            if plan.has_trickle:
                bus.publish(f"t{len(bus.messages) - plan.messages}", 1)
            await asyncio.sleep(plan.trickle_seconds or plan.visibility * 0.7)

    def _faults(self):
        bus, plan = self.bus, self.plan

        async def outage(name):
            bus.faults.add(name)
            await asyncio.sleep(plan.fault_seconds)
            bus.faults.remove(name)

        async def bad_release():
            await self._deploy("bad")
            await asyncio.sleep(plan.fault_seconds)
            await self._deploy("good")

        async def stop():
            for process in self._running()[:1]:
                await self._stop(process)
                await self._restart()

        def is_drained():
            return len(bus.messages) >= plan.messages and not bus.queue

        async def begin(name, fault):
            call = 1 + self._draw(f"{name} begins", plan.messages // 2)
            await bus.until(lambda: len(self.calls) >= call or is_drained())
            bus.note(f"{name} begins")
            await fault()
            bus.note(f"{name} ends")

        faults = {name: partial(outage, name) for name in OUTAGES}
        faults["bad_release"] = bad_release
        faults["deployment"] = lambda: self._deploy(self.release)
        faults["stop"] = stop
        return [begin(name, fault) for name, fault in faults.items() if getattr(plan, name)]

    def _running(self):
        return [it for it in self.processes if it.state == "running"]

    async def _deploy(self, release):
        self.release = release
        for old in self._running():
            if old.state == "running":
                self._start()
                await self._stop(old)

    async def _restart(self):
        await asyncio.sleep(self.plan.restart_seconds)
        self._start()

    def _start(self):
        def options(names):
            return {it: value for it in names if (value := getattr(self.plan, it)) is not None}

        self.processes.append(process := Process(f"p{len(self.processes)}", self.release))
        transport = httpx.MockTransport(partial(self.bus.answer, process))
        login = {"url": "http://127.0.0.1:1", "client_id": "c1", "client_secret": "s"}
        process.consumer = AsyncConsumer(**login, transport=transport, **options(CONSUMER_OPTIONS))
        running = process.consumer.run(partial(self._handle, process), **options(RUN_OPTIONS))
        process.task = asyncio.create_task(running)

    async def _stop(self, process):
        process.state = "stopping"
        self.bus.note(f"{process.name} stops")
        self.bus.trouble(self.bus.queue)
        process.consumer.stop()
        if self.plan.stop == "cancel":
            # As `sys.exit` in a signal handler: the loop begins to stop, and is then cut short.
            await asyncio.sleep(self.plan.round_trip / 4)
            process.task.cancel()
        await asyncio.wait([process.task])
        self.bus.trouble(self.bus.queue)
        if process.state == "stopping":
            check_acknowledged(self, process)
        if not process.task.cancelled():
            process.task.result()

    def _crash(self, process):
        if process.state == "running":
            self._restarts.append(asyncio.create_task(self._restart()))
        process.state = "crashed"
        process.task.cancel()
        self.bus.note(f"{process.name} crashes")

    async def _handle(self, process, received):
        try:
            await self._work(process, received)
        except asyncio.CancelledError:
            if not self.plan.catches_cancellation:
                raise

    async def _work(self, process, received):
        bus, plan = self.bus, self.plan
        if process.state == "crashed":
            return
        self.calls.append(message := bus.messages[received.message_id])
        bus.note(f"{process.name} handles", [message])
        await asyncio.sleep(plan.handler_seconds * self._draw(f"{message.name} takes", 5) / 4)
        if process.state == "crashed":
            return
        if message.kind == "fatal":
            return self._crash(process)
        if message.kind == "rejected":
            raise Reject("it is of no use")
        is_affected = plan.bad_release == "every" or self._draw(message.story, 3) == 0
        is_away = "handler_outage" in bus.faults
        if is_away or (process.release == "bad" and is_affected):
            bus.trouble([message])
            self.has_handler_failed = True
            hangs = plan.handler_timeout if is_away and plan.handler_timeout else 0
            bus.failures[f"{message.name}#{received.receive_count}"] = process, now() + hangs
            if hangs:
                await asyncio.sleep(hangs + plan.catches_cancellation)
            raise ConnectionError
        process.handled.append((now(), message, received.receive_count))


def check_last_calls(simulation):
    """Rule 1."""
    last_calls = {it.story: it.name for it in simulation.calls}
    for newest in {it.story: it for it in simulation.bus.messages.values()}.values():
        last = last_calls.get(newest.story)
        holds = last == newest.name or newest.state == "dead"
        simulation.require(holds, f"rule 1: the last call for {newest.name}'s story is {last}")


def check_dead_letters(simulation):
    """Rule 2. The exceptions: too few receives, slow handlers, receives that other faults used."""
    bus, plan = simulation.bus, simulation.plan
    fatal_stories = [it.story for it in bus.messages.values() if it.kind == "fatal"]
    has_company = plan.max_messages > 1 or plan.concurrency > 1
    if not fatal_stories or (has_company and plan.max_receives < 3):
        return
    if plan.concurrency > 1 and plan.handler_seconds > plan.visibility / 3:
        return
    # A slow restart gathers spread messages, and a second fatal one may have more receives left.
    if plan.concurrency > 1 and len(fatal_stories) > 1 and plan.restart_seconds > plan.visibility:
        return
    # A story that shares its batches with a fatal message survives only if the loop splits it.
    can_split = plan.max_receives > 2 * plan.processes and not simulation.has_handler_failed
    for it in bus.messages.values():
        if it.kind != "good" or it.state != "dead" or it.story in bus.troubled:
            continue
        in_story = fatal_stories.count(it.story) if plan.max_messages > 1 else 0
        simulation.require(
            in_story > (1 if can_split else 0), f"rule 2: {it.name} is a dead letter"
        )


def check_acknowledged(simulation, process):
    """Rule 3. The exception: the bus did not take a settlement of this process."""
    if process.has_settlement_fault:
        return
    for _, message, receives in process.handled:
        holds = message.state == "acknowledged" and message.receives == receives
        simulation.require(holds, f"rule 3: {process.name} has not acknowledged {message.name}")


async def check_new_story(simulation):
    """Rule 4. The story may wait for handlers that are busy, and for a few that run alone."""
    bus, plan = simulation.bus, simulation.plan
    older = len(bus.queue)
    worn = sum(it.receives > 0 and it.receives + 1 >= plan.max_receives for it in bus.queue)
    alone = min(worn, 4 + plan.concurrency if plan.max_receives < 3 else 5)
    turns = math.ceil(older / plan.concurrency) + alone
    limit = 1.5 + turns * plan.handler_seconds + 2 * (older + 1) * plan.round_trip
    began = now()
    message = bus.publish("new", 1)
    await bus.until(lambda: message in simulation.calls or message.state == "dead")
    waited = now() - began
    simulation.require(waited <= limit, f"rule 4: a new story has waited {waited} s, not {limit}")


async def check_backlog(simulation):
    """Rule 4, for quick handlers.

    The exceptions: a message past half its receives came lately, or a failed message is due.
    """
    bus, plan = simulation.bus, simulation.plan
    if plan.max_messages == 1 or plan.handler_seconds >= 1:
        return
    began = now()
    backlog = [bus.publish(f"b{place}", 1) for place in range(BACKLOG)]
    await bus.until(lambda: all(it.state != "queued" for it in backlog))
    worn = (it for it in bus.messages.values() if it.receives > max(plan.max_receives / 2, 1))
    if any(it.received_at > began - 32 for it in worn):
        return
    for process in simulation.processes:
        # A process takes batches once it has seen that its handler is quick.
        since = min((at for at, *_ in process.handled if at >= began), default=math.inf)
        sizes = [
            most
            for at, most in process.receives
            if at > since + plan.round_trip
            and not any(due - 32 < at < due + 62 for due in process.retries_due)
        ]
        holds = all(it == plan.max_messages for it in sizes)
        simulation.require(holds, f"rule 4: {process.name} receives a backlog singly")


def check_retries(simulation):
    """Rule 5. The bus knows the exceptions, but for these: it was away, or took no settlement."""
    if simulation.plan.bus_outage or any(it.has_settlement_fault for it in simulation.processes):
        return
    for it in simulation.bus.dragged:
        simulation.require(False, f"rule 5: {it.name} has lost a receive to an earlier one's retry")


def check_nothing_is_lost(simulation):
    """Rules 6 and 7, and the dead letters of a scenario."""
    messages, plan = simulation.bus.messages.values(), simulation.plan
    handled = {message for it in simulation.processes for _, message, _ in it.handled}
    for it in messages:
        if it.state == "acknowledged" and it not in handled:
            is_outdated = any(it.story == one.story and it.number < one.number for one in handled)
            holds = plan.drop_outdated and is_outdated
            simulation.require(holds, f"rule 6: {it.name} is acknowledged, but was not handled")
        if it.state == "dead" and it.kind == "good":
            holds = it.receives >= plan.max_receives
            simulation.require(holds, f"rule 7: {it.name} is a dead letter, with receives left")
    dead = [it.name for it in messages if it.state == "dead"]
    simulation.require(plan.dead_letters in (None, len(dead)), f"the dead letters are {dead}")


def report_of(simulation):
    """What went wrong, with the settings and the history of the story that it names."""
    violation, history = simulation.violations[0], simulation.bus.history
    story = "".join(re.findall(r"\bs\d+\.", violation)[:1])
    end = next(place for place, it in enumerate(history) if "VIOLATION" in it)
    lines = [it for it in history[:end] if story in it or "#" not in it]
    plan = simulation.plan
    return "\n".join([f"seed {plan.seed}: {violation}", json.dumps(vars(plan)), *lines[-HISTORY:]])


def test_a_seed_draws_the_same_as_in_the_other_languages():
    assert [draw(1, name, 1000) for name in "abc"] == FILE["example"]


@pytest.mark.parametrize("seed", SEEDS)
def test_the_rules_hold(seed, caplog, monkeypatch):
    check(plan_of(seed), caplog, monkeypatch)


@pytest.mark.parametrize("name", FILE["scenarios"])
def test_the_rules_hold_when(name, caplog, monkeypatch):
    check(scenario_plan(name), caplog, monkeypatch)


def check(plan, caplog, monkeypatch):
    caplog.set_level("CRITICAL")
    monkeypatch.setattr(random, "random", random.Random(plan.seed).random)
    simulation = Simulation(plan)

    async def work():
        try:
            await asyncio.wait_for(simulation.run(), STALLED_SECONDS)
        except TimeoutError:
            simulation.require(False, "it has stalled")

    simulate(work())
    if simulation.violations:
        pytest.fail(report_of(simulation), pytrace=False)
