"""A publish with the idempotency of AWS Powertools, jsonschema and boto3, to compare with.

It checks no token and no story's order.
"""

import importlib
import json
import os
from typing import Any

# Imported by name, because the type checker runs without these packages.
boto3: Any = importlib.import_module("boto3")
jsonschema: Any = importlib.import_module("jsonschema")
idempotency: Any = importlib.import_module("aws_lambda_powertools.utilities.idempotency")

Json = dict[str, Any]


def load_schema(name: str) -> Any:
    validator = jsonschema.Draft202012Validator
    with open(f"{os.environ['SCHEMA_DIR']}/{name}.schema.json", encoding="utf-8") as file:
        return validator(json.load(file), format_checker=validator.FORMAT_CHECKER)


ENVELOPE = load_schema("envelope")
PAYLOADS = {"story.context": load_schema("story-context")}
TOPIC = os.environ["TOPIC_ARN"]

sns = boto3.client("sns")
store = idempotency.DynamoDBPersistenceLayer(table_name=os.environ["TABLE"])
config = idempotency.IdempotencyConfig(
    event_key_jmespath="message_id",
    payload_validation_jmespath="@",
    hash_function="sha256",
    expires_after_seconds=3600,
)


def publish(envelope: Json, raw: str) -> Json:
    sent = sns.publish(
        TopicArn=TOPIC,
        Message=raw,
        MessageGroupId=envelope["correlation_id"],
        MessageDeduplicationId=envelope["message_id"],
    )
    return {"message_id": envelope["message_id"], "sns_message_id": sent["MessageId"]}


publish_once = idempotency.idempotent_function(
    publish, data_keyword_argument="envelope", config=config, persistence_store=store
)


def response(status: int, body: Json) -> Json:
    headers = {"content-type": "application/json"}
    return {"statusCode": status, "headers": headers, "body": json.dumps(body)}


def handler(event: Json, context: object) -> Json:
    config.register_lambda_context(context)
    envelope = json.loads(event["body"])
    payload_errors = PAYLOADS[envelope["message_type"]].iter_errors(envelope["payload"])
    error = next(ENVELOPE.iter_errors(envelope), None) or next(payload_errors, None)
    if error is not None:
        return response(422, {"error": error.message})
    try:
        return response(202, publish_once(envelope=envelope, raw=event["body"]))
    except idempotency.exceptions.IdempotencyAlreadyInProgressError:
        return response(409, {"error": "in progress"})
    except idempotency.exceptions.IdempotencyValidationError:
        return response(409, {"error": "same id, other content"})
