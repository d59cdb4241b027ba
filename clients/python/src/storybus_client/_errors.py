"""The errors. Their members have defaults, so that task queues can pickle them."""

from collections.abc import Sequence
from typing import TYPE_CHECKING

from ._results import Published, Violation

if TYPE_CHECKING:
    from ._message import Message


class StorybusError(Exception):
    """The base of this library's errors."""


class ConfigError(StorybusError):
    """A setting is missing or cannot be used."""


class TransactionError(ConfigError):
    """A transaction is missing, or its work would not be committed."""


class HandlerTimeout(StorybusError):
    """A handler has reached its time limit."""


class UnhandledMessages(StorybusError):
    """Ends an invocation of `sqs_handler`, so that Lambda leaves these messages in the queue."""


class LoginError(StorybusError):
    """The bus refused the client id, the secret or the role."""


class InvalidMessage(StorybusError, ValueError):
    """The message cannot be built or read."""


class RuleViolation(InvalidMessage):
    """Validation has found that a bus would refuse the message.

    `rule` is the rule's id, and `path` the JSON Pointer to the member, or empty for the message.
    """

    def __init__(self, text: str, rule: str = "", path: str = "") -> None:
        super().__init__(text)
        self.rule = rule
        self.path = path


class KeyReused(StorybusError):
    """The outbox has this `message_id` with other bytes."""


class StoryConflict(StorybusError):
    """The story's order forbids this. `rule` is the id that the bus would refuse it with."""

    def __init__(self, text: str, rule: str = "") -> None:
        super().__init__(text)
        self.rule = rule


class SignatureError(StorybusError):
    """A webhook is not from the bus, or is too old. Answer it with 401."""


class Refused(StorybusError):
    """The bus refused the request, and would refuse it again."""

    def __init__(self, text: str, status: int = 0, violations: Sequence[Violation] = ()) -> None:
        super().__init__(text)
        self.status = status
        self.violations = tuple(violations)

    @property
    def rules(self) -> list[str]:
        """The ids of the broken rules, such as `message_id.reused`."""
        return [violation.rule for violation in self.violations]


class Unavailable(StorybusError):
    """No final answer came in time.

    After a publish, `pending` is the message. It may have arrived: publish it again, unchanged,
    before later messages of its story.
    """

    def __init__(self, text: str, pending: "Message | None" = None) -> None:
        super().__init__(text)
        self.pending = pending


class BatchError(StorybusError):
    """Some messages of `publish_all` were not published. `results` has an entry for each."""

    def __init__(
        self, text: str, results: Sequence[Published | Refused | Unavailable] = ()
    ) -> None:
        super().__init__(text)
        self.results = list(results)

    @property
    def pending(self) -> "list[Message]":
        """The messages without a final answer, in their order: publish them again."""
        return [it.pending for it in self.results if isinstance(it, Unavailable) and it.pending]


class Reject(Exception):
    """Raise it in a handler to make the message a dead letter, with this text as the reason."""
