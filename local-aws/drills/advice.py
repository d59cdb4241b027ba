"""A story is killed during a fault, and an operator pastes the commands that the alarm names.

Afterwards the consumer has the kill last, and the alarm's condition has ended.
"""

import json
import pathlib
import re
import tempfile
from collections.abc import Callable, Iterable

from . import faults
from .checks import check, wait_for
from .desk import Desk
from .runbook import Alarm, Section
from .stack import Stack

STORY = "-the mayor's trial \\ Büro"


def save_queue(desk: Desk, alarm: Alarm) -> list[str]:
    """Returns the ids that the commands list for the desk's workspace."""
    wait_for(alarm.name, alarm.queued)
    desk.shell.env["QUEUE"] = alarm.name.removeprefix("set-aside-")
    listed = desk.shell.paste(*alarm.section().link("[Ss]ave").blocks)
    check(not alarm.queued(), f"{alarm.name} goes on")
    return re.findall(rf"^{desk.workspace.id}\t(\S+)", listed, re.M)


def outdated_stories(desk: Desk, section: Section) -> set[str]:
    desk.wait_for_archive()
    listed = desk.shell.paste(*section.blocks)
    return set(re.findall(rf"^outdated: (.*) of {desk.producer.id}$", listed, re.M))


def save_again(desk: Desk, stories: Iterable[str]) -> None:
    for story in stories:
        desk.save(story, desk.newest[story]["payload"]["story_type"])
    desk.wait_for_archive()


def save_again_and_replay(desk: Desk, section: Section, *expected: str) -> None:
    stories = outdated_stories(desk, section)
    check(stories == set(expected), f"the commands list {stories} as outdated")
    save_again(desk, stories)
    desk.shell.paste(*section.link("Replay to each consumer").blocks)


def repair_archive(desk: Desk, alarm: Alarm) -> None:
    """The emulator has no redrive of its own. The commands for the other queue do the same."""
    save_queue(desk, alarm)
    desk.shell.paste(*alarm.section().blocks)
    stories = outdated_stories(desk, Alarm(desk.stack, "made-anew").section())
    check(not stories, f"after {alarm.name}, these stories are outdated: {stories}")


def undelivered(desk: Desk) -> None:
    """The archive and the consumer miss the same messages."""
    alarm = Alarm(desk.stack, f"{desk.consumer.id}-undelivered")
    with faults.refusing(desk.stack, "archive", desk.consumer.id):
        desk.save("killed later")
        # More than one receive returns, and more than one argument of a command holds.
        for _ in range(10):
            desk.save(STORY)
        event = desk.note(STORY, "ü\\ " * 40_000)
        desk.save(STORY, "KILLED")
        takedowns = [desk.save("archived later", "KILLED"), desk.save("spiked", "SPIKED")]
        desk.save("spiked", "ARCHIVED")
        wait_for(alarm.name, lambda: alarm.queued() == 16)
    desk.save("killed later", "KILLED")
    desk.save("archived later", "ARCHIVED")
    desk.note(STORY, "overrides")
    repair_archive(desk, Alarm(desk.stack, "set-aside-archive-undelivered"))
    desk.shell.paste(*alarm.section().blocks)
    if alarm.section().says("with a new id, **after the replay**"):
        desk.note(STORY, "overrides")
    desk.check_consumer(event, *takedowns)
    # As in an inbox, only the first delivery of each id counts.
    notes = {it["message_id"]: it["payload"] for it in desk.handled if "text" in it["payload"]}
    check([*notes.values()][-1]["text"] == "overrides", "an inbox ends with the overridden event")
    check(not alarm.queued(), f"{alarm.name} goes on")


def letters_set_aside(desk: Desk) -> None:
    alarm = Alarm(desk.stack, "set-aside-dead-letters-failed")
    with faults.failing(desk.stack, "dead-letters"):
        desk.save("killed later")
        event = desk.note(STORY)
        desk.save(STORY, "KILLED")
        desk.fail()
    desk.save("killed later", "KILLED")
    ids = save_queue(desk, alarm)
    desk.wait_for_archive()
    find, replay = alarm.section().blocks
    check(desk.consumer.id in desk.shell.paste(find, ID=ids[0]), "the consumer is not named")
    desk.shell.paste(replay, IDS=",".join(ids))
    desk.check_consumer(event)


def subscriptions_deleted(desk: Desk) -> None:
    alarm = Alarm(desk.stack, "made-anew")
    drops = Alarm(desk.stack, "topic-drops")
    check(drops.section().text == alarm.section().text, "topic-drops has other advice")
    desk.save("weather")
    desk.save(STORY)
    faults.unsubscribe_all(desk.stack, desk.workspace.id)
    desk.save(STORY, "KILLED")
    desk.save("begun meanwhile")
    before = sum(alarm.values())
    # The sweep repairs nothing that is less than five minutes old.
    faults.backdate(desk.stack, "WORKSPACES", desk.workspace.id)
    desk.stack.sweep()
    wait_for(alarm.name, lambda: sum(alarm.values()) > before)
    save_again_and_replay(desk, alarm.section(), STORY, "begun meanwhile")
    desk.check_consumer()
    desk.stack.sweep()
    wait_for(f"the end of {alarm.name}", lambda: not alarm.values()[-1])


def topic_drops(desk: Desk) -> None:
    """The emulator has no metric of failed deliveries, so this alarm does not fire."""
    desk.save(STORY)
    queues = ["archive", desk.consumer.id]
    with faults.refusing(desk.stack, *queues, *(f"{queue}-undelivered" for queue in queues)):
        desk.save(STORY, "KILLED")
    save_again_and_replay(desk, Alarm(desk.stack, "topic-drops").section(), STORY)
    desk.check_consumer()


def archive_failed(desk: Desk) -> None:
    """The queue also has a probe, and the messages of a story that is then erased."""
    alarm = Alarm(desk.stack, "set-aside-archive-failed")
    erase = "storybus stories erase erased --yes --wait"
    desk.save(STORY)
    desk.save("erased")
    with faults.failing(desk.stack, "archive"):
        desk.save("killed later")
        desk.save(STORY, "KILLED")
        erased = [desk.save("erased"), desk.note("erased")]
        desk.stack.sweep()
    desk.save("killed later", "KILLED")
    desk.shell.paste(erase)
    del desk.newest["erased"]
    repair_archive(desk, alarm)
    desk.shell.paste('storybus replay "$CONSUMER" --latest --wait')
    desk.check_consumer()
    archived = desk.shell.paste('storybus message list --from "$FROM"')
    check(all(one["message_id"] not in archived for one in erased), "an erased message is back")


def logged_places(stack: Stack) -> set[str]:
    group = f"/aws/lambda/{stack.name}-admin"
    lines = stack.search("logs", "filter_log_events", "events[].message", logGroupName=group)
    return {json.loads(line)["fields"]["place"] for line in lines if "storybus::damaged" in line}


def letter_damaged(desk: Desk) -> None:
    earlier = logged_places(desk.stack)
    letters = [desk.save(STORY), desk.note(STORY)]
    desk.fail()
    wait_for("the dead letters", lambda: desk.dead_letters() == len(letters))
    faults.damage_dead_letters(desk.stack, desk.consumer.id)
    desk.save(STORY, "KILLED")
    desk.wait_for_archive()
    desk.shell.paste('storybus dead-letters list "$CONSUMER"')
    wait_for("the log", lambda: logged_places(desk.stack) - earlier)
    for place in logged_places(desk.stack) - earlier:
        desk.shell.paste(*Alarm(desk.stack, "messages-damaged").section().blocks, PLACE=place)
    desk.check_consumer(*letters)
    check(not desk.dead_letters(), "a damaged letter stays")


def back_up(desk: Desk, table: str) -> str:
    """Returns the backup's ARN."""
    desk.wait_for_archive()
    request = {"TableName": f"{desk.stack.name}-{table}", "BackupName": f"{desk.system}-{table}"}
    return str(desk.stack.aws("dynamodb").create_backup(**request)["BackupDetails"]["BackupArn"])


def archive_restored(desk: Desk) -> None:
    desk.save(STORY)
    backup = back_up(desk, "archive")
    desk.save(STORY, "KILLED")
    desk.wait_for_archive()
    desk.stack.storybus("restore-stack", "--table", "archive", "--backup", backup, "--yes")
    restore = Alarm(desk.stack, "messages-damaged").section().link("Restore")
    save_again_and_replay(desk, restore.link("have those stories saved"), STORY)
    desk.check_consumer()


def regional_outage(desk: Desk) -> None:
    """Stories are killed and erased between the backups of the two tables, and after both."""
    steps = Section("docs/aws-recover.md", "survive-a-regional-outage")
    erasures = [f"storybus stories erase {story} --yes --wait" for story in ("early", "late")]
    desk.save(STORY)
    erased = [desk.save("early"), desk.save("late")]
    del desk.newest["early"], desk.newest["late"]
    archive = back_up(desk, "archive")
    kill = desk.save(STORY, "KILLED")
    desk.shell.paste(erasures[0])
    bus = back_up(desk, "bus")
    desk.shell.paste(erasures[1])
    desk.consume()
    desk.handled.clear()

    desk.stack.storybus("restore-stack", "--table", "archive", "--backup", archive, "--yes")
    desk.stack.storybus("restore-stack", "--backup", bus, "--yes")
    if steps.says("repeat the erasures"):
        desk.shell.paste("\n".join(erasures))
    alarm = Alarm(desk.stack, "held")
    check(alarm.section().text == steps.link("end the hold").text, "held has other advice")
    desk.shell.paste(*alarm.section().blocks)
    desk.producer.call("jwt/messages", kill)
    stories = outdated_stories(desk, steps.link("look for outdated"))
    check(stories == {STORY}, f"the commands list {stories} as outdated")
    save_again(desk, stories)
    desk.shell.paste(*steps.blocks)
    desk.check_consumer()
    check(all(one not in desk.handled for one in erased), "an erased story is back")


def job_set_aside(desk: Desk) -> None:
    """The sweep waits three minutes before it continues a job."""
    alarm = Alarm(desk.stack, "set-aside-replay-failed")
    desk.save(STORY, "KILLED")
    desk.workspace.drain(desk.consumer)
    with faults.failing(desk.stack, "replay"):
        job = json.loads(desk.shell.paste('storybus replay "$CONSUMER" --latest --json'))["job_id"]
    wait_for(alarm.name, alarm.queued)
    desk.shell.paste(*alarm.section().blocks, QUEUE="replay-failed")

    def is_done() -> bool:
        desk.stack.sweep()
        return bool(desk.workspace.admin(f"jobs/{job}")["state"] == "done")

    wait_for("the end of the job", is_done)
    desk.check_consumer()
    check(not alarm.queued(), f"{alarm.name} goes on")


SHORT = (undelivered, letters_set_aside, subscriptions_deleted)
LONG = (
    topic_drops,
    archive_failed,
    letter_damaged,
    archive_restored,
    job_set_aside,
    regional_outage,
)


def run(stack: Stack, cases: Iterable[Callable[[Desk], None]] = SHORT) -> None:
    for case in cases:
        with tempfile.TemporaryDirectory() as directory:
            case(Desk(stack, pathlib.Path(directory)))
