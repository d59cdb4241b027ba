// Decides when a loop receives, and what becomes of the messages that it holds.
//
// The bus counts every receive against a message, whatever ends it. So the loop saves receives
// while everything fails, and separates messages that may have crashed a process together. Such a
// message is a *suspect*: it has used over half its receives, and has not failed in this process.
//
// | state   | begins with                       | ends with                                    |
// |---------|-----------------------------------|----------------------------------------------|
// | quick   | a success within a second         | a failure, or a slower success               |
// | failing | five failures in a row            | a success                                    |
// | paused  | four rejections without a success | a success                                    |
// | careful | a suspect's last receive; a split | 30 s, or more suspects than one crash leaves |
//
// | situation                         | rule                                                   |
// |-----------------------------------|--------------------------------------------------------|
// | a receive did not have to wait    | open one more; after any other, keep only one          |
// | quick                             | receive and acknowledge batches                        |
// | a failed message is held, or due  | receive singly: a batch would use its story's receives |
// | a message waits long in its batch | return it, unless it has used half its receives        |
// | a settlement fails                | return the rest of the story                           |
// | a handler fails                   | return the story with a delay; last receive: reject    |
// | failing                           | keep messages back from their last receive             |
// | failing                           | release one at a time, and do not wait at the queue    |
// | paused                            | release and reject none; retry one from time to time   |
// | no room to keep a message         | postpone it until a success                            |
// | a suspect has receives left       | spread: give it a visibility timeout of its own        |
// | a batch has a story's suspects    | split: return them, unless handlers have failed lately |
// | careful                           | one receive of one message; none while a suspect runs  |

import type { Delivery, HeldStory } from "./held.js";
import { type Queue, WAIT_SECONDS } from "./queue.js";
import type { RunSettings } from "./run-options.js";

// Without a success, so many messages are rejected, and so many failures in a row mean nothing.
const TOLERATED = 4;
const [MOST_KEPT, MOST_KEPT_BYTES] = [1000, 32_000_000];
const MOST_REMEMBERED = 10_000;
const QUICK_MS = 1000;
// A receive that takes longer has waited, so there is no backlog.
const WAITED_MS = 500;
const CAREFUL_MS = 30_000;
// Around the time when a failed message is due: a receive may be open for the time before it, and
// the rest of its story follows in the time after it.
const [BEFORE_RETRY_MS, AFTER_RETRY_MS] = [30_000, 60_000];
// Suspects are spread over so many times, a third of the visibility timeout apart.
const OFFSETS = 16;
// So many suspects may still meet at their last receive, because a restart has taken long.
const LEFT_TOGETHER = 4;

export class Schedule {
  /** Both since the last success. */
  #failures = 0;
  #rejections = 0;
  #failedAt = -Infinity;
  readonly #failedHere = new Set<string>();
  /** When failed messages are due again, rounded down to seconds. */
  readonly #retriesDue = new Set<number>();
  #probeAt = -Infinity;
  #openReceives = 1;
  #isQuick = false;
  #lastOffset = 0;
  #carefulSince = -Infinity;
  /** The suspects that came at their last receive without a long gap, less those of splits. */
  #suspects = 0;

  constructor(
    private readonly queue: Queue,
    private readonly settings: RunSettings,
  ) {}

  get isFailing(): boolean {
    return this.#failures > TOLERATED;
  }

  get isPaused(): boolean {
    return this.#rejections >= TOLERATED && this.queue.failed().length > 0;
  }

  /** For a story that no task has. */
  nextStep(story: HeldStory, now: number): "handle" | "spread" | "wait" | "return" | "forget" {
    const { first } = story;
    if (now >= story.hiddenUntil) return "forget";
    if (story.mustReturn) return "return";
    if (first.failure) {
      if (this.queue.isLastReceive(first)) return this.#rejections >= TOLERATED ? "wait" : "handle";
      return this.isFailing ? "wait" : "return";
    }
    const isLate = now - story.receivedAt >= this.settings.visibilityMs;
    if (isLate && first.receives * 2 < this.queue.maxReceives) return "return";
    const hasCompany = this.settings.concurrency > 1 || this.settings.maxMessages > 1;
    return hasCompany && story.offsetMs === 0 && this.#isEarlySuspect(first) ? "spread" : "handle";
  }

  /** For a suspect: an addition to its visibility timeout that the ones before it did not get. */
  nextOffsetMs(): number {
    this.#lastOffset = (this.#lastOffset % OFFSETS) + 1;
    return this.#lastOffset * Math.ceil(this.settings.visibilityMs / 3000) * 1000;
  }

  /** In a pause, from time to time, the kept story that failed longest ago. */
  takeProbe(kept: HeldStory[], now: number): HeldStory[] {
    if (kept.length === 0 || this.#rejections < TOLERATED || now < this.#probeAt) return [];
    this.#probeAt = now + this.settings.probeIntervalMs;
    return kept.sort(byFailure).slice(0, 1);
  }

  /** Before a pause, a kept story whose last receive is due. */
  nextToRelease(now: number): HeldStory | undefined {
    if (this.#rejections >= TOLERATED) return undefined;
    const isDue = ({ first }: HeldStory) => !this.queue.isLastReceive(first) && first.dueAt <= now;
    return this.queue.failed().find(isDue);
  }

  /** How many receives may be open now. */
  mostReceives(now: number): number {
    // A suspect whose handler hangs must not stop the loop.
    const since = now - this.settings.visibilityMs / 3;
    const runsAlone = ({ first, receivedAt }: HeldStory) =>
      receivedAt > since &&
      this.#isSuspect(first) &&
      (this.#isCareful(now) || this.queue.isLastReceive(first));
    const isIsolating = this.#mayBeOneCrash && [...this.queue.held.values()].some(runsAlone);
    return isIsolating ? 0 : this.#openReceives;
  }

  batchSize(now: number): number {
    const most = this.settings.maxMessages;
    if (most === 1 || !this.#isQuick || this.#isCareful(now) || this.#isRetryNear(now)) return 1;
    return most;
  }

  /** Whether another message of its receive will soon be handled too. */
  canAckLater(story: HeldStory): boolean {
    if (!this.#isQuick || this.settings.maxMessages === 1) return false;
    return story.batch.some((it) => this.queue.isHeld(it) && !it.first.failure);
  }

  /** `began` has the beginnings of the open receives, with this one, the oldest first. */
  received(stories: HeldStory[], began: number[], now: number): void {
    if (now > this.#carefulSince + CAREFUL_MS + this.settings.visibilityMs) this.#suspects = 0;
    for (const story of stories) {
      if (this.#mustSplit(story, now)) {
        story.mustReturn = true;
        // Another receive of this loop may still wait for a batch.
        if (began.length > 1) story.first.dueAt = now + WAIT_SECONDS * 1000;
        // They are not spread, so each of them must be able to run alone.
        this.#suspects = Math.min(this.#suspects, 0) - story.waiting.length;
        this.#carefulSince = now;
      } else if (this.#isLastSuspect(story.first)) {
        this.#suspects += 1;
        this.#carefulSince = now;
      }
    }
    // On AWS each waiting receive keeps a function running.
    const hasWaited = now - (began[0] ?? now) > WAITED_MS + this.queue.roundTripMs;
    const isBacklog = stories.length > 0 && !hasWaited && !this.#isCareful(now);
    this.#openReceives = isBacklog ? this.#openReceives + 1 : 1;
  }

  succeeded(began: number, now: number): void {
    this.#isQuick = now - began < QUICK_MS;
    this.#failures = this.#rejections = 0;
  }

  failed(it: Delivery, failure: string, now: number): "return" | "reject" | "keep" | "postpone" {
    if (it.failure) this.#probeAt = now + this.settings.probeIntervalMs;
    else it.dueAt = now + this.settings.delayMsAfter(it.receives);
    it.failure = failure;
    it.failedAt = now;
    this.#failedAt = now;
    this.#failures += 1;
    this.#isQuick = false;
    const [oldest = ""] = this.#failedHere.add(keyOf(it));
    if (this.#failedHere.size > MOST_REMEMBERED) this.#failedHere.delete(oldest);
    if (this.queue.isLastReceive(it)) {
      if (this.#rejections >= TOLERATED && this.#hasRoom()) return "keep";
      this.#rejections += 1;
      return "reject";
    }
    if (!this.isFailing || it.receives + 1 < this.queue.maxReceives) return "return";
    return this.#hasRoom() ? "keep" : "postpone";
  }

  /** A failed message goes back to the bus. */
  expectRetry(dueAt: number, now: number): void {
    if (this.settings.maxMessages === 1) return;
    for (const it of this.#retriesDue) if (now >= it + AFTER_RETRY_MS) this.#retriesDue.delete(it);
    this.#retriesDue.add(Math.floor(Math.max(dueAt, now) / 1000) * 1000);
  }

  #isRetryNear(now: number): boolean {
    const isNear = (it: number) => now - AFTER_RETRY_MS < it && it <= now + BEFORE_RETRY_MS;
    return [...this.#retriesDue].some(isNear) || this.queue.failed().length > 0;
  }

  #hasRoom(): boolean {
    const kept = this.queue.failed().flatMap((it) => it.waiting);
    const bytes = kept.reduce((sum, it) => sum + it.message.body.length, 0);
    return kept.length <= MOST_KEPT && bytes <= MOST_KEPT_BYTES;
  }

  #isSuspect(it: Delivery): boolean {
    const isWorn = it.receives > 1 && it.receives * 2 > this.queue.maxReceives;
    return isWorn && !this.#failedHere.has(keyOf(it));
  }

  #isEarlySuspect(it: Delivery): boolean {
    return this.#isSuspect(it) && !this.queue.isLastReceive(it);
  }

  #isLastSuspect(it: Delivery): boolean {
    return this.#isSuspect(it) && this.queue.isLastReceive(it);
  }

  /** A split uses a receive without a delay. While handlers fail, the message may need both. */
  #mustSplit({ waiting }: HeldStory, now: number): boolean {
    const longestDelayMs = this.settings.delayMsAfter(this.queue.maxReceives);
    if (now < this.#failedAt + longestDelayMs + this.settings.visibilityMs) return false;
    return waiting.length > 1 && waiting.slice(0, 2).every((it) => this.#isEarlySuspect(it));
  }

  /** More suspects than spreading leaves together come from an outage or a bad release. */
  get #mayBeOneCrash(): boolean {
    const spreads = Math.ceil(this.queue.maxReceives / 2) - 1;
    return this.#suspects <= LEFT_TOGETHER + this.settings.concurrency / OFFSETS ** spreads;
  }

  #isCareful(now: number): boolean {
    return this.#mayBeOneCrash && now < this.#carefulSince + CAREFUL_MS;
  }
}

/** New messages first, which must not lose their receive behind retries. */
export function byFailure(a: HeldStory, b: HeldStory): number {
  return a.first.failedAt - b.first.failedAt;
}

function keyOf({ message }: Delivery): string {
  return `${message.messageId} ${message.redelivery}`;
}
