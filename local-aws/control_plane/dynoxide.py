"""Hands DynamoDB's requests to Dynoxide, if STORYBUS_DYNOXIDE is the path of that program.

MiniStack keeps the other services, and still checks the roles' policies.
"""

import asyncio
import json
import os
import socket
import subprocess
import sys
import time
import urllib.error
import urllib.request
from typing import Any

from .patching import Function, Json, service, wrap

# What a table of a template shares with CreateTable, of all that decides an answer.
DEFINITION = (
    "TableName",
    "BillingMode",
    "AttributeDefinitions",
    "KeySchema",
    "GlobalSecondaryIndexes",
)
# Dynoxide wants the form of a signature.
SIGNATURE = {
    "authorization": "AWS4-HMAC-SHA256 Credential=local/20260101/local/dynamodb/aws4_request, "
    "SignedHeaders=host, Signature=0",
    "x-amz-date": "20260101T000000Z",
    "content-type": "application/x-amz-json-1.0",
}


class Dynoxide:
    """A process of the emulator's group, so it ends with the emulator."""

    def __init__(self, program: str) -> None:
        with socket.create_server(("127.0.0.1", 0)) as free:
            self.port = free.getsockname()[1]
        process = subprocess.Popen([program, "--host", "127.0.0.1", "--port", str(self.port)])
        while process.poll() is None:
            try:
                self.call("ListTables", {})
                return
            except OSError:
                time.sleep(0.05)
        sys.exit("Dynoxide did not start")

    def send(self, target: str, body: bytes) -> tuple[int, dict[str, str], bytes]:
        headers = {**SIGNATURE, "x-amz-target": target}
        request = urllib.request.Request(f"http://127.0.0.1:{self.port}/", body, headers)
        try:
            answer = urllib.request.urlopen(request, timeout=30)
        except urllib.error.HTTPError as error:
            answer = error
        with answer:
            return answer.status, {"Content-Type": SIGNATURE["content-type"]}, answer.read()

    def call(self, action: str, data: Json) -> None:
        status, _, body = self.send(f"DynamoDB_20120810.{action}", json.dumps(data).encode())
        if status != 200:
            raise ValueError(body.decode())

    async def handle(self, _: Function, *request: Any) -> Any:
        headers, body = request[2:4]
        return await asyncio.to_thread(self.send, headers.get("x-amz-target", ""), body)

    def create(self, inner: Function, logical_id: str, properties: Json, stack: str) -> Any:
        self.call("CreateTable", {name: properties[name] for name in DEFINITION})
        return inner(logical_id, properties, stack)

    def delete(self, inner: Function, name: str, properties: Json) -> None:
        inner(name, properties)
        self.call("DeleteTable", {"TableName": name})


def install() -> None:
    if program := os.environ.get("STORYBUS_DYNOXIDE"):
        dynoxide = Dynoxide(program)
        wrap(service("dynamodb"), "handle_request", dynoxide.handle)
        tables = service("cloudformation.provisioners")._RESOURCE_HANDLERS["AWS::DynamoDB::Table"]
        wrap(tables, "create", dynoxide.create)
        wrap(tables, "delete", dynoxide.delete)
