"""Checks today's functions with what each release has stored on AWS. Run local-aws/up first.

    python3 tests/compatibility/on_aws.py
    python3 tests/compatibility/on_aws.py --record FOLDER     as record.py runs it

Each release gets a copy of the local stack. Meanwhile the whole emulator has the date of the
recording, so nothing else may use it.
"""

import argparse
import base64
import contextlib
import json
import lzma
import os
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "local-aws"))
import scenario_checks
from drills.deployment import Deployment
from drills.stack import Stack, local
from newsroom import Json, Newsroom, wait_for
from scenario import IDLE_SECONDS, Scenario
from surface import AWS_RECORDING, RELEASES

TABLES = ("bus", "archive")
PARAMETERS = {
    # Tokens and sessions name this address, which no request is sent to.
    "BaseUrl": "https://recorded.invalid/v1/",
    "DataOnDeletion": "Delete",
    "DeletionProtection": "false",
    "PointInTimeRecovery": "false",
    "GrantsSeconds": "0",
    "SingleSignOn": "false",
}


def decode_binary(value: Json) -> Json:
    return {"B": base64.b64decode(value["B"])} if list(value) == ["B"] else value


class EmulatedStack:
    """The scenario's deployment."""

    # Enough for the story's index to be saved.
    bulk_sizes = [140_000] + [1] * 30

    def __init__(self, stack: Stack) -> None:
        self.stack = stack
        self.url = stack.base_url()
        self.operator: Json = {}
        self.seconds_ahead = 0

    def now(self) -> float:
        return time.time() + self.seconds_ahead

    def pass_time(self, seconds: int) -> None:
        self.stack.move_clock(seconds)
        self.seconds_ahead += seconds

    def await_archive(self) -> None:
        wait_for("the archive", lambda: self.stack.queued("archive") == 0)

    def await_upkeep(self) -> None:
        self.stack.sweep()

    def restore(self) -> None:
        table = f"{self.stack.name}-bus"
        backup = self.stack.aws("dynamodb").create_backup(TableName=table, BackupName=table)
        arn = backup["BackupDetails"]["BackupArn"]
        self.stack.storybus("restore-stack", "--backup", arn, "--resume", "--yes")
        # For 17 minutes after the sweep has applied the consumers' settings, the archiver sends
        # copies. SQS would drop those, but a recording lacks its memory of the first ones.
        self.stack.sweep()
        self.pass_time(1200)

    def interrupt(self, room: Newsroom, message: str) -> None:
        """SNS does not answer until the function's time is over."""
        path = "/2016-08-19/account-settings/hold"
        local.call(self.stack.address, path, body={"MessageId": room.id_of(message)}, method="PUT")
        room.gives_up = True
        try:
            assert room.publish(message).status == 503
        finally:
            room.gives_up = False
            local.call(self.stack.address, path, data=b"{}", method="PUT")

    def stop_background_work(self) -> None:
        """Also the sweep, which would replace a job's message that today's code cannot read."""
        scheduler = self.stack.aws("scheduler")
        schedule = scheduler.get_schedule(Name=f"{self.stack.name}-sweep")
        kept = ("Name", "ScheduleExpression", "FlexibleTimeWindow", "Target")
        scheduler.update_schedule(State="DISABLED", **{name: schedule[name] for name in kept})
        self.stack.enable_mappings(False, "archive", "dead-letters", "replay", "redrive", "push")

    def queue_contents(self, queue: str, **replacement: list[Json]) -> Any:
        arn = f"arn:aws:sqs:{local.REGION}:000000000000:{self.stack.name}-{queue}.fifo"
        request = {"QueueArn": arn, **replacement}
        path = "/2016-08-19/account-settings/queue-contents"
        return local.call(self.stack.address, path, body=request, method="PUT")

    def items(self, table: str) -> list[Any]:
        name = f"{self.stack.name}-{table}"
        return self.stack.search("dynamodb", "scan", "Items", TableName=name)

    def dump(self) -> Json:
        prefix = f"{self.stack.name}-"
        urls = self.stack.resources()["queues"]
        queues = [url.partition(prefix)[2].removesuffix(".fifo") for url in urls]
        secret = self.stack.aws("secretsmanager").get_secret_value(SecretId=f"{prefix}signing-keys")
        return {
            "stack": self.stack.name,
            "signing keys": secret["SecretString"],
            "tables": {table: self.items(table) for table in TABLES},
            "queues": {name: found for name in queues if (found := self.queue_contents(name))},
        }

    def load(self, recording: Json) -> None:
        dynamodb = self.stack.aws("dynamodb")
        for table, items in recording["tables"].items():
            name = f"{self.stack.name}-{table}"
            for item in self.items(table):
                dynamodb.delete_item(TableName=name, Key={key: item[key] for key in ("pk", "sk")})
            for item in items:
                dynamodb.put_item(TableName=name, Item=item)
        self.stack.aws("secretsmanager").put_secret_value(
            SecretId=f"{self.stack.name}-signing-keys", SecretString=recording["signing keys"]
        )
        self.stop_background_work()
        # It creates the topics, queues and mappings of the recorded clients.
        self.stack.sweep()
        self.stack.enable_mappings(False, "push")
        for queue, messages in recording["queues"].items():
            # A message that SQS has moved names the queue that it came from.
            renamed = json.dumps(messages).replace(recording["stack"], self.stack.name)
            self.queue_contents(queue, Messages=json.loads(renamed))

    def log_lines(self) -> Iterator[str]:
        search = self.stack.search
        own = {"logGroupNamePrefix": f"/aws/lambda/{self.stack.name}-"}
        for group in search("logs", "describe_log_groups", "logGroups[].logGroupName", **own):
            yield from search("logs", "filter_log_events", "events[].message", logGroupName=group)


@contextlib.contextmanager
def copy_of(source: Stack, seconds_ahead: int) -> Iterator[EmulatedStack]:
    """A new stack at another date. Afterwards the emulator has the present time again."""
    with tempfile.TemporaryDirectory() as folder:
        deployment = Deployment(source, Path(folder, "credentials.json"))
        deployment.succeeds(**PARAMETERS)
        emulated = EmulatedStack(deployment.stack)
        try:
            emulated.pass_time(seconds_ahead)
            yield emulated
        finally:
            emulated.pass_time(-emulated.seconds_ahead)
            deployment.stack.delete()


def record(source: Stack, release: Path) -> None:
    deployed = source.outputs()["ReleaseVersion"]
    assert deployed == release.name, f"the local stack runs {deployed}, not {release.name}"
    with copy_of(source, -IDLE_SECONDS) as emulated:
        emulated.stack.check_bus()
        emulated.operator = json.loads(emulated.stack.credentials_file.read_bytes())["operator"]
        recording = {"facts": Scenario(emulated).run(), **emulated.dump()}
    empty = {"archive", "dead-letters", "replay", "redrive"} - set(recording["queues"])
    assert not empty, f"no message waits in the queues {empty}"
    text = json.dumps(recording, indent=1, default=lambda data: base64.b64encode(data).decode())
    (release / AWS_RECORDING).write_bytes(lzma.compress(text.encode()))


def check(source: Stack, file: Path) -> None:
    recording = json.loads(lzma.decompress(file.read_bytes()), object_hook=decode_binary)
    facts = recording["facts"]
    with copy_of(source, int(facts["recorded at"] + 5 - time.time())) as emulated:
        emulated.load(recording)
        room = Newsroom(emulated, facts)
        scenario_checks.read_everything(room)
        emulated.stack.enable_mappings(True, "archive", "dead-letters", "replay", "redrive")
        scenario_checks.continue_work(room)
        lines = list(emulated.log_lines())
        assert lines, "the functions have no log"
        warnings = [line for line in lines if scenario_checks.UNREADABLE_MEMO in line]
        assert not warnings, warnings


def main() -> None:
    parser = argparse.ArgumentParser(usage=__doc__)
    parser.add_argument("--record", type=Path)
    options = parser.parse_args()
    state = local.running() or sys.exit("no local stack runs: start one with local-aws/up")
    if "STORYBUS_IN_VENV" not in os.environ:
        # SAM's virtual environment has boto3, and these variables lead only to the emulator.
        python = local.environment() / "bin/python"
        env = {**local.env(state["address"]), "STORYBUS_IN_VENV": "1"}
        os.execve(python, [python, *sys.argv], env)
    source = Stack(local.STACK, state["address"], local.HOME / "credentials.json")
    if options.record:
        record(source, options.record)
        check(source, options.record / AWS_RECORDING)
        return
    for file in sorted(RELEASES.glob(f"*/{AWS_RECORDING}")) or sys.exit("there is no recording"):
        check(source, file)
        print(f"ok     {file.parent.name} on AWS", flush=True)


if __name__ == "__main__":
    main()
