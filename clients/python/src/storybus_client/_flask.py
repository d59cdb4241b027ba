"""Warns when the threads of a handler share the session of Flask-SQLAlchemy.

That session belongs to the application context, which each thread gets from the caller of `run`. A
new context for each message would discard the writes of programs that commit them later.
"""

import contextlib
import sys
import threading

from ._retry import log


def warn_of_shared_session() -> None:
    """Logs once, when another thread commits the caller's session."""
    flask, event = sys.modules.get("flask"), sys.modules.get("sqlalchemy.event")
    if not (flask and event):
        return
    caller, has_warned = threading.get_ident(), threading.Lock()

    def before_commit(_: object) -> None:
        if threading.get_ident() != caller and has_warned.acquire(blocking=False):
            log.warning(
                "the handler's threads share one db.session of Flask, so one message can commit or"
                " discard the work of another: put the handler's body into"
                " `with app.app_context():`"
            )

    # The program may have no application context, or no Flask-SQLAlchemy.
    with contextlib.suppress(Exception):
        session = flask.current_app.extensions["sqlalchemy"].session()
        event.listen(session, "before_commit", before_commit)
