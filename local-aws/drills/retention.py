"""How long receives, messages, dead letters and last snapshots last, on a moved clock."""

import pathlib
import tempfile
import uuid

from .bus import Client, Workspace
from .checks import check, wait_for
from .desk import Desk
from .stack import Json, Stack

HOUR = 3600
DAY = 24 * HOUR


def run(stack: Stack) -> str:
    workspace = Workspace(stack)
    holder, rejecter, in_time, too_late = (workspace.consumer() for _ in range(4))
    sent = workspace.publish(1)
    with tempfile.TemporaryDirectory() as directory:
        desk = Desk(stack, pathlib.Path(directory))
    planned = desk.save("election")
    desk.save("ferry", "KILLED")

    def call(consumer: Client, path: str, body: Json | None = None) -> Json:
        return dict(consumer.call(f"tenants/{workspace.id}/consumers/{consumer.id}/{path}", body))

    def receive(consumer: Client, visibility: int = 60) -> list[str]:
        query = f"visibility={visibility}&attempt={uuid.uuid4()}"
        return [it["receipt_handle"] for it in call(consumer, f"messages?{query}")["messages"]]

    def dead_letters() -> int:
        return len(workspace.admin(f"consumers/{rejecter.id}/dead-letters")["messages"])

    def later(seconds: int) -> None:
        stack.move_clock(seconds)
        for client in (workspace.operator, desk.workspace.operator, holder, in_time, too_late):
            client.renew_at = 0

    wait_for("the archive", lambda: stack.queued("archive") == 0)
    call(rejecter, "reject", {"receipt_handles": receive(rejecter), "reason": "a drill"})
    first_handles = receive(holder, visibility=12 * HOUR)
    check(first_handles, "the message did not arrive")

    later(11 * HOUR)
    check(not receive(holder), "a message came again within its visibility timeout")
    postponed = call(holder, "nack", {"receipt_handles": first_handles, "delay_seconds": 2 * HOUR})
    check(postponed["ok"] == first_handles, f"a delay past the 12 hours was not cut: {postponed}")
    later(HOUR + 60)
    check(workspace.drain(holder) == sent, "a message was hidden for more than 12 hours")

    later(13 * DAY + 11 * HOUR)
    check(workspace.drain(in_time) == sent, "a message left its queue before 14 days")
    check(dead_letters() == 1, "a dead letter expired before 14 days")
    later(2 * HOUR)
    check(not workspace.drain(too_late), "a message stayed in its queue for more than 14 days")
    check(dead_letters() == 0, "a dead letter stayed for more than 14 days")

    later(31 * DAY)
    newcomer = desk.workspace.consumer()
    job = desk.workspace.admin(f"consumers/{newcomer.id}/replays", {"latest": True})["job_id"]
    wait_for("the replay", lambda: desk.workspace.admin(f"jobs/{job}")["state"] == "done")
    got = desk.workspace.drain(newcomer)
    check(got == [planned], f"after 45 days, a new consumer gets {got}")
    return "a receive ended after 12 hours, a message and a dead letter after 14 days"
