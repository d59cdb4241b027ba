// One call of a program's handler, from the loop or from a Lambda function.

import { requireCommit } from "./commit-guard.js";
import { HandlerTimeoutError } from "./errors.js";
import { Received } from "./message.js";
import type { Members } from "./text.js";
import { within } from "./waiting.js";

export type Handler = (message: Received) => unknown;

/** Each call gets a message of its own, since a handler may change the envelope. */
export function callHandler(
  handler: Handler,
  body: string,
  delivery: Members,
  limitMs: number,
): Promise<void> {
  const call = async (signal?: AbortSignal) => {
    const message = new Received(body, delivery, signal);
    await requireCommit(message, () => handler(message));
  };
  const late = () =>
    new HandlerTimeoutError(`the handler has reached its time limit of ${limitMs / 1000} s`);
  return limitMs === Infinity ? call() : within(limitMs, late, undefined, call);
}
