"""Starts a real storybus for a test: `with storybus.server() as bus:`."""

import contextlib
import json
import os
import signal
import subprocess
import sys
import tempfile
import time
import urllib.error
import urllib.parse
import urllib.request
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Literal, TypedDict

__all__ = ["Bus", "Client", "Error", "binary", "server"]

Json = dict[str, Any]


class Error(Exception):
    """The bus did not start, or a command failed. The text has the program's own words."""


class Login(TypedDict):
    """Which bus, and as which client."""

    url: str
    client_id: str
    client_secret: str


def binary() -> str:
    """The path of the program: this package's, unless STORYBUS_BINARY names another."""
    return os.environ.get("STORYBUS_BINARY") or str(Path(__file__).parent / "bin" / "storybus")


def main() -> None:
    """The command `storybus`."""
    signal.signal(signal.SIGPIPE, signal.SIG_DFL)
    os.execv(binary(), ["storybus", *sys.argv[1:]])


def _environment() -> dict[str, str]:
    # A developer's own settings must not lead a test to a real bus.
    return {key: value for key, value in os.environ.items() if not key.startswith("STORYBUS_")}


@dataclass(frozen=True)
class Client:
    """A producer, consumer or operator."""

    url: str
    client_id: str
    client_secret: str = field(repr=False)
    tenant: str | None

    @property
    def env(self) -> dict[str, str]:
        """The variables that make a program this client."""
        return {
            "STORYBUS_URL": self.url,
            "STORYBUS_CLIENT_ID": self.client_id,
            "STORYBUS_CLIENT_SECRET": self.client_secret,
        }

    @property
    def login(self) -> Login:
        """The arguments for the package storybus-client: `Producer(**bus.producer.login)`."""
        return {"url": self.url, "client_id": self.client_id, "client_secret": self.client_secret}

    @property
    def queue_url(self) -> str:
        """A consumer's SQS queue, on a bus that was started with `sqs=True`."""
        return f"{self.url.removesuffix('/v1/')}/000000000000/storybus-{self.client_id}.fifo"

    def token(self) -> str:
        """Logs in, and returns the access token."""
        form = {"client_id": self.client_id, "client_secret": self.client_secret}
        body = urllib.parse.urlencode({"grant_type": "client_credentials", **form}).encode()
        direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with direct.open(self.url + "oauth/token", body, timeout=60) as answer:
            return str(json.load(answer)["access_token"])

    def run(self, *args: str, stdin: bytes = b"") -> str:
        """Runs a command of `storybus` as this client, and returns its output."""
        env = _environment() | self.env
        done = subprocess.run([binary(), *args], input=stdin, env=env, capture_output=True)
        if done.returncode:
            said = (done.stdout + done.stderr).decode(errors="replace").strip()
            raise Error(f"storybus ended with {done.returncode}: {said}")
        return done.stdout.decode()

    def publish(self, envelope: Mapping[str, Any] | str | bytes) -> Json:
        """Publishes a message, and returns the answer. A refusal raises Error."""
        if isinstance(envelope, Mapping):
            envelope = json.dumps(dict(envelope), ensure_ascii=False)
        body = envelope.encode() if isinstance(envelope, str) else envelope
        return dict(json.loads(self.run("publish", "--json", "-", stdin=body)))

    def pull(self) -> list[Json]:
        """Receives and acknowledges every message that waits, and returns the envelopes."""
        lines = self.run("pull", "--json").split("\n")
        return [json.loads(line)["envelope"] for line in lines if line]


class Bus:
    """A running bus, with the clients that it had at its start."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._clients: dict[str, Client] = {}
        for file in [folder / "data/credentials.json", *folder.glob("data/clients/*.json")]:
            saved = json.loads(file.read_bytes())
            for kind in filter(saved.get, ["operator", "producer", "consumer"]):
                key, secret = saved[kind]["client_id"], saved[kind]["client_secret"]
                tenant = None if kind == "operator" else saved["tenant"]
                self._clients[key] = Client(saved["base_url"], key, secret, tenant)
        self.operator = next(iter(self._clients.values()))
        self.url = self.operator.url
        self.sqs_endpoint = self.url.removesuffix("/v1/")

    @property
    def producer(self) -> Client:
        """The only producer."""
        return self._only("producers", [key for key in self._clients if key.startswith("p")])

    @property
    def consumer(self) -> Client:
        """The only consumer."""
        return self._only("consumers", [key for key in self._clients if key.startswith("c")])

    def client(self, name: str) -> Client:
        """The client with this name or id."""
        defined = json.loads(self.operator.run("export", "--ids", "--json"))
        clients = defined["operators"]
        for workspace in defined.get("workspaces", []):
            clients += workspace.get("producers", []) + workspace.get("consumers", [])
        ids = [client["id"] for client in clients if name in (client["name"], client["id"])]
        return self._only(f"clients named {name!r}", [key for key in ids if key in self._clients])

    def _only(self, what: str, ids: list[str]) -> Client:
        if len(ids) != 1:
            raise Error(
                f"the bus started with {len(ids)} {what}; give client() a unique name or id"
            )
        return self._clients[ids[0]]

    def example(self, message_type: str = "story.context", system_id: str = "demo-ncs") -> Json:
        """A valid message with new ids."""
        text = self.operator.run("example", message_type, "--system-id", system_id)
        return dict(json.loads(text))

    def lose_answer(
        self,
        on: Literal["publish", "receive", "ack"] | None = None,
        *,
        times: int = 1,
        client: Client | None = None,
    ) -> None:
        """The bus carries out the next request, and closes the connection without an answer."""
        self._order("lose_answer", client, times=times, on=on)

    def interrupt_publish(self, *, times: int = 1, client: Client | None = None) -> None:
        """The bus records the next message, publishes nothing, and closes the connection."""
        self._order("interrupt_publish", client, times=times)

    def refuse_publish(
        self,
        rule: str = "rate.exceeded",
        *,
        times: int = 1,
        retry_after: int | None = None,
        client: Client | None = None,
    ) -> None:
        """The bus refuses the next publish with this rule and its status, and stores nothing."""
        self._order("refuse_publish", client, times=times, rule=rule, retry_after=retry_after)

    def refuse_token(self, *, times: int = 1, client: Client | None = None) -> None:
        """The bus answers the next publish, receive or ack with 401, as for an expired token."""
        self._order("refuse_token", client, times=times)

    def deliver_twice(self, *, times: int = 1, client: Client | None = None) -> None:
        """The next message that is acknowledged is delivered again."""
        self._order("deliver_twice", client, times=times)

    def _order(self, fault: str, client: Client | None, **members: object) -> None:
        members |= {"fault": fault, "client_id": client and client.client_id}
        headers = {"authorization": f"Bearer {self.operator.token()}"}
        body = json.dumps(members).encode()
        request = urllib.request.Request(self.url + "testing/faults", body, headers)
        direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        try:
            direct.open(request, timeout=60).close()
        except urllib.error.HTTPError as error:
            raise Error(f"the bus refused {fault}: {error.read().decode()}") from None

    def log(self) -> str:
        """What the bus has logged so far."""
        return (self._folder / "log").read_text("utf-8", "replace")


@contextlib.contextmanager
def server(
    definitions: Mapping[str, Any] | str | os.PathLike[str] | None = None,
    *,
    sqs: bool = False,
    in_flight_seconds: int | None = None,
    args: Sequence[str] = (),
    timeout: float = 60,
) -> Iterator[Bus]:
    """Runs an empty bus on a free port, and removes it afterwards.

    `definitions` is the path of a definitions file, or its content as a dictionary. Without it the
    bus has one producer and one consumer. `in_flight_seconds` shortens the 30 seconds after which
    a retry takes over an interrupted publish. `args` are more flags of `storybus serve`.
    """
    with tempfile.TemporaryDirectory(prefix="storybus-") as name:
        folder = Path(name)
        if isinstance(definitions, Mapping):
            (folder / "bus.json").write_text(json.dumps(dict(definitions)))
            definitions = folder / "bus.json"
        command = [binary(), "serve", "--data", str(folder / "data"), *args]
        command += ["--demo"] if definitions is None else ["--definitions", os.fspath(definitions)]
        command += ["--sqs"] if sqs else []
        if in_flight_seconds is not None:
            command += ["--in-flight-seconds", str(in_flight_seconds)]
        env = _environment() | {"STORYBUS_ADDR": "127.0.0.1:0", "STORYBUS_ALLOW_FAULTS": "true"}
        with _started(command, env, folder / "data/credentials.json", folder / "log", timeout):
            yield Bus(folder)


@contextlib.contextmanager
def _started(
    command: Sequence[str],
    env: Mapping[str, str],
    credentials: Path,
    log: Path,
    timeout: float,
    cwd: Path | None = None,
) -> Iterator[subprocess.Popen[bytes]]:
    """Starts a bus, waits until it listens, and kills it afterwards."""
    with log.open("ab") as out:
        null = subprocess.DEVNULL
        process = subprocess.Popen(command, cwd=cwd, env=env, stdin=null, stdout=null, stderr=out)
    try:
        deadline = time.monotonic() + timeout
        # The bus writes this file once it listens.
        while not credentials.exists():
            ended = process.poll() is not None
            if ended or time.monotonic() > deadline:
                when = "" if ended else f" within {timeout} s"
                raise Error(f"the bus did not start{when}:\n{log.read_text('utf-8', 'replace')}")
            time.sleep(0.01)
        yield process
    finally:
        process.kill()
        process.wait()
