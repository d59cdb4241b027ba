"""Fills a bus with every kind of stored thing, on one machine and on AWS.

stored_kinds.py finds what it leaves out. scenario_checks.py uses the result with a later release.
"""

import json
import uuid
from pathlib import Path
from typing import Any, Protocol

from newsroom import Json, Newsroom, Reachable, digest, endpoint, rfc3339, wait_for

ROOT = Path(__file__).resolve().parents[2]
# After this time no scan finds a refusal any more, so only the sampler's memo knows of it.
IDLE_SECONDS = 9 * 86_400
# These members change with the time of the request, or with the address of the bus.
VOLATILE = {"oldest_age_seconds", "queue_url", "next", "next_attempt_at"}


class Deployment(Reachable, Protocol):
    """What the scenario needs besides the API. Its clock begins IDLE_SECONDS in the past."""

    operator: Json
    # The sizes of the notes that give the archive all of its forms.
    bulk_sizes: list[int]

    def now(self) -> float:
        """The time of the bus."""

    def pass_time(self, seconds: int) -> None:
        """Moves the clock. The bus forgets all that it has not stored."""

    def await_archive(self) -> None:
        """Returns when the archive has all messages."""

    def await_upkeep(self) -> None:
        """Returns when the sampler and the other periodic work have run."""

    def restore(self) -> None:
        """Takes a backup, and restores it."""

    def interrupt(self, room: Newsroom, message: str) -> None:
        """Sends a message once. The bus records it, and does not publish it."""

    def stop_background_work(self) -> None:
        """From now on, jobs and the messages of internal queues may stay unfinished."""


def example_payload(file: str) -> Any:
    example = json.loads((ROOT / file).read_bytes())
    return example.get("payload", example)


def stable(answer: Any) -> Any:
    if isinstance(answer, dict):
        return {name: stable(value) for name, value in answer.items() if name not in VOLATILE}
    return [stable(entry) for entry in answer] if isinstance(answer, list) else answer


class Scenario(Newsroom):
    def __init__(self, deployment: Deployment) -> None:
        super().__init__(deployment, {"clients": {"operator": deployment.operator}, "messages": {}})
        self.deployment = deployment
        self.began = deployment.now()
        self.count = 0

    def run(self) -> Json:
        """Returns the facts. Stop the bus at once, so that its last job stays unfinished."""
        self.create_clients()
        self.write_old_stories()
        with endpoint(200) as (chat, notices):
            self.miss_takedown(chat)
            # After a gap in time, one machine leaves its archive alone.
            # The sampler lags ten minutes.
            self.deployment.await_upkeep()
            self.pass_time(900)
            self.deployment.await_upkeep()
            assert any(b"takedown_missing" in body for _, body in notices), notices
        self.pass_time(IDLE_SECONDS - 900)
        self.open_restore()
        self.erase_story()
        self.interrupt_publishes()
        self.dismiss_kill()
        self.fail_pushes()
        self.fill_queues()
        self.deployment.await_archive()
        self.deployment.stop_background_work()
        self.leave_deliveries_unfinished()
        self.use_console()
        self.note_answers()
        self.start_jobs()
        return self.facts | {"recorded at": self.deployment.now(), "tokens": self.tokens}

    def pass_time(self, seconds: int) -> None:
        self.deployment.pass_time(seconds)
        self.tokens.clear()

    def compose(self, story: str, kind: str, topic: str, system: str, payload: Json) -> Json:
        self.count += 1
        return {
            "som_version": "1.0.0",
            "message_id": f"0199b3d0-0000-7000-8000-{self.count:012}",
            "correlation_id": str(uuid.uuid5(uuid.NAMESPACE_URL, story)),
            "message_type": kind,
            "timestamp": rfc3339(self.began),
            "originating_system": {"system_id": system, "system_type": "ncs"},
            "topic": f"som.{topic}",
            "payload": payload,
        }

    def keep(self, name: str, envelope: Json) -> str:
        # With spaces that a bus which rewrote the JSON would lose.
        self.facts["messages"][name] = json.dumps(envelope, separators=(" , ", " : "))
        return name

    def snapshot(
        self, story: str, number: int, system: str = "desk", topic: str = "story", **members: object
    ) -> str:
        payload = example_payload("events/story/1-planned.json")
        payload |= {"story_id": story, "sequence_number": number, "headline": f"Fähre: {story}"}
        envelope = self.compose(story, "story.context", topic, system, payload | members)
        return self.keep(f"{story} {number}", envelope | {"timestamp": self.time()})

    def note(self, name: str, consumer: str, story: str = "", system: str = "desk") -> str:
        """A message that only this consumer's filter takes."""
        envelope = self.compose(story or consumer, "asset.note", consumer, system, {"text": name})
        return self.keep(name, envelope)

    def time(self) -> str:
        return rfc3339(self.deployment.now() + 1)

    def accept(self, *messages: str) -> None:
        for message in messages:
            answer = self.publish(message)
            assert answer.status == 202, f"{message}: {answer.body!r}"

    def connect(self, kind: str, name: str, **members: object) -> None:
        body = {"name": name, "message_types": ["*"], **members}
        self.facts["clients"][name] = self.admin(kind, body)

    def create_clients(self) -> None:
        settings = {"name": "Hafen Süd", "snapshot_days": 90, "enforce_story_owner": True}
        self.facts["workspace"] = self.call("operator", "admin/tenants", settings)["tenant"]
        deleted = self.call("operator", "admin/tenants", {"name": "deleted"})["tenant"]
        self.call("operator", f"admin/tenants/{deleted}", method="DELETE")
        viewer = {"name": "viewer", "role": "viewer", "tenants": [self.facts["workspace"]]}
        self.call("operator", "admin/operators", viewer)
        self.connect("producers", "desk", system_ids=["desk"])
        role = "arn:aws:iam::000000000000:role/wire"
        rate = {"per_second": 50, "burst": 100}
        self.connect("producers", "wire", system_ids=["wire"], role_arn=role, rate=rate)
        for name in ("story", "rundown", "partner", "former", "failing", "late", "bulk", "retry"):
            self.connect("consumers", name, topic_prefixes=[f"som.{name}"], max_receives=10)
        self.connect("consumers", "exhausted", topic_prefixes=["som.exhausted"], max_receives=1)

    def write_old_stories(self) -> None:
        """Stories with a refused kill, with a reset that has ended one, and with many events."""
        self.accept(*(self.snapshot(story, 5) for story in ("ferry", "reset", "erased", "long")))
        for story in ("ferry", "reset"):
            kill = self.publish(self.snapshot(story, 6, "wire", story_type="KILLED"))
            assert b"story.not_owner" in kill.body, kill.body
        wait_for("the refusals", lambda: len(self.admin("stories?mark=refused")["stories"]) == 2)
        hold = {"story_id": "long", "severity": "hold"}
        for kind, members in [("system.audit", {}), ("skill.warning.raised", hold)]:
            payload = example_payload(f"crates/som/tests/examples/{kind}.json") | members
            self.accept(self.keep(kind, self.compose("long", kind, kind, "desk", payload)))
        bulk = [
            self.compose("long", "asset.note", "bulk", "desk", {"text": "x" * size})
            for size in self.deployment.bulk_sizes
        ]
        for envelope in bulk:
            self.call("desk", "jwt/messages", envelope)
        self.facts["digest of the bulk"] = digest(bulk)
        self.facts["first day"] = {"from": rfc3339(self.began - 1), "to": self.time()}
        self.deployment.await_archive()

    def miss_takedown(self, chat: str) -> None:
        """The kill is a dead letter of `careless`, whose chat hears of that."""
        notices = {"notice_url": chat, "notice_secret": f"whsec_{'A' * 44}"}
        self.connect("consumers", "careless", topic_prefixes=["som.careless"], **notices)
        self.accept(self.snapshot("missed", 1, topic="careless"))
        self.settle("careless", "ack", self.receive("careless"))
        self.accept(self.snapshot("missed", 2, topic="careless", story_type="KILLED"))
        self.settle("careless", "reject", self.receive("careless"), reason="no such story")
        dead_letters = f"{self.consumer('careless')}/dead-letters"
        wait_for("the dead letter", lambda: self.admin(dead_letters)["messages"])
        oauth2 = {"token_url": chat, "client_id": "bus", "client_secret": "recorded", "scope": "a"}
        push = {"push_url": chat, "push_oauth2": oauth2}
        self.connect("consumers", "guarded", topic_prefixes=["som.guarded"], **push)

    def open_restore(self) -> None:
        """One producer has reported its resend, and the events of one story may have swapped."""
        self.deployment.restore()
        newest = self.call("desk", "jwt/restore-check", {"known_restore": 0})
        report = {"known_restore": newest["restore"], "not_resent": 2}
        self.call("desk", "jwt/restore-check", report)
        for system in ("wire", "desk"):
            self.accept(self.note(f"resent by {system}", "nobody", "ferry", system))
        self.admin("stories/reset/reset", {})
        self.accept(self.snapshot("fresh", 2))
        assert self.publish(self.snapshot("fresh", 1)).status == 409
        # These are left for the later release to publish.
        self.snapshot("ferry", 4)
        self.snapshot("fresh", 3)
        self.snapshot("reset", 1)
        self.snapshot("erased", 9)

    def erase_story(self) -> None:
        """On AWS, its snapshot stays in the queue of the consumer `story`."""
        self.finish(self.admin("stories/erased", method="DELETE"))
        # During an open restore, every consumer gets the kill. Later steps need these queues empty.
        for name in ("rundown", "partner", "former", "failing", "late", "retry", "exhausted"):
            kinds = {envelope["payload"]["story_type"] for envelope in self.drain(name)}
            assert kinds == {"KILLED"}, f"after the erasure, {name} got {kinds}"

    def interrupt_publishes(self) -> None:
        """A kill and an event wait for their retry. A newer snapshot has superseded a third one."""
        self.accept(*(self.snapshot(it, 1, topic="retry") for it in ("abandoned", "superseded")))
        for message in (
            self.snapshot("abandoned", 2, topic="retry", story_type="KILLED"),
            self.snapshot("superseded", 2, topic="retry"),
            self.note("interrupted", "retry"),
        ):
            self.deployment.interrupt(self, message)
        self.pass_time(40)
        self.accept(self.snapshot("superseded", 3, topic="retry"))
        assert b"message.superseded" in self.publish("superseded 2").body
        assert len(self.drain_published("retry")) == 3, "an interrupted message was published"

    def dismiss_kill(self) -> None:
        """It is the owner's own, which a reset would not end."""
        self.accept(self.snapshot("dismissed", 2, topic="nobody"))
        self.pass_time(1)
        kill = self.snapshot("dismissed", 1, topic="nobody", story_type="KILLED")
        assert self.publish(kill).status == 409
        status = "story-status?story_id=dismissed"
        wait_for("the refusal", lambda: self.admin(status)["refused_snapshot"])
        self.admin("stories/dismissed/dismiss-refusals", {})

    def fail_pushes(self) -> None:
        """`partner` is paused with an order for its failing message, and `former` pulls again."""
        partner = self.consumer("partner")
        former = self.consumer("former")
        with endpoint(500) as (url, _):
            push = {"push_url": url, "push_concurrency": 10, "push_headers": ["X-Key: recorded"]}
            self.admin(partner, push, "PATCH")
            self.facts["push secret"] = self.admin(f"{partner}/push-secrets", {})["secret"]
            self.admin(former, {"push_url": url}, "PATCH")
            self.accept(self.note("given up", "partner"), self.note("pushed", "partner"))
            self.accept(self.note("pulled", "former"))
            logs = [f"{path}/push-attempts" for path in (partner, former)]
            wait_for("the pushes", lambda: all(self.admin(log)["attempts"] for log in logs))
            self.admin(partner, {"paused": True}, "PATCH")
            self.admin(former, {"push_url": None}, "PATCH")
            self.pass_time(120)
        self.admin(f"{partner}/pushes/{self.id_of('given up')}/dead-letter", {})
        self.settle("former", "nack", self.receive("former"))

    def fill_queues(self) -> None:
        """`rundown` gets a message in each state, and `bulk` is purged after a finished job."""
        names = ["acknowledged", "deleted", "dead", "redriven", "in flight", "waiting"]
        self.accept(*(self.note(name, "rundown") for name in names))
        self.settle("rundown", "nack", self.receive("rundown"))
        self.settle("rundown", "ack", self.receive("rundown"))
        for _ in range(3):
            self.settle("rundown", "reject", self.receive("rundown"), reason="no map field")
        deletion = {"message_ids": [self.id_of("deleted")]}
        self.admin(f"{self.consumer('rundown')}/dead-letter-deletions", deletion)
        self.facts["in flight"] = self.receive("rundown", "max=1&visibility=7200&attempt=recorded")
        self.finish(self.admin(f"{self.consumer('bulk')}/replays", self.facts["first day"]))
        self.admin(f"{self.consumer('bulk')}/purge", {})

    def leave_deliveries_unfinished(self) -> None:
        """Three messages that are dead letters on one machine, and are about to be on AWS."""
        self.accept(self.note("ordered", "failing"), self.note("held back", "failing"))
        self.accept(self.note("unarchived", "late"), self.note("exhausted", "exhausted"))
        unarchived = self.receive("late", "max=1&wait=20&visibility=3600")
        self.settle("exhausted", "nack", self.receive("exhausted"))
        assert not self.receive("exhausted", "wait=0")
        self.pass_time(120)
        self.settle("late", "reject", unarchived, reason="too late")
        for _ in range(3):
            self.settle("failing", "nack", self.receive("failing", "max=2&wait=20"))
        self.admin(f"{self.consumer('failing')}/messages/{self.id_of('ordered')}/dead-letter", {})

    def use_console(self) -> None:
        login = self.credentials("operator")
        sessions = {"ended by an admin": self.sign_in(login)}
        self.call("operator", "admin/sessions", method="DELETE")
        self.pass_time(1)
        sessions |= {"signed out": self.sign_in(login), "live": self.sign_in(login)}
        assert self.console("sign-out", sessions["signed out"], {"once": "out"}).status == 303
        form = {"once": "recorded", "name": "from a form"}
        assert self.console("workspace-new", sessions["live"], form).status == 303
        ticket = self.call("operator", "admin/tickets", {})["ticket"]
        self.facts |= {"sessions": sessions, "form": form, "ticket": ticket}

    def note_answers(self) -> None:
        """What the operator sees."""
        paths = ["producers", "consumers", "restore", "erasures", "stories", "stories?mark=refused"]
        paths += ["stories/ferry", "stories/ferry/snapshot", "story-status?story_id=long"]
        paths += ["stories?mark=hold"]
        paths += ["activity?accepted=false", f"{self.consumer('partner')}/push-attempts"]
        paths += [f"{self.consumer('rundown')}/dead-letters?message_id={self.id_of('dead')}"]
        paths += [f"messages/{self.id_of('deleted')}"]
        paths = ["tenants", "operators", *(f"{self.workspace}/{path}" for path in paths)]
        answers = {path: self.call("operator", f"admin/{path}") for path in paths}
        # The replay changes how far one of them is.
        del answers[f"{self.workspace}/story-status?story_id=long"]["consumers"]
        self.facts["answers"] = stable(answers)
        self.facts["audit"] = self.call("operator", "admin/audit?limit=100")["entries"]
        self.facts["finished jobs"] = self.admin("jobs")["jobs"]

    def start_jobs(self) -> None:
        redrive = {"message_ids": [self.id_of("redriven")]}
        self.facts["unfinished jobs"] = [
            self.admin(f"{self.consumer('rundown')}/redrives", redrive),
            self.admin(f"{self.consumer('bulk')}/replays", self.facts["first day"]),
        ]
