"""Draws saves and faults together, and checks what the consumer gets.

A second system writes only the stories in SHARED. A restored row of such a story still counts, so
their order is not checked, and the program saves them once more at the end.
"""

import itertools
import os
import random
import time

import pytest
from desk import REPEATED_TAG, gate, state

SEEDS = int(os.environ.get("STORYBUS_SEEDS", "1"))
OWN, SHARED = ["a", "b", "c", "d"], ["x", "y"]
WEIGHTS = {
    "edit": 30,
    "repeat": 5,
    "invalid": 6,
    "event": 6,
    "kill": 2,
    "late_commit": 5,
    "legal": 10,
    "crash": 3,
    "second_relay": 1,
    "back_up_table": 3,
    "restore_table": 3,
    "back_up_outbox": 3,
    "restore_outbox": 3,
    "lose_outbox": 2,
}


class Simulation:
    def __init__(self, desk, seed):
        self.desk, self.random, self.numbers = desk, random.Random(seed), itertools.count(1)
        self.newest, self.killed, self.tellings = {}, set(), []
        self.gates = {story: [] for story in SHARED}
        self.open_transactions, self.backups = {}, set()

    def story(self):
        """A story's next save waits for its open transaction, as behind a lock on its row."""
        story = self.random.choice(OWN + SHARED)
        if story in self.open_transactions:
            self.commit(story)
        return story

    def commit(self, *stories):
        for story in stories or list(self.open_transactions):
            with self.open_transactions.pop(story) as db:
                db.commit()

    def edit(self, story=None, db=None):
        story, number = story or self.story(), next(self.numbers)
        self.desk.save(state(str(number), story), db=db)
        if story not in self.killed:
            self.newest[story] = number

    def repeat(self):
        story = self.story()
        self.desk.save(state(str(self.newest[story]), story))

    def invalid(self):
        self.desk.save(state("invalid", self.story(), tags=REPEATED_TAG))

    def event(self):
        self.tellings.append(self.desk.save_event(self.story()))

    def kill(self):
        story = self.story()
        tags = {"tags": REPEATED_TAG} if self.random.random() < 0.5 else {}
        self.desk.save(state(str(self.newest[story]), story, story_type="KILLED", **tags))
        self.killed.add(story)

    def late_commit(self):
        story = self.story()
        self.open_transactions[story] = self.desk.vendor.connect()
        self.edit(story, self.open_transactions[story])

    def legal(self):
        story, added = self.random.choice(SHARED), gate(str(next(self.numbers)))

        def change(last):
            return {"editorial_gates": [*last.get("editorial_gates", []), added]}

        if self.desk.change_as_legal(story, change):
            self.gates[story].append(added)

    def crash(self):
        self.desk.stop()
        self.desk.start()

    def second_relay(self):
        self.desk.start()

    def back_up_table(self):
        self.commit()
        self.desk.back_up_table()
        self.backups.add("table")

    def restore_table(self):
        if "table" in self.backups:
            # No relay can send a row that a restore has removed before it was copied.
            self.commit()
            self.crash()
            self.desk.results()
            self.desk.restore_table()
            if self.random.random() < 0.5:
                self.lose_outbox()
            else:
                self.desk.start()

    def back_up_outbox(self):
        self.desk.back_up_outbox()
        self.backups.add("outbox")

    def restore_outbox(self):
        if "outbox" in self.backups:
            self.backups.remove("outbox")
            self.desk.restore_outbox()
            self.desk.start()

    def lose_outbox(self):
        self.backups.discard("outbox")
        self.desk.lose_outbox()
        self.desk.start()

    def run(self):
        for story in OWN + SHARED:
            self.edit(story)
        self.desk.start()
        for action in self.random.choices(list(WEIGHTS), list(WEIGHTS.values()), k=90):
            print(action, end=" ")
            getattr(self, action)()
            time.sleep(self.random.choice([0.002, 0.002, 0.03, 0.25]))
        self.commit()
        for story in SHARED:
            self.edit(story)
        self.crash()


@pytest.mark.parametrize("seed", range(SEEDS))
def test_each_story_ends_with_its_newest_state(desk, seed):
    simulation = Simulation(desk, seed)
    simulation.run()
    assert not [it for it in desk.results() if it.startswith("refused")]
    for story in OWN + SHARED:
        snapshots, is_killed = desk.snapshots(story), story in simulation.killed
        versions = [(int(it["headline"]), it["story_type"] == "KILLED") for it in snapshots]
        assert versions[-1][1] == is_killed, story
        if story in OWN or not is_killed:
            assert versions[-1][0] == simulation.newest[story], story
        if story in OWN:
            assert versions == sorted(set(versions)), story
        else:
            assert snapshots[-1].get("editorial_gates", []) == simulation.gates[story], story
    events = [it["payload"] for it in desk.received() if it["message_type"] != "story.context"]
    assert sorted(it["telling_id"] for it in events) == sorted(simulation.tellings)
    assert not desk.vendor.sql("SELECT id FROM storybus_saves WHERE payload IS NOT NULL")
