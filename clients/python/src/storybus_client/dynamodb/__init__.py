"""An inbox and an outbox in DynamoDB. A table has the text keys `pk` and `sk`."""

from ._inbox import DynamoInbox
from ._outbox import DynamoOutbox, RefusedMessage
from ._relay import outbox_handler

__all__ = ["DynamoInbox", "DynamoOutbox", "RefusedMessage", "outbox_handler"]
