// The address of a bus, with the connections to it and their time limits.

import { msLeft } from "./deadline.js";
import { ConfigError, RefusedError } from "./errors.js";
import { caFileOf, fetchFor } from "./network.js";
import { failure, Retries, Temporary } from "./retry.js";
import type { ClientOptions, Kind, Logger } from "./settings.js";
import { type Members, membersOf, reasonOf } from "./text.js";
import { type Signal, Slots, within } from "./waiting.js";

// A thousand stories at once must not open a thousand connections. The loops of a consumer have no
// such limit, because their waiting receives would hold up the acknowledgements.
const MOST_REQUESTS = { producer: 16, consumer: Infinity };
const UNTRUSTED = /^(UNABLE_TO_(GET|VERIFY)_|ERR_TLS_CERT_|CERT_)|SELF_SIGNED/;
const FORBIDDEN_HEADER = /connection.*header|header.*connection/i;

export interface Answer {
  status: number;
  headers: Headers;
  text: string;
  members: Members;
}

export interface Call {
  /** With a body the method is POST. */
  body?: string;
  /** Added to the timeout. */
  waitMs?: number;
  signal: Signal;
}

export class Endpoint {
  readonly logger: Logger;
  /** A bus has answered at this address. */
  isConfirmed = false;
  readonly #options: ClientOptions;
  readonly #fetch: typeof fetch;
  readonly #slots: Slots;
  #answeredAt = -Infinity;
  /** Whether the last answer had a status of 500 or more. */
  #isFailing = false;

  constructor(
    kind: Kind,
    readonly url: string,
    options: ClientOptions,
  ) {
    this.logger = options.logger ?? console;
    this.#slots = new Slots(MOST_REQUESTS[kind]);
    this.#options = options;
    this.#fetch = fetchFor(url, options);
  }

  retries(signal: Signal): Retries {
    const { patienceMs = 60_000, maxAttempts } = this.#options;
    return new Retries(this.logger, signal, patienceMs, maxAttempts);
  }

  async exchange(path: string, headers: Record<string, string>, call: Call): Promise<Answer> {
    const { url } = this;
    const { body, waitMs = 0 } = call;
    let ms = (this.#options.timeoutMs ?? 15_000) + waitMs;
    const late = () => new Temporary(`${url} did not answer within ${ms / 1000} s`);
    const began = performance.now();
    await this.#slots.acquire(call.signal);
    try {
      ms = Math.max(Math.min(ms, msLeft()), 0);
      // Waiting behind other requests is a failure only if they got no answer either.
      if (performance.now() - Math.max(began, this.#answeredAt) >= ms) throw late();
      return await within(ms, late, call.signal, async (signal) => {
        const post = body !== undefined && { method: "POST", body };
        // A redirect would turn a POST into a GET.
        const init = { ...post, headers, signal, redirect: "manual" } as const;
        const response = await this.#send(url + path, init);
        const text = await response.text();
        this.#answeredAt = performance.now();
        return {
          status: response.status,
          headers: response.headers,
          text,
          members: membersOf(text),
        };
      });
    } catch (error) {
      call.signal?.throwIfAborted();
      throw error instanceof Temporary ? error : this.#networkError(error);
    } finally {
      this.#slots.release();
    }
  }

  /**
   * While the bus fails, each request closes its connection. Its name may lead to another server by
   * now, and only a new connection looks it up.
   */
  async #send(url: string, init: RequestInit & { headers: Record<string, string> }) {
    const fetch = this.#fetch;
    const closes = this.#isFailing;
    let response: Response;
    try {
      const headers = closes ? { ...init.headers, connection: "close" } : init.headers;
      response = await fetch(url, { ...init, headers });
    } catch (error) {
      // The program's own fetch may use HTTP/2, which forbids that header.
      this.#isFailing = false;
      if (!closes || !FORBIDDEN_HEADER.test(reasonOf(causeOf(error)))) throw error;
      response = await fetch(url, init);
    }
    this.#isFailing = response.status >= 500;
    return response;
  }

  #networkError(error: unknown): Error {
    const cause = causeOf(error);
    const code = String((cause as NodeJS.ErrnoException | undefined)?.code ?? "");
    const [url, reason] = [this.url, reasonOf(cause) || code];
    // At the first contact this is a missing setting. Later it may be a faulty renewal.
    if (UNTRUSTED.test(code) && !this.isConfirmed) {
      const file = caFileOf(this.#options);
      const advice = file
        ? `check its names and dates, and that ${file} has its authority`
        : "name its authority in STORYBUS_CA_FILE";
      return new ConfigError(`the certificate of ${url} is not trusted: ${advice} (${reason})`);
    }
    return new Temporary(`${url} cannot be reached: ${reason}`);
  }
}

/** The error of fetch itself only says "fetch failed". */
function causeOf(error: unknown): unknown {
  return (error as Error | undefined)?.cause ?? error;
}

export function failureOf(answer: Answer): Error {
  return failure(answer.status, answer.members, answer.headers.get("retry-after"));
}

/** Whether a refusal is from a proxy or a gateway. */
export function isForeign(error: Error): boolean {
  return error instanceof RefusedError && error.violations[0]?.source === "transport";
}
