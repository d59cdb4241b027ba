"""Deletes the handled messages of a batch whose invocation is going to fail."""

import contextlib
import threading
from collections.abc import Mapping, Sequence
from typing import Any

from ._retry import log
from ._role import import_boto3

# A function without a route to SQS must not wait for its whole timeout.
_LONGEST_SECONDS = 2.0
_RESERVE_SECONDS = 0.1
_MOST_ENTRIES = 10


class QueueDeleter:
    def __init__(self) -> None:
        self._client: Any = None

    def prepare(self) -> None:
        """Creates the client at the start. In a small function that can take seconds later."""
        with contextlib.suppress(Exception):
            self._sqs()

    def delete(self, records: Sequence[Mapping[str, Any]], seconds_left: float) -> None:
        """Only logs a failure: the messages then come again."""
        if not records:
            return
        failures = ["no answer in time"]

        def work() -> None:
            try:
                failures[:] = self._delete(records)
            except Exception as error:
                failures[:] = [str(error)]

        thread = threading.Thread(target=work, name="storybus", daemon=True)
        thread.start()
        thread.join(max(min(_LONGEST_SECONDS, seconds_left - _RESERVE_SECONDS), 0))
        for failure in failures[:1]:
            log.warning(
                "storybus: cannot delete the handled messages, so they come again: %s."
                " Let the function reach SQS, or set BatchSize to 1",
                failure,
            )

    def _delete(self, records: Sequence[Mapping[str, Any]]) -> list[str]:
        sqs, failures = self._sqs(), []
        *_, account, name = records[0]["eventSourceARN"].split(":")
        url = f"{sqs.meta.endpoint_url.rstrip('/')}/{account}/{name}"
        entries = [
            {"Id": str(number), "ReceiptHandle": record["receiptHandle"]}
            for number, record in enumerate(records)
        ]
        for start in range(0, len(entries), _MOST_ENTRIES):
            part = entries[start : start + _MOST_ENTRIES]
            answer = sqs.delete_message_batch(QueueUrl=url, Entries=part)
            failures += [it["Code"] for it in answer.get("Failed", [])]
        return failures

    def _sqs(self) -> Any:
        if self._client is None:
            boto3 = import_boto3()
            from botocore.config import Config

            config = Config(
                connect_timeout=_LONGEST_SECONDS,
                read_timeout=_LONGEST_SECONDS,
                retries={"total_max_attempts": 2, "mode": "standard"},
            )
            # Lambda takes events only from a queue in the function's own region.
            self._client = boto3.Session().client("sqs", config=config)
        return self._client
