"""Follows "End access" of docs/access.md, and tries each old token, session, secret and endpoint.

    python3 tests/guides/end_access.py PROGRAM [CREDENTIALS]

With the credentials file of the local AWS stack, it does the jobs that need no machine there.
"""

import contextlib
import http.client
import json
import pathlib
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

    def producer(self, name):
        return self.create("producers", name, "--system-id", str(uuid.uuid4()), "--type", "story.*")

    def follow(self, block, secret_id=""):
        """Runs a block of the guide, and returns what it prints."""
        output = ""
        for line in printed(block).replace("SECRET_ID", secret_id).splitlines():
            output += subprocess.check_output(
                ["bash", "-euo", "pipefail", "-c", line],
                cwd=self.program.folder,
                env=self.program.env | self.variables,
                text=True,
                timeout=PATIENCE,
            )
            time.sleep(self.cached_seconds * ("--disable" in line))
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
    room.follow("end-vendor")
    return ended, planning


def admin_leaves(room, endpoint):
    eve = room.create("operators", "eve")
    script = room.create("operators", "eves-script", by=eve)
    room.create("consumers", "cms", "--push", hook(endpoint))
    [old] = json.loads(room.run("secrets", "list", "cms", "--push", "--json", by=eve))["secrets"]
    ended = [Access(room, eve), Access(room, script)]
    assert "eves-script" in room.follow("end-admin", old["secret_id"]).partition("deleted")[0]
    assert old["secret_id"] not in room.run("secrets", "list", "cms", "--push")
    return ended


def secret_leaks(room):
    duty = room.create("operators", "duty")
    ended = Access(room, duty)
    room.follow("end-secret", duty["secret_id"])
    secret = (room.program.folder / "duty-new.secret").read_text().strip()
    Access(room, duty | {"client_secret": secret})
    return [ended]


def check_ended(ended):
    for access in ended:
        assert not access.working(), f"{access.form['client_id']} still has {access.working()}"


def on_one_machine(program):
    file = program.folder / "bus.toml"
    file.write_text(NO_CLIENTS)
    flags = ["--push-allow", "127.0.0.1", "--definitions", str(file)]
    with Endpoint() as vendor, Endpoint() as cms:
        with program.serve("data", *flags) as bus:
            program.address = urllib.parse.urlsplit(bus.url).netloc
            room = Newsroom(program, bus.credentials)

            def remove_from_definitions():
                file.write_text(room.run("export"))
                assert hook(vendor) in file.read_text()
                file.write_text(NO_CLIENTS)

            ended, planning = vendor_leaves(room, vendor, remove_from_definitions)
            ended += admin_leaves(room, cms) + secret_leaks(room)
            check_ended(ended)
        with program.serve("data", *flags):
            check_ended(ended)
            room.publish(planning, 2)
            cms.requests.get(timeout=PATIENCE)
            assert vendor.requests.empty(), "the vendor's endpoint still gets messages"
            leaked = Access(room, room.operator)
        stop, remove, start = printed("end-key").splitlines()
        assert (stop, start) == ("sudo systemctl stop storybus", "sudo systemctl start storybus")
        remove = remove.removeprefix("sudo ").replace("/var/lib/storybus", "data")
        subprocess.run(remove.split(), cwd=program.folder, check=True)
        with program.serve("data", *flags):
            check_ended(ended)
            assert leaked.working() == {"secret"}, f"the old key still gives {leaked.working()}"
        vendor.shutdown()
        cms.shutdown()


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
