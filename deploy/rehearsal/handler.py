"""A vendor's function with the Python library's `sqs_handler`, behind Lambda's own mapping."""

import json
import pathlib
import shutil
import sys
import uuid

from deployment.stack import Stack
from deployment.tools import ROOT

from .sandbox import Json, Sandbox, StepError, check, wait_for

# Lambda refuses a queue whose visibility timeout is shorter than the function's timeout.
TIMEOUT_SECONDS = 15
# A story's letter and a number. The function fails on the first receive of a2.
MESSAGES = ["a1", "a2", "a3", "b1"]
FUNCTION = """
import os, uuid
import boto3
from storybus_client.aws import sqs_handler

sqs = boto3.client("sqs")

@sqs_handler
def handler(message):
    name = message.payload["name"]
    if name == "a2" and message.receive_count == 1:
        raise RuntimeError("the rehearsal's own failure")
    sqs.send_message(
        QueueUrl=os.environ["EFFECTS"],
        MessageBody=name,
        MessageGroupId="effects",
        MessageDeduplicationId=uuid.uuid4().hex,
    )
"""


def upload_function(sandbox: Sandbox) -> str:
    """Returns the package's key in the sandbox's bucket."""
    folder = sandbox.directory / "handler"
    pip = (sys.executable, "-m", "pip", "install", "--quiet", "--target", folder)
    done = sandbox.run(*pip, ROOT / "clients" / "python")
    check(not done.returncode, f"cannot install the library: {done.stderr[-2000:]}")
    (folder / "app.py").write_text(FUNCTION)
    package = pathlib.Path(shutil.make_archive(str(folder), "zip", folder))
    sandbox.aws("s3").put_object(Bucket=sandbox.name, Key=package.name, Body=package.read_bytes())
    return package.name


def template(sandbox: Sandbox, package: str) -> Json:
    def queue(name: str) -> Json:
        settings = {"FifoQueue": True, "VisibilityTimeout": TIMEOUT_SECONDS}
        named = {"QueueName": f"{sandbox.name}-handler-{name}.fifo"}
        return {"Type": "AWS::SQS::Queue", "Properties": settings | named}

    def policy(**statement: object) -> Json:
        return {"Version": "2012-10-17", "Statement": [{"Effect": "Allow", **statement}]}

    actions = ["ReceiveMessage", "DeleteMessage", "GetQueueAttributes", "SendMessage"]
    access = policy(
        Action=[f"sqs:{action}" for action in actions],
        Resource=[{"Fn::GetAtt": [name, "Arn"]} for name in ("Source", "Effects")],
    )
    trust = policy(Action="sts:AssumeRole", Principal={"Service": "lambda.amazonaws.com"})
    role: Json = {
        "AssumeRolePolicyDocument": trust,
        "Policies": [{"PolicyName": "queues", "PolicyDocument": access}],
    }
    if boundary := sandbox.parameters.get("PermissionsBoundary"):
        role["PermissionsBoundary"] = boundary
    function = {
        "FunctionName": f"{sandbox.name}-handler",
        "Runtime": "python3.14",
        "Handler": "app.handler",
        "Code": {"S3Bucket": sandbox.name, "S3Key": package},
        "Role": {"Fn::GetAtt": ["Role", "Arn"]},
        "MemorySize": 512,
        "Timeout": TIMEOUT_SECONDS,
        "Environment": {"Variables": {"EFFECTS": {"Ref": "Effects"}}},
    }
    return {
        "Resources": {
            "Source": queue("source"),
            "Effects": queue("effects"),
            "Role": {"Type": "AWS::IAM::Role", "Properties": role},
            "Function": {"Type": "AWS::Lambda::Function", "Properties": function},
        },
        "Outputs": {
            "Source": {"Value": {"Ref": "Source"}},
            "SourceArn": {"Value": {"Fn::GetAtt": ["Source", "Arn"]}},
            "Effects": {"Value": {"Ref": "Effects"}},
        },
    }


def enqueue_messages(sandbox: Sandbox, queue: str) -> None:
    stories = {story: str(uuid.uuid4()) for story in "ab"}
    for name in MESSAGES:
        ids = {"message_id": str(uuid.uuid4()), "correlation_id": stories[name[0]]}
        envelope = ids | {"message_type": "rehearsal.note", "payload": {"name": name}}
        sandbox.aws("sqs").send_message(
            QueueUrl=queue,
            MessageBody=json.dumps(envelope),
            MessageGroupId=ids["correlation_id"],
            MessageDeduplicationId=ids["message_id"],
        )


def effects_behind_mapping(sandbox: Sandbox, stack: Stack, response_types: list[str]) -> list[str]:
    """What the function has done by the time that its queue is empty."""
    sqs, functions, outputs = sandbox.aws("sqs"), sandbox.aws("lambda"), stack.outputs()
    # Before the mapping exists, so that the failure has handled messages in its batch.
    enqueue_messages(sandbox, outputs["Source"])
    mapping = functions.create_event_source_mapping(
        EventSourceArn=outputs["SourceArn"],
        FunctionName=stack.name,
        FunctionResponseTypes=response_types,
    )["UUID"]
    effects: list[str] = []

    def is_finished() -> bool:
        counts = ["ApproximateNumberOfMessages", "ApproximateNumberOfMessagesNotVisible"]
        left = sqs.get_queue_attributes(QueueUrl=outputs["Source"], AttributeNames=counts)
        try:
            found = sqs.receive_message(QueueUrl=outputs["Effects"], WaitTimeSeconds=2)
        except sqs.exceptions.RequestThrottled:
            # SQS may refuse the first receive from an idle FIFO queue.
            return False
        for message in found.get("Messages", []):
            effects.append(message["Body"])
            sqs.delete_message(QueueUrl=outputs["Effects"], ReceiptHandle=message["ReceiptHandle"])
        is_empty = set(left["Attributes"].values()) == {"0"}
        return bool(effects) and is_empty and not found.get("Messages")

    def is_deleted() -> bool:
        listed = functions.list_event_source_mappings(FunctionName=stack.name)
        return not listed["EventSourceMappings"]

    try:
        wait_for("the function to empty its queue", is_finished)
    finally:
        functions.delete_event_source_mapping(UUID=mapping)
        wait_for("the deletion of the mapping", is_deleted)
    return effects


def failed_message(sandbox: Sandbox) -> None:
    """sqs_handler loses and repeats nothing, with and without ReportBatchItemFailures."""
    stack = Stack(sandbox.account, f"{sandbox.name}-handler")
    sandbox.aws("cloudformation").create_stack(
        StackName=stack.name,
        TemplateBody=json.dumps(template(sandbox, upload_function(sandbox))),
        Capabilities=["CAPABILITY_IAM"],
    )
    try:
        stack.wait()
        if stack.status() != "CREATE_COMPLETE":
            raise StepError(f"cannot create the function: {stack.first_error()}")
        for response_types in ([], ["ReportBatchItemFailures"]):
            effects = effects_behind_mapping(sandbox, stack, response_types)
            # The sort keeps the order within each story.
            by_story = sorted(effects, key=lambda name: name[0])
            check(by_story == MESSAGES, f"with {response_types}, the function handled {effects}")
    finally:
        stack.wait()
        stack.delete()
