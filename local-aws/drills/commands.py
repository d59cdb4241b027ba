"""Every command of an operator, once, on a stack."""

import json
import pathlib
import re
import subprocess
import tempfile
import uuid
from typing import Any

from .bus import unique_name
from .checks import check, wait_for
from .stack import Stack, local

# The sections of `storybus --help` with the commands that an operator runs against a bus.
SECTIONS = ("Monitoring and recovery", "History", "Access", "Configuration as code")
# API Gateway decodes these characters in a path.
STORY = "desk/2026/Büro #1"
REJECTED = 3  # an exit code


class Terminal:
    """Runs commands in one workspace, and notes which."""

    def __init__(self, stack: Stack, directory: pathlib.Path) -> None:
        self.directory, self.workspace = directory, unique_name()
        self.ran: set[str] = set()
        self.env = {k: v for k, v in local.env().items() if not k.startswith("STORYBUS_")}
        self.env["STORYBUS_CONFIG"] = str(directory / "profiles.toml")
        (directory / "profiles.toml").touch()
        self.operator = {"STORYBUS_CREDENTIALS": str(stack.credentials_file)}
        self.url = stack.base_url()

    def run(self, *words: str, login: dict[str, str] | None = None, text: str = "") -> Any:
        env = self.env | (login or self.operator)
        line = [local.storybus(), *words]
        return subprocess.run(line, env=env, input=text, capture_output=True, text=True)

    def operate(self, command: str, *words: str, code: int = 0) -> str:
        self.ran.add(command)
        done = self.run(*command.split(), *words)
        check(done.returncode == code, f"{command} ended with {done.returncode}: {done.stderr}")
        return str(done.stdout)

    def create(self, kind: str, name: str, *words: str) -> dict[str, str]:
        """Creates a client, and returns the variables that log it in."""
        made = json.loads(self.operate(f"{kind} create", name, "--json", *words))
        login = {"STORYBUS_CLIENT_ID": made["client_id"], "STORYBUS_URL": self.url}
        return login | {"STORYBUS_CLIENT_SECRET": made["client_secret"]}

    def commands(self, *group: str) -> set[str]:
        """The operator's commands, from the help."""
        text = self.run(*group, "--help").stdout
        headings = "|".join(("Commands",) if group else SECTIONS)
        lists = re.findall(rf"^(?:{headings}):\n((?:  .*\n)+)", text, re.M)
        names = set(re.findall(r"^  ([a-z-]+)", "".join(lists), re.M)) - {"help"}
        return {found for name in names for found in self.commands(*group, name)} or {
            " ".join(group)
        }


def publish(terminal: Terminal, producer: dict[str, str]) -> str:
    """Publishes a snapshot of the story, and returns its message id."""
    message = json.loads(terminal.run("example", "story.context").stdout)
    message["originating_system"]["system_id"] = terminal.workspace
    message["payload"]["story_id"] = STORY
    message["message_id"] = str(uuid.uuid4())
    done = terminal.run("publish", "-", login=producer, text=json.dumps(message))
    check(not done.returncode, f"publish failed: {done.stderr}")
    return str(message["message_id"])


def recover(terminal: Terminal, consumer: dict[str, str], message: str) -> None:
    operate = terminal.operate
    terminal.run("pull", "--reject", "no template", login=consumer)
    wait_for("the dead letter", lambda: message in operate("dead-letters list", "web"))
    check(message in operate("dead-letters show", "web", message), "another dead letter is shown")
    operate("redrive", "web", "--all", "--wait")
    operate("dead-letters delete", "web", "--all", "--yes")
    replay = json.loads(operate("replay", "web", "--latest", "--json"))["job_id"]
    operate("jobs wait", replay)
    operate("jobs show", replay)
    operate("jobs cancel", replay, code=REJECTED)
    check(replay in operate("jobs list"), "the replay is not listed")
    operate("message dead-letter", "web", message)
    operate("queue show", "web")
    operate("queue purge", "web", "--yes")
    # Nothing is pushed, because no message has this type. The test request gets the API's 404.
    terminal.create("consumers", "cms", "--type", "none.such", "--push", f"{terminal.url}none")
    operate("push test", "cms", code=1)
    operate("push attempts", "cms")
    operate("push retry", "cms", message, code=REJECTED)
    operate("consumers delete", "cms", "--yes")


def follow_story(terminal: Terminal, message: str) -> None:
    operate = terminal.operate
    check(STORY in operate("stories list"), "the story is not listed")
    for command in ("stories show", "stories snapshot"):
        check(message in operate(command, STORY, "--json"), f"{command} lacks the snapshot")
    operate("message show", message)
    check(message in operate("message list", "--last", "1h"), "the message is not listed")
    operate("stories hand-over", STORY, "desk")
    operate("stories dismiss-refusals", STORY, "--yes")
    operate("stories dismiss-takedowns", "web", "--yes")
    operate("stories reset", STORY, "--yes")
    operate("stories erase", STORY, "--yes", "--wait")
    operate("stories erasures")
    operate("stories snapshot", STORY, code=REJECTED)


def manage(terminal: Terminal) -> None:
    operate, name = terminal.operate, terminal.workspace
    secret = json.loads(operate("secrets create", "web", "--json"))["secret_id"]
    check(secret in operate("secrets list", "web"), "the secret is not listed")
    operate("secrets delete", "web", secret, "--yes")
    terminal.create("operators", name, "--role", "viewer")
    (file := terminal.directory / "bus.toml").write_text(operate("export"))
    operate("apply", str(file))
    clients = {"operators": name, "producers": "desk", "consumers": "web", "workspaces": name}
    for kind, client in clients.items():
        check(client in operate(f"{kind} list"), f"{kind} list lacks {client}")
        operate(f"{kind} show", client)
        operate(f"{kind} update", client, "--strict" if kind == "workspaces" else "--disable")
        operate(f"{kind} delete", client, "--yes")


def run(stack: Stack) -> str:
    with tempfile.TemporaryDirectory() as directory:
        terminal = Terminal(stack, pathlib.Path(directory))
        name = terminal.workspace
        terminal.operate("workspaces create", name)
        terminal.operator["STORYBUS_WORKSPACE"] = name
        producer = terminal.create("producers", "desk", "--system-id", name, "--type", "*")
        consumer = terminal.create("consumers", "web")
        message = publish(terminal, producer)
        wait_for("the archive", lambda: not terminal.run("stories", "snapshot", STORY).returncode)
        for command in ("status", "console", "activity", "explain", "audit"):
            terminal.operate(command)
        for command in ("restores show", "restores close"):
            check("no restore is open" in terminal.operate(command), "a new bus shows a restore")
        terminal.operate("restores resume", "--yes")
        recover(terminal, consumer, message)
        follow_story(terminal, message)
        manage(terminal)
        missed = terminal.commands() - terminal.ran
    check(not missed, f"this drill does not run {sorted(missed)}")
    return f"{len(terminal.ran)} commands worked"
