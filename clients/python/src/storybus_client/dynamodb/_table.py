"""What the inbox and the outbox need of a table."""

import random
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from datetime import timedelta
from typing import Any

from .._role import import_boto3

Item = dict[str, Any]
#: An entry of `TransactItems`.
Write = Mapping[str, Any]

CONDITION_FAILED = "ConditionalCheckFailed"
# The SDK does not retry a cancelled transaction.
_TEMPORARY = {"TransactionConflict", "ThrottlingError", "ProvisionedThroughputExceeded"}
_ATTEMPTS = 8


class Table:
    def __init__(self, name: str, client: Any) -> None:
        self.name = name
        if client is None:
            boto3 = import_boto3()
            from botocore.config import Config

            # By default one lost answer takes a minute, which a function may not have.
            config = Config(connect_timeout=2, read_timeout=5, retries={"mode": "standard"})
            client = boto3.client("dynamodb", config=config)
        if not hasattr(client, "transact_write_items"):
            raise TypeError('the client must be a boto3.client("dynamodb"), not a resource')
        self.client = client

    def get(self, key: Item) -> Item | None:
        answer: dict[str, Item] = self.client.get_item(
            TableName=self.name, Key=key, ConsistentRead=True
        )
        return answer.get("Item")

    def put(self, item: Item, condition: str = "", **values: Item) -> Item:
        write: Item = {"TableName": self.name, "Item": item}
        if condition:
            write["ConditionExpression"] = condition
        if values:
            write["ExpressionAttributeValues"] = {f":{name}": it for name, it in values.items()}
        return {"Put": write}

    def delete(self, key: Item) -> bool:
        return bool(
            self.client.delete_item(TableName=self.name, Key=key, ReturnValues="ALL_OLD").get(
                "Attributes"
            )
        )

    def pages(self, operation: str, **request: Any) -> Iterator[list[Item]]:
        paginator = self.client.get_paginator(operation)
        for page in paginator.paginate(TableName=self.name, ConsistentRead=True, **request):
            yield page["Items"]

    def query(self, partition: str, prefix: str) -> Iterator[Item]:
        for page in self.pages(
            "query",
            KeyConditionExpression="pk = :pk AND begins_with(sk, :prefix)",
            ExpressionAttributeValues={":pk": {"S": partition}, ":prefix": {"S": prefix}},
        ):
            yield from page

    def transact(
        self, fixed: Sequence[Write], rebuilt: Callable[[], Sequence[Write]] = list
    ) -> None:
        """Retries after a conflict, and after a failed condition of the rebuilt writes."""
        for attempt in range(1, _ATTEMPTS + 1):
            try:
                self.client.transact_write_items(TransactItems=[*fixed, *rebuilt()])
                return
            except Exception as error:
                codes = cancellation_codes(error)
                final = {*codes[: len(fixed)], *(set(codes[len(fixed) :]) - {CONDITION_FAILED})}
                if not codes or final - _TEMPORARY - {"None"} or attempt == _ATTEMPTS:
                    raise
            time.sleep(random.random() * 0.01 * 2**attempt)


def cancellation_codes(error: Exception) -> list[str]:
    """For each write of a cancelled transaction, why it failed, or "None"."""
    response = getattr(error, "response", None) or {}
    return [it.get("Code", "None") for it in response.get("CancellationReasons", [])]


def key(partition: str, sort: str) -> Item:
    return {"pk": {"S": partition}, "sk": {"S": sort}}


def number(value: float) -> Item:
    return {"N": str(int(value))}


def expiry(keep: timedelta) -> Item:
    return {"expires_at": number(time.time() + keep.total_seconds())}
