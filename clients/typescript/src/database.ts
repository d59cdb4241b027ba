// The outbox and the inbox: rows that commit or roll back with the program's own work.
//
// A transaction of better-sqlite3 cannot wait for a promise. So with it, each function but
// `handle` returns its result. With other databases it returns a promise.

import { noteHandling, noteRecord } from "./commit-guard.js";
import {
  createTable,
  type Database,
  type Driver,
  driverOf,
  type Result,
  requireTransaction,
  run,
  type TransactionOf,
  type Value,
  type Work,
} from "./drivers.js";
import { KeyReusedError, Reject, TransactionError } from "./errors.js";
import {
  inboxName,
  reportOutdated,
  reportSkippedReplay,
  type SnapshotVersion,
  snapshotVersion,
  storyKey,
  uuidKey,
} from "./keys.js";
import { asMessage, type Message, type MessageLike, Received } from "./message.js";
import * as mysql from "./mysql.js";
import type { Logger } from "./settings.js";
import { columnsAndValues, type TraceColumns, traceColumns } from "./trace-columns.js";
import type { TraceOption } from "./trace-context.js";
import { finish } from "./unfinished.js";

type InboxKey = [inbox: string, messageId: string];

const TABLES = {
  storybus_inbox:
    "consumer TEXT NOT NULL, message_id TEXT NOT NULL, recorded_at BIGINT NOT NULL," +
    " PRIMARY KEY (consumer, message_id)",
  storybus_inbox_stories:
    "consumer TEXT NOT NULL, story_id TEXT NOT NULL, sequence_number BIGINT NOT NULL," +
    " PRIMARY KEY (consumer, story_id)",
};
const RECORD =
  "INSERT INTO storybus_inbox (consumer, message_id, recorded_at) VALUES (?, ?, ?)" +
  " ON CONFLICT (consumer, message_id) DO NOTHING";
const UPSERT =
  "INSERT INTO storybus_inbox_stories (consumer, story_id, sequence_number) VALUES (?, ?, ?)" +
  " ON CONFLICT (consumer, story_id) DO UPDATE SET sequence_number =";
const LOCK_STORY = `${UPSERT} storybus_inbox_stories.sequence_number`;
const RAISE_EPOCH =
  `${UPSERT} excluded.sequence_number` +
  " WHERE storybus_inbox_stories.sequence_number < excluded.sequence_number";
const SET_NUMBER =
  "UPDATE storybus_inbox_stories SET sequence_number = ? WHERE consumer = ? AND story_id = ?";
const ADVANCE =
  `${SET_NUMBER} AND sequence_number <= ? AND NOT EXISTS (SELECT 1 FROM storybus_inbox_stories` +
  " WHERE consumer = ? AND story_id = ? AND sequence_number > ?)";
const OWN_ROW = "FROM storybus_inbox WHERE consumer = ? AND message_id = ?";
const IS_OWN_ROW = `SELECT 1 ${OWN_ROW} AND recorded_at = ?`;

/**
 * Writes a message into the outbox, in the open transaction. `storybus relay` sends it.
 *
 * The result is false if the outbox has these bytes already. Other bytes are a KeyReusedError.
 */
export function enqueue<D extends Database>(
  database: D,
  content: MessageLike,
  { target = "bus", trace }: { target?: string } & TraceOption = {},
): Result<D, boolean> {
  return run(database, function* (driver) {
    const message = asMessage(content);
    yield* requireTransaction(driver);
    return yield* writeToOutbox(
      driver,
      message,
      target,
      yield* traceColumns(database, driver, trace),
    );
  });
}

export function* writeToOutbox(
  driver: Driver,
  message: Message,
  target: string,
  trace: TraceColumns,
): Work<boolean> {
  const key = uuidKey("message_id", message.messageId);
  const orderGroup = uuidKey("correlation_id", message.correlationId);
  const payload = Buffer.from(message.body);
  const isNew = yield* driver.isMySql
    ? mysql.enqueue(target, key, payload, orderGroup, trace)
    : insertIntoOutbox(driver, target, key, payload, orderGroup, trace);
  if (isNew !== undefined) return isNew;
  throw new KeyReusedError(
    `the outbox has ${key} with other bytes; a new timestamp counts as different.` +
      " To retry, use the original bytes, or consumers may get the message twice." +
      " Use a new id only for a new message, or to correct one after the receiver has" +
      " confirmed that it has not processed it",
  );
}

/** True for a new message, false for a known one, and undefined if its key has other bytes. */
function* insertIntoOutbox(
  driver: Driver,
  target: string,
  key: string,
  payload: Uint8Array,
  orderGroup: string,
  trace: TraceColumns,
): Work<boolean | undefined> {
  const row = columnsAndValues(["target", "key", "payload", "order_group"], trace);
  const insert = `INSERT INTO sender_log ${row} ON CONFLICT (target, key) DO NOTHING`;
  if (yield [insert, target, key, payload, orderGroup, ...Object.values(trace)]) return true;
  // In SQLite another program may have inserted the payload as text.
  const column = driver.isSqlite ? "CAST(payload AS BLOB)" : "payload";
  const same = `SELECT 1 FROM sender_log WHERE target = ? AND key = ? AND ${column} = ?`;
  return (yield [same, target, key, payload]) ? false : undefined;
}

/** Gives each message one effect. */
export class Inbox {
  readonly name: string;
  readonly #logger: Logger;

  /** @param name No other consumer of the database may have it: take the consumer's `clientId`. */
  constructor(name: string, { logger = console }: { logger?: Logger } = {}) {
    this.name = inboxName(name, 'new Inbox("default")');
    this.#logger = logger;
  }

  /** Creates the tables if they are missing. */
  createTable<D extends Database>(database: D): Result<D, void> {
    return run(database, function* (driver) {
      if (driver.isMySql) return yield* mysql.createTables(driver);
      for (const [table, columns] of Object.entries(TABLES)) {
        yield* createTable(driver, table, columns);
      }
    });
  }

  /**
   * Calls the handler in a transaction, and commits or rolls back.
   *
   * The result is false, without a call, for a duplicate or an outdated snapshot.
   */
  handle<D extends Database, M extends Message>(
    database: D,
    message: M,
    handler: (transaction: TransactionOf<D>, message: M) => unknown,
  ): Promise<boolean> {
    return noteHandling(message, async () => {
      const key: InboxKey = [this.name, uuidKey("message_id", message.messageId)];
      const signal = message instanceof Received ? message.signal : undefined;
      let isHandled: boolean | undefined;
      let unfinishedRow: Value[] | undefined;
      const body = async (driver: Driver, transaction: unknown) => {
        signal?.throwIfAborted();
        const now = Date.now();
        if (!(await driver.run(this.#admit(driver, key, now, message)))) {
          isHandled = false;
          return;
        }
        unfinishedRow = [...key, now];
        await finish(handler(transaction as TransactionOf<D>, message));
        unfinishedRow = undefined;
        signal?.throwIfAborted();
        // This fails in an aborted transaction, whose COMMIT would roll back in silence.
        // After a deadlock that the handler has caught, MySQL may have another copy's row.
        if (!(await driver.count(IS_OWN_ROW, [...key, now]))) throw rolledBack();
        isHandled = true;
      };
      try {
        await driverOf(database).transaction(body, signal);
        // After `trx.rollback()`, Knex reports success.
        if (isHandled === undefined) throw rolledBack();
        return isHandled;
      } catch (error) {
        if (unfinishedRow && !signal?.aborted)
          await rejectIfCommitted(driverOf(database), unfinishedRow, error);
        throw error;
      }
    });
  }

  *#admit(driver: Driver, key: InboxKey, now: number, message: Message): Work<boolean> {
    yield* requireTransaction(driver);
    if (!(yield* insertId(driver, key, now))) {
      reportSkippedReplay(this.#logger, message);
      return false;
    }
    const version = snapshotVersion(message);
    if (!version || (yield* (driver.isMySql ? mysql.advance : advance)(this.name, version)))
      return true;
    // Without its id, a replay can bring it back after `resetStory`.
    yield [`DELETE ${OWN_ROW}`, ...key];
    reportOutdated(this.#logger, message);
    return false;
  }

  /** Records the message in the open transaction. False if it was handled before. */
  record<D extends Database>(database: D, message: Message): Result<D, boolean> {
    const [name, logger] = [this.name, this.#logger];
    return run(database, function* (driver): Work<boolean> {
      const messageId = uuidKey("message_id", message.messageId);
      yield* requireTransaction(driver);
      const isNew = yield* insertId(driver, [name, messageId], Date.now());
      yield* noteRecord(driver, message, isNew);
      if (!isNew) reportSkippedReplay(logger, message);
      return isNew;
    });
  }

  /** Lets `handle` take the story's next snapshot as a first one. False if it is unknown. */
  resetStory<D extends Database>(database: D, storyId: string): Result<D, boolean> {
    const { name } = this;
    return run(database, function* (driver): Work<boolean> {
      if (driver.isMySql) return yield* mysql.resetStory(name, storyKey(storyId));
      const sql = "DELETE FROM storybus_inbox_stories WHERE consumer IN (?, ?) AND story_id = ?";
      return (yield [sql, name, epochsOf(name), storyKey(storyId)]) > 0;
    });
  }

  /** Forgets the ids that were recorded before this time. The result is their number. */
  purge<D extends Database>(database: D, before: Date): Result<D, number> {
    const { name } = this;
    return run(database, function* (driver): Work<number> {
      if (driver.isMySql) return yield* mysql.purge(name, before.getTime());
      const sql = "DELETE FROM storybus_inbox WHERE consumer = ? AND recorded_at < ?";
      return yield [sql, name, before.getTime()];
    });
  }
}

/** False for a duplicate. */
function* insertId(driver: Driver, key: InboxKey, now: number): Work<boolean> {
  return driver.isMySql ? yield* mysql.record(...key, now) : (yield [RECORD, ...key, now]) > 0;
}

/** A row that has survived the rollback would make the retry a duplicate, in silence. */
async function rejectIfCommitted(driver: Driver, row: Value[], cause: unknown): Promise<void> {
  let isCommitted = false;
  const look = async (inner: Driver) => {
    isCommitted = (await inner.count(IS_OWN_ROW, row)) > 0;
  };
  try {
    // On a connection of MySQL without autocommit, a lone query would leave a transaction open.
    await (driver.isMySql ? driver.transaction(look, undefined) : look(driver));
    if (!isCommitted) return;
  } catch {
    // The caller needs the handler's error, not this one.
    return;
  }
  throw new Reject(
    "the handler has committed and then failed, so its work may be incomplete: leave the commit" +
      " to inbox.handle",
    { cause },
  );
}

function rolledBack(): Error {
  return new TransactionError(
    "the handler has rolled back, or has caught a deadlock or MariaDB's error 1020: to skip a" +
      " message, return or throw Reject",
  );
}

/** A story's epoch is the number of a second row, so that the tables of every release serve. */
function epochsOf(inbox: string): string {
  return `${inbox}#story_epoch`;
}

/** Notes the snapshot as its story's newest. False if the inbox has a newer one. */
function* advance(inbox: string, { story, epoch, number }: SnapshotVersion): Work<boolean> {
  const own = [inbox, story];
  const epochs = [epochsOf(inbox), story];
  // The next statements then see what a concurrent transaction has committed.
  yield [LOCK_STORY, ...own, -1];
  if (epoch && (yield [RAISE_EPOCH, ...epochs, epoch]))
    return (yield [SET_NUMBER, number, ...own]) > 0;
  return (yield [ADVANCE, number, ...own, number, ...epochs, epoch]) > 0;
}
