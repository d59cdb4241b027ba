"""Deletes a stack that has more alarms than CloudWatch deletes one by one without throttling."""

from .bus import Workspace
from .checks import check
from .stack import Stack

CONSUMERS = 50


def run(stack: Stack) -> str:
    def deletions() -> int:
        return stack.total("Emulator", "CallCount", Call="cloudwatch:DeleteAlarms")

    workspace = Workspace(stack)
    consumers = [workspace.consumer().id for _ in range(CONSUMERS)]
    # Nothing is published, so nothing is sent there.
    pushed = workspace.connect("consumers", push_url="https://cms.example/hook").id
    before, deletions_before = stack.resources(), deletions()
    # Empty lists afterwards mean something only if the lists show these resources now.
    expected = {"queues": consumers, "alarms": consumers, "topics": [workspace.id]}
    expected["mappings"] = [pushed]
    for kind, owners in expected.items():
        for owner in owners:
            check(any(owner in name for name in before.get(kind, [])), f"{owner} has no {kind}")

    stack.delete()

    left, calls = stack.resources(), deletions() - deletions_before
    check(not left, f"the deleted stack left {left}")
    check(calls > 0, "the emulator did not apply its limit to the bus's DeleteAlarms calls")
    check(calls < CONSUMERS, f"the bus called DeleteAlarms {calls} times instead of batching")
    removed = ", ".join(f"{len(names)} {kind}" for kind, names in before.items())
    return f"{CONSUMERS} new consumers; removed all {removed}; DeleteAlarms calls: {calls}"
