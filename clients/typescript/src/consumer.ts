import { Connection } from "./connection.js";
import type { Handler } from "./handler.js";
import { type ConsumerHealth, Loop, STATES } from "./loop.js";
import type { Message } from "./message.js";
import { type RunOptions, runSettings } from "./run-options.js";
import type { CallOptions, ClientOptions } from "./settings.js";

/** Receives messages. */
export class Consumer {
  readonly #connection: Connection;
  #loops: Loop[] = [];

  constructor(options: ClientOptions = {}) {
    this.#connection = new Connection("consumer", options);
  }

  /** The consumer's id on the bus. It suits as the name of its inbox. */
  get clientId(): string {
    return this.#connection.clientId;
  }

  /**
   * Calls the handler for each message, until the signal aborts.
   *
   * When the handler returns, the message is acknowledged. Reject makes it a dead letter. After any
   * other error it comes again, later each time, and before the rest of its story.
   */
  async run(handler: Handler, options: RunOptions = {}): Promise<void> {
    if (typeof handler !== "function") throw new TypeError("the handler must be a function");
    const loop = new Loop(this.#connection, handler, runSettings(options));
    this.#loops = [...this.#loops.filter((it) => !it.isClosed), loop];
    await loop.run(options.signal);
  }

  /** The state of `run`, for a health check. */
  health(): ConsumerHealth {
    const each = this.#loops.map((loop) => loop.health());
    const [worst] = each.sort((a, b) => STATES.indexOf(a.state) - STATES.indexOf(b.state));
    const inProgress = each.reduce((sum, it) => sum + it.inProgress, 0);
    return { state: "starting", isHealthy: false, reason: undefined, ...worst, inProgress };
  }

  /** The story's last snapshot, unless the bus has none for this client. */
  snapshot(storyId: string, { signal }: CallOptions = {}): Promise<Message | undefined> {
    return this.#connection.snapshot(storyId, signal);
  }
}
