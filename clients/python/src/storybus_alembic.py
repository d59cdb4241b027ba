"""A plugin that keeps Alembic from generating migrations that drop the tables of storybus.

Every command of Alembic imports this module while Alembic itself is half imported. So it stands
outside of the package, whose dependencies could fail, and imports little from Alembic.
"""

import logging
from collections.abc import Iterator
from types import ModuleType
from typing import Any, Self

#: Every table that the program or a library creates. `clients/check` compares it with the source.
TABLES = frozenset(
    {
        "edi_evidence",
        "edi_inbox",
        "edi_inbox_interchanges",
        "edi_numbers",
        "edi_references",
        "edi_requests",
        "sender_buses",
        "sender_database",
        "sender_evidence",
        "sender_identity",
        "sender_log",
        "sender_log_guard",
        "sender_log_migrations",
        "sender_stories",
        "sender_story_epochs",
        "storybus_inbox",
        "storybus_inbox_stories",
        "storybus_outgoing",
        "storybus_outgoing_owner",
        "storybus_saves",
        "storybus_stories",
    }
)

# The usual alembic.ini shows the loggers below `alembic`.
_log = logging.getLogger("alembic.autogenerate.storybus")


class _Plugin(ModuleType):
    """Alembic 1.21 expects a module at the entry point, and earlier ones a list of modules."""

    def __iter__(self) -> Iterator[Self]:
        yield self

    def setup(self, plugin: Any) -> None:
        from alembic.util import DispatchPriority

        plugin.add_autogenerate_comparator(
            _keep_tables, "autogenerate", "storybus", priority=DispatchPriority.LAST
        )


def _keep_tables(_context: object, upgrade: Any) -> Any:
    """Alembic derives the downgrade from what this leaves of the upgrade."""
    from alembic.operations import ops
    from alembic.util import PriorityDispatchResult

    drops = (ops.DropColumnOp, ops.DropConstraintOp, ops.DropIndexOp, ops.DropTableCommentOp)
    kept = []
    for operation in upgrade.ops:
        if isinstance(operation, ops.DropTableOp) and operation.table_name in TABLES:
            _log.info("Keeping the table %r, which belongs to storybus", operation.table_name)
            continue
        if isinstance(operation, ops.ModifyTableOps) and operation.table_name in TABLES:
            operation.ops = [it for it in operation.ops if not isinstance(it, drops)]
            if not operation.ops:
                continue
        kept.append(operation)
    upgrade.ops[:] = kept
    return PriorityDispatchResult.CONTINUE


plugin = _Plugin(__name__)
