// The Lambda function that publishes an outbox.
//
// Invocations need no lock. Each sends a message only after the one before has its final answer, and
// the bus takes the same bytes once.

import { functionMs, type LambdaContext } from "../deadline.js";
import { LoginError, RefusedError, UnavailableError } from "../errors.js";
import { Message } from "../message.js";
import { RoleProducer } from "../role.js";
import type { Logger } from "../settings.js";
import { reasonOf } from "../text.js";
import { type DynamoOutbox, PENDING, pendingKey, refusedKey, TABLE } from "./outbox.js";
import { CONDITION_FAILED, cancellationCodes, type Item, number, type Table } from "./table.js";

const STORIES_AT_ONCE = 8;
const RESERVE_MS = 1000;
// A story that gets no answer waits for the schedule, instead of holding up the stream.
const PATIENCE_MS = 5000;
// These refuse the producer, and say nothing about the message.
const NOT_THE_MESSAGE = ["producer.unauthenticated", "producer.not_registered"];

export interface OutboxHandlerOptions {
  /** A Producer or a RoleProducer; by default the latter. */
  producer?: Pick<RoleProducer, "publish">;
  logger?: Logger;
}

export interface OutboxCounts {
  published: number;
  refused: number;
  /** Stories that wait for the next run. */
  delayed: number;
}

interface StreamEvent {
  Records?: { eventName: string; dynamodb?: { Keys: Item } }[];
}

/**
 * Makes a Lambda handler for the table's stream and for a schedule.
 *
 * A stream's records only name the stories to read. Any other event sweeps the whole table.
 */
export function outboxHandler(outbox: DynamoOutbox, options: OutboxHandlerOptions = {}) {
  const { logger = console, producer = new RoleProducer({ patienceMs: PATIENCE_MS, logger }) } =
    options;
  return async (event: unknown, context?: LambdaContext): Promise<OutboxCounts> =>
    new Relay(outbox[TABLE], { logger, producer }, context).run(Object(event));
}

/** One invocation. */
class Relay {
  readonly #counts = { published: 0, refused: 0, delayed: 0 };
  #error: unknown;

  constructor(
    private readonly table: Table,
    private readonly options: Required<OutboxHandlerOptions>,
    private readonly context: LambdaContext | undefined,
  ) {}

  async run({ Records = [] }: StreamEvent): Promise<OutboxCounts> {
    const named = Records.flatMap<Item>(
      (it) => (it.eventName !== "REMOVE" && it.dynamodb?.Keys) || [],
    );
    let lastPage = new Set<string>();
    try {
      for await (const keys of Records.some((it) => it.dynamodb)
        ? [named]
        : this.table.scanKeys()) {
        const pending = keys.filter(
          ({ pk, sk }) => pk?.S?.startsWith("outbox#") && sk?.S?.startsWith(PENDING),
        );
        const page = new Set(pending.map((it) => String(it.pk?.S)));
        // A long story goes on in the next page of a scan, and has had its turn.
        const stories = [...page].filter((it) => !lastPage.has(it));
        lastPage = page;
        // Stories that are stuck must not always use up the time of the same others.
        const waiting = stories
          .splice(Math.random() * stories.length)
          .concat(stories)
          .values();
        const work = async () => {
          for (const story of waiting) await this.#relay(story);
        };
        await Promise.all(Array.from({ length: STORIES_AT_ONCE }, work));
        if (this.#isLate()) break;
      }
    } finally {
      this.#printMetrics();
    }
    if (this.#error) throw this.#error;
    return this.#counts;
  }

  async #relay(story: string): Promise<void> {
    try {
      while (!this.#isLate()) if (await this.#drain(story)) return;
    } catch (error) {
      this.options.logger.warn(`storybus: ${story} waits for the next run: ${reasonOf(error)}`);
      if (!(error instanceof UnavailableError)) this.#error = error;
    }
    this.#counts.delayed += 1;
  }

  /** Whether it has reached the end of the story. */
  async #drain(story: string): Promise<boolean> {
    let done = 0;
    for await (const item of this.table.query(story, PENDING)) {
      if (this.#isLate()) return false;
      // A query can see a later write of a transaction without an earlier one.
      const previous = Number(item.previous_position?.N);
      if (previous !== done && (await this.table.get(pendingKey(story, previous)))) return false;
      done = Number(item.sk?.S?.slice(PENDING.length));
      await this.#publish(pendingKey(story, done), item);
    }
    return true;
  }

  async #publish(key: Item, item: Item): Promise<void> {
    const message = new Message(item.body?.S ?? "");
    const trace = { traceparent: item.traceparent?.S, tracestate: item.tracestate?.S };
    try {
      await this.options.producer.publish(message, { context: this.context, trace });
    } catch (error) {
      if (!(error instanceof RefusedError)) throw error;
      if (
        [404, 405].includes(error.status) ||
        error.rules.some((it) => NOT_THE_MESSAGE.includes(it))
      ) {
        throw new LoginError(`check the producer's role, workspace and URL: ${error.message}`);
      }
      return this.#keepRefused(key, item, message, error);
    }
    if (await this.table.delete(key)) this.#counts.published += 1;
  }

  async #keepRefused(Key: Item, item: Item, { messageId }: Message, refusal: RefusedError) {
    const reason = { S: [...refusal.message].slice(0, 2000).join("") };
    const kept = {
      ...item,
      ...refusedKey(messageId),
      reason,
      refused_at: number(Date.now() / 1000),
    };
    const Delete = { TableName: this.table.name, Key, ConditionExpression: "attribute_exists(pk)" };
    try {
      await this.table.transact([{ Delete }, this.table.put(kept)]);
    } catch (error) {
      // Another invocation has settled it.
      if (cancellationCodes(error).includes(CONDITION_FAILED)) return;
      throw error;
    }
    this.options.logger.warn(`storybus: ${messageId} is refused: ${refusal.rules.join(", ")}`);
    this.#counts.refused += 1;
  }

  #isLate(): boolean {
    return functionMs(this.context) <= RESERVE_MS;
  }

  /** In CloudWatch's embedded metric format. Lambda's `console` would add to the line. */
  #printMetrics(): void {
    const Metrics = Object.keys(this.#counts).map((Name) => ({ Name, Unit: "Count" }));
    const directive = { Namespace: "storybus/outbox", Dimensions: [["table"]], Metrics };
    const _aws = { Timestamp: Date.now(), CloudWatchMetrics: [directive] };
    process.stdout.write(`${JSON.stringify({ _aws, table: this.table.name, ...this.#counts })}\n`);
  }
}
