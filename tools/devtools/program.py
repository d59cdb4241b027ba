"""A storybus program as its users see it: commands, help pages, and a bus over HTTP."""

import base64
import contextlib
import json
import os
import re
import subprocess
import urllib.error
import urllib.request
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from . import servers

PATIENCE = 60
DIRECT = urllib.request.build_opener(urllib.request.ProxyHandler({}))


class Program:
    """Runs in one folder, and sees none of the caller's settings."""

    def __init__(self, path: Path, folder: Path, **variables: str) -> None:
        self.path, self.folder, self.address = path, folder, "127.0.0.1:0"
        self.env = {"PATH": os.environ["PATH"], "HOME": str(folder), **variables}

    def attempt(self, *words: str, **variables: str) -> subprocess.CompletedProcess[str]:
        """Runs a command that may fail."""
        return subprocess.run(
            [self.path, *words],
            cwd=self.folder,
            env=self.env | variables,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=PATIENCE,
            check=False,
        )

    def run(self, *words: str, **variables: str) -> str:
        """What a command prints. It must succeed."""
        done = self.attempt(*words, **variables)
        assert done.returncode == 0, f"storybus {' '.join(words)}: {done.stdout}{done.stderr}"
        return done.stdout

    def help_pages(self, *command: str) -> Iterator[tuple[str, str]]:
        """Each command's words with its help, from this command down."""
        page = self.run(*command, "--help")
        yield " ".join(command), page
        if "<COMMAND>" in page or "[COMMAND]" in page:
            # A list of commands ends at the first heading of options or arguments.
            listed = re.split(r"^(?:Options|Arguments):", page, flags=re.M)[0]
            for name in re.findall(r"^  ([a-z][a-z-]*)(?:  |$)", listed, re.M):
                if name != "help":
                    yield from self.help_pages(*command, name)

    @contextlib.contextmanager
    def serve(self, data: str, *flags: str) -> Iterator[Bus]:
        """A bus on a data directory. It is killed afterwards, as by a power cut."""
        words = ["--data", data, "--addr", self.address, *flags]
        with servers.serving(
            self.path, self.folder, *words, handover="handover.json", env=self.env
        ) as (process, credentials):
            yield Bus(credentials, process)


class Bus:
    """The HTTP API of a bus that runs."""

    def __init__(self, credentials: dict[str, Any], process: subprocess.Popen[bytes]) -> None:
        self.process = process
        self.credentials, self.url = credentials, credentials["base_url"]

    def send(self, method: str, path: str, login: str, body: bytes | None) -> tuple[int, bytes]:
        """The status and the body of an answer."""
        request = urllib.request.Request(self.url + path, body, {"Authorization": login})
        request.method = method
        try:
            with DIRECT.open(request, timeout=PATIENCE) as answer:
                return answer.status, answer.read()
        except urllib.error.HTTPError as refusal:
            return refusal.code, refusal.read()

    def call(self, login: str, path: str, body: object = None) -> Any:
        """The answer to a GET, or to a POST of this body. It must succeed."""
        content = None if body is None else json.dumps(body).encode()
        status, answer = self.send("POST" if content else "GET", path, login, content)
        assert status < 300, f"{path}: {status} {answer!r}"
        return json.loads(answer)

    def log_in(self, client: dict[str, str]) -> str:
        """The value of Authorization for a client."""
        basic = base64.b64encode(f"{client['client_id']}:{client['client_secret']}".encode())
        form = b"grant_type=client_credentials"
        status, answer = self.send("POST", "oauth/token", f"Basic {basic.decode()}", form)
        assert status == 200, f"{client['client_id']} cannot log in: {answer!r}"
        return f"Bearer {json.loads(answer)['access_token']}"

    def routes(self) -> list[str]:
        """The methods and paths of its OpenAPI document, without the names of parameters."""
        return sorted(
            f"{method.upper()} {re.sub(r'{[^}]*}', '{}', path)}"
            for path, item in self.call("", "openapi.json")["paths"].items()
            for method in item
            if method in ("get", "post", "put", "patch", "delete")
        )
