// The retry rule: which answers are final, and how long to pause after the others.

import { msLeft } from "./deadline.js";
import { RefusedError, UnavailableError } from "./errors.js";
import { violationsIn } from "./results.js";
import type { Logger } from "./settings.js";
import type { Members } from "./text.js";
import { type Signal, sleep } from "./waiting.js";

const FIRST_PAUSE_MS = 500;
const LONGEST_PAUSE_MS = 30_000;

/** An attempt failed, and the next one may succeed. */
export class Temporary extends Error {
  constructor(
    reason: string,
    readonly retryAfterMs = 0,
  ) {
    super(reason);
  }
}

export function foreignAnswer(): Temporary {
  return new Temporary("the answer is not from a bus; is the URL right?");
}

/** What an answer other than 2xx means. */
export function failure(status: number, body: Members, retryAfter: unknown) {
  const violations = violationsIn(body.violations);
  if (violations.length === 0) {
    const message = "the answer has no rule of the bus";
    violations.push({ source: "transport", rule: `http.${status}`, message });
  }
  const rules = violations
    .slice(0, 5)
    .map(({ rule, path, message }) => `${rule}${path ? ` at ${path}` : ""}: ${message}`);
  const unnamed = violations.length - rules.length;
  if (unnamed > 0) rules.push(`and ${unnamed} more in \`violations\``);
  const text = `${status} ${rules.join("; ")}`;
  const isContention = violations[0]?.rule === "commit.contention";
  if (status === 408 || status === 429 || status >= 500 || isContention) {
    const asked = String(retryAfter ?? "").trim();
    const ms = /^\d+$/.test(asked) ? Number(asked) * 1000 : Date.parse(asked) - Date.now();
    return new Temporary(text, ms);
  }
  return new RefusedError(`refused with ${text}`, status, violations);
}

/** The retries of one call. */
export class Retries {
  failures = 0;
  #since = 0;

  constructor(
    private readonly logger: Logger,
    private readonly signal: Signal,
    private readonly patienceMs = Infinity,
    private readonly maxAttempts = Infinity,
  ) {}

  async run<T>(attempt: () => Promise<T>): Promise<T> {
    for (;;) {
      try {
        return await attempt();
      } catch (error) {
        await this.pause(error);
      }
    }
  }

  /** Waits before the next attempt. Throws if the error is final, or if no attempt is left. */
  async pause(error: unknown): Promise<void> {
    this.signal?.throwIfAborted();
    if (!(error instanceof Temporary)) throw error;
    if (this.failures++ === 0) this.#since = performance.now();
    const left = this.patienceMs - (performance.now() - this.#since);
    const ceiling = Math.min(FIRST_PAUSE_MS * 2 ** (this.failures - 1), LONGEST_PAUSE_MS);
    const wanted =
      error.retryAfterMs > 0 ? error.retryAfterMs : ceiling * (0.5 + Math.random() / 2);
    const ms = Math.min(wanted, LONGEST_PAUSE_MS, left);
    if (left <= 0 || this.failures >= this.maxAttempts || ms >= msLeft()) {
      throw new UnavailableError(
        `no final answer after ${this.failures} attempts: ${error.message}`,
      );
    }
    this.logger.warn(`storybus: ${error.message}; again in ${(ms / 1000).toFixed(1)} s`);
    await sleep(ms, this.signal);
  }
}
