// Saves stories through the outbox, and keeps their last snapshots in the program's database.
//
// The table has a story's last delivered snapshot, and each later save. A new snapshot follows the
// newest of them that the bus may have. So a refused one demands nothing of the next.
//
// The row of an adopted snapshot has `delivered` as its `refusal`. If it has replaced an undelivered
// save, its `refusal_detail` says so.

import { writeToOutbox } from "./database.js";
import {
  createTable,
  type Database,
  type Driver,
  firstRow,
  type Result,
  requireTransaction,
  run,
  type Work,
} from "./drivers.js";
import { InvalidMessageError, StoryConflictError } from "./errors.js";
import { storyKey, uuidKey } from "./keys.js";
import {
  asMessage,
  Message,
  type MessageLike,
  NOT_IN_ATTRIBUTES,
  type PayloadOf,
} from "./message.js";
import { refuseMySql } from "./mysql.js";
import type { Logger } from "./settings.js";
import type { OriginatingSystem, Payloads, StoryState } from "./som.js";
import {
  followingSnapshot,
  isSameState,
  quoted,
  refuseOversized,
  removedEntries,
  type SaveOptions,
  storyIdOf,
  type Validator,
  validatorOf,
} from "./story-state.js";
import {
  EVENT_ROW,
  OUTCOME,
  type Outcome,
  readProblems,
  readStatus,
  type SaveStatus,
  type StoryProblem,
} from "./story-status.js";
import { inTurn } from "./story-turns.js";
import { hasLoneSurrogate } from "./text.js";
import { traceColumns } from "./trace-columns.js";
import type { TraceOption } from "./trace-context.js";

const COLUMNS =
  "target TEXT NOT NULL, story_id TEXT NOT NULL, sequence_number BIGINT NOT NULL," +
  " message_id TEXT, refusal TEXT, refusal_rule TEXT, refusal_detail TEXT, snapshot TEXT," +
  " PRIMARY KEY (target, story_id, sequence_number)";
// It also locks a story that has no rows yet, and fails a transaction that would read old ones.
const LOCK =
  "INSERT INTO storybus_stories (target, story_id, sequence_number) VALUES (?, ?, -1)" +
  " ON CONFLICT (target, story_id, sequence_number) DO UPDATE SET message_id = NULL";
const SAVES =
  `SELECT s.snapshot, ${OUTCOME} AS outcome, s.refusal, s.refusal_detail` +
  " FROM storybus_stories AS s" +
  " LEFT JOIN sender_log AS o ON o.target = s.target AND o.key = s.message_id" +
  " WHERE s.target = ? AND s.story_id = ? AND s.sequence_number >= 0";
const LAST = `${SAVES} ORDER BY s.sequence_number DESC LIMIT 1`;
const LAST_UNREFUSED = `${SAVES} AND ${OUTCOME} <> 'refused' ORDER BY s.sequence_number DESC LIMIT 1`;
const INSERT =
  "INSERT INTO storybus_stories (target, story_id, sequence_number, message_id, snapshot)" +
  " VALUES (?, ?, ?, ?, ?)";
const ADOPT =
  "INSERT INTO storybus_stories (target, story_id, sequence_number, message_id, snapshot," +
  " refusal, refusal_detail) VALUES (?, ?, ?, ?, ?, 'delivered', NULLIF(?, ''))";
const NOTE_EVENT =
  "INSERT INTO storybus_stories (target, story_id, sequence_number, message_id)" +
  ` VALUES (?, ?, ${EVENT_ROW}, ?) ON CONFLICT (target, story_id, sequence_number) DO UPDATE SET` +
  " message_id = excluded.message_id, refusal = NULL, refusal_rule = NULL, refusal_detail = NULL";
const DELETE =
  "DELETE FROM storybus_stories WHERE target = ? AND story_id = ?" +
  " AND sequence_number BETWEEN ? AND ?";

export interface StoryOutboxOptions {
  /** `bus` by default. */
  target?: string;
  /** By default it throws for what a bus would refuse. `false` turns that off. */
  validate?: Validator | boolean | undefined;
  /** The console by default. */
  logger?: Logger;
}

interface Save {
  snapshot: Message;
  outcome: Outcome;
  isAdopted: boolean;
  /** The bus warns of a refusal until it accepts a snapshot, even an unchanged one. */
  needsSuccessor: boolean;
}

/**
 * Turns a story's present state into its next snapshot, in the program's own transaction.
 *
 * With better-sqlite3 each method returns its result, and otherwise a promise.
 */
export class StoryOutbox {
  readonly #system: OriginatingSystem;
  readonly #target: string;
  readonly #validate: Validator | undefined;
  readonly #logger: Logger;

  constructor(system: OriginatingSystem, options: StoryOutboxOptions = {}) {
    this.#system = system;
    this.#target = options.target ?? "bus";
    this.#validate = validatorOf(options);
    this.#logger = options.logger ?? console;
  }

  /** Creates the table if it is missing. */
  createTable<D extends Database>(database: D): Result<D, void> {
    return run(refuseMySql(database), (driver) => createTable(driver, "storybus_stories", COLUMNS));
  }

  /**
   * Enqueues the story's next snapshot and returns it, or undefined if nothing has changed.
   *
   * After a refusal it always enqueues one. After StoryConflictError or InvalidMessageError nothing
   * is enqueued, and the transaction can go on.
   */
  save<D extends Database>(
    database: D,
    state: StoryState,
    options: SaveOptions & TraceOption = {},
  ): Result<D, Message | undefined> {
    const system = this.#system;
    const target = this.#target;
    const validate = this.#validate;
    const logger = this.#logger;
    return inTurn(database, function* (driver) {
      const rows = yield* lock(driver, target, storyIdOf(state));
      const last = yield* rows.read(LAST);
      const isRefused = last?.outcome === "refused";
      const base = isRefused ? yield* rows.read(LAST_UNREFUSED) : last;
      // Events may have joined a story whose first snapshot was refused.
      const correlationId = last?.snapshot.correlationId ?? options.correlationId;
      const topic = options.topic ?? (last && acceptableTopic(last.snapshot));
      const { cause } = options;
      const settings = { system, cause, topic, correlationId, validate: validate ?? false };
      const message = followingSnapshot(base?.snapshot, state, settings);
      const isSkipped = last && !last.needsSuccessor && isSameState(last.snapshot, message);
      if (!isSkipped) {
        refuseOversized(message);
        refuseHalfCharacters(message);
      }
      if (isRefused) yield* rows.delete(base ? numberOf(base.snapshot) + 1 : 0);
      if (base?.outcome === "delivered") yield* rows.delete(0, numberOf(base.snapshot) - 1);
      if (isSkipped) return;
      yield* rows.insert(message);
      yield* writeToOutbox(
        driver,
        message,
        target,
        yield* traceColumns(database, driver, options.trace),
      );
      if (base?.isAdopted) warnOfRemovals(logger, base.snapshot, state);
      return message;
    });
  }

  /** Enqueues an event that consumers get in order with the story's snapshots. */
  enqueueEvent<D extends Database, T extends keyof Payloads | (string & {})>(
    database: D,
    storyId: string,
    messageType: T,
    payload: PayloadOf<T>,
    { cause, topic, trace }: Pick<SaveOptions, "cause" | "topic"> & TraceOption = {},
  ): Result<D, Message> {
    const system = this.#system;
    const target = this.#target;
    const validate = this.#validate;
    return inTurn(database, function* (driver) {
      if (messageType === "story.context") {
        throw new InvalidMessageError("a story.context is no event: save the story's state");
      }
      const rows = yield* lock(driver, target, storyId);
      const last = yield* rows.read(LAST);
      if (!last) {
        throw new StoryConflictError(
          "the story is unknown, so an event cannot join it: save or adopt it first",
          "story.not_found",
        );
      }
      const { correlationId } = last.snapshot;
      const message = Message.create(messageType, payload, { system, cause, topic, correlationId });
      validate?.(message);
      refuseHalfCharacters(message);
      yield* writeToOutbox(driver, message, target, yield* traceColumns(database, driver, trace));
      yield [NOTE_EVENT, ...rows.key, message.messageId];
      return message;
    });
  }

  /** What has become of the story's last save. Undefined for an unknown story. */
  status<D extends Database>(database: D, storyId: string): Result<D, SaveStatus | undefined> {
    return run(refuseMySql(database), () => readStatus(this.#target, storyId));
  }

  /** Each story's last save and last event, if it is refused, parked or held back. */
  problems<D extends Database>(database: D): Result<D, StoryProblem[]> {
    return run(refuseMySql(database), () => readProblems(this.#target));
  }

  /** Continues a story from the bus's last snapshot. False if the table is as far already. */
  adopt<D extends Database>(database: D, snapshot: MessageLike): Result<D, boolean> {
    const target = this.#target;
    return inTurn(database, function* (driver) {
      const message = asMessage(snapshot);
      const number = numberOf(message);
      uuidKey("message_id", message.messageId);
      const rows = yield* lock(driver, target, storyIdOf(message.payload));
      const base = yield* rows.read(LAST_UNREFUSED);
      if (base && numberOf(base.snapshot) >= number) return false;
      const last = yield* rows.read(LAST);
      const isSettled = !last || (last.outcome === "delivered" && !last.needsSuccessor);
      yield* rows.delete(0);
      yield* rows.insert(message, ADOPT, isSettled ? "" : "it has replaced an undelivered save");
      return true;
    });
  }

  /** Makes the story's next save a first one. False for an unknown story. */
  forget<D extends Database>(database: D, storyId: string): Result<D, boolean> {
    const target = this.#target;
    return inTurn(database, function* (driver) {
      const rows = yield* lock(driver, target, storyId);
      const last = yield* rows.read(LAST);
      yield* rows.delete(EVENT_ROW);
      return last !== undefined;
    });
  }
}

/** The rows of one story. */
class StoryRows {
  readonly key: [target: string, story: string];

  constructor(target: string, storyId: string) {
    this.key = [target, storyKey(storyId)];
  }

  *read(sql: string): Work<Save | undefined> {
    const row = yield* firstRow(sql, ...this.key);
    if (!row) return;
    const [text, outcome, refusal, detail] = row as [string, Outcome, ...(string | null)[]];
    const isAdopted = refusal === "delivered";
    const hasReplacedSave = isAdopted && Boolean(detail);
    const needsSuccessor = hasReplacedSave || outcome === "refused" || outcome === "in_doubt";
    return { snapshot: new Message(text), outcome, isAdopted, needsSuccessor };
  }

  *insert(snapshot: Message, sql = INSERT, ...more: string[]): Work<void> {
    const key = uuidKey("message_id", snapshot.messageId);
    yield [sql, ...this.key, numberOf(snapshot), key, snapshot.body, ...more];
  }

  *delete(first: number, last = Number.MAX_SAFE_INTEGER): Work<void> {
    yield [DELETE, ...this.key, first, last];
  }
}

function* lock(driver: Driver, target: string, storyId: string): Work<StoryRows> {
  const rows = new StoryRows(target, storyId);
  yield* requireTransaction(driver);
  yield [LOCK, ...rows.key];
  return rows;
}

/** The bus may have refused the snapshot for its topic. */
function acceptableTopic({ envelope }: Message): string | undefined {
  return NOT_IN_ATTRIBUTES.test(envelope.topic) ? undefined : envelope.topic;
}

/** The bus would refuse it as invalid JSON, and could not tell which story to mark. */
function refuseHalfCharacters(message: Message): void {
  if (!hasLoneSurrogate(message.body)) return;
  throw new InvalidMessageError(
    "the message is not valid Unicode, since a text has half of a character: cut texts with" +
      " Array.from(text).slice, or repair them with toWellFormed",
  );
}

function warnOfRemovals(logger: Logger, adopted: Message, state: StoryState): void {
  const removed = removedEntries(adopted.payload, state);
  if (removed.length === 0) return;
  logger.warn(
    `storybus: the save removes ${removed.join(", ")} from the adopted story` +
      ` ${quoted(state.story_id)}: a save replaces the whole story, so merge the other system's` +
      " parts into your state",
  );
}

function numberOf({ story }: Message): number {
  if (story && Number.isSafeInteger(story.sequence_number) && story.sequence_number >= 0) {
    return story.sequence_number;
  }
  throw new InvalidMessageError(
    "the message must be a story.context with a sequence_number below 2^53:" +
      " an operator can reset a story whose number is higher",
  );
}
