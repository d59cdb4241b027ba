"""Follows "End access" of docs/access.md, and tries each old token, session, secret and endpoint.

    python3 tests/guides/end_access.py PROGRAM [CREDENTIALS]

With the credentials file of the local AWS stack, it does the jobs that need no machine there.
"""

import contextlib
import http.client
import json
import pathlib
import re
import shlex
import subprocess
import sys
import tempfile
import time
import urllib.parse
import uuid

ROOT = pathlib.Path(__file__).resolve().parents[2]
sys.path.insert(0, str(ROOT / "tools"))
from devtools.program import PATIENCE, Bus, Program  # noqa: E402
from shown_output import Endpoint  # noqa: E402

NO_CLIENTS = 'workspaces = [{ name = "other" }]'
FIXED = {"client_id": "o-night", "client_secret": "known-in-advance"}
FIRST = "first operator"
STORY = "ferry-strike-2026"
# Twice the GrantsSeconds of local-aws/up.
CACHED_ON_AWS = 2


class Newsroom:
    """An admin's shell in a new workspace."""

    def __init__(self, program, credentials, cached_seconds=0):
        self.program, self.cached_seconds = program, cached_seconds
        self.bus = Bus(credentials, None)
        self.operator = credentials["operator"]
        self.variables = self.login(self.operator)
        name = f"end-access-{uuid.uuid4()}"
        self.workspace = self.create("workspaces", name, "--enforce-story-owner")["tenant"]
        self.variables["STORYBUS_WORKSPACE"] = self.workspace

    def login(self, client):
        names = {
            f"STORYBUS_{name.upper()}": client[name] for name in ("client_id", "client_secret")
        }
        return {"STORYBUS_URL": self.bus.url, **names}

    def run(self, *words, by=None):
        return self.program.run(*words, **self.variables | (self.login(by) if by else {}))

    def create(self, kind, *words, by=None):
        return json.loads(self.run(kind, "create", *words, "--json", by=by))

    def admin(self, name, by=None):
        """It reaches all workspaces, although the shell names one."""
        return self.create("operators", name, "--role", "admin", by=by)

    def producer(self, name):
        return self.create("producers", name, "--system-id", str(uuid.uuid4()), "--type", "story.*")

    def secret_id(self, *client):
        """The id of a client's only secret."""
        [secret] = json.loads(self.run("secrets", "list", *client, "--json"))["secrets"]
        return secret["secret_id"]

    def take_secret(self, client, name):
        """The client with the secret from a file, which is then deleted."""
        file = self.program.folder / name
        secret = file.read_text().strip()
        file.unlink()
        return client | {"client_secret": secret}

    def follow(self, commands, *secret_ids, after_each=lambda: None):
        """Runs commands of the guide, and returns what they print."""
        for secret_id in secret_ids:
            commands = commands.replace("SECRET_ID", secret_id, 1)
        output = ""
        for line in commands.splitlines():
            output += subprocess.check_output(
                ["bash", "-euo", "pipefail", "-c", line],
                cwd=self.program.folder,
                env=self.program.env | self.variables,
                text=True,
                timeout=PATIENCE,
            )
            after_each()
        time.sleep(self.cached_seconds)
        return output

    def console(self, page, cookie="", form=None):
        url = urllib.parse.urlsplit(self.bus.url.removesuffix("v1/") + f"console/{page}")
        headers = {"cookie": cookie, "sec-fetch-site": "same-origin"}
        headers["content-type"] = "application/x-www-form-urlencoded"
        with contextlib.closing(http.client.HTTPConnection(url.netloc, timeout=PATIENCE)) as link:
            body = form and urllib.parse.urlencode(form)
            link.request("POST" if form else "GET", url.path, body, headers)
            return link.getresponse().headers

    def publish(self, producer, number):
        message = json.loads((ROOT / "events/story/1-planned.json").read_text())
        message["message_id"] = str(uuid.uuid4())
        message["originating_system"]["system_id"] = producer["system_ids"][0]
        message["payload"] |= {"story_id": STORY, "sequence_number": number}
        self.bus.call(self.bus.log_in(producer), "jwt/messages", message)


class Access:
    """A client's secret, with a token and a session from now."""

    def __init__(self, room, client):
        self.room = room
        self.form = {name: client[name] for name in ("client_id", "client_secret")}
        self.token = room.bus.log_in(client)
        self.cookie = room.console("session", form=self.form)["set-cookie"].partition(";")[0]
        assert self.working() == {"token", "session", "secret"}, self.working()

    def working(self):
        room, client = self.room, self.form["client_id"]
        path = {
            "p": f"tenants/{room.workspace}/messages/{uuid.uuid4()}",
            "c": f"tenants/{room.workspace}/consumers/{client}/queue",
            "o": "admin/me",
        }[client[0]]
        form = urllib.parse.urlencode({"grant_type": "client_credentials", **self.form}).encode()
        allowed = {
            "token": room.bus.send("GET", path, self.token, None)[0] not in (401, 403),
            "session": "sign-in" not in room.console("overview", self.cookie).get("location", ""),
            "secret": try_login(room.bus.url, form) != 401,
        }
        return {name for name, is_allowed in allowed.items() if is_allowed}


def try_login(url, form):
    parts = urllib.parse.urlsplit(f"{url}oauth/token")
    with contextlib.closing(http.client.HTTPConnection(parts.netloc, timeout=PATIENCE)) as link:
        link.request(
            "POST", parts.path, form, {"content-type": "application/x-www-form-urlencoded"}
        )
        return link.getresponse().status


def printed(block):
    return subprocess.check_output([ROOT / ".ci/readme-command", block], text=True)


def follow_prose(heading, steps):
    """Takes each step whose words a section of the guide has, in the order of that section."""
    guide = (ROOT / "docs/access.md").read_text()
    section = guide.split(f"### {heading}\n")[1].partition("\n##")[0]
    found = re.findall("|".join(map(re.escape, steps)), " ".join(section.lower().split()))
    for words in dict.fromkeys(found):
        steps[words]()


def hook(endpoint):
    return f"http://127.0.0.1:{endpoint.server_port}/hook"


def vendor_leaves(room, endpoint, before=lambda: None):
    """Returns the access that has ended, and the producer that has taken the story over."""
    wire, planning = (room.producer(name) for name in ("wire", "planning"))
    web = room.create("consumers", "web", "--push", hook(endpoint))
    room.publish(wire, 1)
    endpoint.requests.get(timeout=PATIENCE)
    ended = [Access(room, wire), Access(room, web)]
    before()
    room.follow(printed("end-vendor"))
    return ended, planning


def admin_leaves(room, endpoint):
    """Eve has set the bus up with the first operator's file. Her successor follows the guide."""
    eve = room.admin("eve")
    script = room.admin("eves-script", by=eve)
    agency = room.producer("agency")
    room.create("consumers", "cms", "--push", hook(endpoint))
    room.variables |= room.login(room.admin("successor"))
    ended = [Access(room, client) for client in (eve, script, room.operator)]
    follow_prose(
        "An admin leaves",
        {"first operator's file": lambda: replace_secret(room, room.operator, FIRST)},
    )
    audit = room.follow(printed("end-admin")).partition("deleted")[0]
    check_ended(ended)
    for name in ("eves-script", "agency"):
        assert name in audit, f"the search of the audit misses {name}"
    rotate_secrets(room, agency)
    return ended


def rotate_secrets(room, agency):
    """The vendor takes its new secret when there is one, and is never shut out."""
    old = current = Access(room, agency)

    def check_vendor():
        nonlocal current
        if (room.program.folder / "agency-new.secret").exists():
            assert "secret" in old.working(), "the old secret ends before the vendor has a new one"
            current = Access(room, room.take_secret(agency, "agency-new.secret"))
        assert current.working() >= {"token", "secret"}, "the rotation stops the vendor"

    old_push = room.secret_id("cms", "--push")
    room.follow(printed("end-rotate"), agency["secret_id"], old_push, after_each=check_vendor)
    assert not old.working(), f"the rotated secret gives {old.working()}"
    assert room.secret_id("cms", "--push") != old_push


def replace_secret(room, operator, name):
    """Runs the commands for a leaked secret, with this operator in place of the guide's."""
    commands = printed("end-secret").replace(" duty ", f" {shlex.quote(name)} ")
    room.follow(commands, room.secret_id(name))
    Access(room, room.take_secret(operator, "duty-new.secret"))


def secret_leaks(room):
    duty = room.admin("duty")
    ended = Access(room, duty)
    replace_secret(room, duty, "duty")
    return [ended]


def definitions(has_secret):
    secret = f'secret = "{FIXED["client_secret"]}"' if has_secret else ""
    operator = f'name = "night"\nrole = "admin"\nid = "{FIXED["client_id"]}"\n{secret}'
    return f"{NO_CLIENTS}\n[[operators]]\n{operator}"


def fixed_secret_leaks(room, file):
    ended = Access(room, FIXED)
    steps = {
        "definitions file": lambda: file.write_text(definitions(has_secret=False)),
        "end-secret": lambda: replace_secret(room, FIXED, "night"),
    }
    follow_prose("A secret has leaked", steps)
    return [ended]


def backup_leaks(program):
    """Nothing in the leaked backup works on a bus that is restored from the new one."""
    with program.serve("leaked", "--no-push", "--push-allow", "127.0.0.1") as bus:
        room = Newsroom(program, bus.credentials)
        room.variables |= room.login(room.admin("second"))
        room.create("consumers", "cms", "--push", "http://127.0.0.1/unused")
        leaked, old_push = Access(room, room.operator), room.secret_id("cms", "--push")
    stop, remove, start = printed("end-key").splitlines()
    assert (stop, start) == ("sudo systemctl stop storybus", "sudo systemctl start storybus")
    remove = remove.removeprefix("sudo ").replace("/var/lib/storybus", "leaked")
    subprocess.run(remove.split(), cwd=program.folder, check=True)

    def rotate_push_secret():
        room.run("secrets", "create", "cms", "--push")
        room.run("secrets", "delete", "cms", old_push, "--push", "--yes")

    with program.serve("leaked", "--no-push"):
        assert leaked.working() == {"secret"}, f"the old key still gives {leaked.working()}"
        steps = {
            "credentials.json": lambda: replace_secret(room, room.operator, FIRST),
            "push secrets": rotate_push_secret,
            "take a new backup": lambda: program.run("backup", "leaked", "backup"),
        }
        follow_prose("A backup has leaked", steps)
    program.run("restore", "backup", "restored")
    with program.serve("restored", "--no-push"):
        check_ended([leaked])
        assert room.secret_id("cms", "--push") != old_push, "the leaked push secret is back"


def check_ended(ended):
    for access in ended:
        assert not access.working(), f"{access.form['client_id']} still has {access.working()}"


def on_one_machine(program):
    file = program.folder / "bus.toml"
    file.write_text(definitions(has_secret=True))
    flags = ["--push-allow", "127.0.0.1", "--definitions", str(file)]
    with Endpoint() as vendor, Endpoint() as cms:
        with program.serve("data", *flags) as bus:
            program.address = urllib.parse.urlsplit(bus.url).netloc
            room = Newsroom(program, bus.credentials)

            def remove_from_definitions():
                file.write_text(room.run("export"))
                assert hook(vendor) in file.read_text()
                file.write_text(definitions(has_secret=True))

            ended, planning = vendor_leaves(room, vendor, remove_from_definitions)
            ended += admin_leaves(room, cms) + secret_leaks(room) + fixed_secret_leaks(room, file)
            check_ended(ended)
        with program.serve("data", *flags):
            check_ended(ended)
            room.publish(planning, 2)
            cms.requests.get(timeout=PATIENCE)
            assert vendor.requests.empty(), "the vendor's endpoint still gets messages"
        vendor.shutdown()
        cms.shutdown()
    backup_leaks(program)


def on_aws(program, credentials):
    room = Newsroom(program, credentials, CACHED_ON_AWS)
    with Endpoint() as vendor:
        ended, planning = vendor_leaves(room, vendor)
        room.publish(planning, 2)
        check_ended(ended + secret_leaks(room))
        assert vendor.requests.empty(), "the vendor's endpoint still gets messages"
        vendor.shutdown()
    for kind, name in (
        ("operators", "duty"),
        ("producers", "planning"),
        ("workspaces", room.workspace),
    ):
        room.run(kind, "delete", name, "--yes")


def check(binary, credentials_file=None):
    with tempfile.TemporaryDirectory() as name:
        folder = pathlib.Path(name)
        (folder / "storybus").symlink_to(binary)
        program = Program(binary, folder)
        program.env["PATH"] = f"{folder}:{program.env['PATH']}"
        if credentials_file:
            on_aws(program, json.loads(pathlib.Path(credentials_file).read_text()))
        else:
            on_one_machine(program)
    print("the access that the guide ends stays ended")


if __name__ == "__main__":
    check(pathlib.Path(sys.argv[1]).resolve(), *sys.argv[2:])
