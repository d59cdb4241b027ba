// A W3C trace context: `traceparent`, and perhaps `tracestate`.

/** What OpenTelemetry's `propagation.inject` writes. A received message has these members too. */
export interface TraceContext {
  readonly traceparent?: string | undefined;
  readonly tracestate?: string | undefined;
}

export interface TraceOption {
  /** Consumers get it with the message. An invalid one is ignored. */
  trace?: TraceContext | undefined;
}

/** Printable ASCII, which a header and every database can hold. No valid value is nearly as long. */
const SENDABLE = /^[ -~]{1,4096}$/;

/** Those members of a context that can be sent and stored. There is none without a `traceparent`. */
export function sendable(trace: TraceContext | undefined): Record<string, string> {
  const { traceparent, tracestate } = trace ?? {};
  const fits = (text: unknown): text is string => typeof text === "string" && SENDABLE.test(text);
  if (!fits(traceparent)) return {};
  return fits(tracestate) ? { traceparent, tracestate } : { traceparent };
}
