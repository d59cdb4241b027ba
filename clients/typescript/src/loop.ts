// The loop around a handler.

import type { Connection } from "./connection.js";
import { Reject } from "./errors.js";
import { callHandler, type Handler } from "./handler.js";
import type { Delivery, HeldStory } from "./held.js";
import { Latest } from "./latest.js";
import { MOST_HANDLES, Queue } from "./queue.js";
import type { RunSettings } from "./run-options.js";
import { byFailure, Schedule } from "./schedule.js";
import { classOf, reasonOf } from "./text.js";
import { onAbort, type Signal, waitAtMost } from "./waiting.js";

// How long a consumer that stops waits for the bus: to settle its messages, and to return the rest.
const STOP_MS = 5000;
// How often the loop looks at the messages that it holds.
const TICK_MS = 500;
const MOST_RETURNS = 4;
// How long a handled message waits for the others of its receive, to be acknowledged with them.
const ACK_MS = 1000;
const PAUSED =
  "every message fails, so the consumer keeps them from the dead letters until one succeeds";

/** Of several loops, the one whose state comes first here speaks for the consumer. */
export const STATES = [
  "failed",
  "disconnected",
  "paused",
  "slow",
  "running",
  "stopped",
  "starting",
] as const;

export interface ConsumerHealth {
  readonly state: (typeof STATES)[number];
  /** Whether the loop runs and reaches the bus. A restart does not help a paused one. */
  readonly isHealthy: boolean;
  /** Handlers that run now. */
  readonly inProgress: number;
  /** Why the state is not `running`, for people. */
  readonly reason: string | undefined;
}

type Tasks = Map<unknown, Promise<void>>;

/** One call of `run`. */
export class Loop {
  readonly #stopped = new Error("the consumer was stopped");
  readonly #stop = new AbortController();
  readonly #close = new AbortController();
  readonly #queue: Queue;
  readonly #schedule: Schedule;
  readonly #latest: Latest;
  readonly #background: Tasks = new Map();
  /** By `{ began }`, the oldest first. */
  readonly #receives = new Map<{ began: number }, Promise<void>>();
  /** By story, from the start of a handler until its message is settled. */
  readonly #workers: Tasks = new Map();
  /** By story, for messages that are settled without a handler. */
  readonly #returns: Tasks = new Map();
  /** By story, while a suspect gets its own visibility timeout. */
  readonly #spreads: Tasks = new Map();
  readonly #calls = new Set<Promise<void>>();
  readonly #slow = new Map<Delivery, string>();
  #acknowledging = 0;
  /** The story of each handled message whose acknowledgment waits, and until when. */
  readonly #handled: HeldStory[] = [];
  #ackAt = Infinity;
  #error: unknown;
  #wake = () => {};

  constructor(
    private readonly connection: Connection,
    private readonly handler: Handler,
    private readonly settings: RunSettings,
  ) {
    this.#queue = new Queue(connection, settings.visibilityMs);
    this.#schedule = new Schedule(this.#queue, settings);
    this.#latest = new Latest(connection);
  }

  get isClosed(): boolean {
    return this.#close.signal.aborted;
  }

  health(): ConsumerHealth {
    const reasons = [
      ["failed", this.#error ? reasonOf(this.#error) : undefined],
      ["stopped", this.isClosed ? this.#stopped.message : undefined],
      ["disconnected", this.#queue.failure],
      ["paused", this.#schedule.isPaused ? PAUSED : undefined],
      ["slow", [...this.#slow.values()][0]],
    ] as const;
    const [state = "running", reason] = reasons.find((it) => it[1] !== undefined) ?? [];
    const isHealthy = ["running", "slow", "paused"].includes(state);
    return { state, isHealthy, inProgress: this.#calls.size, reason };
  }

  async run(outer: Signal): Promise<void> {
    const { signal } = this.#stop;
    const unsubscribe = onAbort(outer, () => this.#stop.abort(this.#stopped));
    onAbort(signal, () => this.#wake());
    this.#spawn(this.#background, "heartbeat", this.#queue.keepHidden(this.#close.signal));
    if (this.settings.fromLatest)
      this.#spawn(this.#background, "replay", this.#latest.replay(signal));
    while (!signal.aborted) {
      const changed = new Promise<void>((resolve) => {
        this.#wake = resolve;
      });
      this.#dispatch();
      const tickMs = this.#queue.held.size > 0 ? TICK_MS : Infinity;
      await waitAtMost(Math.min(tickMs, Math.ceil(this.#ackAt - performance.now())), changed);
    }
    this.#ackInBackground();
    unsubscribe();
    await Promise.allSettled([...this.#receives.values(), ...this.#calls]);
    const settled = Promise.all([...this.#workers.values(), ...this.#returns.values()]);
    await waitAtMost(STOP_MS, settled);
    const returned = this.#queue.returnAll(this.#close.signal);
    await waitAtMost(STOP_MS, returned);
    this.#close.abort(this.#stopped);
    await Promise.all([settled, returned, ...this.#background.values(), ...this.#spreads.values()]);
    if (this.#error) throw this.#error;
  }

  #dispatch(): void {
    const now = performance.now();
    if (now >= this.#ackAt) this.#ackInBackground();
    const ready: HeldStory[] = [];
    const waiting: HeldStory[] = [];
    for (const [id, story] of this.#queue.held) {
      if (this.#workers.has(id) || this.#returns.has(id) || this.#spreads.has(id)) continue;
      const step = this.#schedule.nextStep(story, now);
      if (step === "handle") ready.push(story);
      else if (step === "wait") waiting.push(story);
      else if (step === "forget") this.#queue.forget(story);
      else if (step === "spread") this.#spawn(this.#spreads, id, this.#spread(story));
      else if (this.#returns.size < MOST_RETURNS)
        this.#spawn(this.#returns, id, this.#return(story));
    }
    if (this.#queue.postponed.length > 0 && !this.#schedule.isFailing && !this.#returns.has(null)) {
      const delayMs = this.settings.delayMsAfter(Math.max(this.#queue.maxReceives - 1, 1));
      this.#schedule.expectRetry(now + delayMs, now);
      this.#spawn(this.#returns, null, this.#queue.recallPostponed(delayMs, this.#close.signal));
    }
    ready.sort(byFailure);
    // The next receive runs at the same time as an acknowledgement. The next handler does not.
    const free = this.settings.concurrency - this.#workers.size;
    const wanted = Math.min(
      free + this.#acknowledging - ready.length - this.#spreads.size,
      this.#schedule.mostReceives(now),
    );
    if (free > ready.length) ready.push(...this.#schedule.takeProbe(waiting, now));
    for (const it of ready.slice(0, free)) this.#spawn(this.#workers, it.id, this.#handle(it));
    while (this.#receives.size < wanted)
      this.#spawn(this.#receives, { began: now }, this.#receive());
  }

  #spawn(tasks: Tasks, key: unknown, work: Promise<void>): void {
    const fail = (error: unknown) => {
      if (error === this.#stopped || this.#error) return;
      this.#error = error;
      this.#stop.abort(this.#stopped);
      this.connection.logger.warn(`storybus: the consumer ends: ${reasonOf(error)}`);
    };
    const end = () => {
      tasks.delete(key);
      this.#wake();
    };
    tasks.set(key, work.catch(fail).finally(end));
  }

  async #receive(): Promise<void> {
    const [schedule, most] = [this.#schedule, this.#schedule.batchSize(performance.now())];
    // While everything fails here, the waiting receive of another process goes first.
    const stories = await this.#queue.receive(most, !schedule.isFailing, this.#stop.signal);
    const now = performance.now();
    const began = [...this.#receives.keys()].map((it) => it.began);
    schedule.received(stories, began, now);
    // One at a time, so that the pause begins before more of them have used their last receive.
    const due = stories.length + this.#workers.size === 0 && schedule.nextToRelease(now);
    if (due) await this.#return(due);
  }

  async #spread(story: HeldStory): Promise<void> {
    story.offsetMs = this.#schedule.nextOffsetMs();
    await this.#queue.extend([story], this.#close.signal);
  }

  async #handle(story: HeldStory): Promise<void> {
    const { message } = story.first;
    const { dropOutdated } = this.settings;
    const { signal } = this.#stop;
    try {
      if (!(dropOutdated && (await this.#latest.isOutdated(message, signal)))) {
        signal.throwIfAborted();
        await this.#call(story.first);
        if (dropOutdated) this.#latest.noteHandled(message);
      }
    } catch (error) {
      if (error === this.#stopped) return;
      if (!(error instanceof Reject)) return this.#retry(story, error);
      const reason = asReason(error.message) || "rejected by the consumer";
      return this.#reject(story, reason);
    }
    return this.#noteHandled(story);
  }

  /** Acknowledges the story's first message, unless that can wait for others of its receive. */
  async #noteHandled(story: HeldStory): Promise<void> {
    story.handled.push(this.#queue.takeFirst(story));
    const hasRoom = this.#handled.push(story) < MOST_HANDLES;
    if (hasRoom && !this.#stop.signal.aborted && this.#schedule.canAckLater(story)) {
      // After the story's last message, its visibility timeout is not extended any more.
      const now = performance.now();
      this.#ackAt = Math.min(this.#ackAt, now + Math.min(ACK_MS, (story.hiddenUntil - now) / 3));
      return;
    }
    const overlap = Number(!this.#queue.isHeld(story));
    this.#acknowledging += overlap;
    const settled = this.#ackHandled();
    this.#wake();
    await settled;
    this.#acknowledging -= overlap;
  }

  #ackInBackground(): void {
    if (this.#handled.length > 0) this.#spawn(this.#returns, {}, this.#ackHandled());
  }

  #ackHandled(): Promise<void> {
    this.#ackAt = Infinity;
    return this.#queue.ack([...new Set(this.#handled.splice(0))], this.#close.signal);
  }

  async #call(delivery: Delivery): Promise<void> {
    const { warnAfterMs, handlerTimeoutMs } = this.settings;
    const [{ message, entry }, { logger }] = [delivery, this.connection];
    const began = performance.now();
    const warning = setTimeout(() => {
      const text = `the handler of ${message.messageId} takes more than ${warnAfterMs / 1000} s`;
      this.#slow.set(delivery, text);
      logger.warn(`storybus: ${text}`);
    }, warnAfterMs);
    const call = callHandler(this.handler, message.body, entry, handlerTimeoutMs);
    this.#calls.add(call);
    try {
      await call;
    } finally {
      clearTimeout(warning);
      this.#slow.delete(delivery);
      this.#calls.delete(call);
    }
    if (this.#schedule.isPaused)
      logger.warn("storybus: a message has succeeded, so the consumer goes on");
    this.#schedule.succeeded(began, performance.now());
  }

  async #retry(story: HeldStory, error: unknown): Promise<void> {
    const delivery = story.first;
    const [{ logger }, wasPaused] = [this.connection, this.#schedule.isPaused];
    const text = this.settings.sendErrorText ? `: ${reasonOf(error)}` : "";
    const reason = asReason(`the handler failed: ${classOf(error)}${text}`);
    const step = this.#schedule.failed(delivery, reason, performance.now());
    const again = `comes again in ${delayOf(delivery)} s`;
    const outcome = { return: again, reject: "is rejected", keep: "waits", postpone: "waits" }[
      step
    ];
    logger.warn(`storybus: ${delivery.message.messageId} failed, and ${outcome}`, error);
    if (step === "return") await this.#return(story);
    else if (step === "reject") await this.#reject(story, reason);
    else if (step === "postpone") await this.#queue.postpone(story, this.#close.signal);
    if (this.#schedule.isPaused && !wasPaused) logger.warn(`storybus: ${PAUSED}`);
  }

  async #return(story: HeldStory): Promise<void> {
    if (this.#handled.length > 0) await this.#ackHandled();
    if (story.first.failure) this.#schedule.expectRetry(story.first.dueAt, performance.now());
    await this.#queue.nack([story], delayOf(story.first), this.#close.signal);
  }

  async #reject(story: HeldStory, reason: string): Promise<void> {
    if (this.#handled.length > 0) await this.#ackHandled();
    await this.#queue.reject(story, reason, this.#close.signal);
  }
}

function delayOf({ dueAt }: Delivery): number {
  return Math.round(Math.max(dueAt - performance.now(), 0) / 1000);
}

/** The bus counts code points, and refuses half a surrogate pair. */
function asReason(text: string): string {
  return [...Buffer.from(text.trim()).toString()].slice(0, 1000).join("");
}
