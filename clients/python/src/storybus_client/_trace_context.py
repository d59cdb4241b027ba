"""A W3C trace context: `traceparent`, and perhaps `tracestate`."""

import importlib
import sys
from collections.abc import Mapping
from contextlib import suppress

type TraceContext = Mapping[str, str | None]

NAMES = ("traceparent", "tracestate")


def sendable(context: TraceContext | None) -> dict[str, str]:
    """Its members that a header and every database can hold. Tracing must fail nothing."""
    members = {name: (context or {}).get(name) for name in NAMES}
    return {
        name: it.strip()
        for name, it in members.items()
        if isinstance(it, str) and 0 < len(it) <= 4096 and it.isascii() and it.isprintable()
    }


def current_context() -> dict[str, str]:
    """The context of the current span, if the program uses OpenTelemetry."""
    context: dict[str, str] = {}
    if "opentelemetry.trace" in sys.modules:
        with suppress(Exception):
            # The global propagator may write another format, and baggage.
            w3c = importlib.import_module("opentelemetry.trace.propagation.tracecontext")
            w3c.TraceContextTextMapPropagator().inject(context)
    return sendable(context)
