// Requests to one bus as one client, with its access token.

import { type Answer, type Call, Endpoint, failureOf, isForeign } from "./endpoint.js";
import { ConfigError, LoginError, RefusedError } from "./errors.js";
import { type Message, Received } from "./message.js";
import { foreignAnswer, Temporary } from "./retry.js";
import {
  type ClientOptions,
  check,
  findLogin,
  type Kind,
  type Login,
  shownClientId,
} from "./settings.js";
import { membersOf } from "./text.js";
import { type Signal, unlessAborted } from "./waiting.js";

interface Token {
  text: string;
  renewAt: number;
  workspace: string;
  clientId: string;
  /** The bus offered batches with this token, and none was turned away since. */
  takesBatches: boolean;
}

export class Connection extends Endpoint {
  readonly #kind: Kind;
  readonly #options: ClientOptions;
  #login: Login;
  #token: Token | undefined;
  #loggingIn: { token: Promise<Token>; cancel: AbortController; callers: number } | undefined;

  constructor(kind: Kind, options: ClientOptions) {
    check(options);
    const login = findLogin(kind, options);
    super(kind, login.url, options);
    this.#kind = kind;
    this.#options = options;
    this.#login = login;
  }

  get clientId(): string {
    return this.#login.clientId;
  }

  /**
   * One attempt, which throws Temporary or RefusedError unless the answer is 2xx.
   * `{workspace}` and `{client}` in the path come from the token.
   */
  async request(
    path: string,
    call: Call,
    moreHeaders: Record<string, string> = {},
  ): Promise<Answer> {
    const isBatch = path.endsWith(":batch");
    const type = isBatch ? "application/x-ndjson" : "application/json";
    for (let isRenewed = false; ; isRenewed = true) {
      const token = await this.token(call.signal);
      const headers = {
        ...moreHeaders,
        authorization: `Bearer ${token.text}`,
        "content-type": type,
      };
      const place = path
        .replace("{workspace}", token.workspace)
        .replace("{client}", token.clientId);
      const answer = await this.exchange(place, headers, call);
      if (answer.status < 300) return answer;
      if (answer.status === 401 && this.#token === token) this.#token = undefined;
      if (answer.status === 401 && !isRenewed) continue;
      const error = failureOf(answer);
      // The login shows that the URL is right, and a proxy may answer 404 while the bus restarts.
      throw isForeign(error) && answer.status !== 413 && !isBatch
        ? new Temporary(error.message)
        : error;
    }
  }

  async snapshot(storyId: string, signal: Signal): Promise<Message | undefined> {
    const path = `tenants/{workspace}/stories/${encodeURIComponent(storyId)}/snapshot`;
    try {
      return await this.retries(signal).run(async () => {
        const answer = await this.request(path, { signal });
        if (!answer.members.message_id) throw foreignAnswer();
        const epoch = answer.headers.get("storybus-story-epoch");
        return new Received(answer.text, { story_epoch: epoch });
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
        `${url} refused the login of ${shownClientId(clientId)}: the client secret is wrong, or ` +
          "the client is unknown or disabled. Ask the operator of the bus",
      );
    }
    if (answer.status >= 300) {
      const failed = failureOf(answer);
      if (failed instanceof Temporary) throw failed;
      if (this.isConfirmed) throw new Temporary(failed.message);
      throw new ConfigError(`${url} answers a login with ${answer.status}: check the URL`);
    }
    if (typeof text !== "string") throw foreignAnswer();
    // The bus checks the token. Here it only completes a path.
    const claims = membersOf(Buffer.from(text.split(".")[1] ?? "", "base64url").toString());
    this.isConfirmed = true;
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
    return this.exchange("oauth/token", headers, {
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
}
