"""For AWS Lambda: a handler for SQS events, and a producer that signs with an IAM role."""

from ._deadline import LambdaContext
from ._errors import UnhandledMessages
from ._role import AsyncRoleProducer, RoleProducer
from ._sqs import sqs_handler

__all__ = ["AsyncRoleProducer", "LambdaContext", "RoleProducer", "UnhandledMessages", "sqs_handler"]
