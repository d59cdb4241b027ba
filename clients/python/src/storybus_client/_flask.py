"""Guards the session of Flask-SQLAlchemy, which all calls of a handler share.

That session belongs to the application context, which each thread gets from the caller of `run`. A
new context for each message would discard the writes of programs that commit them later.
"""

import contextlib
import sys
from collections.abc import Callable
from contextvars import ContextVar
from dataclasses import dataclass
from typing import Any

from ._errors import TransactionError
from ._runtime import BLOCKING
from ._transactions import has_turn

# In a session's `info`: whether its open transaction has sent a write.
_HAS_WRITTEN = "storybus_has_written"


@dataclass(eq=False)
class _Call:
    guard: SessionGuard
    refusal: TransactionError | None = None


_call: ContextVar[_Call | None] = ContextVar("storybus_flask_call", default=None)


class SessionGuard:
    """For one `run`. It does nothing without an application context and Flask-SQLAlchemy."""

    def __init__(self, *, is_concurrent: bool) -> None:
        self.session = _listened_session()
        #: A handler that has reached its time limit goes on, next to the following one. It may
        #: roll back that one's work and end, so the session stays shared after the overlap.
        self.is_shared = is_concurrent
        self._calls: set[_Call] = set()

    def call(self, handler: Callable[[], Exception | None]) -> Exception | None:
        """Returns the handler's failure. Raises what must end `run`."""
        if self.session is None:
            return handler()
        self._calls.add(call := _Call(self))
        if len(self._calls) > 1:
            self.is_shared = True
        token = _call.set(call)
        try:
            had_writes = self.is_shared or _has_writes(self.session)
            failure = handler()
            if call.refusal:
                raise call.refusal
            # Otherwise the next handler would commit half of this one's work.
            if failure and not self.is_shared and not (had_writes and self.session.is_active):
                with contextlib.suppress(Exception):
                    self.session.rollback()
            return failure
        finally:
            _call.reset(token)
            self._calls.remove(call)


def _listened_session() -> Any:
    flask, event = sys.modules.get("flask"), sys.modules.get("sqlalchemy.event")
    if not (flask and event):
        return None
    try:
        session = flask.current_app.extensions["sqlalchemy"].session()
    except Exception:
        return None
    if _HAS_WRITTEN not in session.info:
        # What an open transaction has sent so far is unknown.
        session.info[_HAS_WRITTEN] = session.in_transaction()
        event.listen(session, "before_commit", _refuse_shared_commit)
        event.listen(session, "after_begin", _watch_statements)
        event.listen(session, "after_transaction_end", _forget_writes)
    return session


def _has_writes(session: Any) -> bool:
    return bool(session.info[_HAS_WRITTEN] or session.new or session.dirty or session.deleted)


def _refuse_shared_commit(session: Any) -> None:
    call = _call.get()
    is_shared = call and call.guard.session is session and call.guard.is_shared
    if call and is_shared and not has_turn(BLOCKING, session):
        call.refusal = TransactionError(
            "the handler's threads share one db.session of Flask, so one message can commit or"
            " discard the work of another: put the handler's body into `with app.app_context():`,"
            " or leave the commit to inbox.handle"
        )
        raise call.refusal


def _watch_statements(session: Any, transaction: Any, connection: Any) -> None:
    def note(_connection: object, _cursor: object, statement: str, *_: object) -> None:
        if not statement.lstrip().upper().startswith("SELECT"):
            session.info[_HAS_WRITTEN] = True

    if not transaction.nested:
        sys.modules["sqlalchemy.event"].listen(connection, "after_cursor_execute", note)


def _forget_writes(session: Any, transaction: Any) -> None:
    if transaction.parent is None:
        session.info[_HAS_WRITTEN] = False
