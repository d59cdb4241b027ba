// Saves stories through the outbox, and keeps their last snapshots in the program's database.
//
// The table has a story's last delivered snapshot, and each later save. A new snapshot follows the
// newest of them that the bus may have. So a refused one demands nothing of the next.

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
import { asMessage, Message, type MessageLike, type PayloadOf } from "./message.js";
import type { OriginatingSystem, Payloads, StoryState } from "./som.js";
import { type SaveOptions, snapshotFromState, storyIdOf } from "./story-state.js";

const COLUMNS =
  "target TEXT NOT NULL, story_id TEXT NOT NULL, sequence_number BIGINT NOT NULL," +
  " message_id TEXT, refusal TEXT, refusal_rule TEXT, refusal_detail TEXT, snapshot TEXT," +
  " PRIMARY KEY (target, story_id, sequence_number)";
// It also locks a story that has no rows yet, and fails a transaction that would read old ones.
const LOCK =
  "INSERT INTO storybus_stories (target, story_id, sequence_number) VALUES (?, ?, -1)" +
  " ON CONFLICT (target, story_id, sequence_number) DO UPDATE SET message_id = NULL";
// The outbox's state, or `in_doubt` for a refused snapshot of which an attempt may have arrived.
const OUTCOME =
  "CASE WHEN o.state = 'refused' AND o.unsure_since IS NOT NULL" +
  " AND (o.last_rule = 'operator.dropped' OR COALESCE(o.last_status, 0) NOT IN (400, 409, 413))" +
  " THEN 'in_doubt' ELSE COALESCE(o.state, s.refusal, 'delivered') END";
const SAVES =
  `SELECT s.snapshot, ${OUTCOME} AS outcome, COALESCE(o.last_rule, s.refusal_rule) AS rule,` +
  " COALESCE(o.last_detail, s.refusal_detail) AS detail FROM storybus_stories AS s" +
  " LEFT JOIN sender_log AS o ON o.target = s.target AND o.key = s.message_id" +
  " WHERE s.target = ? AND s.story_id = ? AND s.sequence_number >= 0";
const LAST = `${SAVES} ORDER BY s.sequence_number DESC LIMIT 1`;
const LAST_UNREFUSED = `${SAVES} AND ${OUTCOME} <> 'refused' ORDER BY s.sequence_number DESC LIMIT 1`;
const INSERT =
  "INSERT INTO storybus_stories (target, story_id, sequence_number, message_id, snapshot)" +
  " VALUES (?, ?, ?, ?, ?)";
const DELETE =
  "DELETE FROM storybus_stories WHERE target = ? AND story_id = ?" +
  " AND sequence_number BETWEEN ? AND ?";

/** What has become of a story's last save. */
export interface SaveStatus {
  /** The state of its message in the outbox. */
  state: "pending" | "delivered" | "refused" | "parked";
  snapshot: Message;
  /** Why it is not delivered: the id of a rule, and a text for people. */
  rule: string | undefined;
  detail: string | undefined;
}

type Save = Omit<SaveStatus, "state"> & { outcome: SaveStatus["state"] | "in_doubt" };

/** The latest call on each connection. The database's lock does not hold back calls that share it. */
const latestCalls = new WeakMap<object, Promise<unknown>>();

/**
 * Turns a story's present state into its next snapshot, in the program's own transaction.
 *
 * With better-sqlite3 each method returns its result, and otherwise a promise.
 */
export class StoryOutbox {
  readonly #system: OriginatingSystem;
  readonly #target: string;

  constructor(system: OriginatingSystem, { target = "bus" }: { target?: string } = {}) {
    this.#system = system;
    this.#target = target;
  }

  /** Creates the table if it is missing. */
  createTable<D extends Database>(database: D): Result<D, void> {
    return run(database, (driver) => createTable(driver, "storybus_stories", COLUMNS));
  }

  /**
   * Enqueues the story's next snapshot and returns it, or undefined if nothing has changed.
   *
   * After StoryConflictError or InvalidMessageError nothing is enqueued, and the transaction can go
   * on.
   */
  save<D extends Database>(
    database: D,
    state: StoryState,
    options: SaveOptions = {},
  ): Result<D, Message | undefined> {
    const system = this.#system;
    const target = this.#target;
    return inTurn(database, function* (driver) {
      const rows = yield* lock(driver, target, storyIdOf(state));
      const last = yield* rows.read(LAST);
      const isRefused = last?.outcome === "refused";
      const base = isRefused ? yield* rows.read(LAST_UNREFUSED) : last;
      // Events may have joined a story whose first snapshot was refused.
      const correlationId = last?.snapshot.correlationId ?? options.correlationId;
      let message = snapshotFromState(base?.snapshot, state, { ...options, system, correlationId });
      if (base?.outcome === "in_doubt") {
        message ??= base.snapshot.nextSnapshot({}, { system, cause: options.cause });
      }
      if (isRefused) yield* rows.delete(base ? numberOf(base.snapshot) + 1 : 0);
      if (base?.outcome === "delivered") yield* rows.delete(0, numberOf(base.snapshot) - 1);
      if (message) {
        yield* rows.insert(message);
        yield* writeToOutbox(driver, message, target);
      }
      return message;
    });
  }

  /** Enqueues an event that consumers get in order with the story's snapshots. */
  enqueueEvent<D extends Database, T extends keyof Payloads | (string & {})>(
    database: D,
    storyId: string,
    messageType: T,
    payload: PayloadOf<T>,
    { cause, topic }: Pick<SaveOptions, "cause" | "topic"> = {},
  ): Result<D, Message> {
    const system = this.#system;
    const target = this.#target;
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
      yield* writeToOutbox(driver, message, target);
      return message;
    });
  }

  /** What has become of the story's last save. Undefined for an unknown story. */
  status<D extends Database>(database: D, storyId: string): Result<D, SaveStatus | undefined> {
    const target = this.#target;
    return run(database, function* (): Work<SaveStatus | undefined> {
      const last = yield* new StoryRows(target, storyId).read(LAST);
      if (!last) return;
      const { outcome, snapshot, rule, detail } = last;
      if (outcome === "delivered") {
        return { state: outcome, snapshot, rule: undefined, detail: undefined };
      }
      return { state: outcome === "in_doubt" ? "refused" : outcome, snapshot, rule, detail };
    });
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
      yield* rows.delete(0);
      yield* rows.insert(message);
      return true;
    });
  }

  /** Makes the story's next save a first one. False for an unknown story. */
  forget<D extends Database>(database: D, storyId: string): Result<D, boolean> {
    const target = this.#target;
    return inTurn(database, function* (driver) {
      const rows = yield* lock(driver, target, storyId);
      const last = yield* rows.read(LAST);
      yield* rows.delete(-1);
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
    const [text, outcome, rule, detail] = row as [string, Save["outcome"], ...(string | null)[]];
    const snapshot = new Message(text);
    return { snapshot, outcome, rule: rule ?? undefined, detail: detail ?? undefined };
  }

  *insert(snapshot: Message): Work<void> {
    const key = uuidKey("message_id", snapshot.messageId);
    yield [INSERT, ...this.key, numberOf(snapshot), key, snapshot.body];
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

function inTurn<D extends Database, T>(
  database: D,
  work: (driver: Driver) => Work<T>,
): Result<D, T> {
  const start = () => run(database, work);
  const result = latestCalls.get(database)?.then(start, start) ?? start();
  if (result instanceof Promise) latestCalls.set(database, result);
  return result as Result<D, T>;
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
