"""The guide's restore, which holds producers and consumers until changes have been repeated."""

import json
import pathlib
import re
import shlex
import subprocess
import tempfile
import threading
import urllib.request
import uuid

from .bus import Client, Workspace, unique_name
from .checks import check, wait_for
from .deployment import Deployment
from .health import reader_role
from .push import Firewall
from .restore import interrupt, next_second
from .stack import Json, Stack, local

ERASED_TEXT = "The witness lives at the harbour"


class Newsroom:
    """Each consumer allows one receive, so a pause that cost one would leave a dead letter."""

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


def resume_commands(output: str) -> dict[str, str]:
    found = re.finditer(r"storybus consumers update (\S+) .*--unpause.*", output)
    return {command[1]: command[0] for command in found}


def live_headlines(envelopes: list[Json]) -> list[str]:
    stories = [envelope["payload"] for envelope in envelopes]
    return [story["headline"] for story in stories if story["story_type"] != "KILLED"]


def check_advice(stack: Stack, output: str) -> str:
    """Returns the command that admits the producers, which every refusal must name."""
    region = ["--region", local.REGION]
    admit = f"storybus restore-stack {stack.name} {' '.join(region)} --admit-producers"
    bus = ["--url", stack.base_url(), "--credentials-file", stack.credentials_file]
    aborted = stack.storybus("restore-stack", "--abort", *region)
    for said in (output, aborted, stack.storybus("deploy-check", *region, *bus, code=1)):
        check(admit in said and "no restore" not in said, f"the hold is not explained in: {said}")
    check(f"{stack.outputs()['ConsoleUrl']}overview" in output, f"no console in: {output}")
    overview = stack.base_url().removesuffix("v1/") + "console/overview"
    with urllib.request.urlopen(overview, timeout=30) as page:
        check(b"Sign in" in page.read(), "the console does not open while producers are held")
    return admit


def restore(stack: Stack, tables: str, partner: Firewall, website: Firewall) -> None:
    room = Newsroom(stack, partner, website)
    elsewhere = Workspace(stack).consumer()
    words = ["--to", next_second(), "--table", tables, "--region", local.REGION]
    words += ["--hold-producers", "--pause-consumers"]

    room.change(room.partner, disabled=True)
    room.change(room.website, paused=True)
    room.change(room.rundown, paused=True)
    # Otherwise `push` would hide the messages for a minute, which may outlast the restore.
    stack.enable_mappings(False, "push")
    room.publish("later", "A later story")
    room.publish("erased", ERASED_TEXT)
    room.erase("erased")

    interrupt(stack, "the consumers are paused", "UpdateContinuousBackups", *words)
    output = stack.storybus("restore-stack", *words, "--yes")
    wait_for("the function push", lambda: room.in_flight(room.partner) or partner.handled)
    check(not room.workspace.drain(room.rundown), "a consumer received before it was resumed")
    commands = resume_commands(output)
    paused = (room.partner, room.website, room.rundown, room.reader, elsewhere)
    check(set(commands) >= {it.id for it in paused}, f"a consumer is not listed in: {output}")
    check("#" not in str(commands), f"zsh would take a comment for arguments: {commands}")
    check(room.dormant.id not in output, "the restore lists a pause that the backup had")
    repeated = stack.storybus("restore-stack", *words, "--yes")
    check(resume_commands(repeated) == commands, f"a repetition lists others: {repeated}")
    check(f"({room.reader.id}) directly" in output, f"no warning of the role in: {output}")
    status = room.shell(f"storybus status --workspace {room.workspace.id}")
    check(status.count("paused") >= len(paused), f"status does not show the pauses: {status}")
    admit = check_advice(stack, output)

    room.change(room.partner, disabled=True)
    room.shell(admit)
    if tables == "both":
        # The bus knows nothing of the story any more, so the guide has it published first.
        room.publish("erased", "Withdrawn")
    room.erase("erased")
    for command in commands.values():
        room.shell(command)
    repeated = stack.storybus("restore-stack", *words, "--yes")
    check(not resume_commands(repeated), f"a repetition has paused them again: {repeated}")

    wait_for("the pushes", lambda: stack.queued(room.website.id) == 0)
    for envelopes in (room.workspace.drain(room.rundown), website.handled):
        check(ERASED_TEXT not in str(envelopes), "a consumer got the erased text")
        check(live_headlines(envelopes) == ["A later story"], f"a consumer got {envelopes}")
        check(len(envelopes) > 1, "a consumer did not get the kill")
    check(not partner.handled, "a story was pushed to the disabled partner")
    check(room.workspace.admin(f"consumers/{room.dormant.id}")["paused"], "an old pause has ended")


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
