"""The bus of one seed: on one machine, or a workspace of the local stack."""

import contextlib
import json
import os
import shutil
import signal
import subprocess
import threading
import time
import uuid

import boto3
import httpx
import local
from checks.programs import Failed, environment
from devtools.servers import free_port, serving

# The keys of the emulator, which a bus with --sqs takes too.
AWS_LOGIN = {
    "region_name": local.REGION,
    "aws_access_key_id": "local",
    "aws_secret_access_key": "local",
}
HTTP = httpx.Client(timeout=60, trust_env=False, headers={"connection": "close"})


def variables_of(login):
    return {
        "STORYBUS_URL": login["url"],
        "STORYBUS_CLIENT_ID": login["client_id"],
        "STORYBUS_CLIENT_SECRET": login["client_secret"],
    }


class Deployment:
    def __init__(self, program, where):
        self.program = program
        self.where = where
        self.was_restored = False
        self.workspace = f"last-word-{uuid.uuid4().hex[:8]}"

    def open_workspace(self, credentials):
        self.url = credentials["base_url"]
        self.operator = variables_of({**credentials["operator"], "url": self.url})
        self.tenant = self.json("workspaces", "create", self.workspace)["tenant"]
        self.operator["STORYBUS_WORKSPACE"] = self.tenant
        self.token = self.command("token").strip()

    def command(self, *words, variables=None, codes=(0,)):
        # A busy emulator answers 503 for longer than a command retries by default.
        if self.is_shared and variables is None and words[0] != "token":
            words += ("--patience", "5m")
        done = subprocess.run(
            [self.program, *map(str, words)],
            cwd=self.where,
            env=environment(self.operator if variables is None else variables),
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=1800,
        )
        if done.returncode not in codes:
            raise Failed(f"{words} ended with {done.returncode}: {done.stdout}{done.stderr}")
        return done.stdout

    def json(self, *words, **options):
        return json.loads(self.command(*words, "--json", **options))

    def knows(self, story_id):
        return self.read(f"stories/{story_id}") is not None

    def read(self, route, **query):
        """A route of the workspace. None if it knows no such thing."""
        for _ in range(60):
            answer = HTTP.get(
                f"{self.operator['STORYBUS_URL']}admin/tenants/{self.tenant}/{route}",
                params=query,
                headers={"authorization": f"Bearer {self.token}"},
            )
            if answer.status_code != 503:
                break
            time.sleep(1)
        return None if answer.status_code == 404 else answer.raise_for_status().json()


class OneMachine(Deployment):
    is_shared = False
    in_flight_seconds = 6

    def __enter__(self):
        self.port = free_port()
        self.address = f"127.0.0.1:{self.port}"
        self.sqs_endpoint = f"http://{self.address}"
        self.running = contextlib.ExitStack()
        self.open_workspace(self.start())
        return self

    def __exit__(self, *_):
        self.running.close()

    def start(self, *other_flags):
        flags = "--sqs", "--push-allow=127.0.0.1", *(other_flags or [f"--addr={self.address}"])
        bus = serving(self.program, self.where, *flags, handover="credentials.json")
        self.process, credentials = self.running.enter_context(bus)
        return credentials

    def stop(self):
        self.process.kill()
        self.running.close()

    def kill(self):
        self.stop()
        self.start()

    def allow_interruptions(self):
        self.stop()
        window = f"--in-flight-seconds={self.in_flight_seconds}"
        self.start(f"--addr={self.address}", "--allow-faults", window)

    @contextlib.contextmanager
    def interrupting(self, _):
        headers = {"authorization": f"Bearer {self.token}"}
        fault = {"fault": "interrupt_publish"}
        HTTP.post(f"{self.url}testing/faults", json=fault, headers=headers).raise_for_status()
        with contextlib.suppress(httpx.TransportError):
            yield

    def back_up(self):
        shutil.rmtree(self.where / "backup", ignore_errors=True)
        self.command("backup", "storybus-data", "backup")

    def take_disk_snapshot(self):
        """The files of the running bus at one moment."""
        shutil.rmtree(self.where / "backup", ignore_errors=True)
        self.process.send_signal(signal.SIGSTOP)
        os.waitpid(self.process.pid, os.WUNTRACED)
        try:
            skipped = shutil.ignore_patterns("reserve")
            shutil.copytree(self.where / "storybus-data", self.where / "backup", ignore=skipped)
        finally:
            self.process.send_signal(signal.SIGCONT)

    def back_up_the_snapshot(self):
        self.command("backup", "backup", "copy")
        shutil.rmtree(self.where / "backup")
        (self.where / "copy").rename(self.where / "backup")

    def restore(self, during_outage, is_copied):
        self.stop()
        during_outage()
        shutil.rmtree(self.where / "storybus-data")
        if is_copied:
            shutil.copytree(self.where / "backup", self.where / "storybus-data")
        else:
            self.command("restore", "backup", "storybus-data")
        self.start()
        self.was_restored = True

    def resume(self):
        self.command("restores", "resume", "--yes")


class LocalStack(Deployment):
    """All seeds share the stack, so they meet for its backup and for its restore."""

    is_shared = True
    in_flight_seconds = 30
    # The emulator holds one call at a time.
    holding = threading.Lock()

    def __init__(self, program, where, credentials_file, together, shared):
        super().__init__(program, where)
        self.credentials_file = credentials_file
        self.together = together
        self.shared = shared

    def __enter__(self):
        if not (state := local.running()):
            raise Failed("no local stack runs: start one with local-aws/up")
        self.sqs_endpoint = state["address"]
        self.port = httpx.URL(self.sqs_endpoint).port
        self.open_workspace(json.loads(self.credentials_file.read_text()))
        return self

    def __exit__(self, *_):
        # The other seeds would wait for a failed one.
        self.together.abort()

    def once(self, action):
        if self.together.wait() == 0:
            self.shared.append(action())
        self.together.wait()
        return self.shared[-1]

    def kill(self):
        """A function ends by itself. `just proof` kills them."""

    def allow_interruptions(self):
        """The emulator always does."""

    @contextlib.contextmanager
    def interrupting(self, message_id):
        hold = f"{self.sqs_endpoint}/2016-08-19/account-settings/hold"
        with self.holding:
            HTTP.put(hold, json={"MessageId": message_id}).raise_for_status()
            try:
                yield
            finally:
                HTTP.put(hold, json={}).raise_for_status()

    def back_up(self):
        def create():
            dynamodb = boto3.client("dynamodb", endpoint_url=self.sqs_endpoint, **AWS_LOGIN)
            backup = dynamodb.create_backup(
                TableName=f"{local.STACK}-bus", BackupName=self.workspace
            )
            return backup["BackupDetails"]["BackupArn"]

        self.backup = self.once(create)

    def restore(self, during_outage, is_copied):
        """A table cannot be copied into place."""
        during_outage()
        self.restore_stack("--backup", self.backup, "--yes")
        self.was_restored = True

    def resume(self):
        self.once(lambda: self.command("restores", "resume", "--yes"))
        # The stack's GrantsSeconds.
        time.sleep(2)

    def restore_stack(self, *flags):
        variables = local.env(self.sqs_endpoint)
        self.once(lambda: self.command("restore-stack", local.STACK, *flags, variables=variables))
        # The stack's GrantsSeconds.
        time.sleep(2)
