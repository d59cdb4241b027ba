// The messages that a loop has received and not yet settled.

import type { Received } from "./message.js";
import type { Members } from "./text.js";

export interface Delivery {
  readonly handle: string;
  readonly message: Received;
  /** The bus's own facts about the message. */
  readonly entry: Members;
  readonly receives: number;
  /** If its handler has failed: the reason for a dead letter, and when. */
  failure?: string;
  failedAt: number;
  /** If it goes back to the bus, the end of its delay. */
  dueAt: number;
}

/**
 * The messages of one story from one receive.
 *
 * Their visibility timeouts are extended together. So a request that comes too late fails for all
 * of them, and never removes a later message while an earlier one comes again.
 */
export class HeldStory {
  /** Handled, and in no acknowledgment yet. */
  readonly handled: Delivery[] = [];
  /** The stories of its receive. */
  batch: readonly HeldStory[] = [];
  /** Nothing more of it is handled or acknowledged: it goes back to the bus. */
  mustReturn = false;
  /** Added to its visibility timeout, so that it comes again alone after a crash. */
  offsetMs = 0;
  /** The last request of each kind. */
  extension: Promise<unknown> | undefined;
  ack: Promise<unknown> | undefined;

  constructor(
    /** Its `correlation_id`. */
    readonly id: string,
    /** Not handled yet, in order. The queue holds the story until none is left. */
    readonly waiting: Delivery[],
    readonly receivedAt: number,
    public hiddenUntil: number,
  ) {}

  get first(): Delivery {
    return this.waiting[0] as Delivery;
  }

  get unsettled(): Delivery[] {
    return [...this.handled, ...this.waiting];
  }
}
