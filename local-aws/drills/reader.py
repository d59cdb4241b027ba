"""A role of the bus's account reads a consumer's queue, with a policy of its own that allows it."""

import importlib
import json
from typing import Any

from .bus import Workspace
from .checks import check
from .health import reader_role
from .stack import Stack


def sqs_as(stack: Stack, role: str) -> Any:
    """Gives the role all of SQS, and returns a client that has assumed it."""
    allow = {"Effect": "Allow", "Action": "sqs:*", "Resource": "*"}
    stack.aws("iam").put_role_policy(
        RoleName=role.rpartition("/")[2],
        PolicyName="own",
        PolicyDocument=json.dumps({"Version": "2012-10-17", "Statement": [allow]}),
    )
    keys = stack.aws("sts").assume_role(RoleArn=role, RoleSessionName="reader")["Credentials"]
    return importlib.import_module("boto3").client(
        "sqs",
        endpoint_url=stack.address,
        aws_access_key_id=keys["AccessKeyId"],
        aws_secret_access_key=keys["SecretAccessKey"],
        aws_session_token=keys["SessionToken"],
    )


def may_receive(sqs: Any, url: str) -> bool:
    try:
        sqs.receive_message(QueueUrl=url)
    except sqs.exceptions.ClientError as error:
        # SQS throttles the first receive of a FIFO queue that was idle.
        if "RequestThrottled" in str(error):
            return may_receive(sqs, url)
        check("AccessDenied" in str(error), f"a receive failed with {error}")
        return False
    return True


def run(stack: Stack) -> str:
    workspace = Workspace(stack)
    role = reader_role(stack)
    reader = sqs_as(stack, role)
    other = sqs_as(stack, reader_role(stack))
    consumer = workspace.connect("consumers", reader_role_arn=role)
    path = f"admin/tenants/{workspace.id}/consumers/{consumer.id}"
    url = stack.queue_url(consumer.id)
    for members in ({"paused": True}, {"paused": False, "disabled": True}, {"disabled": False}):
        workspace.operator.patch(path, members)
        is_allowed = may_receive(reader, url)
        check(is_allowed != members.get("disabled", False), f"after {members}: {is_allowed}")
        check(may_receive(other, url), f"after {members}, another role is denied")
        workspace.operator.call(f"{path}/queue")
    return "disabling a consumer denies its role, and no other"
