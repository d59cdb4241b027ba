// A consumer's queue: receives messages, keeps them hidden, and settles them.

import { randomUUID } from "node:crypto";
import type { Connection } from "./connection.js";
import { Received } from "./message.js";
import { foreignAnswer, Retries, Temporary } from "./retry.js";
import { type Members, reasonOf } from "./text.js";
import { type Signal, sleep, within } from "./waiting.js";

export const PATH = "tenants/{workspace}/consumers/{client}/";

const WAIT_SECONDS = 20;
export const MOST_HANDLES = 10;
// One after the other, the requests for 1,000 kept messages outlast their timeout on a slow bus.
const MOST_EXTENSIONS = 8;
// A message for which the loop has no room stays away for the outage that it must survive.
const [POSTPONED_SECONDS, MOST_POSTPONED] = [3600, 50_000];
// On AWS a receive goes on for this long after its client has left, and may take messages.
const LONGEST_REQUEST_MS = 30_000;
const TOKENS = /"[^"\\]*(?:\\.[^"\\]*)*"|[[\]{}]/g;

/** A message from its receive until it is settled. */
export interface Delivery {
  readonly handle: string;
  readonly message: Received;
  /** What the bus says about it. */
  readonly entry: Members;
  /** Its `correlation_id`. */
  readonly story: string;
  readonly receives: number;
  readonly receivedAt: number;
  hiddenUntil: number;
  /** If its handler has failed: the reason for a dead letter, when, and the end of its delay. */
  failure?: string;
  failedAt: number;
  dueAt: number;
  extension?: Promise<unknown>;
  /** The messages of its receive. */
  batch: readonly Delivery[];
}

export type HeldStory = [Delivery, ...Delivery[]];

export class Queue {
  /** The messages that are not settled, in order, by their `correlation_id`. */
  readonly held = new Map<string, HeldStory>();
  maxReceives = 5;
  /** Why the last receive has failed. */
  failure: string | undefined;
  /** How long the last settlement took. */
  roundTripMs = 0;
  /** The handles of messages that were returned for a long time. */
  readonly postponed: string[] = [];
  readonly #interrupted: { id: string; until: number }[] = [];

  constructor(
    private readonly connection: Connection,
    private readonly visibilityMs: number,
  ) {}

  /** Retries without a limit. A repeated receive gets the messages of the lost one. */
  async receive(most: number, mayWait: boolean, signal: Signal): Promise<Delivery[]> {
    const retries = new Retries(this.connection.logger, signal);
    const received = await retries.run(() => this.#receiveOnce(most, mayWait, signal));
    // The visibility timeout may have begun with the lost answer.
    const lost = retries.failures > 0 ? await this.#extend(received, signal) : [];
    const deliveries = received.filter((it) => !lost.includes(it.story));
    for (const it of deliveries) it.batch = deliveries;
    // SQS hands out a story's first message again while later ones are still hidden here.
    for (const { story } of deliveries) {
      this.held.set(story, deliveries.filter((it) => it.story === story) as HeldStory);
    }
    return deliveries;
  }

  async #receiveOnce(most: number, mayWait: boolean, signal: Signal): Promise<Delivery[]> {
    const began = performance.now();
    const attempt = this.#interrupted.shift() ?? { id: randomUUID(), until: -Infinity };
    // After a failure, a short wait shows soon that the bus is back.
    const wait = mayWait ? (this.failure ? 1 : WAIT_SECONDS) : 0;
    const query = `max=${most}&wait=${wait}&visibility=${this.visibilityMs / 1000}`;
    const path = `${PATH}messages?${query}&attempt=${attempt.id}`;
    let deliveries: Delivery[];
    try {
      const answer = await this.connection.request(path, { signal, waitMs: wait * 1000 });
      const listed = answer.members.messages;
      if (!Array.isArray(listed)) throw foreignAnswer();
      this.maxReceives = Number(answer.headers.get("storybus-max-receives")) || this.maxReceives;
      deliveries = envelopesIn(answer.text).map((text, n) => this.#delivery(text, listed[n]));
    } catch (error) {
      if (error instanceof Temporary) this.failure = error.message;
      this.#interrupted.push({ id: attempt.id, until: performance.now() + LONGEST_REQUEST_MS });
      throw error;
    }
    this.failure = undefined;
    if (deliveries.length === 0) {
      if (began <= attempt.until) this.#interrupted.push(attempt);
      // Also a proxy or a stopping bus may answer without waiting.
      await sleep(began + 1000 - performance.now(), signal);
    }
    return deliveries;
  }

  #delivery(text: string, { envelope: _, ...entry }: Members): Delivery {
    const [message, now] = [new Received(text, entry), performance.now()];
    return {
      handle: String(entry.receipt_handle),
      message,
      entry,
      story: message.correlationId.toLowerCase(),
      receives: message.receiveCount ?? 1,
      receivedAt: now,
      hiddenUntil: now + this.visibilityMs,
      failedAt: -1,
      dueAt: 0,
      batch: [],
    };
  }

  isHeld(delivery: Delivery): boolean {
    return this.storyOf(delivery).length > 0;
  }

  isLastReceive(delivery: Delivery): boolean {
    return delivery.receives >= this.maxReceives;
  }

  /** The held messages whose handler has failed. */
  failed(): Delivery[] {
    return [...this.held.values()].map(([first]) => first).filter((it) => it.failure);
  }

  /** The message and those that were received behind it. */
  storyOf(delivery: Delivery): Delivery[] {
    const story = this.held.get(delivery.story);
    return story?.includes(delivery) ? [...story] : [];
  }

  forget(deliveries: Delivery[]): void {
    for (const delivery of deliveries.filter((it) => this.isHeld(it))) {
      const rest = this.storyOf(delivery).filter((it) => it !== delivery);
      if (rest.length > 0) this.held.set(delivery.story, rest as HeldStory);
      else this.held.delete(delivery.story);
    }
  }

  /** Extends the visibility timeouts, and rejects when the signal aborts. */
  async keepHidden(signal: AbortSignal): Promise<never> {
    for (const ms = this.visibilityMs; ; ) {
      const ends = [...this.held.values()].map(([it]) => it.hiddenUntil - performance.now());
      await sleep(Math.max(Math.min(ms, ...ends) - (ms * 2) / 3, ms / 20), signal);
      const due = this.#requests(performance.now() + (ms * 5) / 6).values();
      const extendEach = async () => {
        for (const portion of due) {
          const open = portion.filter((it) => this.isHeld(it));
          const extension = this.#extend(open, signal);
          for (const delivery of open) delivery.extension = extension;
          await extension;
        }
      };
      await Promise.all(Array.from({ length: MOST_EXTENSIONS }, extendEach));
    }
  }

  async postpone(deliveries: Delivery[], signal: Signal): Promise<void> {
    await this.settle("nack", deliveries, { delay_seconds: POSTPONED_SECONDS }, signal);
    if (this.postponed.length < MOST_POSTPONED)
      this.postponed.push(...deliveries.map((it) => it.handle));
  }

  /** If this fails, they only come later. */
  async recallPostponed(delayMs: number, signal: AbortSignal): Promise<void> {
    while (this.postponed.length > 0 && !signal.aborted) {
      const handles = this.postponed.splice(0, MOST_HANDLES);
      const post = () => this.#post("nack", handles, { delay_seconds: delayMs / 1000 }, signal);
      await Promise.allSettled([this.connection.retries(signal).run(post)]);
    }
  }

  /** A message that has failed at its last receive cannot come again, so it gets a reason. */
  async returnAll(signal: AbortSignal): Promise<void> {
    const spent = this.failed().filter((it) => this.isLastReceive(it));
    const stories = spent.map((it) => this.storyOf(it) as HeldStory);
    for (const { story } of spent) this.held.delete(story);
    const settle = (verb: string, deliveries: Delivery[], members: Members) =>
      signal.aborted || this.settle(verb, deliveries, members, signal);
    for (const it of this.#requests(Infinity)) await settle("nack", it, { delay_seconds: 0 });
    await this.recallPostponed(0, signal);
    for (const [first, ...rest] of stories) {
      await settle("reject", [first], { reason: first.failure });
      await settle("nack", rest, { delay_seconds: 0 });
    }
  }

  /** The held messages in portions for one request, each with whole stories. */
  #requests(hiddenBefore: number): Delivery[][] {
    const portions: Delivery[][] = [];
    for (const story of this.held.values()) {
      if (story[0].hiddenUntil >= hiddenBefore) continue;
      const last = portions.at(-1);
      if (last && last.length + story.length <= MOST_HANDLES) last.push(...story);
      else portions.push([...story]);
    }
    return portions;
  }

  /** Forgets the stories that another process may have, and returns their ids. */
  async #extend(deliveries: Delivery[], outer: Signal): Promise<string[]> {
    if (deliveries.length === 0) return [];
    const [began, ms, { logger }] = [performance.now(), this.visibilityMs, this.connection];
    try {
      const late = () => new Temporary("no answer in time");
      const handles = deliveries.map((it) => it.handle);
      const failed = await within(ms / 3, late, outer, (signal) =>
        this.#post("nack", handles, { delay_seconds: ms / 1000 }, signal),
      );
      for (const delivery of deliveries) delivery.hiddenUntil = began + ms;
      const lost = deliveries.filter((it) =>
        failed.some((one) => one.receipt_handle === it.handle),
      );
      for (const delivery of lost.filter((it) => this.isHeld(it))) {
        logger.warn(`storybus: ${delivery.message.messageId} is visible again`);
        this.held.delete(delivery.story);
      }
      return lost.map((it) => it.story);
    } catch (error) {
      if (outer?.aborted) return [];
      logger.warn(`storybus: the visibility timeout is not extended: ${reasonOf(error)}`);
      return [];
    }
  }

  /** Whether the bus settled them all. Otherwise they come again. */
  async settle(verb: string, deliveries: Delivery[], members: Members, signal: Signal) {
    if (deliveries.length === 0) return true;
    this.forget(deliveries);
    const handles = deliveries.map((it) => it.handle);
    // An extension that arrived after a nack would replace its delay.
    await Promise.all(deliveries.map((it) => it.extension));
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
    const began = performance.now();
    const answer = (await this.connection.request(PATH + verb, { body, signal })).members;
    this.roundTripMs = performance.now() - began;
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
