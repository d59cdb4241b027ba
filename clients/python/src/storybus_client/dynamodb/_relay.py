"""The Lambda function that publishes an outbox.

Invocations need no lock. Each sends a message only after the one before has its final answer, and
the bus takes the same bytes once.
"""

import json
import random
import threading
import time
from collections.abc import Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from .._blocking import Producer
from .._deadline import LambdaContext, function_seconds
from .._errors import LoginError, Refused, Unavailable
from .._message import Message
from .._retry import log
from .._role import RoleProducer
from .._sqs import LambdaHandler
from .._trace_context import NAMES
from ._outbox import PENDING, DynamoOutbox, pending_key, refused_key
from ._table import CONDITION_FAILED, Item, Table, cancellation_codes, number

_STORIES_AT_ONCE = 8
_RESERVE_SECONDS = 1
# A story that gets no answer waits for the schedule, instead of holding up the stream.
_PATIENCE = 5
# These refuse the producer or its URL, and say nothing about the message.
_NOT_THE_MESSAGE = {"producer.unauthenticated", "producer.not_registered"}


def outbox_handler(
    outbox: DynamoOutbox, producer: RoleProducer | Producer | None = None
) -> LambdaHandler:
    """Makes a Lambda handler for the table's stream and for a schedule.

    A stream's records only name the stories to read. Any other event sweeps the whole table.
    """
    publisher = producer or RoleProducer(patience=_PATIENCE)
    return lambda event, context: _Relay(outbox._table, publisher, context).run(event)


class _Relay:
    """One invocation."""

    def __init__(
        self, table: Table, producer: RoleProducer | Producer, context: LambdaContext | None
    ) -> None:
        self._table = table
        self._producer = producer
        self._context = context
        self._counts = {"published": 0, "refused": 0, "delayed": 0}
        self._counting = threading.Lock()
        self._error: Exception | None = None

    def run(self, event: Mapping[str, Any] | None) -> dict[str, int]:
        last_page: set[str] = set()
        try:
            with ThreadPoolExecutor(_STORIES_AT_ONCE) as threads:
                for keys in self._pages(event):
                    page = {it["pk"]["S"] for it in keys if it["sk"]["S"].startswith(PENDING)}
                    # A long story goes on in the next page of a scan, and has had its turn.
                    stories = list(page - last_page)
                    last_page = page
                    # Stories that are stuck must not always use up the time of the same others.
                    random.shuffle(stories)
                    list(threads.map(self._relay, stories))
                    if self._is_late():
                        break
        finally:
            self._print_metrics()
        if self._error:
            raise self._error
        return self._counts

    def _pages(self, event: Mapping[str, Any] | None) -> Iterator[list[Item]]:
        if records := [it for it in (event or {}).get("Records", []) if "dynamodb" in it]:
            yield [it["dynamodb"]["Keys"] for it in records if it["eventName"] != "REMOVE"]
        else:
            yield from self._table.pages("scan", ProjectionExpression="pk, sk")

    def _relay(self, story: str) -> None:
        try:
            while story.startswith("outbox#") and not self._drain(story):
                if self._is_late():
                    self._count("delayed")
                    return
        except Exception as error:
            log.warning("storybus: %s waits for the next run: %s", story, error)
            self._count("delayed")
            if not isinstance(error, Unavailable):
                self._error = error

    def _drain(self, story: str) -> bool:
        """Whether it has reached the end of the story."""
        if self._is_late():
            return False
        done = pending_key(story, 0)
        for item in self._table.query(story, PENDING):
            # A query can see a later write of a transaction without an earlier one.
            previous = pending_key(story, int(item["previous_position"]["N"]))
            if self._is_late() or (previous != done and self._table.get(previous)):
                return False
            done = {"pk": item["pk"], "sk": item["sk"]}
            self._publish(done, item)
        return True

    def _publish(self, key: Item, item: Item) -> None:
        message = Message(item["body"]["S"])
        trace = {name: item[name].get("S") for name in NAMES if name in item}
        try:
            self._producer.publish(message, context=self._context, trace=trace)
        except Refused as error:
            if error.status in (404, 405) or _NOT_THE_MESSAGE.intersection(error.rules):
                raise LoginError(f"check the producer's role, workspace and URL: {error}") from None
            self._keep_refused(key, item, message, error)
        else:
            if self._table.delete(key):
                self._count("published")

    def _keep_refused(self, key: Item, item: Item, message: Message, refusal: Refused) -> None:
        reason = {"reason": {"S": str(refusal)[:2000]}, "refused_at": number(time.time())}
        delete = {
            "TableName": self._table.name,
            "Key": key,
            "ConditionExpression": "attribute_exists(pk)",
        }
        kept = self._table.put(item | refused_key(message.message_id) | reason)
        try:
            self._table.transact([{"Delete": delete}, kept])
        except Exception as error:
            # Otherwise another invocation has settled it.
            if CONDITION_FAILED not in cancellation_codes(error):
                raise
        else:
            log.error("storybus: %s is refused: %s", message.message_id, ", ".join(refusal.rules))
            self._count("refused")

    def _is_late(self) -> bool:
        return function_seconds(self._context) <= _RESERVE_SECONDS

    def _count(self, name: str) -> None:
        with self._counting:
            self._counts[name] += 1

    def _print_metrics(self) -> None:
        """In CloudWatch's embedded metric format."""
        metrics = [{"Name": name, "Unit": "Count"} for name in self._counts]
        directive = {"Namespace": "storybus/outbox", "Dimensions": [["table"]], "Metrics": metrics}
        about = {"Timestamp": int(time.time() * 1000), "CloudWatchMetrics": [directive]}
        print(json.dumps({"_aws": about, "table": self._table.name, **self._counts}), flush=True)
