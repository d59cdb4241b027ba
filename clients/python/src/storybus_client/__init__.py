"""Publishes and receives SOM messages on a storybus, each once and in order."""

from . import som
from ._blocking import Consumer, Producer
from ._consumer import AsyncConsumer
from ._database import AsyncInbox, Inbox, enqueue, enqueue_async
from ._drivers import DatabaseAdapter
from ._errors import (
    BatchError,
    ConfigError,
    HandlerTimeout,
    InvalidMessage,
    KeyReused,
    LoginError,
    Refused,
    Reject,
    RuleViolation,
    SignatureError,
    StorybusError,
    StoryConflict,
    TransactionError,
    Unavailable,
)
from ._health import ConsumerHealth
from ._ids import new_id
from ._message import Message, Received
from ._producer import AsyncProducer
from ._results import Published, Violation
from ._story_outbox import AsyncStoryOutbox, StoryOutbox
from ._story_state import snapshot_from_state
from ._story_status import SaveStatus, StoryProblem
from ._validation import validate
from ._webhook import verify_webhook

__all__ = [
    "AsyncConsumer",
    "AsyncInbox",
    "AsyncProducer",
    "AsyncStoryOutbox",
    "BatchError",
    "ConfigError",
    "Consumer",
    "ConsumerHealth",
    "DatabaseAdapter",
    "HandlerTimeout",
    "Inbox",
    "InvalidMessage",
    "KeyReused",
    "LoginError",
    "Message",
    "Producer",
    "Published",
    "Received",
    "Refused",
    "Reject",
    "RuleViolation",
    "SaveStatus",
    "SignatureError",
    "StoryConflict",
    "StoryOutbox",
    "StoryProblem",
    "StorybusError",
    "TransactionError",
    "Unavailable",
    "Violation",
    "enqueue",
    "enqueue_async",
    "new_id",
    "snapshot_from_state",
    "som",
    "validate",
    "verify_webhook",
]
