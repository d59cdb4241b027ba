// Remembers the ids of messages, and the highest sequence number of each story.

import type { DynamoDBClient, TransactWriteItem } from "@aws-sdk/client-dynamodb";
import { noteHandling } from "../commit-guard.js";
import { ConfigError } from "../errors.js";
import {
  inboxName,
  reportOutdated,
  reportSkippedReplay,
  snapshotVersion,
  storyKey,
  uuidKey,
} from "../keys.js";
import type { Message } from "../message.js";
import type { Logger } from "../settings.js";
import {
  CONDITION_FAILED,
  cancellationCodes,
  expiry,
  key,
  number,
  Table,
  type Writes,
} from "./table.js";

// The items of earlier releases have no epoch, which means 0.
const IS_NEWER =
  "attribute_not_exists(story_epoch) OR story_epoch < :epoch" +
  " OR (story_epoch = :epoch AND sequence_number <= :sequence)";
const IS_NEWER_WITHOUT_RESET =
  "attribute_not_exists(pk) OR (sequence_number <= :sequence" +
  " AND (attribute_not_exists(story_epoch) OR story_epoch = :epoch))";

export interface DynamoInboxOptions {
  /** No other consumer of the table may have it. */
  name: string;
  /** The time to live, 60 by default. */
  keepDays?: number;
  client?: DynamoDBClient;
  logger?: Logger;
}

/** Gives each message one effect. */
export class DynamoInbox {
  readonly #table: Table;
  readonly #consumer: string;
  readonly #keepDays: number;
  readonly #logger: Logger;

  constructor(table: string, options: DynamoInboxOptions) {
    const name = inboxName(options?.name, 'new DynamoInbox(table, { name: "default" })');
    const { keepDays = 60, client, logger = console } = options;
    if (!(keepDays > 0 && keepDays < Infinity))
      throw new ConfigError("keepDays must be a number above 0");
    this.#table = new Table(table, client);
    this.#consumer = `inbox#${name}`;
    this.#keepDays = keepDays;
    this.#logger = logger;
  }

  /** Entries for `TransactItems`. A duplicate or an outdated snapshot fails a condition. */
  items(message: Message): TransactWriteItem[] {
    const [expires, version] = [expiry(this.#keepDays), snapshotVersion(message)];
    const own = key(`message#${uuidKey("message_id", message.messageId)}`, this.#consumer);
    const writes = [this.#table.put({ ...own, ...expires }, "attribute_not_exists(pk)")];
    if (version) {
      const [sequence, epoch] = [number(version.number), number(version.epoch)];
      const story = key(`story#${version.story}`, this.#consumer);
      const item = { ...story, ...expires, sequence_number: sequence, story_epoch: epoch };
      const condition = version.epoch ? IS_NEWER : IS_NEWER_WITHOUT_RESET;
      writes.push(this.#table.put(item, condition, { ":sequence": sequence, ":epoch": epoch }));
    }
    return writes;
  }

  /**
   * Records the message and makes the writes, in one transaction.
   *
   * The result is false, and nothing is written, for a duplicate or an outdated snapshot.
   */
  commit(message: Message, writes: Writes): Promise<boolean> {
    return noteHandling(message, async () => {
      try {
        await this.#table.transact([...writes, ...this.items(message)]);
        return true;
      } catch (error) {
        const codes = cancellationCodes(error).slice(writes.length);
        if (!codes.includes(CONDITION_FAILED)) throw error;
        if (codes[0] === CONDITION_FAILED) reportSkippedReplay(this.#logger, message);
        else reportOutdated(this.#logger, message);
        return false;
      }
    });
  }

  /** Takes the story's next snapshot as a first one. False if the story is unknown. */
  resetStory(storyId: string): Promise<boolean> {
    return this.#table.delete(key(`story#${storyKey(storyId)}`, this.#consumer));
  }
}
