"""What a publish and a receive cost in a quiet newsroom: with TLS, and pauses between messages.

`just bench-functions` runs this, as root. A function gets no endpoint: its own hosts file leads
AWS's names to a proxy on loopback. The instances take turns, so only their pauses overlap. The run
fails if a publish or a receive of the last folder takes more steps in sequence than it should.
"""

import contextlib
import dataclasses
import heapq
import json
import os
import pathlib
import statistics
import sys
import tempfile
import time
import uuid
from collections.abc import Callable, Generator

from runtime_api import Json
from tls_instance import Call, start_instance
from tls_proxy import TlsProxy, in_sequence

from functions import LocalStack, bodies, first_snapshot, parse_options

COLD = "the start and the first call"
# Each later situation, and the seconds of quiet before it.
LATER = [*[("warm", 0)] * 10, ("after 30 seconds", 30), ("after 65 seconds", 65)]
MOST_STEPS = {COLD: 7, "warm": 4, "after 30 seconds": 5, "after 65 seconds": 6}
MOST_RECEIVE_STEPS = {COLD: 5, "warm": 1, "after 30 seconds": 2, "after 65 seconds": 3}


@dataclasses.dataclass
class Job:
    name: str
    command: list[str]
    env: dict[str, str]
    event: Callable[[], Json]
    status: int
    calls: dict[str, list[Call]] = dataclasses.field(default_factory=dict)

    def milliseconds(self, situation: str) -> float:
        return statistics.median(call.milliseconds for call in self.calls[situation])

    def steps(self, situation: str) -> int:
        return statistics.median_low(in_sequence(call.steps) for call in self.calls[situation])


def life(job: Job, proxy: TlsProxy) -> Generator[int]:
    """Takes one instance through all situations, and yields the seconds of each pause."""
    with start_instance(job.command, job.env, proxy) as instance:
        for situation, pause in [(COLD, 0), *LATER]:
            if pause:
                yield pause
            call = instance.call(job.event())
            [body] = bodies(job.name, [call.answer], job.status)
            if body.get("messages") == []:
                sys.exit(f"{job.name} got no message: start a new local stack")
            job.calls.setdefault(situation, []).append(call)


def take_turns(lives: list[Generator[int]]) -> None:
    """Continues an instance whose pause is over, or else starts the next one."""
    paused: list[tuple[float, int]] = []
    unstarted = list(range(len(lives)))
    while paused or unstarted:
        if unstarted and not (paused and paused[0][0] <= time.monotonic()):
            number = unstarted.pop(0)
        else:
            due, number = heapq.heappop(paused)
            time.sleep(max(0, due - time.monotonic()))
        if pause := next(lives[number], None):
            heapq.heappush(paused, (time.monotonic() + pause, number))


def report(jobs: list[Job]) -> None:
    print("| | | processor, ms | steps in sequence | steps |\n|---|---|---|---|---|")
    for job in jobs:
        for situation, calls in job.calls.items():
            steps = sorted(calls[-1].steps, key=lambda step: step.began)
            cells = [job.name, situation, f"{job.milliseconds(situation):.1f}"]
            cells += [str(job.steps(situation)), ", ".join(step.name for step in steps)]
            print(f"| {' | '.join(cells)} |")


def main() -> None:
    options = parse_options(__doc__)
    if os.geteuid():
        sys.exit("not measured with TLS: port 443 and a hosts file for each function need root")
    stack = LocalStack(options.credentials)
    snapshot = json.loads(options.snapshot.read_text())
    producer = stack.token("producer")
    consumer = stack.token("consumer")

    def publish() -> Json:
        return stack.gateway_event("publish-by-token.json", producer, first_snapshot(snapshot))

    def receive() -> Json:
        query = f"max=1&visibility=3600&attempt={uuid.uuid4()}"
        return stack.gateway_event("pull-receive.json", consumer) | {"rawQueryString": query}

    def ours(name: str, program: str, event: Callable[[], Json], status: int) -> list[Job]:
        env = stack.environment(program)
        return [
            Job(f"{name}, {folder.name}", [str(folder.resolve() / program)], env, event, status)
            for folder in options.programs
        ]

    publishes = ours("publish", "publish", publish, 202)
    python = [sys.executable, "-m", "awslambdaric", "app.handler"]
    powertools = Job("Powertools", python, stack.powertools_environment(), publish, 202)
    jobs = [*publishes, powertools, *ours("receive", "pull", receive, 200)]
    with contextlib.ExitStack() as cleanup:
        cleanup.enter_context(stack.stopped("archive"))
        folder = pathlib.Path(cleanup.enter_context(tempfile.TemporaryDirectory()))
        proxy = TlsProxy(int(stack.endpoint.rpartition(":")[2]), folder)
        lives = [life(job, proxy) for job in jobs * options.rounds]
        take_turns([cleanup.enter_context(contextlib.closing(it)) for it in lives])
    report(jobs)
    print()
    measured = publishes[-1]
    for situation in MOST_STEPS:
        ratio = powertools.milliseconds(situation) / measured.milliseconds(situation)
        print(f"{situation}: Powertools needs {ratio:.1f} times the processor time")
    for job, bounds in [(measured, MOST_STEPS), (jobs[-1], MOST_RECEIVE_STEPS)]:
        if slow := [name for name, most in bounds.items() if job.steps(name) > most]:
            sys.exit(f"{job.name} takes too many steps in sequence: {', '.join(slow)}")


if __name__ == "__main__":
    main()
