// A consumer's queue: receives messages, keeps them hidden, and settles them.

import { randomUUID } from "node:crypto";
import type { Connection } from "./connection.js";
import { type Delivery, HeldStory } from "./held.js";
import { Received } from "./message.js";
import { foreignAnswer, Retries, Temporary } from "./retry.js";
import { type Members, reasonOf } from "./text.js";
import { type Signal, sleep, within } from "./waiting.js";

export const PATH = "tenants/{workspace}/consumers/{client}/";

export const WAIT_SECONDS = 20;
export const MOST_HANDLES = 10;
// One after the other, the requests for 1,000 kept messages outlast their timeout on a slow bus.
const MOST_EXTENSIONS = 8;
// A message for which the loop has no room stays away for the outage that it must survive.
const [POSTPONED_SECONDS, MOST_POSTPONED] = [3600, 50_000];
// On AWS a receive goes on for this long after its client has left, and may take messages.
const LONGEST_REQUEST_MS = 30_000;
const LONGEST_VISIBILITY_MS = 43_200_000;
const TOKENS = /"[^"\\]*(?:\\.[^"\\]*)*"|[[\]{}]/g;

export class Queue {
  /** The stories with messages that are not handled yet, by their `correlation_id`. */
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
  async receive(most: number, mayWait: boolean, signal: Signal): Promise<HeldStory[]> {
    const retries = new Retries(this.connection.logger, signal);
    const deliveries = await retries.run(() => this.#receiveOnce(most, mayWait, signal));
    const now = performance.now();
    const byId = new Map<string, HeldStory>();
    for (const delivery of deliveries) {
      const id = delivery.message.correlationId.toLowerCase();
      const story = byId.get(id) ?? new HeldStory(id, [], now, now + this.visibilityMs);
      story.waiting.push(delivery);
      byId.set(id, story);
    }
    // The visibility timeout may have begun with the lost answer.
    const lost = retries.failures > 0 ? await this.extend([...byId.values()], signal) : [];
    const stories = [...byId.values()].filter((it) => !lost.includes(it));
    for (const story of stories) {
      story.batch = stories;
      // SQS hands out a story's first message again while later ones are still hidden here.
      this.held.set(story.id, story);
    }
    return stories;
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
      deliveries = envelopesIn(answer.text).map((text, n) => deliveryOf(text, listed[n]));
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

  isHeld(story: HeldStory): boolean {
    return this.held.get(story.id) === story;
  }

  isLastReceive(delivery: Delivery): boolean {
    return delivery.receives >= this.maxReceives;
  }

  /** The held stories whose first message has failed. */
  failed(): HeldStory[] {
    return [...this.held.values()].filter((it) => it.first.failure);
  }

  forget(story: HeldStory): void {
    if (this.isHeld(story)) this.held.delete(story.id);
  }

  /** Takes the story's first message out of those that wait. */
  takeFirst(story: HeldStory): Delivery {
    if (story.waiting.length === 1) this.forget(story);
    return story.waiting.shift() as Delivery;
  }

  /** Extends the visibility timeouts, and rejects when the signal aborts. */
  async keepHidden(signal: AbortSignal): Promise<never> {
    const left = (it: HeldStory) => it.hiddenUntil - it.offsetMs - performance.now();
    for (const ms = this.visibilityMs; ;) {
      const least = Math.min(ms, ...[...this.held.values()].map(left));
      await sleep(Math.max(least - (ms * 2) / 3, ms / 20), signal);
      const due = portions([...this.held.values()].filter((it) => left(it) < (ms * 5) / 6));
      const extendEach = async () => {
        for (let portion = due.shift(); portion; portion = due.shift()) {
          const open = portion.filter((it) => this.isHeld(it));
          await this.extend(open, signal);
        }
      };
      await Promise.all(Array.from({ length: Math.min(due.length, MOST_EXTENSIONS) }, extendEach));
    }
  }

  /** One request, for stories with one offset. Forgets and returns those that it has lost. */
  extend(stories: HeldStory[], signal: Signal): Promise<HeldStory[]> {
    const extension = this.#extend(stories, signal);
    for (const story of stories) story.extension = extension;
    return extension;
  }

  async #extend(stories: HeldStory[], outer: Signal): Promise<HeldStory[]> {
    const [one] = stories;
    if (!one) return [];
    const { logger } = this.connection;
    const began = performance.now();
    const ms = Math.min(this.visibilityMs + one.offsetMs, LONGEST_VISIBILITY_MS);
    const handles = stories.map((it) => handlesOf(it.unsettled));
    try {
      const late = () => new Temporary("no answer in time");
      const failed = await within(this.visibilityMs / 3, late, outer, (signal) =>
        this.#post("nack", handles.flat(), { delay_seconds: ms / 1000 }, signal),
      );
      for (const story of stories) story.hiddenUntil = began + ms;
      const lost = stories.filter((_, place) => handles[place]?.some((it) => failed.has(it)));
      for (const story of lost.filter((it) => this.isHeld(it))) {
        logger.warn(`storybus: ${story.first.message.messageId} is visible again`);
        this.forget(story);
      }
      return lost;
    } catch (error) {
      if (outer?.aborted) return [];
      logger.warn(`storybus: the visibility timeout is not extended: ${reasonOf(error)}`);
      return [];
    }
  }

  /**
   * Acknowledges the handled messages of these stories, after their earlier ones. If a message
   * comes again, the later ones of its story must too, or the story would end with that message.
   */
  ack(stories: HeldStory[], signal: Signal): Promise<void> {
    const parts = stories.map((story) => ({ story, handles: handlesOf(story.handled.splice(0)) }));
    const earlier = Promise.all(stories.flatMap((it) => [it.ack, it.extension]));
    const ack = earlier.then(async () => {
      const open = parts.filter(({ story }) => !story.mustReturn);
      const all = open.flatMap((it) => it.handles);
      const failed = await this.#settle("ack", all, {}, signal);
      for (const { story, handles } of open) {
        if (handles.some((it) => failed.includes(it))) story.mustReturn = true;
      }
    });
    for (const story of stories) story.ack = ack;
    return ack;
  }

  /** Makes the story's first message a dead letter, after the acknowledgments before it. */
  async reject(story: HeldStory, reason: string | undefined, signal: Signal): Promise<void> {
    await story.ack;
    if (story.mustReturn) return;
    const { handle } = this.takeFirst(story);
    await story.extension;
    const failed = await this.#settle("reject", [handle], { reason }, signal);
    if (failed.length > 0) story.mustReturn = true;
  }

  /** Returns the waiting messages of these stories to the bus. */
  async nack(stories: HeldStory[], seconds: number, signal: Signal): Promise<void> {
    const held = stories.filter((it) => this.isHeld(it));
    for (const story of held) this.forget(story);
    // An extension that arrived after the nack would replace its delay.
    await Promise.all(held.map((it) => it.extension));
    const handles = held.flatMap((it) => handlesOf(it.waiting));
    await this.#settle("nack", handles, { delay_seconds: seconds }, signal);
  }

  async postpone(story: HeldStory, signal: Signal): Promise<void> {
    await this.nack([story], POSTPONED_SECONDS, signal);
    if (this.postponed.length < MOST_POSTPONED) this.postponed.push(...handlesOf(story.waiting));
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
    const spent = new Set(this.failed().filter((it) => this.isLastReceive(it.first)));
    const others = [...this.held.values()].filter((it) => !spent.has(it));
    for (const portion of portions(others)) await this.nack(portion, 0, signal);
    await this.recallPostponed(0, signal);
    for (const story of spent) {
      if (signal.aborted) return;
      await this.reject(story, story.first.failure, signal);
      await this.nack([story], 0, signal);
    }
  }

  /** The handles that the bus has not settled. Their messages come again. */
  async #settle(verb: string, handles: string[], members: Members, signal: Signal) {
    if (handles.length === 0 || signal?.aborted) return handles;
    let unsettled = handles;
    let reason = "the visibility timeout was over";
    try {
      unsettled = await this.connection.retries(signal).run(async () => {
        const failed = await this.#post(verb, handles, members, signal);
        if ([...failed.values()].includes("message.not_archived")) {
          throw new Temporary("the message is too new to be rejected");
        }
        return [...failed.keys()];
      });
      if (unsettled.length === 0) return [];
    } catch (error) {
      reason = reasonOf(error);
    }
    this.connection.logger.warn(`storybus: ${verb} failed, so the message comes again: ${reason}`);
    return unsettled;
  }

  /** The rule for each handle that failed. */
  async #post(verb: string, handles: string[], members: Members, signal: Signal) {
    const body = JSON.stringify({ receipt_handles: handles, ...members });
    const began = performance.now();
    const answer = (await this.connection.request(PATH + verb, { body, signal })).members;
    this.roundTripMs = performance.now() - began;
    if (!answer.ok) throw foreignAnswer();
    const failed = (answer.failed ?? []) as { receipt_handle: string; rule: string }[];
    return new Map(failed.map((it) => [it.receipt_handle, it.rule]));
  }
}

function deliveryOf(text: string, { envelope: _, ...entry }: Members): Delivery {
  const message = new Received(text, entry);
  const receives = message.receiveCount ?? 1;
  return { handle: String(entry.receipt_handle), message, entry, receives, failedAt: -1, dueAt: 0 };
}

function handlesOf(deliveries: Delivery[]): string[] {
  return deliveries.map((it) => it.handle);
}

/** Portions for one request each, with whole stories of one offset. */
function portions(stories: HeldStory[]): HeldStory[][] {
  const result: HeldStory[][] = [];
  for (const story of stories.toSorted((a, b) => a.offsetMs - b.offsetMs)) {
    const last = result.at(-1);
    const count = [...(last ?? []), story].flatMap((it) => it.unsettled).length;
    if (last?.[0]?.offsetMs === story.offsetMs && count <= MOST_HANDLES) last.push(story);
    else result.push([story]);
  }
  return result;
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
