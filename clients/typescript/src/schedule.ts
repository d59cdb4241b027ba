// Decides when a loop receives, and what it does with the messages that it holds.
//
// The bus counts every receive against a message. So the loop receives only for a free worker, and
// in an outage it keeps failed messages hidden and tries them again itself.

import { Breaker, FailureRecord } from "./breaker.js";
import type { Delivery, Queue } from "./queue.js";
import type { RunSettings } from "./run-options.js";

const MOST_RECORDS = 10_000;
// With so many stories in hand, a paused loop takes a new one once a minute; and then none.
const [MANY_KEPT, MOST_KEPT] = [100, 1000];
// After this time a kept message goes back to the queue: only this process may be broken.
const KEEP_MS = 300_000;
const QUICK_MS = 1000;

type Step = "handle" | "wait" | "return" | "give_up" | "forget";

export class Schedule {
  readonly breaker = new Breaker();
  readonly #records = new Map<string, FailureRecord>();
  #openReceives = 1;
  #isQuick = false;
  #singlyUntil = -Infinity;
  #probedAt = -Infinity;
  #receivedAt = -Infinity;
  #crashSuspects: Delivery[] = [];

  constructor(
    private readonly queue: Queue,
    private readonly settings: RunSettings,
  ) {}

  /** For the first message of a story that no worker has. */
  nextStep(delivery: Delivery, now: number): Step {
    const { failedAt } = delivery;
    if (now >= delivery.hiddenUntil) return "forget";
    const patience = failedAt === undefined ? this.settings.visibilityMs : KEEP_MS;
    const canReturn = delivery.receives * 2 < this.queue.maxReceives;
    if (canReturn && now - delivery.receivedAt >= patience) return "return";
    if (failedAt === undefined) return "handle";
    // The attempts that ran with it may yet show an outage.
    if (now < failedAt + 1000) return "wait";
    const record = this.#records.get(keyOf(delivery)) ?? new FailureRecord();
    const attempt = this.breaker.nextAttempt(record, this.queue.maxReceives, now);
    if (attempt === "give_up") return "give_up";
    return attempt === "try" && now >= failedAt + this.settings.retryDelayMs ? "handle" : "wait";
  }

  /** In a pause, from time to time, the kept message that failed longest ago. */
  takeProbe(waiting: Delivery[], now: number): Delivery[] {
    const interval = this.breaker.probeInterval(now);
    if (waiting.length === 0 || !interval || now < this.#probedAt + interval) return [];
    this.#probedAt = now;
    return waiting.sort(byFailure).slice(0, 1);
  }

  /** How many receives may be open now. */
  mostReceives(now: number): number {
    // Messages that died with a process must not meet the one that killed it again.
    const since = now - this.settings.visibilityMs / 3;
    this.#crashSuspects = this.#crashSuspects.filter(
      (it) => this.queue.isHeld(it) && it.failedAt === undefined && it.receivedAt > since,
    );
    const [held, interval] = [this.queue.held.size, this.breaker.probeInterval(now)];
    if (this.#crashSuspects.length > 0 || held >= MOST_KEPT) return 0;
    if (!interval) return this.#openReceives;
    return Number(now >= this.#receivedAt + (held >= MANY_KEPT ? 60_000 : interval));
  }

  batchSize(now: number): number {
    return this.#isQuick && now >= this.#singlyUntil ? this.settings.maxMessages : 1;
  }

  received(deliveries: Delivery[], now: number): void {
    if (deliveries.length === 0) {
      // On AWS each waiting receive keeps a function running.
      this.#openReceives = 1;
      return;
    }
    this.#receivedAt = now;
    const repeated = deliveries.filter((it) => it.receives > 1);
    if (repeated.length > 0) this.#avoidBatches(now);
    const suspects = repeated.filter((it) => !this.#records.has(keyOf(it)));
    this.#crashSuspects.push(...suspects);
    this.#openReceives = suspects.length > 0 ? 1 : this.#openReceives + 1;
  }

  succeeded(delivery: Delivery, began: number, now: number): void {
    this.#isQuick = now - began < QUICK_MS;
    this.breaker.delivered(this.#takeRecord(delivery) ?? new FailureRecord(), began, now);
  }

  /** Whether the loop keeps the message, instead of returning it. */
  failed(delivery: Delivery, now: number): boolean {
    const record = this.#takeRecord(delivery) ?? new FailureRecord(delivery.receives - 1);
    this.#records.set(keyOf(delivery), record);
    const [oldest = ""] = this.#records.keys();
    if (this.#records.size > MOST_RECORDS) this.#records.delete(oldest);
    if (!this.breaker.isPaused) this.#probedAt = now;
    this.breaker.failed(record, now);
    this.#avoidBatches(now);
    delivery.failedAt = now;
    return (
      this.breaker.isFromOutage(record) ||
      delivery.receives >= this.queue.maxReceives ||
      this.queue.storyOf(delivery).length > 1
    );
  }

  #takeRecord(delivery: Delivery): FailureRecord | undefined {
    const record = this.#records.get(keyOf(delivery));
    this.#records.delete(keyOf(delivery));
    return record;
  }

  #avoidBatches(now: number): void {
    this.#isQuick = false;
    this.#singlyUntil = now + this.settings.retryDelayMs + this.settings.visibilityMs;
  }
}

/** New messages first, which must not lose their receive behind retries. */
export function byFailure(a: Delivery, b: Delivery): number {
  return (a.failedAt ?? -1) - (b.failedAt ?? -1);
}

function keyOf({ message }: Delivery): string {
  return `${message.messageId} ${message.redelivery}`;
}
