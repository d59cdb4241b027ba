"""The commands that change a stack's data refuse a stack of a later release."""

import contextlib
import http.client
import http.server
import pathlib
import tempfile
import threading
from collections.abc import Iterator

from .checks import check
from .stack import Stack


@contextlib.contextmanager
def seen_as_release(stack: Stack, release: str) -> Iterator[Stack]:
    """The same stack, behind a proxy that changes its output `ReleaseVersion`."""
    deployed = stack.outputs()["ReleaseVersion"]

    class Proxy(http.server.BaseHTTPRequestHandler):
        def forward(self) -> None:
            body = self.rfile.read(int(self.headers.get("content-length", 0)))
            emulator = http.client.HTTPConnection(stack.address.removeprefix("http://"), timeout=60)
            with contextlib.closing(emulator):
                emulator.request(self.command, self.path, body, dict(self.headers))
                answer = emulator.getresponse()
                text = answer.read().replace(f">{deployed}<".encode(), f">{release}<".encode())
            self.send_response(answer.status)
            self.send_header("content-type", answer.getheader("content-type", ""))
            self.send_header("content-length", str(len(text)))
            self.end_headers()
            self.wfile.write(text)

        do_GET = do_POST = forward

        def log_message(self, *_: object) -> None:
            """The drill's own checks say more."""

    with (
        http.server.ThreadingHTTPServer(("127.0.0.1", 0), Proxy) as proxy,
        tempfile.TemporaryDirectory() as directory,
    ):
        threading.Thread(target=proxy.serve_forever, daemon=True).start()
        try:
            address = f"http://127.0.0.1:{proxy.server_port}"
            yield Stack(stack.name, address, pathlib.Path(directory, "credentials.json"))
        finally:
            proxy.shutdown()


def check_refusals(stack: Stack, restore_to: str) -> None:
    """The stack must have orphans."""
    with seen_as_release(stack, "0.100.0") as newer:
        for command, *words in [
            ("restore-stack", "--to", restore_to, "--yes"),
            ("restore-stack", "--abort"),
            ("orphans", "--remove", "--yes"),
            ("rotate-signing-key",),
            ("deploy-check", "--new-operator", "--credentials-file", str(newer.credentials_file)),
        ]:
            output = newer.storybus(command, *words, code=2)
            check("runs storybus 0.100.0" in output, f"{command} of a newer stack said: {output}")
        check("orphaned queue" in newer.storybus("orphans"), "an older program may still look")
    patch = stack.outputs()["ReleaseVersion"] + "9"
    with seen_as_release(stack, patch) as patched:
        patched.storybus("restore-stack", "--abort")
