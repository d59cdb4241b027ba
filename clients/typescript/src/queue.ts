// A consumer's queue: receives messages, keeps them hidden, and settles them.

import { randomUUID } from "node:crypto";
import type { Connection } from "./connection.js";
import { Received } from "./message.js";
import { foreignAnswer, Retries, Temporary } from "./retry.js";
import { type Members, reasonOf } from "./text.js";
import { type Signal, sleep, within } from "./waiting.js";

export const PATH = "tenants/{workspace}/consumers/{client}/";

const WAIT_SECONDS = 20;
// On AWS a receive goes on for this long after its client has left, and may take messages.
const LONGEST_REQUEST_MS = 30_000;
const TOKENS = /"[^"\\]*(?:\\.[^"\\]*)*"|[[\]{}]/g;

export class Queue {
  #attempt = randomUUID();
  #interruptedUntil = -Infinity;

  constructor(
    private readonly connection: Connection,
    private readonly visibilitySeconds: number,
  ) {}

  /** Retries without a limit. A repeated receive gets the messages of the lost one. */
  async receive(most: number, signal: Signal): Promise<Batch> {
    const retries = new Retries(this.connection.logger, signal);
    const messages = await retries.run(() => this.#receiveOnce(most, signal));
    const batch = new Batch(this.connection, this.visibilitySeconds, messages);
    // The visibility timeout may have begun with the lost answer.
    if (retries.failures > 0) await batch.extend(signal);
    return batch;
  }

  async #receiveOnce(most: number, signal: Signal): Promise<Map<string, Received>> {
    const began = performance.now();
    const query = `max=${most}&wait=${WAIT_SECONDS}&visibility=${this.visibilitySeconds}`;
    const path = `${PATH}messages?${query}&attempt=${this.#attempt}`;
    const messages = new Map<string, Received>();
    try {
      const answer = await this.connection.request(path, { signal, waitMs: WAIT_SECONDS * 1000 });
      const listed = answer.members.messages;
      if (!Array.isArray(listed)) throw foreignAnswer();
      for (const [index, text] of envelopesIn(answer.text).entries()) {
        messages.set(listed[index].receipt_handle, new Received(text, listed[index]));
      }
    } catch (error) {
      this.#interruptedUntil = performance.now() + LONGEST_REQUEST_MS;
      throw error;
    }
    if (messages.size > 0 || began > this.#interruptedUntil) {
      this.#attempt = randomUUID();
      this.#interruptedUntil = -Infinity;
    }
    // A proxy or a stopping bus may answer without waiting.
    if (messages.size === 0) await sleep(began + 1000 - performance.now(), signal);
    return messages;
  }
}

/** The messages of one receive. */
export class Batch {
  readonly #visibilityMs: number;
  #hiddenUntil: number;
  #extending: Promise<void> | undefined;

  /** @param held Those that are not settled, by their receipt handles. */
  constructor(
    private readonly connection: Connection,
    visibilitySeconds: number,
    readonly held: Map<string, Received>,
  ) {
    this.#visibilityMs = visibilitySeconds * 1000;
    this.#hiddenUntil = performance.now() + this.#visibilityMs;
  }

  /** False once another process may have received the messages. */
  get isHidden(): boolean {
    return performance.now() < this.#hiddenUntil;
  }

  /** The handles of the held messages with its `correlation_id`. */
  storyOf(message: Received): string[] {
    const story = message.correlationId.toLowerCase();
    const isOfStory = ([, it]: [string, Received]) => it.correlationId.toLowerCase() === story;
    return [...this.held].filter(isOfStory).map(([handle]) => handle);
  }

  /** Extends the visibility timeout, and rejects when the signal aborts. */
  async keepHidden(signal: AbortSignal): Promise<never> {
    for (;;) {
      const left = this.#hiddenUntil - performance.now();
      await sleep(Math.max(left - (this.#visibilityMs * 2) / 3, this.#visibilityMs / 20), signal);
      this.#extending = this.extend(signal);
      await this.#extending;
    }
  }

  async extend(outer: Signal): Promise<void> {
    const [began, handles, ms] = [performance.now(), [...this.held.keys()], this.#visibilityMs];
    if (handles.length === 0) return;
    const { logger } = this.connection;
    try {
      const late = () => new Temporary("no answer in time");
      const failed = await within(ms / 3, late, outer, (signal) =>
        this.#post("nack", handles, { delay_seconds: ms / 1000 }, signal),
      );
      this.#hiddenUntil = began + ms;
      for (const { receipt_handle } of failed) {
        const lost = this.held.get(receipt_handle);
        if (!lost) continue;
        logger.warn(`storybus: ${lost.messageId} is visible again`);
        for (const handle of this.storyOf(lost)) this.held.delete(handle);
      }
    } catch (error) {
      if (outer?.aborted) return;
      logger.warn(`storybus: the visibility timeout is not extended: ${reasonOf(error)}`);
    }
  }

  /** Whether the bus settled them all. Otherwise they come again. */
  async settle(verb: string, handles: string[], members: Members, signal: Signal) {
    if (handles.length === 0) return true;
    for (const handle of handles) this.held.delete(handle);
    // An extension that arrived after a nack would replace its delay.
    await this.#extending;
    let reason = "the visibility timeout was over";
    try {
      const isSettled = await this.connection.retries(signal).run(async () => {
        const failed = await this.#post(verb, handles, members, signal);
        if (failed.some(({ rule }) => rule === "message.not_archived")) {
          throw new Temporary("the message is too new to be rejected");
        }
        return failed.length === 0;
      });
      if (isSettled) return true;
    } catch (error) {
      reason = reasonOf(error);
    }
    this.connection.logger.warn(`storybus: ${verb} failed, so the message comes again: ${reason}`);
    return false;
  }

  /** The handles that failed. */
  async #post(verb: string, handles: string[], members: Members, signal: Signal) {
    const body = JSON.stringify({ receipt_handles: handles, ...members });
    const answer = (await this.connection.request(PATH + verb, { body, signal })).members;
    if (!answer.ok) throw foreignAnswer();
    return (answer.failed ?? []) as { receipt_handle: string; rule: string }[];
  }
}

/** The text of each envelope in `{"messages": [{"envelope": {…}}]}`, unchanged. */
function envelopesIn(answer: string): string[] {
  const envelopes: string[] = [];
  let [depth, previous, start] = [0, "", -1];
  for (const { 0: token, index } of answer.matchAll(TOKENS)) {
    if (token === "{" || token === "[") {
      if (depth === 3 && previous === '"envelope"') start = index;
      depth += 1;
    } else if (token === "}" || token === "]") {
      depth -= 1;
      if (depth === 3 && start >= 0) {
        envelopes.push(answer.slice(start, index + 1));
        start = -1;
      }
    }
    previous = token;
  }
  return envelopes;
}
