"""The endpoints of docs/push.md, with the published Standard Webhooks libraries."""

import contextlib
import http.client
import json
import os
import random
import socket
import ssl
import subprocess
import sys
import threading
import time
import urllib.request
import uuid
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest
from support import PROGRAM, ROOT, TOOLS, run, running, wait_for, wait_for_bus

TLS = ROOT / "crates/cli/tests/storybus/sender/tls"
NAME = "demo consumer"


@contextlib.contextmanager
def reserved_port():
    """No other program is given this port, and a server can still listen on it."""
    with socket.socket() as holder:
        holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        holder.bind(("127.0.0.1", 0))
        yield holder.getsockname()[1]


@contextlib.contextmanager
def killed(*command, **options):
    with subprocess.Popen(command, stdin=subprocess.DEVNULL, **options) as process:
        try:
            yield process
        finally:
            process.kill()


class Desk:
    """A demo bus in a directory, and its command line."""

    def __init__(self, folder, port):
        self.folder, self.port = folder, port

    def run(self, *words, **options):
        return run(PROGRAM, *words, cwd=self.folder, **options)

    @contextlib.contextmanager
    def bus(self, *more):
        flags = ["--demo", f"--addr=127.0.0.1:{self.port}", "--push-allow=127.0.0.1"]
        with killed(PROGRAM, "serve", *flags, *more, cwd=self.folder):
            wait_for((self.folder / "storybus-data/credentials.json").exists)
            wait_for_bus(PROGRAM, cwd=self.folder)
            yield

    def publish(self, stories, each):
        """Publishes in batches, and returns the message ids of each story."""
        example = json.loads(self.run("example", "system.audit"))
        example["payload"]["target"]["id"] = "Grüße 🎥"
        ids = {str(uuid.uuid4()): [str(uuid.uuid4()) for _ in range(each)] for _ in range(stories)}
        envelopes = [
            example | {"correlation_id": story, "message_id": messages[n]}
            for n in range(each)
            for story, messages in ids.items()
        ]
        lines = "\n".join(json.dumps(envelope, ensure_ascii=False) for envelope in envelopes)
        self.run("publish", "-", input=lines)
        return list(ids.values())

    def post(self, body):
        """Publishes these very bytes."""
        token = self.run("token", "producer").strip()
        headers = {"authorization": f"Bearer {token}", "content-type": "application/json"}
        url = f"http://127.0.0.1:{self.port}/v1/jwt/messages"
        urllib.request.urlopen(urllib.request.Request(url, body, headers)).close()

    def secrets(self):
        return json.loads(self.run("secrets", "list", NAME, "--push", "--json"))["secrets"]

    @contextlib.contextmanager
    def endpoint(self, language, port, secret):
        """Runs the guide's program. Yields a function that lists the ids that it has handled."""
        name = {"python": "endpoint.py", "js": "endpoint.mjs"}[language]
        source = (ROOT / "docs/examples" / name).read_text()
        interpreter = {
            "python": [sys.executable, "-c"],
            "js": ["node", "--input-type=module", "-e"],
        }
        env = os.environ | {"PORT": str(port), "WEBHOOK_SECRET": secret}
        out = self.folder / f"{uuid.uuid4()}.txt"
        options = {"env": env, "cwd": TOOLS, "stderr": subprocess.DEVNULL}
        with out.open("w") as file, killed(*interpreter[language], source, stdout=file, **options):
            yield lambda: [line.split()[0] for line in out.read_text().splitlines()]


@pytest.fixture
def desk(tmp_path):
    with reserved_port() as port:
        yield Desk(tmp_path, port)


@pytest.fixture
def port():
    with reserved_port() as port:
        yield port


@contextlib.contextmanager
def unreliable_gateway(port):
    """Passes HTTPS on to the endpoint. The first attempts at some messages fail in some way."""
    dice, attempted, failures = random.Random(1), set(), []

    class Gateway(BaseHTTPRequestHandler):
        def do_POST(self):
            body = self.rfile.read(int(self.headers["content-length"]))
            fault = dice.choice(["500", "late", "cut", *[None] * 12])
            if self.headers["webhook-id"] in attempted:
                fault = None
            attempted.add(self.headers["webhook-id"])
            failures.append(fault)
            status = 500
            with contextlib.suppress(OSError):
                if fault != "500":
                    endpoint = http.client.HTTPConnection("127.0.0.1", port, timeout=30)
                    endpoint.request("POST", self.path, body, dict(self.headers))
                    status = endpoint.getresponse().status
            if fault == "late":
                self.rfile.read(1)  # until the bus gives up
            elif fault != "cut":
                self.send_response(status)
                self.end_headers()

        def log_message(self, *_):
            pass

    class Server(ThreadingHTTPServer):
        request_queue_size = 64

        def handle_error(self, *_):
            """The bus was killed during a request."""

    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(TLS / "server.pem", TLS / "server.key")
    with Server(("127.0.0.1", 0), Gateway) as server:
        server.socket = context.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield f"https://localhost:{server.server_port}/hook", failures
        server.shutdown()


def assert_once_and_in_order(handled, stories):
    assert sorted(handled) == sorted(message for story in stories for message in story)
    for story in stories:
        assert [message for message in handled if message in story] == story


@pytest.mark.parametrize("language", ["python", "js"])
def test_every_message_once_and_in_order_while_requests_fail_and_the_bus_is_killed(
    desk, port, language
):
    with unreliable_gateway(port) as (url, failures), contextlib.ExitStack() as stack:
        with desk.bus():
            settings = ["--visibility=2", "--pause", "--push-trust-file", TLS / "ca.pem"]
            desk.run("consumers", "update", NAME, "--push", url, *settings)
            secret = desk.secrets()[0]["secret"]
            handled = stack.enter_context(desk.endpoint(language, port, secret))
            stories = desk.publish(20, 10)
            desk.run("consumers", "update", NAME, "--unpause")
            wait_for(lambda: len(handled()) >= 30)
        with desk.bus():
            wait_for(lambda: len(handled()) >= 100)
        with desk.bus():
            wait_for(lambda: len(handled()) >= 200)
            queue = ["queue", NAME, "--json"]
            wait_for(lambda: json.loads(desk.run(*queue))["in_flight"] == 0)
            left = json.loads(desk.run(*queue))
            assert (left["visible"], left["dead_lettered"]) == (0, 0)
            with urllib.request.urlopen(f"http://127.0.0.1:{desk.port}/metrics") as metrics:
                assert b'storybus_pushes_total{result="delivered"} 0\n' not in metrics.read()
        assert set(failures) == {"500", "late", "cut", None}
        assert_once_and_in_order(handled(), stories)


@pytest.mark.parametrize("language", ["python", "js"])
def test_each_of_two_secrets_verifies_until_it_is_deleted(desk, port, language):
    with desk.bus():
        desk.run("consumers", "update", NAME, "--push", f"http://127.0.0.1:{port}/")
        desk.run("secrets", "create", NAME, "--push")
        old, new = desk.secrets()
        for secret in [new, old]:
            with desk.endpoint(language, port, secret["secret"]) as handled:
                (story,) = desk.publish(1, 1)
                wait_for(lambda story=story, handled=handled: story[0] in handled())
        desk.run("secrets", "delete", NAME, old["secret_id"], "--push", "--yes")
        with desk.endpoint(language, port, old["secret"]) as handled:
            desk.publish(1, 1)
            wait_for(lambda: "HTTP 401" in desk.run("consumers", "show", NAME))
            assert handled() == []


def test_listen_waits_for_the_program_without_dead_letters(desk, port):
    out = desk.folder / "listen.txt"
    listen = [PROGRAM, "listen", "--forward", f"http://127.0.0.1:{port}/hook"]
    with desk.bus(), out.open("w") as file:
        desk.run("consumers", "update", NAME, "--max-receives=1")
        stories = desk.publish(3, 3)
        with running(*listen, cwd=desk.folder, stdout=file):
            wait_for(lambda: out.read_text().count("connection was refused") >= 2)
            secret = out.read_text().splitlines()[0].removeprefix("signing secret: ")
            with desk.endpoint("python", port, secret) as handled:
                wait_for(lambda: len(handled()) >= 9)
                assert_once_and_in_order(handled(), stories)


def test_the_bus_stops_while_an_endpoint_hangs(desk):
    flags = ["--demo", f"--addr=127.0.0.1:{desk.port}", "--push-allow=127.0.0.1"]
    with socket.create_server(("127.0.0.1", 0)) as silent:
        silent.settimeout(60)
        with running(PROGRAM, "serve", *flags, cwd=desk.folder):
            wait_for_bus(PROGRAM, cwd=desk.folder)
            url = f"http://127.0.0.1:{silent.getsockname()[1]}/"
            desk.run("consumers", "update", NAME, "--push", url)
            desk.publish(1, 1)
            connection, _ = silent.accept()
            began = time.monotonic()
        connection.close()
    assert time.monotonic() - began < 25, "the request's own limit is 30 s"


@contextlib.contextmanager
def recording(answer=lambda body: 204, certificate=None):
    """An endpoint that answers with this status. Yields its port and the requests that it got."""
    requests = []

    class Handler(BaseHTTPRequestHandler):
        def do_POST(self):
            body = self.rfile.read(int(self.headers["content-length"]))
            requests.append((self.headers, body))
            self.send_response(answer(body))
            self.end_headers()
            self.wfile.write(b"<p>no such\n desk</p>\x1b[2J")

        def log_message(self, *_):
            pass

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        if certificate:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(certificate, certificate.with_suffix(".key"))
            server.socket = context.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, args=[0.05], daemon=True).start()
        yield server.server_port, requests
        server.shutdown()


def test_an_endpoint_is_trusted_by_its_own_certificate_or_its_authority(desk):
    own = desk.folder / "own.pem"
    request = ["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=cms"]
    run(*request, "-out", own, "-keyout", own.with_suffix(".key"))
    issued, authority = TLS / "server.pem", TLS / "ca.pem"
    with desk.bus():
        for certificate, trust, expected in [
            (own, "", "not from a trusted authority; give its certificate"),
            (own, authority, "self-signed, and is not among the trusted ones"),
            (own, own, "HTTP 204"),
            (issued, own, "not from a trusted authority"),
            (issued, issued, "HTTP 204"),
            (issued, authority, "HTTP 204"),
        ]:
            with recording(certificate=certificate) as (port, _):
                url = f"https://localhost:{port}/"
                desk.run("consumers", "update", NAME, "--push", url, f"--push-trust-file={trust}")
                test = [PROGRAM, "push", "test", NAME]
                done = subprocess.run(test, cwd=desk.folder, capture_output=True, text=True)
                assert expected in done.stdout, (certificate, trust)
                assert done.returncode == (0 if expected == "HTTP 204" else 1)


def test_an_operator_finds_why_a_story_waits_and_frees_it(desk):
    headers, failing = desk.folder / "headers.txt", []
    headers.write_bytes("\ufeffAuthorization: Bearer SECRET\r\n\r\n".encode("utf-16-le"))
    with recording(lambda body: 500 if failing[0].encode() in body else 204) as (port, requests):
        with desk.bus("--no-push"):
            settings = ["--push", f"http://127.0.0.1:{port}/", "--push-headers-file", headers]
            assert "SECRET" not in desk.run("consumers", "update", NAME, *settings)
            ((first, second),) = desk.publish(1, 2)
            failing.append(first)
            assert "started without pushes" in desk.run("status")
        assert requests == []
        with desk.bus():
            wait_for(lambda: f"{first}  failed, waits" in desk.run("push", "attempts", NAME))
            shown = desk.run("push", "attempts", NAME, first)
            assert "<p>no such" in shown
            assert "HTTP 500 no such desk" in desk.run("push", "attempts", NAME)
            assert "\x1b" not in shown
            desk.run("message", "dead-letter", NAME, first)
            wait_for(lambda: requests[-1][0]["webhook-id"] == second)
            assert requests[-1][0]["authorization"] == "Bearer SECRET"
            assert "by hand" in desk.run("dead-letters", "list", NAME)


def test_listen_has_the_bytes_and_the_dead_letters_of_push(desk):
    answers = {b"rejected": 422, b"fails": 500, b"good": 204}

    def answer(body):
        return answers[json.loads(body)["payload"]["target"]["id"].encode()]

    with desk.bus(), recording(answer) as (port, requests):
        desk.run("consumers", "update", NAME, "--max-receives=2")
        example, published = json.loads(desk.run("example", "system.audit")), []
        for name in answers:
            example["payload"]["target"]["id"] = name.decode()
            ids = {"message_id": str(uuid.uuid4()), "correlation_id": str(uuid.uuid4())}
            published.append(f" \r\n{json.dumps(example | ids, indent=2)}\n".encode())
            desk.post(published[-1])
        listen = [PROGRAM, "listen", "--forward", f"http://127.0.0.1:{port}/"]
        with running(*listen, cwd=desk.folder, stdout=subprocess.DEVNULL):
            wait_for(lambda: "HTTP 422" in desk.run("dead-letters", "list", NAME))
        bodies = [body for _, body in requests]
        assert set(bodies) == set(published)
        assert (bodies.count(published[0]), bodies.count(published[2])) == (2, 1)


def test_listen_names_a_way_to_trust_a_private_certificate(desk):
    log = desk.folder / "listen.log"
    with desk.bus(), recording(certificate=TLS / "server.pem") as (port, requests):
        listen = [PROGRAM, "listen", "--forward", f"https://localhost:{port}/"]
        desk.publish(1, 1)
        with log.open("w") as out, running(*listen, cwd=desk.folder, stdout=out, stderr=out):
            wait_for(lambda: "trusted authority" in log.read_text())
        assert "SSL_CERT_FILE" in log.read_text() and "push_trust" not in log.read_text()
        desk.publish(1, 1)
        trusting = os.environ | {"SSL_CERT_FILE": str(TLS / "ca.pem")}
        with running(*listen, cwd=desk.folder, env=trusting, stdout=subprocess.DEVNULL):
            wait_for(lambda: requests)
