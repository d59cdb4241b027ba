"""Waits until all is quiet, and compares the inboxes with the producers and the bus."""

import time

from checks.programs import Failed
from vendors import Recorder

PATIENCE = 300
# What a story's page calls a consumer that it does not vouch for.
WARNINGS = ("behind", "no_snapshot", "not_known", "tell_by_hand")


class StoryFailed(Failed):
    def __init__(self, story, text):
        super().__init__(text)
        self.story_id = story.id


def judge(newsroom):
    for vendor in newsroom.vendors:
        vendor.query("DELETE FROM bad_release")
        if not vendor.process:
            vendor.restart()
    newsroom.note("first checks")
    settle(newsroom)
    require_order_of_events(newsroom)
    for changes in newsroom.restores.client_changes:
        changes.check()
    if not newsroom.has_faults:
        require_green(newsroom, settle(newsroom))
        require_events(newsroom, is_in_order=True)
    for story, vendor, fault in wrong_copies(newsroom):
        said = warning_about(newsroom, story, vendor)
        if not (newsroom.has_faults and said):
            raise StoryFailed(story, f"{fault}, and no warning names the story or its producer")
        newsroom.note("wrong copies that the bus has named", story, f"{fault}: {said}")
    if newsroom.has_faults:
        mend(newsroom)
    for vendor in newsroom.vendors:
        doubled = vendor.query("SELECT message_id FROM effects GROUP BY 1 HAVING count(*) > 1")
        if doubled and vendor.has_inbox:
            raise Failed(f"these had two effects at {vendor.name}: {doubled}")


def mend(newsroom):
    """The remedies of the manual have to leave no wrong copy, and no warning."""
    newsroom.restores.finish()
    settle(newsroom)
    for story in newsroom.stories:
        if story.state and story_page(newsroom, story).get("refused_snapshot"):
            newsroom.reset(story, story_type=story.state["story_type"])
    newsroom.planning.drain()
    for vendor in newsroom.vendors:
        newsroom.run_job("replay", vendor, "--latest")
    settle(newsroom)
    for story, _, fault in wrong_copies(newsroom):
        raise StoryFailed(story, f"{fault}, after a replay of the last snapshots")
    require_no_warning(newsroom)
    # Only a newcomer shows whether a replay keeps the epochs.
    newsroom.run_job("replay", newsroom.add_vendor("pull"), "--last=1h")
    settle(newsroom)
    for story, _, fault in wrong_copies(newsroom):
        raise StoryFailed(story, f"{fault}, after a replay of the whole time")
    for vendor in newsroom.vendors:
        newsroom.run_job("redrive", vendor, "--all")
        newsroom.run_job("replay", vendor, "--last=1h")
    settle(newsroom)
    require_no_warning(newsroom)
    for vendor in newsroom.vendors:
        newsroom.run_job("replay", vendor, "--latest")
    settle(newsroom)
    for story, _, fault in wrong_copies(newsroom):
        raise StoryFailed(story, f"{fault}, after a redrive and a replay of everything")
    require_no_warning(newsroom)
    require_events(newsroom, is_in_order=False)


def settle(newsroom):
    """Returns `storybus status` when the outbox and all queues are empty."""
    newsroom.planning.drain()
    end = time.monotonic() + PATIENCE
    # On AWS a message is in no queue for a moment, and the archive is late.
    wanted = 5 if newsroom.bus.is_shared else 1
    quiet = 0
    while quiet < wanted:
        time.sleep(1)
        status = newsroom.bus.json("status", "--workspace", newsroom.bus.tenant)
        vendors = [it for it in status["consumers"] if not it["name"].startswith(Recorder.NAME)]
        busy = [it for it in vendors if it["visible"] or it["in_flight"]]
        quiet = 0 if busy else quiet + 1
        if time.monotonic() > end:
            raise Failed(f"after {PATIENCE} s, these still have messages: {busy}")
    return status


def wrong_copies(newsroom):
    for story in newsroom.stories:
        for vendor in newsroom.vendors:
            if not (story.state and story.topic.startswith(vendor.topic_prefix)):
                continue
            sql = "SELECT headline, story_type FROM stories WHERE story_id = ?"
            has = vendor.query(sql, story.id)
            right = [[(story.state["headline"], story.state["story_type"])]]
            # If its filter of that time has left the takedown out, it has got a blank one.
            was_left_out = any(not story.topic.startswith(it) for it in vendor.former_prefixes)
            if was_left_out and story.state["story_type"] in ("KILLED", "SPIKED"):
                right.append([("Withdrawn", story.state["story_type"])])
            if story.is_erased:
                right = [[("Erased", "KILLED")], []]
            newsroom.counts["compared copies"] += 1
            if has not in right:
                yield story, vendor, f"{vendor.name} has {has} of {story.id}, not {right[0]}"


def story_page(newsroom, story):
    return newsroom.bus.read("story-status", story_id=story.id) or {"consumers": []}


def warning_about(newsroom, story, vendor):
    """What the bus says of this consumer, or after a restore of the story or its producer."""
    page = story_page(newsroom, story)
    copy = next((it for it in page["consumers"] if it["name"] == vendor.name), {})
    if copy.get("state") in WARNINGS and copy["reason"]:
        return copy
    if not newsroom.bus.was_restored:
        return None
    producers = newsroom.restores.producers_left()
    return page.get("refused_snapshot") or producers.get(story.producer.login["client_id"])


def require_order_of_events(newsroom):
    """Whatever was restored, the bus has queued each event, and in the order of its outbox.

    The events of two outboxes are in order too, or a restore has named their story.
    """
    recorded = newsroom.recorder.read_all()
    # A restore on AWS leaves the queues as they are, so they can get a message twice.
    if newsroom.bus.is_shared:
        recorded = list(dict.fromkeys(recorded))
    for story in newsroom.stories:
        sent = [event.message_id for event in story.events]
        newsroom.counts["events in order"] += len(sent)
        if (got := [it for it in recorded if it in sent]) != sent:
            raise StoryFailed(story, f"the bus has queued the events {got}, not {sent}")
        sent = story.ids_of_all_events
        got = [it for it in recorded if it in sent]
        if sorted(got) != sorted(sent):
            raise StoryFailed(story, f"of two producers' events {sent}, the bus has only {got}")
        if got != sent and story.id not in newsroom.restores.reordered_stories:
            raise StoryFailed(story, "two producers' events have swapped, and no restore says so")
        newsroom.counts["swaps that a restore has named"] += got != sent


def require_green(newsroom, status):
    hints = [it for it in status["consumers"] if it["hints"]] + status["producers"]
    if hints or status["hints"]:
        raise Failed(f"a run without faults ends with hints: {status}")
    for story in newsroom.stories:
        page = story.state and newsroom.bus.read("story-status", story_id=story.id)
        if story.state and (
            page["refused_snapshot"] or any(it["state"] in WARNINGS for it in page["consumers"])
        ):
            raise StoryFailed(story, f"a run without faults ends with this page: {page}")


def require_no_warning(newsroom):
    """A consumer whose filter has left the story may keep an old copy, and so its warning."""
    for story in newsroom.stories:
        if not story.state:
            continue
        page = newsroom.bus.read("story-status", story_id=story.id)
        names = [it.name for it in newsroom.vendors if story.topic.startswith(it.topic_prefix)]
        listed = [it for it in page["consumers"] if it["name"] in names]
        newsroom.counts["pages without a warning"] += 1
        if page["refused_snapshot"] or any(it["state"] in WARNINGS for it in listed):
            raise StoryFailed(story, f"after the remedies, the story's page still warns: {page}")


def require_events(newsroom, is_in_order):
    for story in newsroom.stories:
        sent = [event.message_id for event in story.events]
        for vendor in newsroom.vendors:
            if story.topic.startswith(vendor.topic_prefix):
                rows = vendor.query("SELECT message_id FROM effects ORDER BY rowid")
                got = [message_id for (message_id,) in rows if message_id in sent]
                if not vendor.has_inbox:
                    got = list(dict.fromkeys(got))
                if sorted(got) != sorted(sent) or (is_in_order and got != sent):
                    raise StoryFailed(story, f"{vendor.name} has the events {got}, not {sent}")
