"""Keeps a message from being acknowledged while its row in the inbox is not committed.

`Inbox.record` marks its transaction. The mark ends with that transaction, so it tells it from a
later one on the same connection, which may belong to another part of the program.

It guards only what the bus or Lambda delivers. A test that makes its own deliveries may keep them
all in one transaction, which it never commits.
"""

import concurrent.futures
import weakref
from collections.abc import Callable

from ._django import refresh_connections
from ._drivers import Database
from ._errors import TransactionError
from ._message import Message, Received
from ._runtime import Runtime
from ._unfinished import NotRun, finish

# Where each delivery was recorded. By identity, because two deliveries of a message are equal.
_recorded: dict[int, list[Database]] = {}
_guarded: weakref.WeakValueDictionary[int, Message] = weakref.WeakValueDictionary()

_ADVICE = "commit or roll back before the handler ends, or let inbox.handle do that"


def guard(message: Received) -> None:
    _guarded[id(message)] = message


async def note_record(database: Database, message: Message, *, is_new: bool) -> None:
    """Raises TransactionError if a duplicate is only the remains of a failed attempt."""
    if id(message) not in _guarded or database.is_in_test_case:
        return
    if is_new:
        if database.is_sqlite or database.is_mysql:
            await database.query(f"SAVEPOINT {_mark(message)}")
        else:
            await database.query("SELECT set_config('storybus.mark', ?, true)", _mark(message))
        if id(message) not in _recorded:
            weakref.finalize(message, _recorded.pop, id(message), None)
        _recorded.setdefault(id(message), []).append(database)
    elif id(message) not in _recorded and await _has_mark(database, message):
        await database.rollback()
        raise TransactionError(f"an earlier attempt has left its transaction open: {_ADVICE}")


async def call_handler(
    runtime: Runtime, handler: Callable[[Received], object], message: Received
) -> Exception | None:
    """Returns the handler's failure, since a future cannot hold every exception."""
    failure = None
    guard(message)
    try:
        result = handler(message)
        if not (runtime.is_blocking or isinstance(result, concurrent.futures.Future)):
            result = await result  # type: ignore[misc]
        await finish(runtime, result)
    except Exception as error:
        failure = error
    finally:
        databases = _recorded.pop(id(message), [])
        # The handler's own event loop has ended, if a blocking handler had one.
        usable = [it for it in databases if it.runtime.is_blocking or not runtime.is_blocking]
        uncommitted = [it for it in usable if await _undo_if_uncommitted(it, message)]
    await refresh_connections(runtime, has_failed=failure is not None)
    if runtime.is_blocking and isinstance(failure, NotRun):
        raise failure
    if uncommitted and failure is None:
        return TransactionError(f"the transaction of inbox.record is not committed: {_ADVICE}")
    return failure


async def _undo_if_uncommitted(database: Database, message: Message) -> bool:
    try:
        if not await database.is_open():
            return False
    except Exception:
        # The program has closed the connection, or has returned it to its pool.
        return False
    try:
        if not await _has_mark(database, message):
            return False
        await database.rollback()
    except Exception:
        # The transaction is aborted, or the connection is lost.
        pass
    return True


async def _has_mark(database: Database, message: Message) -> bool:
    if database.is_sqlite or database.is_mysql:
        return await database.release_savepoint(_mark(message))
    query = "SELECT 1 WHERE current_setting('storybus.mark', true) = ?"
    return bool(await database.query(query, _mark(message)))


def _mark(message: Message) -> str:
    # The inbox has checked that the id is a UUID.
    return f"storybus_{message.message_id.lower().replace('-', '')}"
