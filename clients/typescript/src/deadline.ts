// Ends requests and retries before the time of a Lambda function does.

import { AsyncLocalStorage } from "node:async_hooks";

// What a function keeps after its last request, to handle the error and to answer.
const RESERVE_MS = 1000;

/** The second argument of a Lambda handler. */
export interface LambdaContext {
  getRemainingTimeInMillis(): number;
}

const limit = new AsyncLocalStorage<() => number>();

export function msLeft(): number {
  return limit.getStore()?.() ?? Infinity;
}

export function functionMs(context: LambdaContext | undefined): number {
  return context?.getRemainingTimeInMillis?.() ?? Infinity;
}

export function withinFunction<T>(context: LambdaContext | undefined, work: () => T): T {
  const reserve = Math.min(RESERVE_MS, functionMs(context) / 3);
  return context ? limit.run(() => functionMs(context) - reserve, work) : work();
}
