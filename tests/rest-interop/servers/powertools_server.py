"""The idempotency of Powertools for AWS Lambda with its defaults, on the emulator of DynamoDB."""

import os
from typing import Annotated

import boto3
import uvicorn
from aws_lambda_powertools.utilities import idempotency
from aws_lambda_powertools.utilities.idempotency.exceptions import IdempotencyAlreadyInProgressError
from booking import book
from fastapi import FastAPI, Header, HTTPException

dynamodb = boto3.client(
    "dynamodb",
    endpoint_url=os.environ["DYNAMODB"],
    region_name="us-east-1",
    aws_access_key_id="test",
    aws_secret_access_key="test",
)
dynamodb.create_table(
    TableName="keys",
    KeySchema=[{"AttributeName": "id", "KeyType": "HASH"}],
    AttributeDefinitions=[{"AttributeName": "id", "AttributeType": "S"}],
    BillingMode="PAY_PER_REQUEST",
)
dynamodb.get_waiter("table_exists").wait(TableName="keys", WaiterConfig={"Delay": 1})
store = idempotency.DynamoDBPersistenceLayer(table_name="keys", boto3_client=dynamodb)
app = FastAPI()


@idempotency.idempotent_function(data_keyword_argument="key", persistence_store=store)
def book_once(key: str, payment: dict[str, str]) -> dict[str, bool]:
    return book(payment)


@app.post("/payments", status_code=201)
def pay(payment: dict[str, str], idempotency_key: Annotated[str, Header()]) -> dict[str, bool]:
    try:
        return book_once(key=idempotency_key, payment=payment)
    except IdempotencyAlreadyInProgressError:
        raise HTTPException(409) from None


uvicorn.run(app, host="127.0.0.1", port=int(os.environ["PORT"]))
