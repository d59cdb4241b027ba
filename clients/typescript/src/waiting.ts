// Waits that a signal can end. They remove their listeners, because a consumer's signal lives as
// long as the process.

export type Signal = AbortSignal | undefined;

const listeners = new WeakMap<AbortSignal, Set<() => void>>();

/** Calls back when the signal aborts. Returns a function that ends the subscription. */
export function onAbort(signal: Signal, callback: () => void): () => void {
  if (!signal) return () => {};
  if (signal.aborted) {
    callback();
    return () => {};
  }
  // One listener for all calls that share a signal: Node.js warns of more than ten.
  const callbacks = listeners.get(signal) ?? new Set();
  if (!listeners.has(signal)) {
    listeners.set(signal, callbacks);
    signal.addEventListener("abort", () => {
      for (const each of callbacks) each();
    });
  }
  callbacks.add(callback);
  return () => callbacks.delete(callback);
}

/** Stops waiting for the promise when the signal aborts. */
export async function unlessAborted<T>(promise: Promise<T>, signal: Signal): Promise<T> {
  let unsubscribe = () => {};
  try {
    return await new Promise<T>((resolve, reject) => {
      unsubscribe = onAbort(signal, () => reject(signal?.reason));
      promise.then(resolve, reject);
    });
  } finally {
    unsubscribe();
  }
}

export async function sleep(ms: number, signal: Signal): Promise<void> {
  let timer: NodeJS.Timeout | undefined;
  try {
    const elapsed = new Promise((resolve) => {
      timer = setTimeout(resolve, Math.max(ms, 0));
    });
    await unlessAborted(elapsed, signal);
  } finally {
    clearTimeout(timer);
  }
}

/** Runs work with a signal that aborts after this time, with this reason, or with the outer one. */
export async function within<T>(
  ms: number,
  reason: () => Error,
  outer: Signal,
  work: (signal: AbortSignal) => Promise<T>,
): Promise<T> {
  const limit = new AbortController();
  const timer = setTimeout(() => limit.abort(reason()), ms);
  const unsubscribe = onAbort(outer, () => limit.abort(outer?.reason));
  try {
    limit.signal.throwIfAborted();
    return await unlessAborted(work(limit.signal), limit.signal);
  } finally {
    clearTimeout(timer);
    unsubscribe();
  }
}

/** Waits for a promise, but at most for this time. */
export async function waitAtMost(ms: number, promise: Promise<unknown>): Promise<void> {
  let timer: NodeJS.Timeout | undefined;
  const elapsed = new Promise((resolve) => {
    if (ms < Infinity) timer = setTimeout(resolve, ms);
  });
  await Promise.race([promise, elapsed]).finally(() => clearTimeout(timer));
}

/** Lets a number of callers go on at the same time, in the order in which they came. */
export class Slots {
  #free: number;
  readonly #waiting = new Set<() => void>();

  constructor(count: number) {
    this.#free = count;
  }

  /** Waits for a slot, which `release` returns. */
  async acquire(signal: Signal): Promise<void> {
    if (this.#free > 0) {
      this.#free -= 1;
      return;
    }
    const slot = new Promise<void>((resolve) => this.#waiting.add(resolve));
    try {
      await unlessAborted(slot, signal);
    } catch (reason) {
      void slot.then(() => this.release());
      throw reason;
    }
  }

  release(): void {
    const [next] = this.#waiting;
    if (next && this.#waiting.delete(next)) next();
    else this.#free += 1;
  }
}
