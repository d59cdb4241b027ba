"""A consumer has each takedown, or a hint, a mark or a dead letter remains.

Three producers build on the snapshots that they can read. The seed draws how often a publish is
interrupted, which producers then give up, and how often the consumer rejects a message. An operator
cleans up the dead letters by the runbook. At the end, the bus's advice must mend every story.
"""

import collections
import dataclasses
import random
import time
import uuid

from deployments import HTTP, variables_of
from newsroom import DONE_OR_NOTHING
from producers import register, system
from verdict import StoryFailed

ROUNDS = 4
TAKEDOWNS = ("KILLED", "SPIKED")
TIME = "2026-10-05T06:30:00Z"


@dataclasses.dataclass
class SharedStory:
    id: str
    #: The payload that a read returns.
    published: dict
    #: The message that the bus has recorded after that one, and has not published.
    interrupted: dict | None = None
    #: Whether a snapshot was refused since the last published one.
    is_refused: bool = False
    #: The ids of the takedowns that the bus has recorded, and the producers of refused ones.
    takedowns: set = dataclasses.field(default_factory=set)
    is_down_at_consumer: bool = False
    has_rejected_takedown: bool = False


def is_takedown(message):
    return message["payload"]["story_type"] in TAKEDOWNS


class Takedowns:
    def __init__(self, seed, bus, _):
        self.dice = random.Random(seed)
        self.bus = bus
        self.history = []
        self.counts = collections.Counter()
        has_faults = seed % 5 != 0
        self.interruption_rate = self.dice.choice([1 / 8, 1 / 3]) * has_faults
        self.rejection_rate = self.dice.choice([1 / 4, 1 / 2]) * has_faults
        self.gives_up = {name: self.dice.random() < 2 / 3 for name in ("desk", "legal", "pictures")}
        self.stories = {}
        self.retries = []

    def note(self, kind, story=None, detail=""):
        self.counts[kind] += 1
        self.history.append((story and story.id, f"{kind} {detail}"))

    def log_in(self, login):
        token = self.bus.command("token", variables=variables_of(login)).strip()
        return {"authorization": f"Bearer {token}"}

    def work(self):
        bus = self.bus
        bus.allow_interruptions()
        self.logins = {name: self.log_in(register(bus, name)) for name in self.gives_up}
        website = bus.json("consumers", "create", "website", "--visibility=600")
        self.logins["website"] = self.log_in(website | {"url": bus.url})
        self.queue = f"{bus.url}tenants/{bus.tenant}/consumers/{website['client_id']}"
        for number in range(8 if bus.is_shared else 40):
            first = {"story_id": f"story-{number}", "slug": "S", "headline": "H", "assets": []}
            first |= {"story_type": "PLANNED", "sequence_number": 0, "updated_at": TIME}
            story = SharedStory(first["story_id"], first)
            self.stories[story.id] = story
            self.send("desk", story, self.next_snapshot("desk", story, 1))
        for _ in range(ROUNDS):
            for story in self.stories.values():
                self.edit(story)
            if self.interruption_rate:
                time.sleep(bus.in_flight_seconds + 1)
            due = [it for it in self.retries if self.dice.random() < 0.5]
            for retry in due:
                self.retries.remove(retry)
                self.send(*retry)
            self.consume(self.rejection_rate)
            if self.dice.random() < 0.5:
                self.clean_up()
        self.clean_up()
        self.consume(self.rejection_rate)

    def next_snapshot(self, producer, story, step, **changes):
        changes["sequence_number"] = story.published["sequence_number"] + step
        return {
            "som_version": "1.0.0",
            "message_id": str(uuid.uuid4()),
            "correlation_id": str(uuid.uuid5(uuid.NAMESPACE_URL, story.id)),
            "message_type": "story.context",
            "timestamp": TIME,
            "originating_system": system(self.bus, producer),
            "topic": "som.story",
            "payload": story.published | changes,
        }

    def edit(self, story):
        producer = self.dice.choice(list(self.gives_up))
        asset = {"asset_id": f"still-{len(self.history)}", "asset_type": "STILL", "status": "READY"}
        edits = [{"story_type": it} for it in (*TAKEDOWNS, "ARCHIVED")]
        if story.published["story_type"] == "PLANNED":
            edits += [{}, {"assets": [*story.published["assets"], asset]}] * 2
        elif story.takedowns:
            edits = [{"story_type": "ARCHIVED"}]
        step = self.dice.choice([1, 1, 2])
        message = self.next_snapshot(producer, story, step, **self.dice.choice(edits))
        # The bus might refuse a snapshot after an interrupted one, and so miss the fault.
        if story.interrupted or self.dice.random() >= self.interruption_rate:
            self.send(producer, story, message)
            return
        self.note("interrupted publishes", story, f"{producer}: {message['payload']}")
        with self.bus.interrupting(message["message_id"]):
            assert self.post(producer, message).status_code == 503
        story.interrupted = message
        if is_takedown(message):
            story.takedowns.add(message["message_id"])
        if not self.gives_up[producer]:
            self.retries.append((producer, story, message))

    def post(self, producer, message):
        return HTTP.post(f"{self.bus.url}jwt/messages", json=message, headers=self.logins[producer])

    def send(self, producer, story, message):
        """Returns the text of a refusal."""
        for _ in range(60):
            if (answer := self.post(producer, message)).status_code != 503:
                break
            time.sleep(1)
        self.note("snapshots", story, f"{producer}: {message['payload']}: {answer.text}")
        if not answer.is_success:
            assert answer.status_code == 409, answer.text
            if "message.superseded" not in answer.text:
                story.is_refused = True
                story.takedowns |= {producer} if is_takedown(message) else set()
            return answer.text
        # The two limits of the guarantee: a producer's next snapshot withdraws its refused
        # takedown, and a story can be archived over an interrupted one.
        story.takedowns -= {producer, (story.interrupted or {}).get("message_id")}
        story.takedowns |= {message["message_id"]} if is_takedown(message) else set()
        story.published = message["payload"]
        is_still_up = story.has_rejected_takedown and not story.is_down_at_consumer
        if is_still_up and story.published["story_type"] == "ARCHIVED":
            self.note("rejected takedowns of archived stories", story)
        story.interrupted = None
        story.is_refused = False
        return None

    def consume(self, rejection_rate):
        headers = self.logins["website"]
        query = {"max": 1, "wait": 2 * self.bus.is_shared}
        while True:
            answer = HTTP.get(f"{self.queue}/messages", params=query, headers=headers)
            if not (messages := answer.raise_for_status().json()["messages"]):
                return
            message = messages[0]["envelope"]
            story = self.stories[message["payload"]["story_id"]]
            body = {"receipt_handles": [messages[0]["receipt_handle"]]}
            verb = "reject" if self.dice.random() < rejection_rate else "ack"
            if verb == "reject":
                body["reason"] = "the website has failed"
                story.has_rejected_takedown |= is_takedown(message)
            else:
                story.is_down_at_consumer |= is_takedown(message)
            self.note(f"{verb}s", story, message["payload"]["sequence_number"])
            HTTP.post(f"{self.queue}/{verb}", json=body, headers=headers).raise_for_status()

    def clean_up(self):
        self.note("clean-ups of dead letters")
        self.bus.command("redrive", "website", "--all", "--wait", codes=DONE_OR_NOTHING)
        self.bus.command("dead-letters", "delete", "website", "--outdated", "--yes")

    def warnings(self):
        """What the bus says of each story, by its id."""
        found = collections.defaultdict(set)
        for story in self.bus.json("status", "--workspace", self.bus.tenant)["stories"]:
            found[story["story_id"]] |= {hint["code"] for hint in story["hints"]}
        for story in self.bus.json("stories", "list", "--mark=interrupted", "--all")["stories"]:
            found[story["story_id"]].add("interrupted")
        for letter in self.bus.json("dead-letters", "list", "website", "--all")["messages"]:
            if is_takedown(letter["envelope"]):
                found[letter["envelope"]["payload"]["story_id"]].add("dead letter")
        return found

    def judge(self):
        warnings = self.warnings()
        stories = self.stories.values()
        still_up = [it for it in stories if it.takedowns and not it.is_down_at_consumer]
        for story in still_up:
            if not warnings[story.id]:
                raise StoryFailed(story, f"the consumer shows {story.id}, and nothing says so")
        self.require_exact_marks(warnings)
        for story in stories:
            if story in still_up or story.interrupted:
                self.kill_as_advised(story)
        self.consume(0)
        self.require_exact_marks(self.warnings())
        for story in still_up:
            if not story.is_down_at_consumer:
                raise StoryFailed(story, f"after the advice, the consumer still shows {story.id}")

    def require_exact_marks(self, warnings):
        for story in self.stories.values():
            said = warnings[story.id]
            is_refused = story.is_refused or "kill_refused" in said
            wanted = {"interrupted": True, "interrupted_and_refused": is_refused}
            for code, applies in wanted.items():
                if (code in said) != bool(story.interrupted and applies):
                    raise StoryFailed(story, f"{code} is wrong: the bus says {said} of {story}")

    def kill_as_advised(self, story):
        kill = self.next_snapshot("desk", story, 1, story_type="KILLED")
        if not (advice := self.send("desk", story, kill)):
            return
        if "stories reset" in advice:
            self.note("advised resets", story)
            self.bus.command("stories", "reset", story.id, "--yes")
        elif "sequence_number above" in advice:
            self.note("advised higher numbers", story)
            kill = self.next_snapshot("desk", story, 3, story_type="KILLED")
        if self.send("desk", story, kill):
            raise StoryFailed(story, f"this advice has not helped: {advice}")
