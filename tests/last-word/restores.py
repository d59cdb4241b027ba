"""The operator's backups and restores, by "After a restore" in docs/operating.md."""

from checks.programs import Failed, wait_for
from storybus_client import StoryConflict

CALL = "the call to the wire"
RESET = "the resets"
# The bus cannot know of an erasure that it has lost, so the operator never skips those.
SKIPPED_STEPS = [None, None, CALL, RESET]


class Restores:
    def __init__(self, newsroom):
        self.newsroom = newsroom
        self.bus = newsroom.bus
        #: The operator's only list: the stories that were erased since the backup, or freed.
        self.erased_or_freed = set()

    def back_up(self):
        self.erased_or_freed.clear()
        self.filters = {vendor.name: vendor.topic_prefix for vendor in self.newsroom.vendors}
        self.newsroom.note("backups")
        self.bus.back_up()

    def restore(self):
        newsroom = self.newsroom
        is_copied = newsroom.dice.random() < 0.3 and not self.bus.is_shared
        skipped = newsroom.dice.choice(SKIPPED_STEPS)
        self.work_at_the_desk()
        newsroom.planning.drain()
        self.bus.restore(self.work_at_the_desk, is_copied)
        newsroom.note("restores")
        if is_copied:
            newsroom.note("copied backups")
        if not self.what_is_left():
            raise Failed("the bus does not show its restore")
        self.repeat_changes_of_clients()
        self.wait_for_the_relay()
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

    def repeat_changes_of_clients(self):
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
