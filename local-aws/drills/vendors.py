"""The sweep posts notices, and the function `push` gets OAuth 2 tokens."""

import base64
import json
import threading
import uuid
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from .bus import Workspace
from .checks import check, wait_for
from .stack import Json, Stack, verifier
from .takedowns import Desk

SIGNING_SECRET = "whsec_" + base64.b64encode(b"the secret that signs the notices").decode()
LOGIN = "Basic " + base64.b64encode(b"bus:not-a-real-secret").decode()


class Vendor(ThreadingHTTPServer):
    """Has chats below /chat, a token endpoint at /token, and a push endpoint at /hook."""

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.notices: dict[str, list[tuple[bytes, dict[str, str]]]] = {}
        self.knows_client = False
        self.tokens: list[str] = []
        self.delivered: set[str] = set()
        self.refused = 0

    def answer(self, path: str, body: bytes, headers: dict[str, str]) -> tuple[int, Json]:
        login = headers.get("authorization", "")
        if path.startswith("/chat/"):
            self.notices.setdefault(path.removeprefix("/chat/"), []).append((body, headers))
            return 200, {}
        if path == "/token":
            if not self.knows_client or login != LOGIN:
                return 400, {"error": "invalid_client"}
            self.tokens.append(token := uuid.uuid4().hex)
            return 200, {"access_token": token, "token_type": "Bearer", "expires_in": 3600}
        if path == "/hook" and login.removeprefix("Bearer ") in self.tokens:
            self.delivered.add(headers["webhook-id"])
            return 200, {}
        self.refused += 1
        return 404, {}

    def codes(self, chat: str, kind: str) -> list[str]:
        notices = [json.loads(body)["notice"] for body, _ in self.notices.get(chat, [])]
        return [entry["code"] for notice in notices for entry in notice[kind]]


class Handler(BaseHTTPRequestHandler):
    server: Vendor

    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers["content-length"]))
        status, answer = self.server.answer(self.path, body, dict(self.headers))
        self.send_response(status)
        self.end_headers()
        self.wfile.write(json.dumps(answer).encode())

    def log_message(self, format: str, *args: object) -> None:
        """The drill reports by itself."""


@contextmanager
def running_vendor() -> Iterator[Vendor]:
    with Vendor() as vendor:
        threading.Thread(target=vendor.serve_forever, daemon=True).start()
        try:
            yield vendor
        finally:
            vendor.shutdown()


def notices(stack: Stack) -> str:
    desk = Desk(stack)
    operator, workspace = desk.workspace.operator, f"admin/tenants/{desk.workspace.id}"
    consumer = f"{workspace}/consumers/{desk.site.id}"
    producer = f"{workspace}/producers/{desk.producer.id}"
    with running_vendor() as vendor:

        def sweep_until(chat: str, kind: str) -> None:
            def has_come() -> bool:
                stack.sweep()
                return "dead_letters" in vendor.codes(chat, kind)

            wait_for(f"a notice in which dead letters have {kind}", has_come)

        signed = {"notice_url": f"{vendor.url}/chat/site", "notice_secret": SIGNING_SECRET}
        operator.patch(consumer, signed)
        operator.patch(workspace, {"notice_url": f"{vendor.url}/chat/desk"})
        operator.patch(producer, {"notice_url": f"{vendor.url}/gone"})
        desk.publish("ferry", 1, "PLANNED")
        desk.reject_one()
        sweep_until("site", "began")
        desk.operate("redrives", {})
        desk.expect("ferry", sequence_number=1)
        sweep_until("site", "ended")
        for chat in "site", "desk":
            codes = vendor.codes(chat, "began"), vendor.codes(chat, "ended")
            check(codes == (["dead_letters"],) * 2, f"the chat {chat} has got {codes}")
        for body, headers in vendor.notices["site"]:
            verifier(SIGNING_SECRET).verify(body, headers)
        findings = operator.call(f"admin/findings?tenant={desk.workspace.id}")["findings"]
        failing = [it["subject"] for it in findings if it["cause"]["code"] == "notices_fail"]
        check([it["kind"] for it in failing] == ["producer"], f"the findings are {findings}")
        for path in producer, workspace:
            operator.patch(path, {"notice_url": None})
        operator.call(consumer, method="DELETE")
    return "signed notices of a dead letter and of its end, and a warning for a dead address"


def oauth2(stack: Stack) -> str:
    workspace = Workspace(stack)
    with running_vendor() as vendor:
        credentials = {"token_url": f"{vendor.url}/token", "client_id": "bus"}
        credentials["client_secret"] = "not-a-real-secret"
        settings = {"push_url": f"{vendor.url}/hook", "push_oauth2": credentials, "max_receives": 1}
        path = f"consumers/{workspace.connect('consumers', **settings).id}"
        sent = {it["message_id"] for it in workspace.publish(10)}

        def names_cause() -> bool:
            return "400 invalid_client" in json.dumps(workspace.admin(f"{path}/push-attempts"))

        wait_for("an attempt without a token", names_cause)
        vendor.knows_client = True
        wait_for("the messages", lambda: vendor.delivered == sent, 120)
        check(vendor.refused == 0, "the endpoint has got a request without a token")
        check(len(vendor.tokens) <= 5, f"five instances have taken {len(vendor.tokens)} tokens")
        dead = workspace.admin(f"{path}/queue")["dead_lettered"]
        check(dead == 0, f"a failing token endpoint has made {dead} dead letters")
        workspace.operator.patch(f"admin/tenants/{workspace.id}/{path}", {"push_url": None})
    return f"10 messages after an outage of the token endpoint; tokens: {len(vendor.tokens)}"
