"""The three functions of template.yaml."""

import os
from datetime import UTC, datetime
from typing import Any

import boto3
from storybus_client import Message, Received, som
from storybus_client.aws import sqs_handler
from storybus_client.dynamodb import DynamoInbox, DynamoOutbox, outbox_handler

STORIES, CURRENT = os.environ["STORIES_TABLE"], os.environ["CURRENT_TABLE"]
SYSTEM: som.OriginatingSystem = {"system_id": os.environ["SYSTEM_ID"], "system_type": "ncs"}

dynamodb = boto3.client("dynamodb")
outbox = DynamoOutbox(os.environ["OUTBOX_TABLE"])
inbox = DynamoInbox(os.environ["INBOX_TABLE"], name=os.environ["QUEUE_NAME"])


def save(event: dict[str, Any], _context: object) -> dict[str, bool]:
    """Takes `story_id`, `headline` and `sequence_number`. A repeated call changes nothing."""
    key = {"story_id": {"S": event["story_id"]}}
    changes = {"headline": event["headline"], "sequence_number": event["sequence_number"]}
    stored = dynamodb.get_item(TableName=STORIES, Key=key, ConsistentRead=True).get("Item")
    if stored:
        if int(stored["sequence_number"]["N"]) >= event["sequence_number"]:
            return {"saved": False}
        message = Message(stored["snapshot"]["S"]).next_snapshot(changes)
    else:
        first = {
            "story_id": event["story_id"],
            "slug": event["story_id"].upper(),
            "story_type": "PLANNED",
            "updated_at": datetime.now(UTC),
        }
        message = Message.create("story.context", first | changes, system=SYSTEM)
    put = {
        "TableName": STORIES,
        "Item": {
            **key,
            "sequence_number": {"N": str(event["sequence_number"])},
            "snapshot": {"S": message.body.decode()},
        },
        "ConditionExpression": "attribute_not_exists(story_id) OR sequence_number = :read",
        "ExpressionAttributeValues": {":read": stored["sequence_number"] if stored else {"N": "0"}},
    }
    outbox.commit(message, [{"Put": put}])
    return {"saved": True}


relay = outbox_handler(outbox)


@sqs_handler
def project(message: Received) -> None:
    if not (story := message.story):
        return
    update = {
        "TableName": CURRENT,
        "Key": {"story_id": {"S": story["story_id"]}},
        "UpdateExpression": "SET headline = :headline,"
        " applied = list_append(if_not_exists(applied, :none), :number)",
        "ExpressionAttributeValues": {
            ":headline": {"S": story["headline"]},
            ":none": {"L": []},
            ":number": {"L": [{"N": str(story["sequence_number"])}]},
        },
    }
    inbox.commit(message, [{"Update": update}])
