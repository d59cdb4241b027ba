// A circuit breaker that tells a bad message from a receiver that is down. It is a port of
// crates/protocol/src/breaker, which explains the rule and has its scenarios.

const NEVER = -Infinity;
const FAILURES_TO_PAUSE = 5;
const EVIDENCE_AFTER_OUTAGE = 5;
const TOLERANCE_MS = 900_000;

/** The failures of one message. */
export class FailureRecord {
  /** The rejections that count against the message. */
  strikes: number;
  failedAt = NEVER;
  /** How often the receiver took another message between two failures of this one. */
  evidence = 0;
  inOutage = false;
  /** The last streak that it has lengthened. */
  streak: number | undefined;

  constructor(public rejections = 0) {
    this.strikes = rejections;
  }

  get isSuspect(): boolean {
    return this.evidence >= (this.inOutage ? EVIDENCE_AFTER_OUTAGE : 1);
  }
}

export class Breaker {
  #deliveredAt = NEVER;
  #pausedSince = NEVER;
  #recoveredAt = NEVER;
  #confirmedAt = NEVER;
  #toleranceUntil = NEVER;
  #streak = 0;
  #failedMessages = 0;
  #tolerance = 0;

  get isPaused(): boolean {
    return this.#pausedSince > NEVER;
  }

  delivered(message: FailureRecord, began: number, now: number): void {
    if (this.isFromOutage(message)) this.#confirmedAt = now;
    if (message.rejections > 0 && message.rejections >= Math.floor(this.#toleranceAt(now) / 2)) {
      this.#tolerance = Math.max(this.#toleranceAt(now), message.rejections);
      this.#toleranceUntil = now + TOLERANCE_MS;
    }
    this.#deliveredAt = Math.max(this.#deliveredAt, began);
    if (this.#failedMessages > 0 && this.#pausedSince <= began) {
      [this.#streak, this.#failedMessages] = [this.#streak + 1, 0];
      if (this.isPaused) [this.#pausedSince, this.#recoveredAt] = [NEVER, now];
    }
  }

  failed(message: FailureRecord, now: number, isRejected = true): void {
    const tookAnother = this.#hasDeliveredSince(message);
    if (this.#isCancelled(message))
      [message.inOutage, message.strikes, message.evidence] = [true, 0, 0];
    if (tookAnother) message.evidence += 1;
    if (isRejected && message.rejections === 0) message.evidence = 0;
    if (message.streak !== this.#streak && (!message.isSuspect || this.#toleranceAt(now) > 0)) {
      message.streak = this.#streak;
      this.#failedMessages += 1;
      if (this.#failedMessages >= FAILURES_TO_PAUSE && !this.isPaused) this.#pausedSince = now;
    }
    if (isRejected) {
      message.rejections += 1;
      if (tookAnother || !this.isPaused) message.strikes += 1;
    }
    message.failedAt = now;
  }

  nextAttempt(
    message: FailureRecord,
    maxRejections: number,
    now: number,
  ): "try" | "probe" | "give_up" {
    if (message.failedAt === NEVER) return "try";
    const tookAnother = this.#hasDeliveredSince(message);
    const isUsedUp =
      message.strikes >= maxRejections &&
      message.rejections >= maxRejections + 2 * this.#toleranceAt(now);
    const isOneOfFew =
      !this.isPaused && message.streak === this.#streak && message.strikes > message.evidence;
    const isToBlame = message.isSuspect || isOneOfFew || (tookAnother && !message.inOutage);
    if (isUsedUp && isToBlame && !this.#isCancelled(message)) return "give_up";
    return this.isPaused && !tookAnother ? "probe" : "try";
  }

  probeInterval(now: number): number | undefined {
    if (!this.isPaused) return undefined;
    return Math.min(Math.max((now - this.#pausedSince) / 30, 1000), 10_000);
  }

  isFromOutage({ failedAt, inOutage }: FailureRecord): boolean {
    return failedAt > NEVER && (inOutage || this.isPaused || this.#recoveredAt >= failedAt);
  }

  #hasDeliveredSince({ failedAt }: FailureRecord): boolean {
    return failedAt > NEVER && this.#deliveredAt > failedAt;
  }

  #isCancelled(message: FailureRecord): boolean {
    return (
      this.isFromOutage(message) && (!message.inOutage || this.#confirmedAt >= message.failedAt)
    );
  }

  #toleranceAt(now: number): number {
    return now < this.#toleranceUntil ? this.#tolerance : 0;
  }
}
