"""The guide's restore, after which the bus is held until changes have been repeated."""

import json
import pathlib
import shlex
import subprocess
import tempfile
import threading
import urllib.error
import urllib.request
import uuid

from .bus import Client, Workspace, unique_name
from .checks import check, wait_for
from .deployment import Deployment
from .health import reader_role
from .newer_stack import seen_as_release
from .push import Firewall
from .restore import interrupt, next_second
from .runbook import Alarm
from .stack import Json, Stack, local

ERASED_TEXT = "The witness lives at the harbour"


class Newsroom:
    """Each consumer allows one receive, so a hold that cost one would leave a dead letter."""

    def __init__(self, stack: Stack, partner: Firewall, website: Firewall) -> None:
        self.stack = stack
        self.workspace = Workspace(stack)
        self.system = unique_name()
        self.producer = self.workspace.connect("producers", system_ids=[self.system])
        self.partner = self.consumer(push_url=f"http://127.0.0.1:{partner.server_port}/")
        self.website = self.consumer(push_url=f"http://127.0.0.1:{website.server_port}/")
        self.rundown = self.consumer(name="Rundown's $(desk)")
        self.reader = self.consumer(reader_role_arn=reader_role(stack))
        self.dormant = self.consumer()
        self.change(self.dormant, paused=True)

    def consumer(self, **members: object) -> Client:
        return self.workspace.connect("consumers", max_receives=1, **members)

    def change(self, consumer: Client, **members: object) -> None:
        path = f"admin/tenants/{self.workspace.id}/consumers/{consumer.id}"
        self.workspace.operator.patch(path, members)

    def publish(self, story: str, headline: str) -> None:
        envelope = json.loads((local.ROOT / "events/story/1-planned.json").read_text())
        envelope |= {"message_id": str(uuid.uuid4()), "correlation_id": str(uuid.uuid4())}
        envelope["originating_system"]["system_id"] = self.system
        envelope["payload"] |= {"story_id": story, "headline": headline}
        self.producer.call("jwt/messages", envelope)
        wait_for("the archive", lambda: self.stack.queued("archive") == 0)

    def erase(self, story: str) -> None:
        path = f"admin/tenants/{self.workspace.id}/stories/{story}"
        job = f"jobs/{self.workspace.operator.call(path, method='DELETE')['job_id']}"
        wait_for("the erasure", lambda: self.workspace.admin(job)["state"] == "done")

    def shell(self, command: str) -> str:
        """Runs a printed command as the operator."""
        env = local.env(self.stack.address)
        env["STORYBUS_CREDENTIALS"] = str(self.stack.credentials_file)
        line = shlex.quote(str(local.storybus())) + command.removeprefix("storybus")
        done = subprocess.run(["sh", "-c", line], env=env, capture_output=True, text=True)
        check(done.returncode == 0, f"{command} failed: {done.stdout}{done.stderr}")
        return done.stdout

    def in_flight(self, consumer: Client) -> int:
        name = "ApproximateNumberOfMessagesNotVisible"
        url = self.stack.queue_url(consumer.id)
        answer = self.stack.aws("sqs").get_queue_attributes(QueueUrl=url, AttributeNames=[name])
        return int(answer["Attributes"][name])


def live_headlines(envelopes: list[Json]) -> list[str]:
    stories = [envelope["payload"] for envelope in envelopes]
    return [story["headline"] for story in stories if story["story_type"] != "KILLED"]


def check_held(stack: Stack, room: Newsroom, output: str) -> None:
    """Clients are refused, and each command and the alarm say how to go on."""
    receive = f"tenants/{room.workspace.id}/consumers/{room.rundown.id}/messages?wait=0"
    calls = ((room.rundown, receive, None), (room.producer, "jwt/messages", {"topic": "som.news"}))
    for client, path, body in calls:
        form = {"client_id": client.id, "client_secret": client.secret}
        token = client.send("oauth/token", form={"grant_type": "client_credentials", **form})
        try:
            said = str(local.call(client.base_url, path, token=token["access_token"], body=body))
        except urllib.error.HTTPError as error:
            said = f"{error.code} {error.read().decode()}"
        check(said.startswith("503") and "bus.held" in said, f"{path} answered {said}")
    bus = ["--url", stack.base_url(), "--credentials-file", stack.credentials_file]
    aborted = stack.storybus("restore-stack", "--abort")
    for said in (output, aborted, stack.storybus("deploy-check", *bus, code=1)):
        is_explained = "storybus restores resume" in said and "no restore" not in said
        check(is_explained, f"the hold is not explained in: {said}")
    check(f"({room.reader.id}) directly" in output, f"no warning of the role in: {output}")
    check(room.rundown.id not in output, f"a warning of a consumer without a role in: {output}")
    console = stack.base_url().removesuffix("v1/") + "console/"
    with urllib.request.urlopen(console, timeout=30) as page:
        check(b"Sign in" in page.read(), "the console does not open while the bus is held")


def count_alarms(stack: Stack) -> float:
    """What one sweep adds to the metric of the alarm `held`."""
    alarm = Alarm(stack, "held")
    before = sum(alarm.values())
    stack.sweep()
    return sum(alarm.values()) - before


def restore(stack: Stack, tables: str, partner: Firewall, website: Firewall) -> None:
    room = Newsroom(stack, partner, website)
    words = ["--to", next_second(), "--table", tables]

    room.change(room.partner, disabled=True)
    room.change(room.website, paused=True)
    # Otherwise `push` would hide the messages for a minute, which may outlast the restore.
    stack.enable_mappings(False, "push")
    room.publish("later", "A later story")
    room.publish("erased", ERASED_TEXT)
    room.erase("erased")

    with seen_as_release(stack, "0.13.0") as older:
        said = older.storybus("restore-stack", *words, "--yes", code=2)
        check("cannot hold the bus" in said, f"the restore of an older stack said: {said}")
    interrupt(stack, f"waiting for {stack.name}-bus\n", "UpdateContinuousBackups", *words)
    output = stack.storybus("restore-stack", *words, "--yes")
    wait_for("the function push", lambda: room.in_flight(room.partner) or partner.handled)
    check_held(stack, room, output)
    check(count_alarms(stack), "the hold fires no alarm")
    request = {"TableName": f"{stack.name}-bus", "BackupName": f"held-{tables}"}
    held_backup = stack.aws("dynamodb").create_backup(**request)["BackupDetails"]["BackupArn"]

    room.change(room.partner, disabled=True)
    room.erase("erased")
    room.shell(Alarm(stack, "held").section().blocks[0])
    repeated = stack.storybus("restore-stack", *words, "--yes")
    check("is held" not in repeated, f"a repetition has held the bus again: {repeated}")
    check(not count_alarms(stack), "the alarm goes on")

    wait_for("the pushes", lambda: stack.queued(room.website.id) == 0)
    for envelopes in (room.workspace.drain(room.rundown), website.handled):
        check(ERASED_TEXT not in str(envelopes), "a consumer got the erased text")
        check(live_headlines(envelopes) == ["A later story"], f"a consumer got {envelopes}")
        check(len(envelopes) > 1, "a consumer did not get the kill")
    check(not partner.handled, "a story was pushed to the disabled partner")
    check(room.workspace.admin(f"consumers/{room.dormant.id}")["paused"], "an old pause has ended")

    output = stack.storybus("restore-stack", "--backup", held_backup, "--resume", "--yes")
    check("is held" not in output.partition("1. ")[0], f"--resume said: {output}")
    room.publish("unattended", "The backup's own hold has ended too")


def run(source: Stack, is_long: bool) -> str:
    with tempfile.TemporaryDirectory() as directory:
        deployment = Deployment(source, pathlib.Path(directory, "credentials.json"))
        deployment.succeeds(GrantsSeconds="0")
        deployment.stack.check_bus()
        for tables in ("bus", "both") if is_long else ("bus",):
            # These few requests stay below their rate limit.
            with Firewall(1) as partner, Firewall(1) as website:
                for endpoint in (partner, website):
                    threading.Thread(target=endpoint.serve_forever, daemon=True).start()
                restore(deployment.stack, tables, partner, website)
                for endpoint in (partner, website):
                    endpoint.shutdown()
        deployment.delete()
    return "no story reached a disabled partner, and no consumer got erased text"
