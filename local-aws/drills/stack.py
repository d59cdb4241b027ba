"""A stack on the emulator, as AWS's APIs show it."""

import dataclasses
import functools
import importlib
import json
import pathlib
import subprocess
import time
import urllib.error
import urllib.request
from typing import Any

from .checks import Failure, check, wait_for

Json = dict[str, Any]

# Imported by name, because it has no type annotations.
local: Any = importlib.import_module("local")


@functools.cache
def client(address: str, service: str) -> Any:
    # Imported late: local-aws/drill starts outside the virtual environment that has boto3.
    return importlib.import_module("boto3").client(service, endpoint_url=address)


def verifier(secret: str) -> Any:
    """Checks the signatures of webhooks with the published library."""
    return importlib.import_module("standardwebhooks").Webhook(secret)


@dataclasses.dataclass(frozen=True)
class Stack:
    name: str
    address: str
    credentials_file: pathlib.Path

    def aws(self, service: str) -> Any:
        return client(self.address, service)

    def search(self, service: str, operation: str, path: str, **arguments: str) -> list[str]:
        """The values at a JMESPath in all pages of a list."""
        pages = self.aws(service).get_paginator(operation).paginate(**arguments)
        return [value for value in pages.search(path) if value]

    def describe(self, stack_id: str | None = None) -> Any:
        answer = self.aws("cloudformation").describe_stacks(StackName=stack_id or self.name)
        return answer["Stacks"][0]

    def parameters(self) -> dict[str, str]:
        return {p["ParameterKey"]: p["ParameterValue"] for p in self.describe()["Parameters"]}

    def storybus(self, command: str, *words: object, code: int = 0) -> str:
        """Runs a command for the stack, checks its exit code, and returns its output."""
        line = [local.storybus(), command, self.name, *map(str, words)]
        env, nothing = local.env(self.address), subprocess.DEVNULL
        done = subprocess.run(line, env=env, stdin=nothing, capture_output=True, text=True)
        output = done.stdout + done.stderr
        check(done.returncode == code, f"{command} {words} ended with {done.returncode}: {output}")
        return output

    def check_bus(self) -> None:
        """Creates the first operator if need be, and sends a message through the bus."""
        file = self.credentials_file
        self.storybus("deploy-check", "--url", self.base_url(), "--credentials-file", file)

    def sweep(self) -> None:
        event = b'{"sweep": true}'
        answer = self.aws("lambda").invoke(FunctionName=f"{self.name}-setup", Payload=event)
        check("FunctionError" not in answer, f"the sweep failed: {answer['Payload'].read()}")

    def move_clock(self, seconds: int) -> None:
        """Moves the time of the whole emulator. Tokens expire with it."""
        url = f"{self.address}/2016-08-19/account-settings/clock"
        body = json.dumps({"Seconds": seconds}).encode()
        request = urllib.request.Request(url, body, method="PUT")
        try:
            urllib.request.urlopen(request, timeout=90).close()
        except urllib.error.HTTPError as error:
            raise Failure(f"cannot move the clock: {error.read().decode()}") from error

    def enable_mappings(self, is_enabled: bool, *functions: str) -> None:
        """Lets these functions read their queues, or stops that."""
        path = "EventSourceMappings[].UUID"
        for function in functions:
            of = {"FunctionName": f"{self.name}-{function}"}
            for mapping in self.search("lambda", "list_event_source_mappings", path, **of):
                self.aws("lambda").update_event_source_mapping(UUID=mapping, Enabled=is_enabled)

    def outputs(self) -> dict[str, str]:
        return {o["OutputKey"]: o["OutputValue"] for o in self.describe()["Outputs"]}

    def base_url(self) -> str:
        return f"{self.address}/_aws/execute-api/{self.outputs()['ApiId']}/$default/v1/"

    def queue_url(self, name: str) -> str:
        return str(self.aws("sqs").get_queue_url(QueueName=f"{self.name}-{name}.fifo")["QueueUrl"])

    def queued(self, name: str) -> int:
        """The number of messages in a queue, visible or in flight."""
        counts = ["ApproximateNumberOfMessages", "ApproximateNumberOfMessagesNotVisible"]
        url = self.queue_url(name)
        answer = self.aws("sqs").get_queue_attributes(QueueUrl=url, AttributeNames=counts)
        return sum(int(answer["Attributes"][count]) for count in counts)

    def resources(self) -> dict[str, list[str]]:
        """The queues, topics, alarms, tables and mappings with the stack's name, if any."""
        everything = {
            "queues": self.search("sqs", "list_queues", "QueueUrls"),
            "topics": self.search("sns", "list_topics", "Topics[].TopicArn"),
            "alarms": self.search("cloudwatch", "describe_alarms", "MetricAlarms[].AlarmName"),
            "tables": self.search("dynamodb", "list_tables", "TableNames"),
            "mappings": self.search(
                "lambda", "list_event_source_mappings", "EventSourceMappings[].EventSourceArn"
            ),
        }
        return {
            kind: own
            for kind, names in everything.items()
            if (own := [name for name in names if f"{self.name}-" in name])
        }

    def total(self, namespace: str, metric: str, **dimensions: str) -> int:
        """The sum of a metric since yesterday, also if a drill has moved the clock."""
        now = int(time.time())
        answer = self.aws("cloudwatch").get_metric_statistics(
            Namespace=namespace,
            MetricName=metric,
            Dimensions=[{"Name": name, "Value": value} for name, value in dimensions.items()],
            StartTime=now - 86_400,
            # `retention` moves the clock by 45 days, and an answer has at most 1,440 periods.
            EndTime=now + 365 * 86_400,
            Period=86_400,
            Statistics=["Sum"],
        )
        return round(sum(float(point["Sum"]) for point in answer["Datapoints"]))

    def failures(self, stack_id: str) -> str:
        """Why resources failed, from the stack's events."""
        path = "StackEvents[?ends_with(ResourceStatus, '_FAILED')].ResourceStatusReason"
        reasons = self.search("cloudformation", "describe_stack_events", path, StackName=stack_id)
        return "; ".join(reasons)

    def expect(self, stack_id: str, wanted: str, *passing: str) -> None:
        """Waits for the end of an operation, also through the `passing` statuses, and checks it."""

        def status() -> str:
            return str(self.describe(stack_id)["StackStatus"])

        wait_for(wanted, lambda: not status().endswith(("_IN_PROGRESS", *passing)))
        check(status() == wanted, f"the stack is {status()}: {self.failures(stack_id)}")

    def delete(self) -> None:
        before = self.describe()
        self.aws("cloudformation").delete_stack(StackName=self.name)
        self.expect(before["StackId"], "DELETE_COMPLETE", before["StackStatus"])
