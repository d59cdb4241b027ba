"""Runs the commands of docs/notices.md, and compares the notice: notices.py PROGRAM"""

import base64
import hmac
import json
import subprocess
import sys
import tempfile
from pathlib import Path

from shown_output import Endpoint

ROOT = Path(__file__).resolve().parents[2]
sys.path.insert(0, str(ROOT / "tools"))
from devtools.program import PATIENCE, Program  # noqa: E402

FLAGS = ("--demo", "--push-allow=127.0.0.1")


def block(name: str) -> str:
    return subprocess.check_output([ROOT / ".ci/readme-command", name], text=True)


def is_signed(head: str, body: str, secret: str) -> bool:
    headers = dict(line.split(": ", 1) for line in head.splitlines()[1:])
    signed = f"{headers['webhook-id']}.{headers['webhook-timestamp']}.{body}".encode()
    digest = hmac.digest(base64.b64decode(secret.removeprefix("whsec_")), signed, "sha256")
    return headers["webhook-signature"] == f"v1,{base64.b64encode(digest).decode()}"


def configure(program: Program) -> None:
    """Gives a consumer a dead letter and an address."""
    with program.serve("storybus-data", *FLAGS) as bus:
        name, workspace = "web", bus.credentials["tenant"]
        operator = bus.log_in(bus.credentials["operator"])
        web = bus.call(operator, f"admin/tenants/{workspace}/consumers", {"name": name})
        story = json.loads((ROOT / "events/story/1-planned.json").read_text())
        bus.call(bus.log_in(bus.credentials["producer"]), "jwt/messages", story)
        queue, login = f"tenants/{workspace}/consumers/{web['client_id']}", bus.log_in(web)
        (message,) = bus.call(login, f"{queue}/messages?wait=10")["messages"]
        rejection = {"receipt_handles": [message["receipt_handle"]], "reason": "no template"}
        bus.call(login, f"{queue}/reject", rejection)
        env = program.env | {
            "PATH": f"{program.path.parent}:{program.env['PATH']}",
            "STORYBUS_CREDENTIALS": "handover.json",
        }
        script = ["bash", "-euc", block("notices") + block("notice-secret")]
        subprocess.run(script, cwd=program.folder, env=env, check=True, timeout=PATIENCE)


def main() -> None:
    with tempfile.TemporaryDirectory() as name, Endpoint() as chat:
        program = Program(Path(sys.argv[1]).resolve(), Path(name))
        Path(name, "chat.url").write_text(f"http://127.0.0.1:{chat.server_port}/hooks/key\n")
        configure(program)
        # A start takes a round, so the test need not wait for a minute.
        with program.serve("storybus-data", *FLAGS):
            request = chat.requests.get(timeout=2 * PATIENCE)
            # A slow machine may have taken a round between the two commands.
            while "webhook-signature" not in request:
                request = chat.requests.get(timeout=2 * PATIENCE)
        chat.shutdown()
        head, body = request.split("\n\n", 1)
        assert json.loads(body)["text"] + "\n" == block("notice"), body
        assert is_signed(head, body, Path(name, "notice.secret").read_text()), head


if __name__ == "__main__":
    main()
