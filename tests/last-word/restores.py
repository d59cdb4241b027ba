"""The operator's backups and restores, by "After a restore" in docs/backups.md."""

import datetime
import random
import time

from checks.programs import Failed, wait_for
from client_changes import ClientChanges
from storybus_client import StoryConflict

CALL = "the call to the wire"
RESET = "the resets"
# The bus cannot know of an erasure that it has lost, so the operator never skips those.
SKIPPED_STEPS = [None, None, CALL, RESET]
# How long the operator reads the steps. A running relay asks the bus within this time.
READING_SECONDS = 4


class Restores:
    def __init__(self, newsroom):
        self.newsroom = newsroom
        self.bus = newsroom.bus
        #: The operator's only list: the stories that were erased since the backup, or freed.
        self.erased_or_freed = set()
        # With dice of their own, these draws leave the other steps of a seed as they are.
        self.dice = random.Random(f"restores {newsroom.seed}")
        self.client_changes = []
        #: Those since the newest backup.
        self.lost_changes = None
        #: When the newest backup was taken, if it is a snapshot of the disk.
        self.snapshot_time = None
        self.shared_stories = set()
        self.reordered_stories = set()

    def back_up(self):
        self.erased_or_freed.clear()
        self.filters = {vendor.name: vendor.topic_prefix for vendor in self.newsroom.vendors}
        self.lost_changes = None
        if self.dice.random() < 0.7:
            self.lost_changes = ClientChanges(self.newsroom, len(self.client_changes))
            self.client_changes.append(self.lost_changes)
        self.snapshot_time = None
        if self.dice.random() < 0.4 and not self.bus.is_shared:
            self.newsroom.note("snapshots of the disk")
            self.bus.take_disk_snapshot()
            self.snapshot_time = time.time()
        else:
            self.newsroom.note("backups")
            self.bus.back_up()
        if self.lost_changes:
            self.lost_changes.make()

    def restore(self):
        newsroom = self.newsroom
        is_copied = newsroom.dice.random() < 0.3 and not self.bus.is_shared
        skipped = newsroom.dice.choice(SKIPPED_STEPS)
        self.work_at_the_desk()
        self.share_a_story()
        newsroom.planning.drain()
        if self.snapshot_time:
            # A bus that starts on such a copy cannot know that it has lost anything.
            is_copied = False
            if self.dice.random() < 0.5:
                newsroom.note("backups of a snapshot")
                self.bus.back_up_the_snapshot()
        self.bus.restore(self.work_at_the_desk, is_copied)
        newsroom.note("restores")
        if is_copied:
            newsroom.note("copied backups")
        if not self.what_is_left():
            raise Failed("the bus does not show its restore")
        self.require_time_of_snapshot()
        if self.lost_changes:
            time.sleep(READING_SECONDS)
        self.repeat_changes_of_clients()
        for story_id in sorted(self.erased_or_freed):
            self.bus.command("stories", "erase", story_id, "--yes", "--wait")
        self.bus.resume()
        self.wait_for_the_relay()
        newsroom.compliance.run_relay()
        self.note_reordered_stories()
        if skipped != CALL:
            self.call_the_wire()
        self.repeat_erasures()
        if skipped != RESET:
            self.reset_refused_stories()
        if skipped:
            newsroom.note("skipped steps", detail=skipped)
        else:
            self.bus.command("restores", "close", "--yes")

    def finish(self):
        """Takes the steps that were skipped."""
        if self.what_is_left():
            self.call_the_wire()
            self.reset_refused_stories()
            self.bus.command("restores", "close", "--yes")

    def what_is_left(self):
        return next(iter(self.bus.json("restores", "show")["restores"]), None)

    def producers_left(self):
        left = self.what_is_left() or {"producers": []}
        return {it["client_id"]: it["state"] for it in left["producers"]}

    def work_at_the_desk(self):
        """Only the outbox takes messages while the bus is away."""
        newsroom = self.newsroom
        stories = [story for story in newsroom.stories if story.producer is newsroom.planning]
        steps = [newsroom.send_event] * 4 + [newsroom.edit] * 3 + [newsroom.kill_story]
        for step in newsroom.dice.choices(steps, k=6):
            step(newsroom.dice.choice(stories), None)

    def share_a_story(self):
        newsroom = self.newsroom
        stories = [it for it in newsroom.stories if it.producer is newsroom.planning]
        stories = [it for it in stories if it.state and it.is_open]
        if stories and self.dice.random() < 0.6:
            story = self.dice.choice(stories)
            self.shared_stories.add(story.id)
            newsroom.overrule(story)

    def require_time_of_snapshot(self):
        """A seed is shorter than the margin of a resend, which would hide a wrong time."""
        shown = self.what_is_left()["backed_up_at"]
        seconds = datetime.datetime.fromisoformat(shown).timestamp()
        if self.snapshot_time and seconds > self.snapshot_time:
            raise Failed(f"the snapshot of the disk is older than {shown}, which the restore shows")

    def note_reordered_stories(self):
        named = set(self.what_is_left().get("reordered_stories", []))
        if needless := named - self.shared_stories:
            raise Failed(f"the restore names stories with only one producer: {needless}")
        self.reordered_stories |= named

    def repeat_changes_of_clients(self):
        if self.lost_changes:
            self.lost_changes.repeat()
        for vendor in self.newsroom.vendors:
            if vendor.name not in self.filters:
                self.newsroom.register(vendor)
                self.newsroom.run_job("replay", vendor, "--latest")
            elif vendor.topic_prefix != self.filters[vendor.name]:
                self.newsroom.set_filter(vendor)

    def wait_for_the_relay(self):
        planning = self.newsroom.planning

        def has_finished():
            return self.producers_left().get(planning.login["client_id"]) in (None, "incomplete")

        wait_for("the relay's resend", has_finished, self.bus.where / "relay.log")
        planning.drain()

    def call_the_wire(self):
        for story in self.newsroom.stories:
            if story.state and story.producer is self.newsroom.wire and not story.is_erased:
                self.newsroom.note("present states sent again", story)
                try:
                    story.producer.send_again(story.state, story.topic)
                except StoryConflict:
                    # The restore has lost a reset, and the library's error asks for it.
                    self.newsroom.note("conflicts that the wire reports", story)
                    self.newsroom.reset(story, story_type=story.state["story_type"])

    def repeat_erasures(self):
        """Once more, because resent events without a story_id have passed."""
        for story in self.newsroom.stories:
            if story.id in self.erased_or_freed:
                is_freed = not story.is_erased
                self.newsroom.erase(story)
                if is_freed:
                    self.newsroom.reset(story, story_type=story.state["story_type"])

    def reset_refused_stories(self):
        self.newsroom.planning.drain()
        listed = {it["story_id"] for it in self.what_is_left()["stories"]}
        for story in self.newsroom.stories:
            if story.id in listed:
                self.newsroom.note("stories that the restore has listed", story)
                self.newsroom.reset(story, story_type=story.state["story_type"])
