// The loop around a handler.

import { Connection } from "./connection.js";
import { ConfigError, Reject } from "./errors.js";
import { Latest } from "./latest.js";
import type { Message, Received } from "./message.js";
import { type Batch, Queue } from "./queue.js";
import type { CallOptions, ClientOptions } from "./settings.js";
import { onAbort } from "./waiting.js";

// How long a consumer that stops waits for the bus, after its handler has returned.
const STOP_MS = 10_000;
const LONGEST_DELAY_SECONDS = 43_200;

export type Handler = (message: Received) => unknown;

export interface RunOptions {
  /** Ends the loop after the present message. Other messages return to the queue. */
  signal?: AbortSignal | undefined;
  /** Until a message comes again after its handler failed, 30 by default. */
  retryDelaySeconds?: number;
  /** Until the messages of a dead process come again, 60 by default. */
  visibilitySeconds?: number;
  /** Messages of one receive, 1 to 10; 10 by default. */
  maxMessages?: number;
  /** Acknowledge snapshots that are older than their story's, without calling the handler. */
  dropOutdated?: boolean;
  /** Also receive the last snapshot of every story. It turns `dropOutdated` on. */
  fromLatest?: boolean;
}

/** Receives messages. */
export class Consumer {
  readonly #connection: Connection;

  constructor(options: ClientOptions = {}) {
    this.#connection = new Connection("consumer", options);
  }

  /**
   * Calls the handler for one message after the other, until the signal aborts.
   *
   * When the handler returns, the message is acknowledged. Reject makes it a dead letter. After any
   * other error it comes again, before the rest of its story.
   */
  async run(handler: Handler, options: RunOptions = {}): Promise<void> {
    await new Loop(this.#connection, handler, options).run();
  }

  /** The story's last snapshot, unless the bus has none for this client. */
  snapshot(storyId: string, { signal }: CallOptions = {}): Promise<Message | undefined> {
    return this.#connection.snapshot(storyId, signal);
  }
}

/** One call of `run`. */
class Loop {
  readonly #stop = new AbortController();
  readonly #retryDelay: number;
  readonly #visibility: number;
  readonly #maxMessages: number;
  readonly #latest: Latest;
  #singlyUntil = -Infinity;
  #stopDeadline: number | undefined;

  constructor(
    private readonly connection: Connection,
    private readonly handler: Handler,
    private readonly options: RunOptions,
  ) {
    if (typeof handler !== "function") throw new TypeError("the handler must be a function");
    const { retryDelaySeconds = 30, visibilitySeconds = 60, maxMessages = 10 } = options;
    this.#retryDelay = whole("retryDelaySeconds", retryDelaySeconds, 0, LONGEST_DELAY_SECONDS);
    this.#visibility = whole("visibilitySeconds", visibilitySeconds, 1, LONGEST_DELAY_SECONDS);
    this.#maxMessages = whole("maxMessages", maxMessages, 1, 10);
    this.#latest = new Latest(connection);
  }

  async run(): Promise<void> {
    const { signal } = this.#stop;
    const stopped = new Error("the consumer was stopped");
    const unsubscribe = onAbort(this.options.signal, () => this.#stop.abort(stopped));
    if (this.options.fromLatest) this.#latest.replay(signal).catch((it) => this.#stop.abort(it));
    const queue = new Queue(this.connection, this.#visibility);
    try {
      for (;;) {
        signal.throwIfAborted();
        // Every receive counts towards `max_receives`. The messages behind one that fails would
        // become dead letters with it, if they were received with it each time.
        const most = performance.now() < this.#singlyUntil ? 1 : this.#maxMessages;
        await this.#handleBatch(await queue.receive(most, signal));
      }
    } catch (error) {
      if (error !== stopped) throw error;
    } finally {
      this.#stop.abort(stopped);
      unsubscribe();
    }
  }

  async #handleBatch(batch: Batch): Promise<void> {
    const heartbeat = new AbortController();
    batch.keepHidden(heartbeat.signal).catch(() => {});
    try {
      for (const [handle, message] of batch.held) {
        if (this.#stop.signal.aborted || !batch.isHidden) break;
        await this.#handle(batch, handle, message);
      }
      await this.#settle(batch, "nack", [...batch.held.keys()], { delay_seconds: 0 });
    } finally {
      heartbeat.abort();
    }
  }

  async #handle(batch: Batch, handle: string, message: Received): Promise<void> {
    let [verb, members]: [string, Record<string, unknown>] = ["ack", {}];
    try {
      await this.#callHandler(message);
    } catch (error) {
      if (this.#stop.signal.aborted && error === this.#stop.signal.reason) return;
      if (!(error instanceof Reject)) {
        const delay = this.#retryDelay;
        const text = `storybus: ${message.messageId} failed; again in ${delay} s`;
        this.connection.logger.warn(text, error);
        this.#singlyUntil = performance.now() + (delay + this.#visibility) * 1000;
        await this.#settle(batch, "nack", batch.storyOf(message), { delay_seconds: delay });
        return;
      }
      // The bus counts code points, and refuses half a surrogate pair.
      const reason = [...Buffer.from(error.message.trim()).toString()].slice(0, 1000).join("");
      [verb, members] = ["reject", { reason: reason || "rejected by the consumer" }];
    }
    if (!(await this.#settle(batch, verb, [handle], members))) {
      await this.#settle(batch, "nack", batch.storyOf(message), { delay_seconds: 0 });
    }
  }

  async #callHandler(message: Received): Promise<void> {
    const { dropOutdated = this.options.fromLatest } = this.options;
    if (dropOutdated && (await this.#latest.isOutdated(message, this.#stop.signal))) return;
    const { story_id, sequence_number = 0 } = message.story ?? {};
    await this.handler.call(undefined, message);
    if (dropOutdated && story_id !== undefined) this.#latest.noteHandled(story_id, sequence_number);
  }

  /** Goes on for a while after the consumer was stopped. */
  async #settle(batch: Batch, verb: string, handles: string[], members: Record<string, unknown>) {
    const limit = new AbortController();
    let timer: NodeJS.Timeout | undefined;
    const unsubscribe = onAbort(this.#stop.signal, () => {
      this.#stopDeadline ??= performance.now() + STOP_MS;
      const left = Math.max(this.#stopDeadline - performance.now(), 0);
      timer = setTimeout(() => limit.abort(this.#stop.signal.reason), left);
    });
    try {
      return await batch.settle(verb, handles, members, limit.signal);
    } finally {
      clearTimeout(timer);
      unsubscribe();
    }
  }
}

function whole(name: string, value: number, least: number, most: number): number {
  if (Number.isInteger(value) && value >= least && value <= most) return value;
  throw new ConfigError(`${name} must be a whole number from ${least} to ${most}`);
}
