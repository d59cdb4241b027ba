// Requests to one bus as one client, with its access token and time limits.

import { ConfigError, LoginError, RefusedError } from "./errors.js";
import { Message } from "./message.js";
import { fetchFor } from "./network.js";
import { failure, foreignAnswer, Retries, Temporary } from "./retry.js";
import {
  type ClientOptions,
  check,
  findLogin,
  type Kind,
  type Logger,
  type Login,
} from "./settings.js";
import { type Members, membersOf, reasonOf } from "./text.js";
import { type Signal, Slots, unlessAborted, within } from "./waiting.js";

// A thousand stories at once must not open a thousand connections. The loops of a consumer have no
// such limit, because their waiting receives would hold up the acknowledgements.
const MOST_REQUESTS = { producer: 16, consumer: Infinity };
const UNTRUSTED = /^(UNABLE_TO_(GET|VERIFY)_|ERR_TLS_CERT_|CERT_)|SELF_SIGNED/;

export interface Answer {
  status: number;
  headers: Headers;
  text: string;
  members: Members;
}

interface Token {
  text: string;
  renewAt: number;
  workspace: string;
  clientId: string;
  /** The bus offered batches with this token, and none was turned away since. */
  takesBatches: boolean;
}

interface Call {
  /** With a body the method is POST. */
  body?: string;
  /** Added to the timeout. */
  waitMs?: number;
  signal: Signal;
}

export class Connection {
  readonly logger: Logger;
  readonly #kind: Kind;
  readonly #options: ClientOptions;
  readonly #fetch: typeof fetch;
  readonly #slots: Slots;
  #login: Login;
  #token: Token | undefined;
  #loggingIn: { token: Promise<Token>; cancel: AbortController; callers: number } | undefined;
  #hasLoggedIn = false;
  #answeredAt = -Infinity;

  constructor(kind: Kind, options: ClientOptions) {
    check(options);
    this.logger = options.logger ?? console;
    this.#kind = kind;
    this.#slots = new Slots(MOST_REQUESTS[kind]);
    this.#options = options;
    this.#login = findLogin(kind, options);
    this.#fetch = fetchFor(this.#login.url, options);
  }

  retries(signal: Signal): Retries {
    const { patienceMs = 60_000, maxAttempts } = this.#options;
    return new Retries(this.logger, signal, patienceMs, maxAttempts);
  }

  /**
   * One attempt, which throws Temporary or RefusedError unless the answer is 2xx.
   * `{workspace}` and `{client}` in the path come from the token.
   */
  async request(path: string, call: Call): Promise<Answer> {
    const isBatch = path.endsWith(":batch");
    const type = isBatch ? "application/x-ndjson" : "application/json";
    for (let isRenewed = false; ; isRenewed = true) {
      const token = await this.token(call.signal);
      const headers = { authorization: `Bearer ${token.text}`, "content-type": type };
      const place = path
        .replace("{workspace}", token.workspace)
        .replace("{client}", token.clientId);
      const answer = await this.#exchange(place, headers, call);
      if (answer.status < 300) return answer;
      if (answer.status === 401 && this.#token === token) this.#token = undefined;
      if (answer.status === 401 && !isRenewed) continue;
      const error = failureOf(answer);
      const isForeign =
        error instanceof RefusedError && error.violations[0]?.source === "transport";
      // The login shows that the URL is right, and a proxy may answer 404 while the bus restarts.
      throw isForeign && answer.status !== 413 && !isBatch ? new Temporary(error.message) : error;
    }
  }

  async snapshot(storyId: string, signal: Signal): Promise<Message | undefined> {
    const path = `tenants/{workspace}/stories/${encodeURIComponent(storyId)}/snapshot`;
    try {
      return await this.retries(signal).run(async () => {
        const answer = await this.request(path, { signal });
        if (!answer.members.message_id) throw foreignAnswer();
        return new Message(answer.text);
      });
    } catch (error) {
      if (error instanceof RefusedError && error.rules.includes("story.not_found")) return;
      throw error;
    }
  }

  /** All callers share one login. It is cancelled when the last of them has left. */
  async token(signal: Signal): Promise<Token> {
    if (this.#token && performance.now() < this.#token.renewAt) return this.#token;
    if (!this.#loggingIn) {
      const cancel = new AbortController();
      this.#loggingIn = { token: this.#logIn(cancel.signal), cancel, callers: 0 };
    }
    const login = this.#loggingIn;
    login.callers += 1;
    try {
      return await unlessAborted(login.token, signal);
    } finally {
      if (--login.callers === 0) {
        login.cancel.abort();
        this.#loggingIn = undefined;
      }
    }
  }

  async #logIn(signal: AbortSignal): Promise<Token> {
    const began = performance.now();
    let answer = await this.#askForToken(signal);
    if (answer.status === 401 && this.#hasNewLogin()) answer = await this.#askForToken(signal);
    const { error, access_token: text, expires_in: seconds = 300 } = answer.members;
    const { url, clientId } = this.#login;
    if (error && (answer.status === 400 || answer.status === 401)) {
      throw new LoginError(
        `${url} refused the login of ${clientId}: the client secret is wrong, or the client is ` +
          "unknown or disabled. Ask the operator of the bus",
      );
    }
    if (answer.status >= 300) {
      const failed = failureOf(answer);
      if (failed instanceof Temporary) throw failed;
      if (this.#hasLoggedIn) throw new Temporary(failed.message);
      throw new ConfigError(`${url} answers a login with ${answer.status}: check the URL`);
    }
    if (typeof text !== "string") throw foreignAnswer();
    // The bus checks the token. Here it only completes a path.
    const claims = membersOf(Buffer.from(text.split(".")[1] ?? "", "base64url").toString());
    this.#hasLoggedIn = true;
    this.#token = {
      text,
      renewAt: began + Number(seconds) * 900,
      workspace: encodeURIComponent(String(claims.tenant ?? "")),
      clientId: encodeURIComponent(clientId),
      takesBatches: answer.headers.has("storybus-batch"),
    };
    return this.#token;
  }

  #askForToken(signal: AbortSignal): Promise<Answer> {
    const pair = [this.#login.clientId, this.#login.clientSecret].map(encodeURIComponent).join(":");
    const headers = {
      authorization: `Basic ${btoa(pair)}`,
      "content-type": "application/x-www-form-urlencoded",
    };
    return this.#exchange("oauth/token", headers, {
      body: "grant_type=client_credentials",
      signal,
    });
  }

  /** Reads the settings again, for a rotated secret. Another bus's secret is not used. */
  #hasNewLogin(): boolean {
    try {
      const [old, login] = [this.#login, findLogin(this.#kind, this.#options)];
      if (login.url !== old.url || JSON.stringify(login) === JSON.stringify(old)) return false;
      this.#login = login;
      return true;
    } catch {
      return false;
    }
  }

  async #exchange(path: string, headers: Record<string, string>, call: Call): Promise<Answer> {
    const { url } = this.#login;
    const { body, waitMs = 0 } = call;
    const ms = (this.#options.timeoutMs ?? 15_000) + waitMs;
    const late = () => new Temporary(`${url} did not answer within ${ms / 1000} s`);
    const began = performance.now();
    await this.#slots.acquire(call.signal);
    try {
      // Waiting behind other requests is a failure only if they got no answer either.
      if (performance.now() - Math.max(began, this.#answeredAt) >= ms) throw late();
      return await within(ms, late, call.signal, async (signal) => {
        const post = body !== undefined && { method: "POST", body };
        // A redirect would turn a POST into a GET.
        const init = { ...post, headers, signal, redirect: "manual" } as const;
        const response = await this.#fetch.call(undefined, url + path, init);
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

  #networkError(error: unknown): Error {
    // The error of fetch itself only says "fetch failed".
    const cause = (error as Error | undefined)?.cause ?? error;
    const code = String((cause as NodeJS.ErrnoException | undefined)?.code ?? "");
    const [url, reason] = [this.#login.url, reasonOf(cause) || code];
    // At the first contact this is a missing setting. Later it may be a faulty renewal.
    if (UNTRUSTED.test(code) && !this.#hasLoggedIn) {
      return new ConfigError(
        `the certificate of ${url} is not trusted: name its authority in STORYBUS_CA_FILE (${reason})`,
      );
    }
    return new Temporary(`${url} cannot be reached: ${reason}`);
  }
}

function failureOf(answer: Answer): Error {
  return failure(answer.status, answer.members, answer.headers.get("retry-after"));
}
