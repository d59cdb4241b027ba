// What inboxes and outboxes store of a message, in SQL and in DynamoDB.

import { createHash } from "node:crypto";
import { ConfigError, InvalidMessageError } from "./errors.js";
import { type Message, Received, storyEpochOf, UUID } from "./message.js";
import type { Logger } from "./settings.js";

const LONGEST_KEY = 256;
const MOST_REPLAYS = 100;

const quietReplays: string[] = [];

export function uuidKey(member: string, text: string): string {
  if (!UUID.test(text)) throw new InvalidMessageError(`${member} must be a UUID`);
  return text.toLowerCase();
}

/** A story's id can be any text, which a key cannot. */
export function storyKey(storyId: string): string {
  const fits = Buffer.byteLength(storyId) <= LONGEST_KEY && !storyId.includes("\0");
  return fits ? storyId : `sha256:${createHash("sha256").update(storyId).digest("hex")}`;
}

/** Snapshots of one story are ordered by epoch, and then by number. */
export interface SnapshotVersion {
  story: string;
  epoch: number;
  number: number;
}

export function snapshotVersion(message: Message): SnapshotVersion | undefined {
  const { story } = message;
  if (!story) return;
  const number = Math.min(story.sequence_number, Number.MAX_SAFE_INTEGER);
  const epoch = storyEpochOf(message);
  return { story: storyKey(story.story_id), epoch, number };
}

/** For a replay that needs no warning: one was logged, or the consumer has asked for it. */
export function silenceReplay(job: string): void {
  if (quietReplays.push(job) > MOST_REPLAYS) quietReplays.shift();
}

/** Warns once for each replay. */
export function reportSkippedReplay(logger: Logger, message: Message): void {
  const job = message instanceof Received ? message.redelivery : undefined;
  if (!job?.startsWith("replay:") || quietReplays.includes(job)) return;
  silenceReplay(job);
  logger.warn(
    `storybus: the inbox skips the messages of ${JSON.stringify(job.slice(0, 200))} that it has ` +
      "handled before. To handle them again, give the inbox a new name, and replay them again. " +
      "It then knows no versions, so end with a replay of the latest",
  );
}

export function reportOutdated(logger: Logger, message: Message): void {
  reportSkippedReplay(logger, message);
  if (message instanceof Received && message.redelivery) return;
  const story = JSON.stringify(message.story?.story_id.slice(0, 200));
  const hint =
    message instanceof Received && message.hasDelivery
      ? "If the bus was restored or replaced, call inbox.resetStory"
      : "It was made from a body, which lacks the epoch of a story that was reset: give the inbox" +
        " the message as you received it, or new Received(body, { story_epoch }), not resetStory";
  logger.warn(
    `storybus: ${message.messageId} is dropped, since the inbox has a newer snapshot of the ` +
      `story ${story}. ${hint}`,
  );
}

/** `oldCall` is how a program continues with the records of a nameless inbox. */
export function inboxName(name: unknown, oldCall: string): string {
  if (typeof name === "string" && name) return name;
  throw new ConfigError(
    "the inbox needs a name, such as consumer.clientId: two consumers with one name in one database" +
      ` skip each other's messages. If it has run without a name, write ${oldCall} to keep its` +
      " records, but for only one consumer of a database",
  );
}
