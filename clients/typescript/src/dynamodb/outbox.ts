// Stores messages until the relay has published them.
//
// A story's partition has its unsent messages, sorted by position, and a head with the last position.
// Each transaction moves the head under a condition, so positions follow the order of the commits.

import type { DynamoDBClient, TransactWriteItem } from "@aws-sdk/client-dynamodb";
import { InvalidMessageError } from "../errors.js";
import { uuidKey } from "../keys.js";
import { asMessage, Message, type MessageLike } from "../message.js";
import { sendable, type TraceOption } from "../trace-context.js";
import { expiry, type Item, key, number, Table, type Writes } from "./table.js";

export const PENDING = "pending#";
/** The relay's access to an outbox's table. */
export const TABLE = Symbol("table");

const REFUSED = "refused#";
const KEEP_HEAD_DAYS = 1;
const LARGEST_MESSAGE = 262_144;

export interface RefusedMessage {
  readonly message: Message;
  readonly reason: string;
}

/** Messages that commit with the program's own writes. `outboxHandler` publishes them. */
export class DynamoOutbox {
  readonly [TABLE]: Table;

  constructor(table: string, { client }: { client?: DynamoDBClient } = {}) {
    this[TABLE] = new Table(table, client);
  }

  /**
   * Entries for one call's `TransactItems`.
   *
   * A condition fails if another transaction adds to the same story first: then ask again.
   */
  items(...messages: MessageLike[]): Promise<TransactWriteItem[]> {
    return this.itemsWith({}, ...messages);
  }

  /** `items` with a trace context. */
  async itemsWith(
    { trace }: TraceOption,
    ...messages: MessageLike[]
  ): Promise<TransactWriteItem[]> {
    const context = Object.fromEntries(
      Object.entries(sendable(trace)).map(([name, S]) => [name, { S }]),
    );
    const stories = new Map<string, Message[]>();
    for (const message of messages.map(asMessage)) {
      uuidKey("message_id", message.messageId);
      if (Buffer.byteLength(message.body) > LARGEST_MESSAGE) {
        throw new InvalidMessageError(`the message has more than ${LARGEST_MESSAGE} bytes`);
      }
      const story = `outbox#${uuidKey("correlation_id", message.correlationId)}`;
      stories.set(story, [...(stories.get(story) ?? []), message]);
    }
    return (await Promise.all([...stories].map((it) => this.#append(...it, context)))).flat();
  }

  /** Stores the message and makes the writes, in one transaction. */
  commit(message: MessageLike, writes: Writes = [], options: TraceOption = {}): Promise<void> {
    return this[TABLE].transact(writes, () => this.itemsWith(options, message));
  }

  /** The messages that the bus has refused. They stay until `discard`. */
  async *refused(): AsyncGenerator<RefusedMessage> {
    for await (const item of this[TABLE].query("refused", REFUSED)) {
      yield { message: new Message(item.body?.S ?? ""), reason: item.reason?.S ?? "" };
    }
  }

  /** Deletes a refused message. False if there is none. */
  discard(messageId: string): Promise<boolean> {
    return this[TABLE].delete(refusedKey(messageId));
  }

  async #append(story: string, messages: Message[], context: Item): Promise<TransactWriteItem[]> {
    const [table, head] = [this[TABLE], key(story, "head")];
    const last = Number((await table.get(head))?.last_position?.N ?? 0);
    let position = last;
    const writes = messages.map((message) => {
      const previous = position;
      // With the clock, positions still grow after the head has expired.
      position = Math.max(position + 1, Date.now() * 1000);
      return table.put({
        ...pendingKey(story, position),
        ...context,
        body: { S: message.body },
        previous_position: number(previous),
        enqueued_at: number(Date.now() / 1000),
      });
    });
    const moved = { ...head, ...expiry(KEEP_HEAD_DAYS), last_position: number(position) };
    const condition = "attribute_not_exists(pk) OR last_position = :last";
    return [...writes, table.put(moved, condition, { ":last": number(last) })];
  }
}

export function pendingKey(story: string, position: number): Item {
  return key(story, PENDING + String(position).padStart(20, "0"));
}

export function refusedKey(messageId: string): Item {
  return key("refused", REFUSED + messageId.toLowerCase());
}
