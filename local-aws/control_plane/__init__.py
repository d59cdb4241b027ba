"""Makes MiniStack enforce the limits of AWS's control plane that crates/aws/src/limits.rs lists.

Callers that sign with the key `unlimited` are exempt from throttles and delays, and so is
CloudFormation. Lists change at once, and so do filters unless a test asks for a delay.
"""

from . import (
    architecture,
    backups,
    cbor_permissions,
    clock,
    delivery,
    dynoxide,
    filters,
    function_logs,
    gateway,
    holds,
    metrics,
    new_account,
    parse_once,
    queue_contents,
    queues,
    rates,
    recursion,
    runtime_api,
    stacks,
    stages,
    validation,
)


def install() -> None:
    """Patches MiniStack. Call it once, before the server starts."""
    parse_once.install()
    runtime_api.install()
    queues.install()
    filters.install()
    rates.install()
    recursion.install()
    stacks.install()
    architecture.install()
    backups.install()
    dynoxide.install()
    delivery.install()
    validation.install()
    cbor_permissions.install()
    function_logs.install()
    metrics.install()
    gateway.install()
    stages.install()
    new_account.install()
    holds.install()
    queue_contents.install()
    clock.install()
