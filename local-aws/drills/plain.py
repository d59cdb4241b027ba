"""An operator's commands without any flag for safety, on the functions with their real roles."""

import json
import pathlib
import tempfile
import time
import urllib.error

from .bus import Client, Workspace, rfc3339, unique_name
from .checks import check, wait_for
from .desk import Desk
from .restore import next_second
from .stack import Json, Stack, local

# In seconds, as the jobs allow for it.
CLOCK_SKEW = 5


def stories_of(messages: list[Json]) -> list[str]:
    return [message["payload"]["story_id"] for message in messages]


def status_of(client: Client, path: str, token: str) -> int:
    try:
        local.call(client.base_url, path, token=token)
    except urllib.error.HTTPError as error:
        return error.code
    return 200


def redrive(desk: Desk) -> None:
    """The first redrive skips the outdated letter, and the second ends with the kill."""
    desk.save("ferry")
    desk.save("harbour")
    desk.fail()
    wait_for("the dead letters", lambda: desk.dead_letters() == 2)
    desk.save("ferry", "KILLED")
    desk.save("weather")
    desk.consume()
    # A job sends a story's newest snapshot again if it may have come after the job's start.
    desk.wait_for_archive()
    time.sleep(CLOCK_SKEW)
    for flag, expected in (("", ["harbour"]), ("--keep-outdated", ["ferry", "ferry"])):
        before = len(desk.handled)
        desk.shell.paste(f'storybus redrive "$CONSUMER" --all {flag} --wait')
        desk.check_consumer()
        got = stories_of(desk.handled[before:])
        check(got == expected, f"redrive --all {flag} delivered {got}")


def replay_of_a_morning(desk: Desk) -> None:
    morning = [desk.save("ferry"), desk.save("ferry"), desk.save("harbour")]
    desk.wait_for_archive()
    next_second()
    noon = next_second()
    kill = desk.save("ferry", "KILLED")
    desk.save("weather")
    desk.workspace.drain(desk.consumer)
    desk.shell.paste(f'storybus replay "$CONSUMER" --from "$FROM" --to {noon} --wait')
    got = desk.workspace.drain(desk.consumer)
    by_story = sorted(got, key=lambda message: str(message["payload"]["story_id"]))
    check(by_story == [*morning[:2], kill, morning[2]], f"the replay delivered {stories_of(got)}")


def replay_at_once(desk: Desk) -> None:
    period = {"from": desk.shell.env["FROM"], "to": rfc3339(time.time() + 300)}
    jobs = []
    for _ in range(3):
        desk.note("ferry")
        jobs.append(desk.workspace.admin(f"consumers/{desk.consumer.id}/replays", period)["job_id"])
    for accepted, job in enumerate(jobs, 1):
        desk.shell.paste(f"storybus jobs wait {job}")
        moved = desk.workspace.admin(f"jobs/{job}")["moved"]
        check(moved >= accepted, f"a replay has {moved} of the {accepted} messages before it")


def late_event(desk: Desk) -> None:
    desk.save("trial")
    desk.save("ferry")
    desk.wait_for_archive()
    desk.shell.paste("storybus stories erase trial --yes --wait")
    del desk.newest["trial"]
    # The bus accepts it, so that it does not hold up its producer, and then drops it.
    desk.publish("trial", "asset.note", {"story_id": "trial", "text": "A name"})
    other = desk.publish("ferry", "asset.note", {"story_id": "ferry"})
    desk.check_consumer(desk.note("trial", "Off air"), other)
    check("A name" not in str(desk.handled), "a consumer got an erased story's event")


def logins(desk: Desk) -> None:
    """An operator gets no rights by omission, and a token ends with its secret."""
    create = f"storybus operators create {unique_name()} --json"
    desk.shell.paste(f"! {create}")
    created = json.loads(desk.shell.paste(f"{create} --role reader -w {desk.workspace.id}"))
    editor = Client(desk.producer.base_url, created)
    own = f"admin/tenants/{desk.workspace.id}"
    editor.call(own)
    elsewhere = f"admin/tenants/{Workspace(desk.stack).id}"
    check(status_of(editor, elsewhere, editor.token) != 200, "-w does not limit an operator")

    secret = desk.workspace.operator.call(f"admin/operators/{editor.id}/secrets", data=b"{}")
    renewed = Client(editor.base_url, created | secret)
    renewed.call(own)
    desk.shell.paste(f"storybus secrets delete {editor.id} {created['secret_id']} --yes")
    statuses = [status_of(editor, own, client.token) for client in (editor, renewed)]
    check(statuses == [401, 200], f"the tokens of the old and the new secret got {statuses}")


def run(stack: Stack) -> str:
    for case in (redrive, replay_of_a_morning, replay_at_once, late_event, logins):
        with tempfile.TemporaryDirectory() as directory:
            case(Desk(stack, pathlib.Path(directory)))
    return "no job revived a story, and neither an erased text nor a deleted secret came back"
