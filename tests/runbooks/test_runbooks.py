"""Provokes each alert that an operator ends with our commands, and follows our own advice.

    PROGRAM=target/debug/storybus python3 tests/runbooks/test_runbooks.py

The commands come from the alert's runbook and from what the program prints. Afterwards the alert's
condition has ended, a consumer without an inbox has the newest snapshots, and nothing has changed
for a bystander. It needs libfaketime.
"""

import json
import os
import shlex
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "tools"))
from devtools.servers import free_port
from newsroom import CONSUMER, Newsroom, scrape, wait_for
from runbooks import Alert, commands_in, section

PROGRAM = Path(os.environ["PROGRAM"]).resolve()
HOUR = 3600
DAY = 24 * HOUR
STORY = "the mayor's trial, day 2"
STATUS = ["storybus status"]
EMPTY_A_QUEUE = section("docs/redeliver.md", "empty-a-queue")


class Runbooks(unittest.TestCase):
    def setUp(self):
        folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.room = self.enterContext(Newsroom(PROGRAM, folder))
        self.room.add_producer("bystander")
        self.room.publish("weather", 5, by="bystander")
        self.room.consume()
        self.metrics = self.room.metrics
        self.mark_bystander()

    def mark_bystander(self):
        """No advice for another story may end the mark of this refusal."""
        earlier = self.bystander()["marked"]
        self.room.publish("weather", 5, by="bystander", status=409)
        wait_for("the bystander's mark", lambda: self.bystander()["marked"] != earlier)
        self.before = self.bystander()

    def bystander(self):
        room = self.room
        producer = room.admin(f"producers/{room.clients['bystander']['client_id']}")
        return {
            "producer": {key: producer[key] for key in ("disabled", "system_ids", "message_types")},
            "marked": room.admin("stories?mark=refused&search=weather")["stories"],
            "deliveries": [it for it in room.handled if it["story_id"] == "weather"],
        }

    def fires(self, name):
        alert = Alert(name)
        wait_for(name, lambda: alert.count(self.metrics()))
        return alert

    def assert_ended_without_harm(self, alert, may_get_blank=False):
        room = self.room
        room.consume()
        if may_get_blank:
            room.handled[:] = [it for it in room.handled if it["slug"] != "WITHDRAWN"]
        wait_for(f"the end of {alert.name}", lambda: not alert.count(self.metrics()))
        if room.endpoint_status:
            wait_for("the pushes", lambda: all(it in room.handled for it in room.newest.values()))
        self.assertEqual({it["story_id"]: it for it in room.handled}, room.newest)
        self.assertEqual(self.bystander(), self.before)
        room.publish("weather", 1, by="bystander", status=409)

    def publish_and_kill(self):
        return self.room.publish(STORY, 1), self.room.publish(STORY, 2, "KILLED")

    def reject_before_a_kill(self):
        """One dead letter is outdated, and one is not."""
        self.room.publish(STORY, 1)
        self.room.publish("ferry", 1)
        self.room.consume("--reject", "the database is down")
        self.room.publish(STORY, 2, "KILLED")
        self.room.consume()

    def test_a_consumer_has_stopped(self):
        self.publish_and_kill()
        self.room.restart_after(HOUR)
        alert = self.fires("StorybusConsumerStalled")
        self.room.follow(alert.commands(end="Here"))
        self.assert_ended_without_harm(alert)

    def test_a_failing_snapshot_holds_back_a_kill(self):
        room = self.room
        failing, kill = self.publish_and_kill()
        queue = f"{room.workspace}/consumers/{room.clients[CONSUMER]['client_id']}/messages?max=1"
        for _ in range(3):
            room.restart_after(HOUR)
            (received,) = room.bus.call(room.login(CONSUMER), queue)["messages"]
            self.assertEqual(received["envelope"]["message_id"], failing)
        alert = self.fires("StorybusConsumerStalled")
        # On a quiet night it looks like an outage, so the program only refers to the manual.
        room.follow(alert.commands(end="Here"))
        self.assertIn("#free-a-story", room.program.run("message", "show", failing))
        self.assertEqual(room.program.run("dead-letters", "list", CONSUMER).count(failing), 0)
        steps = commands_in(section("docs/troubleshooting.md", "free-a-story"))
        room.follow(steps, rundown=CONSUMER, KILL_ID=kill, MESSAGE_ID=failing)
        self.assert_ended_without_harm(alert)
        room.follow(STATUS)
        self.assert_ended_without_harm(Alert("StorybusDeadLetters"))

    def test_a_consumer_was_left_off(self):
        for flag in ("--pause", "--disable"):
            self.room.follow([f"storybus consumers update CONSUMER {flag} --json"])
            self.room.publish(f"after {flag}", 1)
            self.room.restart_after(2 * DAY)
            alert = self.fires("StorybusConsumerLeftOff")
            self.room.follow(alert.commands(end="Here"))
            self.assert_ended_without_harm(alert)

    def test_a_push_endpoint_is_down(self):
        self.room.switch_to_push(503)
        failing, _ = self.publish_and_kill()
        for number in range(8):
            self.room.publish(f"story-{number}", 1)
        alert = self.fires("StorybusPushEndpointDown")
        # That step is for a single failing message, as the runbook and the program say.
        self.room.declined += ("storybus message dead-letter ",)
        commands = alert.commands(end="storybus message dead-letter")
        self.room.follow(commands, web=CONSUMER, MESSAGE_ID=failing)
        self.room.endpoint_status = 204
        self.assert_ended_without_harm(alert)

    def test_a_push_endpoint_was_gone(self):
        self.room.switch_to_push(410)
        self.publish_and_kill()
        alert = self.fires("StorybusPushEndpointDown")
        self.room.endpoint_status = 204
        self.room.follow(alert.commands("410 Gone"), web=CONSUMER)
        self.assert_ended_without_harm(alert)

    def test_dead_letters_by_the_runbook(self):
        self.reject_before_a_kill()
        alert = self.fires("StorybusDeadLetters")
        commands = alert.commands("storybus redrive", "storybus pull")
        # With --json the program suggests nothing.
        self.room.follow(f"{command} --json" for command in commands)
        self.assert_ended_without_harm(alert)

    def test_dead_letters_by_the_suggestions(self):
        self.reject_before_a_kill()
        alert = self.fires("StorybusDeadLetters")
        self.room.follow(STATUS)
        self.assert_ended_without_harm(alert)

    def reject_a_kill(self):
        self.room.publish(STORY, 1)
        self.room.consume()
        self.room.publish(STORY, 2, "KILLED")
        self.room.consume("--reject", "the database is down")
        return self.fires("StorybusDeadLetters")

    def kill_and_archive(self):
        """The consumer has the live story. Returns a time before its kill."""
        self.room.publish(STORY, 1)
        self.room.consume()
        self.room.run_for(2)
        kill = self.room.publish(STORY, 2, "KILLED")
        self.room.publish(STORY, 3, "ARCHIVED")
        return self.room.admin(f"messages/{kill}")["published_at"]

    def assert_taken_down(self, alert):
        # The bus sends a blank takedown before or after the replay, because the story was archived.
        self.assert_ended_without_harm(alert, may_get_blank=True)
        types = [it["story_type"] for it in self.room.handled if it["story_id"] == STORY]
        self.assertEqual(types[:3], ["PLANNED", "KILLED", "ARCHIVED"])

    def give_up_a_kill(self):
        time = self.kill_and_archive()
        self.room.consume("--reject", "the database is down")
        alert = self.fires("StorybusDeadLetters")
        (delete,) = alert.commands("`storybus dead-letters delete CONSUMER` gives")
        self.room.follow([f"{delete} --all"])
        return alert, time

    def test_dead_letters_with_a_kill_are_given_up_by_the_runbook(self):
        alert, time = self.give_up_a_kill()
        self.assertIn("snapshots again](#empty-a-queue)", alert.runbook)
        self.room.follow(commands_in(EMPTY_A_QUEUE, "storybus replay", "On AWS"), TIME=time)
        self.assert_taken_down(alert)

    def test_dead_letters_with_a_kill_are_given_up_by_the_note(self):
        alert, time = self.give_up_a_kill()
        self.room.follow(commands_in(self.room.notes), TIME=time)
        self.assert_taken_down(alert)

    def test_a_story_was_archived_after_its_kill_failed(self):
        alert = self.reject_a_kill()
        self.room.publish(STORY, 3, "ARCHIVED")
        self.room.publish(STORY, 4, "KILLED")
        self.room.follow(alert.commands("kill the story again", "Or have"))
        self.assert_ended_without_harm(alert)

    def expire(self, name, provoke):
        self.room.restart_after(2 * DAY)
        provoke()
        self.room.restart_after(14 * DAY + HOUR)
        # After a gap in time, the bus deletes nothing for ten minutes.
        self.room.run_for(12)
        self.mark_bystander()
        alert = self.fires(name)
        self.room.follow(alert.commands("have expired", "does not end"))
        self.room.consume()
        # As the runbook says, only time ends these alerts.
        self.room.restart_after(DAY + HOUR)
        self.assert_ended_without_harm(alert)

    def test_messages_have_expired(self):
        self.expire("StorybusMessagesExpired", self.publish_and_kill)

    def test_dead_letters_have_expired(self):
        self.expire("StorybusDeadLettersExpired", self.reject_before_a_kill)

    def test_an_outdated_snapshot_is_delivered_again(self):
        room = self.room
        room.run_for(1)
        old = room.publish(STORY, 1)
        room.publish("-1", 1)
        room.run_for(1)
        kill = room.publish(STORY, 2, "KILLED")
        room.publish("-1", 2, "KILLED")
        room.consume()
        start, end = (room.admin(f"messages/{it}")["published_at"] for it in (old, kill))
        alert = Alert("StorybusMessagesExpired")
        (resend,) = alert.commands("`storybus replay CONSUMER --message", "They need")
        period = f"storybus replay CONSUMER --from {start} --wait"
        for command, deliveries in [(resend, 2), (f"{period} --to {end}", 4), (period, 4)]:
            before = len(room.handled)
            room.follow([command], ID=old)
            self.assert_ended_without_harm(alert)
            self.assertEqual(len(room.handled) - before, deliveries)

    def test_a_queue_with_a_kill_is_emptied_by_the_runbook(self):
        time = self.kill_and_archive()
        self.room.restart_after(HOUR)
        alert = self.fires("StorybusConsumerStalled")
        self.room.follow(commands_in(EMPTY_A_QUEUE, end="On AWS"), TIME=time)
        self.assert_taken_down(alert)

    def test_a_queue_with_a_kill_is_emptied_by_the_note(self):
        self.kill_and_archive()
        self.room.restart_after(HOUR)
        alert = self.fires("StorybusConsumerStalled")
        self.room.follow(["storybus queue purge CONSUMER"])
        self.room.follow(commands_in(self.room.notes))
        self.assert_taken_down(alert)

    def test_lost_dead_letters_are_replayed_after_a_restore(self):
        """The command is that for AWS."""
        room = self.room
        stories = [f"story-{number}" for number in range(100)]
        old = [room.publish(story, 1) for story in stories]
        for story in stories:
            room.publish(story, 2, "KILLED")
        room.consume()
        runbook = section("docs/aws-recover.md", "restore")
        (command,) = commands_in(runbook, "replay them by the", "- The queues")
        room.follow([f"{command} --wait --json"], **{"web": CONSUMER, "ID,ID": ",".join(old)})
        self.assert_ended_without_harm(Alert("StorybusDeadLetters"))

    def test_a_hold_was_forgotten(self):
        room = self.room
        self.publish_and_kill()
        room.restart_after(0, restores=True)
        alert = self.fires("StorybusHeld")
        room.publish(STORY, 3, "ARCHIVED", status=503)
        (resume,) = (it for it in alert.commands() if "resume" in it)
        room.run_with_suggestions(resume, {}, ["storybus restores close"])
        self.assert_ended_without_harm(alert)

    def test_a_producer_lacks_a_permission(self):
        self.room.add_producer("vendor", "asset.*")
        for number in (1, 2, 3):
            self.room.publish(STORY, number, by="vendor", status=403)
        alert = self.fires("StorybusProducerRefused")
        rule = self.room.admin("activity?limit=1")["activity"][0]["rule"]
        self.room.follow(alert.commands(end="A vendor can"), RULE=rule)
        self.room.follow(alert.commands("To correct", "Failed logins"), PRODUCER="vendor")
        self.room.publish(STORY, 4, by="vendor")
        self.assert_ended_without_harm(alert)

    def test_a_kill_was_a_mistake(self):
        room = self.room
        room.add_producer("vendor")
        room.publish("begun by the vendor", 1, by="vendor")
        for story in (STORY, "begun by the vendor"):
            room.publish(story, 7)
            for _ in range(2):
                room.publish(story, 2, "KILLED", by="vendor", status=409)
                alert = self.fires("StorybusKillRefused")
                room.follow(alert.commands("If the kill was a mistake"), STORY_ID=story)
                room.restart_after(0)
                self.assert_ended_without_harm(alert)

    def test_a_takedown_is_missing(self):
        room = self.room
        for advice in ("4. Unless", "**If the consumer"), ("**If the consumer",):
            story = f"story {len(advice)}"
            room.publish(story, 1)
            room.consume()
            room.publish(story, 2, "KILLED")
            room.follow(["storybus queue purge CONSUMER --yes"])
            room.run_for(1)
            alert = self.fires("StorybusTakedownMissing")
            room.follow(alert.commands(*advice), STORY_ID=story)
            room.consume()
            room.run_for(1)
            wait_for("the end of the alert", lambda it=alert: not it.count(self.metrics()))

    def test_a_kill_was_meant(self):
        self.room.publish(STORY, 7, "ARCHIVED")
        self.room.publish(STORY, 2, "KILLED", status=409)
        alert = self.fires("StorybusKillRefused")
        commands = alert.commands("1. Find", "2. Tell")
        self.room.follow(commands, STORY_ID=STORY, RULE="sequence_number.not_increasing")
        self.assertTrue(alert.count(self.metrics()), "the story is live, and the alert has ended")
        self.room.publish(STORY, 8, "KILLED")
        self.assert_ended_without_harm(alert)

    def test_a_backup_is_overdue(self):
        commands = Alert("StorybusBackupOverdue").commands("storybus backup --", "\nEND")
        (self.room.folder / "backups").mkdir()
        self.room.follow(commands, **{"/var/lib/storybus": "data", "$copy": "backups/first"})
        self.room.restart_after(2 * DAY)
        self.publish_and_kill()
        alert = self.fires("StorybusBackupOverdue")
        self.room.follow(commands, **{"/var/lib/storybus": "data", "$copy": "backups/second"})
        self.assert_ended_without_harm(alert)

    def test_a_kill_was_dropped_from_an_outbox(self):
        room = self.room
        room.publish(STORY, 1)
        kill = room.snapshot(STORY, 2, "KILLED")
        (room.folder / "kill.json").write_text(json.dumps(kill))
        room.running.close()
        room.program.attempt("send", "kill.json", "--max-attempts=1")
        room.restart_after(0)
        room.program.run("outbox", "drop", kill["message_id"], "--yes")
        find, show = Alert("StorybusOutboxRefused").commands()
        self.assertIn(kill["message_id"], room.program.run(*find.split()[1:]))
        words = shlex.split(show.replace("KEY", kill["message_id"]), comments=True)
        lost = json.loads(room.program.run(*words[1:]))["payload"]
        again = room.snapshot(lost["story_id"], 3, lost["story_type"])
        (room.folder / "kill.json").write_text(json.dumps(again))
        room.program.run("send", "kill.json")
        room.consume()
        self.assertEqual(room.handled[-1]["story_type"], "KILLED")

    def test_an_outbox_is_restored(self):
        """A script sends invoices to a partner that does not recognise a repetition."""
        room = self.room
        runbook = section("docs/sender-recover.md", "recover-from-a-failover-or-a-restore")
        partner = f'[partners.acme]\nurl = "{room.start_endpoint(204)}"\ndedupes = false\n'
        (room.folder / "partners.toml").write_text(partner)
        room.program.env["STORYBUS_OUTBOX"] = "outbox.db"
        room.handled.clear()

        def send(invoice):
            (room.folder / invoice).write_text(json.dumps({"payload": invoice}))
            room.program.run("send", "--target=acme", f"--key={invoice}", invoice)

        room.program.run("outbox", "migrate")
        backup = (room.folder / "outbox.db").read_bytes()
        send("INV-1")
        (room.folder / "outbox.db").write_bytes(backup)
        room.follow(commands_in(runbook, "1. Stop", "2. Ask"))
        is_warned = "only the files that the partner lacks" in " ".join(runbook.split())
        for invoice in ("INV-1", "INV-2"):
            if not (is_warned and invoice in room.handled):
                send(invoice)
        self.assertEqual(room.handled, ["INV-1", "INV-2"])

    def test_an_outbox_message_is_parked(self):
        room = self.room
        messages = [room.snapshot(STORY, 1), room.snapshot(STORY, 2, "KILLED")]
        for name, message in zip(("first.json", "kill.json"), messages, strict=True):
            (room.folder / name).write_text(json.dumps(message))
        room.running.close()
        sent = room.program.attempt("send", "first.json", "kill.json", "--max-attempts=1")
        self.assertIn("parked", sent.stdout + sent.stderr)
        room.restart_after(0)
        address = f"127.0.0.1:{free_port()}"
        log = room.folder / "relay.log"
        with log.open("w") as file:
            command = [PROGRAM, "relay", "--listen", address]
            relay = subprocess.Popen(command, cwd=room.folder, env=room.program.env, stderr=file)
        self.enterContext(relay)
        self.addCleanup(relay.kill)
        self.addCleanup(lambda: print(log.read_text()))
        wait_for("the relay", lambda: address in log.read_text())
        self.metrics = lambda: scrape(address)
        alert = self.fires("StorybusOutboxParked")
        # The list also suggests ways for a single message. The runbook's own resend must suffice.
        room.declined += ("storybus outbox drop ", "storybus outbox resend ")
        # The operator takes the cause from the list: a stopped bus has already failed the login.
        cause = {"sender.unreachable": "sender.no_token"}
        room.follow(alert.commands(end="Without `--target`"), acme="bus", **cause)
        room.newest[STORY] = messages[1]["payload"]
        delivered = ("outbox", "list", "--state=delivered")
        wait_for("the kill", lambda: messages[1]["message_id"] in room.program.run(*delivered))
        self.assert_ended_without_harm(alert)
        arrived = [it for it in room.handled if it["story_id"] == STORY]
        self.assertEqual(arrived, [message["payload"] for message in messages])


if __name__ == "__main__":
    unittest.main(buffer=True)
