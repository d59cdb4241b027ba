// Decides when a loop receives, and what becomes of a message whose handler has failed.
//
// The bus counts every receive against a message. So while everything fails, the loop keeps messages
// back from their last receive, which a restart or another process may need.

import type { Delivery, Queue } from "./queue.js";
import type { RunSettings } from "./run-options.js";

// Without a success, so many messages are rejected, and so many failures in a row mean nothing.
const TOLERATED = 4;
const [MOST_KEPT, MOST_KEPT_BYTES] = [1000, 32_000_000];
const MOST_REMEMBERED = 10_000;
const QUICK_MS = 1000;
// A receive that takes longer has waited, so there is no backlog.
const WAITED_MS = 500;

export class Schedule {
  /** Both since the last success. */
  #failures = 0;
  #rejections = 0;
  readonly #failedHere = new Set<string>();
  #openReceives = 1;
  #isQuick = false;
  #singlyUntil = -Infinity;
  #probeAt = -Infinity;
  #oneReceiveUntil = -Infinity;
  #crashSuspects: Delivery[] = [];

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

  /** For the first message of a story that no worker has. */
  nextStep(it: Delivery, now: number): "handle" | "wait" | "return" | "forget" {
    if (now >= it.hiddenUntil) return "forget";
    if (!it.failure) {
      const isLate = now - it.receivedAt >= this.settings.visibilityMs;
      return isLate && it.receives * 2 < this.queue.maxReceives ? "return" : "handle";
    }
    if (this.queue.isLastReceive(it)) return this.#rejections >= TOLERATED ? "wait" : "handle";
    return this.isFailing ? "wait" : "return";
  }

  /** In a pause, from time to time, the kept message that failed longest ago. */
  takeProbe(kept: Delivery[], now: number): Delivery[] {
    if (kept.length === 0 || this.#rejections < TOLERATED || now < this.#probeAt) return [];
    this.#probeAt = now + this.settings.probeIntervalMs;
    return kept.sort(byFailure).slice(0, 1);
  }

  /** Before a pause, a kept message whose last receive is due. */
  nextToRelease(now: number): Delivery | undefined {
    if (this.#rejections >= TOLERATED) return undefined;
    return this.queue.failed().find((it) => !this.queue.isLastReceive(it) && it.dueAt <= now);
  }

  /** How many receives may be open now. */
  mostReceives(now: number): number {
    // Messages that died with a process must not meet the one that killed it again.
    const since = now - this.settings.visibilityMs / 3;
    this.#crashSuspects = this.#crashSuspects.filter(
      (it) => this.queue.isHeld(it) && !it.failure && it.receivedAt > since,
    );
    return this.#crashSuspects.length > 0 ? 0 : this.#openReceives;
  }

  batchSize(now: number): number {
    return this.#isQuick && now >= this.#singlyUntil ? this.settings.maxMessages : 1;
  }

  /** Whether another message of its receive will soon be handled too. */
  canAckLater(handled: Delivery): boolean {
    if (!this.#isQuick || this.settings.maxMessages === 1) return false;
    return handled.batch.some((it) => it !== handled && !it.failure && this.queue.isHeld(it));
  }

  received(deliveries: Delivery[], oldestBegan: number, now: number): void {
    const repeated = deliveries.filter((it) => it.receives > 1);
    for (const it of repeated) this.#avoidBatches(it, now);
    // A failure in another process looks like a crash. So a message is suspected only at its last
    // receive, where another crash would make dead letters.
    const foreign = repeated.filter((it) => !this.#failedHere.has(keyOf(it)));
    const suspects = foreign.filter((it) => this.queue.isLastReceive(it));
    this.#crashSuspects.push(...suspects);
    // The other messages of that crash come soon, and must not be received side by side.
    if (suspects.length > 0) this.#oneReceiveUntil = now + this.settings.visibilityMs;
    // On AWS each waiting receive keeps a function running.
    const hasWaited = now - oldestBegan > WAITED_MS + this.queue.roundTripMs;
    const isCareful = foreign.length > 0 || now < this.#oneReceiveUntil;
    const isBacklog = deliveries.length > 0 && !hasWaited && !isCareful;
    this.#openReceives = isBacklog ? this.#openReceives + 1 : 1;
  }

  succeeded(began: number, now: number): void {
    this.#isQuick = now - began < QUICK_MS;
    this.#failures = this.#rejections = 0;
  }

  failed(it: Delivery, failure: string, now: number): "return" | "reject" | "keep" | "postpone" {
    if (it.failure) this.#probeAt = now + this.settings.probeIntervalMs;
    else it.dueAt = now + this.settings.delayMsAfter(it.receives);
    [it.failure, it.failedAt] = [failure, now];
    this.#failures += 1;
    const [oldest = ""] = this.#failedHere.add(keyOf(it));
    if (this.#failedHere.size > MOST_REMEMBERED) this.#failedHere.delete(oldest);
    this.#avoidBatches(it, now);
    if (this.queue.isLastReceive(it)) {
      if (this.#rejections >= TOLERATED && this.#hasRoom()) return "keep";
      this.#rejections += 1;
      return "reject";
    }
    if (!this.isFailing || it.receives + 1 < this.queue.maxReceives) return "return";
    return this.#hasRoom() ? "keep" : "postpone";
  }

  #hasRoom(): boolean {
    const kept = this.queue.failed().flatMap((it) => this.queue.storyOf(it));
    const bytes = kept.reduce((sum, it) => sum + it.message.body.length, 0);
    return kept.length <= MOST_KEPT && bytes <= MOST_KEPT_BYTES;
  }

  #avoidBatches({ receives }: Delivery, now: number): void {
    const comesBy = now + this.settings.delayMsAfter(receives) + this.settings.visibilityMs;
    [this.#isQuick, this.#singlyUntil] = [false, Math.max(this.#singlyUntil, comesBy)];
  }
}

/** New messages first, which must not lose their receive behind retries. */
export function byFailure(a: Delivery, b: Delivery): number {
  return a.failedAt - b.failedAt;
}

function keyOf({ message }: Delivery): string {
  return `${message.messageId} ${message.redelivery}`;
}
