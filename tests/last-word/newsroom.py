"""What editors, vendors and the operator do in one seed."""

import collections
import dataclasses
import random
import time

from producers import Compliance, Planning, Wire
from restores import Restores
from vendors import WAYS, Recorder, Vendor
from verdict import settle

STORIES = 8
STEPS_OF_A_PHASE = 25
DESKS = ["som.story.news", "som.story.sport"]
FILTERS = ["som.story", "som.story", *DESKS]
# A replay or a redrive that has found nothing.
DONE_OR_NOTHING = (0, 8)


@dataclasses.dataclass
class Story:
    id: str
    topic: str
    producer: Planning | Wire
    #: The last word of its producer, unless it is erased.
    state: dict | None = None
    is_erased: bool = False
    events: list = dataclasses.field(default_factory=list)
    #: Those of its producer and those of the compliance desk, in the order of their making.
    ids_of_all_events: list = dataclasses.field(default_factory=list)

    @property
    def is_open(self):
        return not self.is_erased and (self.state or {}).get("story_type") != "KILLED"


class Newsroom:
    def __init__(self, seed, bus, running):
        self.dice = random.Random(seed)
        self.seed = seed
        self.bus = bus
        self.running = running
        self.has_faults = seed % 5 != 0 or bus.is_shared
        self.began = time.monotonic()
        self.history = []
        self.counts = collections.Counter()
        self.vendors = []
        self.restores = Restores(self)

    def note(self, kind, story=None, detail=""):
        self.counts[kind] += 1
        seconds = time.monotonic() - self.began
        about = story and story.id
        self.history.append((about, f"{seconds:6.1f} s  {kind} {about or ''} {detail}"))

    def work(self):
        self.planning = Planning(self.bus, self.seed, self.running)
        self.wire = Wire(self.bus, self.running)
        self.compliance = Compliance(self.bus)
        self.stories = [
            Story(f"story-{number}", self.dice.choice(DESKS), producer)
            for number, producer in enumerate([self.planning, self.wire] * (STORIES // 2))
        ]
        for way in WAYS:
            self.add_vendor(way)
        self.recorder = Recorder(self.bus)
        self.phase()
        restores = 1 if self.bus.is_shared else self.dice.choice([0, 1, 1, 2]) * self.has_faults
        for number in range(restores):
            if number == 0 or self.dice.random() < 0.5:
                self.restores.back_up()
            else:
                self.note("backups that are restored twice")
            self.phase()
            if self.seed % 2:
                self.rush()
            self.restores.restore()
        # Later edits can hide what a restore has lost, and a new consumer shows it.
        if restores and self.seed % 2:
            self.add_vendor("pull")
        else:
            self.phase()

    def phase(self):
        weights = {self.edit: 30, self.kill_story: 2, self.send_event: 6}
        if self.has_faults:
            weights |= {self.release: 4, self.redrive: 2, self.purge: 2, self.replay: 4}
            weights |= {self.join: 1, self.change_filter: 2, self.reset: 2, self.erase: 1}
            weights |= {self.kill_process: 3, self.take_offline: 2}
        count = STEPS_OF_A_PHASE // 2 if self.bus.is_shared else STEPS_OF_A_PHASE
        for step in self.dice.choices(list(weights), list(weights.values()), k=count):
            step(self.dice.choice(self.stories), self.dice.choice(self.vendors))

    def rush(self):
        """Each story gets two more snapshots, which the restore will lose."""
        for vendor in self.vendors:
            vendor.query("DELETE FROM bad_release")
            if not vendor.process:
                vendor.restart()
        for story in self.stories * 2:
            self.edit(story, None)
        settle(self)

    # Editors

    def save(self, story, story_type):
        headline = f"Version {len(self.history)}"
        story.state = {"story_id": story.id, "slug": "S", "headline": headline}
        story.state["story_type"] = story_type
        self.note("saves", story, f"{headline}, {story_type}, on {story.topic}")
        story.producer.save(story.state, story.topic)

    def edit(self, story, _):
        if story.is_open:
            self.save(story, "PLANNED")

    def kill_story(self, story, _):
        if story.is_open and story.state:
            self.save(story, "KILLED")

    def send_event(self, story, _):
        if story.is_open and story.state and story.producer is self.planning:
            story.events.append(self.planning.enqueue_event(story.id, story.topic))
            story.ids_of_all_events.append(story.events[-1].message_id)
            self.note("events", story, story.events[-1].message_id)

    def overrule(self, story):
        """The compliance desk answers an event of the story's producer."""
        self.send_event(story, None)
        self.planning.drain()
        story.ids_of_all_events.append(self.compliance.answer(story.events[-1]))
        self.note("events of a second producer", story, story.ids_of_all_events[-1])

    # Vendors

    def release(self, story, vendor):
        """A bad one, or its fix."""
        if vendor.query("DELETE FROM bad_release RETURNING 1"):
            self.note("fixes", detail=vendor.name)
        else:
            vendor.query("INSERT INTO bad_release VALUES (?)", story.id)
            self.note("bad releases", story, vendor.name)

    def take_offline(self, _, vendor):
        """Or back online."""
        if vendor.process:
            self.note("stopped consumers", detail=vendor.name)
            vendor.stop()
        else:
            self.note("started consumers", detail=vendor.name)
            vendor.restart()

    def kill_process(self, _, vendor):
        victims = {"bus": self.bus.kill, "relay": self.planning.restart_relay}
        victims[vendor.name] = vendor.restart
        name = self.dice.choice(list(victims))
        self.note("killed processes", detail=name)
        victims[name]()

    # The operator

    def add_vendor(self, way):
        name = f"{way}-{len(self.vendors)}"
        vendor = Vendor(name, way, self.dice.choice(FILTERS), self.bus.where)
        self.running.callback(vendor.stop)
        self.vendors.append(vendor)
        self.register(vendor)
        return vendor

    def register(self, vendor):
        self.note("consumers", detail=f"{vendor.name} for {vendor.topic_prefix}")
        vendor.register(self.bus, max_receives=2 if self.has_faults else 5)
        vendor.restart()

    def join(self, *_):
        vendor = self.add_vendor(self.dice.choice(list(WAYS)))
        if self.dice.random() < 0.7:
            self.run_job("replay", vendor, "--latest")

    def run_job(self, kind, vendor, *flags):
        self.note(f"{kind}s", detail=" ".join([vendor.name, *flags]))
        self.bus.command(kind, vendor.name, *flags, "--wait", codes=DONE_OR_NOTHING)

    def redrive(self, _, vendor):
        self.run_job("redrive", vendor, "--all", *self.dice.choice([["--keep-outdated"], []]))

    def replay(self, story, vendor):
        kinds = [["--latest"], ["--latest", "--skip-ended"], ["--last=1h"], ["--last=3s"]]
        kinds.append(["--last=1h", f"--story={story.id}", "--with-events"])
        self.run_job("replay", vendor, *self.dice.choice(kinds))

    def purge(self, _, vendor):
        self.note("purges", detail=vendor.name)
        # SQS takes one purge of a queue a minute.
        codes = (0, 3, 4) if self.bus.is_shared else (0,)
        self.bus.command("queue", "purge", vendor.name, "--yes", codes=codes)

    def change_filter(self, _, vendor):
        vendor.former_prefixes.add(vendor.topic_prefix)
        vendor.topic_prefix = self.dice.choice(FILTERS)
        self.set_filter(vendor)

    def set_filter(self, vendor):
        self.note("filter changes", detail=f"{vendor.name} to {vendor.topic_prefix}")
        self.bus.command("consumers", "update", vendor.name, "--topic-prefix", vendor.topic_prefix)

    def reset(self, story, _=None, story_type="PLANNED"):
        """The story begins again with the number 1, also after a kill or an erasure."""
        if story.state:
            self.planning.drain()
            self.note("resets", story)
            # After a restore, the bus may not know the story.
            self.bus.command("stories", "reset", story.id, "--yes", codes=(0, 3))
            story.producer.forget(story.id)
            if story.is_erased:
                self.restores.erased_or_freed.add(story.id)
            story.is_erased = False
            self.save(story, story_type)

    def erase(self, story, _=None):
        if story.state:
            self.planning.drain()
            # A restore can have lost the whole story, and its producer may not have been called.
            may_be_lost = story.producer is self.wire and self.bus.was_restored
            if may_be_lost and not self.bus.knows(story.id):
                self.note("placeholders", story)
                self.wire.send_again(story.state | {"headline": "To be erased"}, story.topic)
            self.note("erasures", story)
            self.bus.command("stories", "erase", story.id, "--yes", "--wait")
            story.is_erased = True
            story.events.clear()
            story.ids_of_all_events.clear()
            self.restores.erased_or_freed.add(story.id)
