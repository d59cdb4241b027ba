"""Uses what a release has stored in scenario.py, through today's bus.

The checks run in their order, on one bus. A check of something that the scenario gains later must
pass over the recordings that lack its facts.
"""

import base64
import hmac

from newsroom import Newsroom, digest, endpoint, wait_for
from surface import still_says

# The bus logs this when it cannot decode a memo.
UNREADABLE_MEMO = "cannot read a stored memo"


def read_everything(room: Newsroom) -> None:
    """On AWS, run this before the functions read their queues."""
    # First, because a ticket lasts five minutes.
    room.sign_in({"ticket": room.facts["ticket"]})
    room.tokens["operator"] = room.facts["tokens"]["operator"]
    # The bus may have to read a story anew, and one request reads only for a limited time.
    status = "story-status?story_id=long"
    if room.facts["answers"].get(f"{room.workspace}/{status}", {}).get("complete"):
        wait_for("the whole status of a story", lambda: room.admin(status)["complete"])
    for path, answer in room.facts["answers"].items():
        still_says(answer, room.call("operator", f"admin/{path}"), path)
    audit = room.call("operator", "admin/audit?limit=100")["entries"]
    for name, entries in [("audit", audit), ("finished jobs", room.admin("jobs")["jobs"])]:
        still_says(room.facts[name], entries[-len(room.facts[name]) :], name)
    # These answers change with time, but they read further memos.
    for path in ("health", "producer-health", f"messages/{room.id_of('held back')}"):
        room.admin(path)
    for name in ("ferry 5", "fresh 2"):
        path = f"admin/{room.workspace}/messages/{room.id_of(name)}/envelope"
        archived = room.send("operator", "GET", path).body.decode()
        assert room.facts["messages"][name] in archived, f"the archive has {name} as {archived}"


def continue_work(room: Newsroom) -> None:
    sessions_and_forms(room)
    owners_of_names(room)
    publishing(room)
    if "interrupted" in room.facts["messages"]:
        interruptions_and_dismissal(room)
    if "missed 2" in room.facts["messages"]:
        missing_takedown(room)
    jobs_and_queues(room)
    unfinished_deliveries(room)
    pushing(room)


def expect(room: Newsroom, consumer: str, *messages: str) -> None:
    received = room.drain(consumer)
    assert received == list(map(room.envelope, messages)), f"{consumer} got {received}"


def expect_dead_letter(room: Newsroom, consumer: str, message: str) -> None:
    path = f"{room.consumer(consumer)}/dead-letters"
    wait_for(f"the dead letter of {consumer}", lambda: room.admin(path)["messages"])
    letters = [letter["envelope"] for letter in room.admin(path)["messages"]]
    assert letters == [room.envelope(message)], f"{consumer} has the dead letters {letters}"


def sessions_and_forms(room: Newsroom) -> None:
    sessions = room.facts["sessions"]
    for name, cookie in sessions.items():
        status = room.console("workspaces", cookie).status
        assert (status == 200) == (name == "live"), f"the session '{name}' got {status}"
    before = room.call("operator", "admin/tenants")
    assert room.console("workspace-new", sessions["live"], room.facts["form"]).status == 303
    assert room.call("operator", "admin/tenants") == before, "a repeated form has acted again"


def owners_of_names(room: Newsroom) -> None:
    path = f"admin/{room.workspace}/producers/{room.facts['clients']['desk']['client_id']}"
    role = room.facts["clients"]["wire"]["role_arn"]
    for taken in ('{"system_ids": ["desk", "wire"]}', f'{{"role_arn": "{role}"}}'):
        assert room.send("operator", "PATCH", path, taken).status == 409, f"{taken} was free"


def publishing(room: Newsroom) -> None:
    snapshots = [envelope["payload"] for envelope in room.drain("story")]
    live = sorted(it["story_id"] for it in snapshots if it["story_type"] != "KILLED")
    assert live == ["ferry", "fresh", "long", "reset"], f"the queue has the stories {live}"
    assert len(snapshots) > len(live), "the queue lacks the kill of the erased story"
    for message, status, reason in [
        ("fresh 2", 200, '"duplicate":true'),
        ("waiting", 200, '"duplicate":true'),
        ("ferry 4", 409, "sequence_number.not_increasing"),
        ("ferry 6", 403, "story.not_owner"),
        ("erased 9", 409, "story.erased"),
        ("fresh 3", 202, ""),
        ("reset 1", 202, ""),
    ]:
        answer = room.publish(message)
        is_right = answer.status == status and reason in answer.body.decode()
        assert is_right, f"{message} was answered {answer.status} {answer.body!r}"
        expect(room, "story", *([message] if status == 202 else []))


def interruptions_and_dismissal(room: Newsroom) -> None:
    status = room.admin("story-status?story_id=abandoned")
    assert status["interrupted_snapshot"] == room.id_of("abandoned 2"), status
    status = room.admin("story-status?story_id=dismissed")
    assert status["refusals"] and not status["refused_snapshot"], status
    assert room.admin(f"messages/{room.id_of('superseded 2')}")["state"] == "superseded"
    assert b"message.superseded" in room.publish("superseded 2").body
    for message in ("abandoned 2", "interrupted"):
        statuses = [room.publish(message).status for _ in range(2)]
        assert statuses == [202, 200], f"the retries of {message} got {statuses}"
        assert room.drain_published("retry") == [room.envelope(message)]


def missing_takedown(room: Newsroom) -> None:
    marked = room.admin("stories?mark=takedown_missing")["stories"]
    assert "missed" in [story["story_id"] for story in marked], marked
    room.finish(room.admin(f"{room.consumer('careless')}/redrives", {}))
    assert room.drain("careless")[-1] == room.envelope("missed 2")


def jobs_and_queues(room: Newsroom) -> None:
    for job in room.facts["unfinished jobs"]:
        room.finish(job)
    assert digest(room.drain("bulk")) == room.facts["digest of the bulk"], "the replay differs"
    expect(room, "rundown")
    room.settle("rundown", "ack", room.facts["in flight"])
    room.finish(room.admin(f"{room.consumer('rundown')}/redrives", {}))
    expect(room, "rundown", "waiting", "redriven", "dead")


def unfinished_deliveries(room: Newsroom) -> None:
    expect(room, "failing", "held back")
    expect_dead_letter(room, "failing", "ordered")
    expect(room, "late")
    expect_dead_letter(room, "late", "unarchived")
    expect_dead_letter(room, "exhausted", "exhausted")
    path = f"admin/{room.workspace}/messages/{room.id_of('unarchived')}/envelope"
    wait_for("the archive", lambda: room.send("operator", "GET", path).status == 200)


def pushing(room: Newsroom) -> None:
    (pulled,) = room.receive("former")
    assert pulled["receive_count"] == 2, f"the pulls are not counted apart from pushes: {pulled}"
    with endpoint(200) as (url, requests):
        change = {"push_url": url, "push_headers": [], "paused": False}
        room.admin(room.consumer("partner"), change, "PATCH")
        wait_for("a push", lambda: requests)
        headers, body = requests[0]
        assert body.decode() == room.facts["messages"]["pushed"], f"the endpoint got {body!r}"
        expect_dead_letter(room, "partner", "given up")
        room.admin(room.consumer("partner"), {"paused": True}, "PATCH")
    key = base64.b64decode(room.facts["push secret"].removeprefix("whsec_"))
    signed = f"{headers['webhook-id']}.{headers['webhook-timestamp']}.".encode() + body
    signature = base64.b64encode(hmac.digest(key, signed, "sha256")).decode()
    assert signature in headers["webhook-signature"], "the push has another signing secret"
