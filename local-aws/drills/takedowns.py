"""A takedown that a consumer cannot get comes blank, and one that it has lost moves the alarm."""

import json
import time
import uuid

from .bus import Client, Workspace, rfc3339, unique_name
from .checks import Failure, check, wait_for
from .health import moves_alarm, status
from .stack import Json, Stack, local

SPORT, LEGAL = "som.story.sport", "som.story.legal"


class Desk:
    """A workspace with a producer, and a site that takes only sport."""

    def __init__(self, stack: Stack) -> None:
        self.stack, self.workspace, self.system = stack, Workspace(stack), unique_name()
        self.producer = self.workspace.connect("producers", system_ids=[self.system])
        self.site = self.workspace.connect("consumers", topic_prefixes=[SPORT], sources=[])
        self.got: list[Json] = []

    def publish(self, story: str, number: int, story_type: str, topic: str = SPORT) -> None:
        message = json.loads((local.ROOT / "events/story/1-planned.json").read_text())
        message["originating_system"]["system_id"] = self.system
        message["payload"] |= {"story_id": story, "sequence_number": number}
        message["payload"] |= {"story_type": story_type, "headline": f"{topic} {number}"}
        message |= {"message_id": str(uuid.uuid4()), "topic": topic}
        message["correlation_id"] = str(uuid.uuid5(uuid.NAMESPACE_URL, story))
        self.producer.call("jwt/messages", message)

    def last_of(self, story: str) -> Json:
        """The payload that the site has acknowledged last, after it has emptied its queue."""
        self.got += self.workspace.drain(self.site)
        own = [it["payload"] for it in self.got if it["payload"]["story_id"] == story]
        return own[-1] if own else {}

    def expect(self, story: str, **members: object) -> None:
        wait_for(f"{members} of {story}", lambda: members.items() <= self.last_of(story).items())

    def reject_one(self) -> None:
        path = f"tenants/{self.workspace.id}/consumers/{self.site.id}"
        (message,) = self.site.call(f"{path}/messages?max=1&wait=10")["messages"]
        body = {"receipt_handles": [message["receipt_handle"]], "reason": "the cache is down"}
        check(not self.site.call(f"{path}/reject", body)["failed"], "a rejection has failed")

    def post(self, path: str, body: Json) -> Json:
        url, data = f"admin/tenants/{self.workspace.id}/{path}", json.dumps(body).encode()
        answer: Json = self.workspace.operator.call(url, data=data)
        return answer

    def operate(self, path: str, body: Json) -> Json:
        return self.post(f"consumers/{self.site.id}/{path}", body)

    def state_of(self, story: str) -> str:
        """What the story's page says of the site."""
        holders = self.workspace.admin(f"story-status?story_id={story}")["consumers"]
        return str(next(it["state"] for it in holders if it["client_id"] == self.site.id))

    def missing(self) -> dict[str, str]:
        causes = [it["cause"] for it in status(self.stack, self.workspace)["findings"]]
        own = [it["stories"] for it in causes if it["code"] == "takedown_missing"]
        return {it["story_id"]: it["reason"] for stories in own for it in stories}


def blank_takedowns(desk: Desk, stranger: Client) -> None:
    """One kill is filtered out. Another is rejected, and its story is then archived."""
    for story in "filtered", "archived":
        desk.publish(story, 1, "PLANNED")
        desk.expect(story, sequence_number=1)
    desk.publish("filtered", 2, "KILLED", LEGAL)
    desk.publish("archived", 2, "SPIKED")
    desk.reject_one()
    desk.publish("archived", 3, "ARCHIVED")
    desk.stack.sweep()
    desk.expect("filtered", story_type="KILLED", headline="Withdrawn", sequence_number=2)
    desk.expect("archived", story_type="SPIKED", headline="Withdrawn", sequence_number=4)
    check(LEGAL not in json.dumps(desk.got), "the site has learnt of the legal desk's topic")
    check(desk.workspace.drain(stranger) == [], "a consumer without the story got a message")

    desk.got.clear()
    period = {"from": rfc3339(time.time() - 600), "to": rfc3339(time.time())}
    desk.operate("replays", {**period, "story_ids": ["filtered"]})
    desk.expect("filtered", headline="Withdrawn")
    check(desk.got[0]["payload"]["sequence_number"] == 1, "the replay lacks the live snapshot")
    last = desk.workspace.admin("stories/filtered/snapshot")
    check(last["topic"] == LEGAL, "a blank takedown has become the last snapshot")
    state = desk.state_of("filtered")
    check(state == "put_in_the_queue", f"after its takedown, the story's page has {state}")


def lost_takedowns(desk: Desk, is_long: bool) -> None:
    """One kill is a deleted dead letter, and another was purged, with a blank one."""
    for story in "deleted", "purged", "blank":
        desk.publish(story, 1, "PLANNED")
        desk.expect(story, sequence_number=1)
    desk.publish("deleted", 2, "KILLED")
    desk.reject_one()
    desk.operate("dead-letter-deletions", {"until": rfc3339(time.time() + 5)})
    check(moves_alarm(desk.stack, "takedown-missing") > 0, "the alarm's metric is flat")
    check(moves_alarm(desk.stack, "new-takedown-missing") > 0, "it does not count as new")
    check(desk.missing().get("deleted") == "deleted", f"status names {desk.missing()}")
    desk.operate("replays", {"latest": True, "story_ids": ["deleted"]})
    desk.expect("deleted", story_type="KILLED", headline=f"{SPORT} 2")
    if is_long:
        # An empty queue counts as an acknowledgment only after a minute.
        time.sleep(61)
        desk.stack.sweep()
        check(desk.missing() == {}, f"after the acknowledgments, status names {desk.missing()}")

    desk.publish("blank", 2, "KILLED", LEGAL)
    desk.stack.sweep()
    wait_for("the blank takedown", lambda: desk.state_of("blank") == "put_in_the_queue")
    desk.publish("purged", 2, "KILLED")
    desk.operate("purge", {})
    state = desk.state_of("blank")
    check(state == "behind", f"after the purge of its takedown, the story's page has {state}")
    desk.stack.sweep()
    check(desk.missing().get("purged") == "purged", f"status names {desk.missing()}")
    check(desk.operate("dismiss-takedowns", {})["dismissed"] > 0, "nothing was dismissed")
    check(desk.missing() == {}, f"after the dismissal, status names {desk.missing()}")


def oversized_kill(desk: Desk) -> None:
    desk.publish("long", 1, "PLANNED")
    try:
        desk.publish("long", 2, "KILLED", SPORT + "." + "x" * 150_000)
    except Failure as refusal:
        check("message.too_large" in str(refusal), str(refusal))
    marked = "stories?mark=kill_refused"
    wait_for("the mark of the refused kill", lambda: desk.workspace.admin(marked)["stories"])
    desk.post("stories/long/dismiss-refusals", {})


def run(stack: Stack, is_long: bool) -> str:
    desk = Desk(stack)
    stranger = desk.workspace.connect("consumers", topic_prefixes=["som.weather"], sources=[])
    blank_takedowns(desk, stranger)
    oversized_kill(desk)
    lost_takedowns(desk, is_long)
    for kind, client in ("consumers", desk.site), ("consumers", stranger):
        path = f"admin/tenants/{desk.workspace.id}/{kind}/{client.id}"
        desk.workspace.operator.call(path, method="DELETE")
    return "blank takedowns arrive, and lost ones are reported"
