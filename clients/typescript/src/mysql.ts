// The statements of the inbox and of `enqueue` that differ on MySQL and MariaDB.
//
// None decides by a count of changed rows, because mysql2 counts the rows that were found.

import {
  allRows,
  type Database,
  type Driver,
  driverOf,
  hasTransaction,
  type Value,
  type Work,
} from "./drivers.js";
import { ConfigError, TransactionError } from "./errors.js";
import type { SnapshotVersion } from "./keys.js";
import { columnsAndValues, type TraceColumns } from "./trace-columns.js";

const DUPLICATE_KEY = 1062;
const LONGEST_NAME = 255;
const PURGED_AT_ONCE = 500;

// Binary keys, because a text column may ignore letter case, accents and final blanks.
const TABLES = {
  storybus_inbox:
    "consumer VARBINARY(255) NOT NULL, message_id VARBINARY(36) NOT NULL," +
    " recorded_at BIGINT NOT NULL, PRIMARY KEY (consumer, message_id)",
  storybus_inbox_stories:
    "consumer VARBINARY(255) NOT NULL, story_id VARBINARY(256) NOT NULL," +
    " story_epoch BIGINT NOT NULL, sequence_number BIGINT NOT NULL," +
    " PRIMARY KEY (consumer, story_id)",
};
const OWN_STORY = "WHERE consumer = ? AND story_id = ?";

/** For the story outbox, which has no statements for MySQL. */
export function refuseMySql<D extends Database>(database: D): D {
  if (!driverOf(database).isMySql) return database;
  throw new ConfigError(
    "StoryOutbox needs PostgreSQL or SQLite. On MySQL, lock the story's row, build its next" +
      " snapshot with nextSnapshot, and call enqueue",
  );
}

export function* createTables(driver: Driver): Work<void> {
  const isOpen = yield* hasTransaction(driver);
  for (const [table, columns] of Object.entries(TABLES)) {
    const find =
      "SELECT 1 FROM information_schema.tables" +
      ` WHERE table_schema = DATABASE() AND table_name = '${table}'`;
    if (yield [`${find} AND engine <> 'InnoDB'`])
      throw new ConfigError(`${table} cannot roll back: run ALTER TABLE ${table} ENGINE=InnoDB`);
    if (yield [find]) continue;
    // Even `CREATE TABLE IF NOT EXISTS` would commit the program's transaction.
    if (isOpen) {
      throw new TransactionError(
        "MySQL commits when it creates a table: call createTable outside of a transaction",
      );
    }
    yield [`CREATE TABLE IF NOT EXISTS ${table} (${columns}) ENGINE=InnoDB`];
  }
}

/** False for a duplicate. */
export function* record(inbox: string, messageId: string, now: number): Work<boolean> {
  if (Buffer.byteLength(inbox) > LONGEST_NAME)
    throw new ConfigError(`on MySQL, the name of an inbox has at most ${LONGEST_NAME} bytes`);
  const insert = "INSERT INTO storybus_inbox (consumer, message_id, recorded_at) VALUES (?, ?, ?)";
  return yield* insertNew(insert, inbox, messageId, now);
}

/** Notes the snapshot as its story's newest. False if the inbox has a newer one. */
export function* advance(inbox: string, { story, epoch, number }: SnapshotVersion): Work<boolean> {
  // Locking a missing row would lock its gap, and so block other stories.
  const lock =
    "INSERT INTO storybus_inbox_stories (consumer, story_id, story_epoch, sequence_number)" +
    " VALUES (?, ?, 0, -1) ON DUPLICATE KEY UPDATE story_epoch = story_epoch";
  const isNewest =
    `SELECT 1 FROM storybus_inbox_stories ${OWN_STORY}` +
    " AND (story_epoch, sequence_number) <= (?, ?) FOR UPDATE";
  const update = `UPDATE storybus_inbox_stories SET story_epoch = ?, sequence_number = ? ${OWN_STORY}`;
  yield [lock, inbox, story];
  if (!(yield [isNewest, inbox, story, epoch, number])) return false;
  yield [update, epoch, number, inbox, story];
  return true;
}

export function* resetStory(inbox: string, story: string): Work<boolean> {
  return (yield [`DELETE FROM storybus_inbox_stories ${OWN_STORY}`, inbox, story]) > 0;
}

/** It names each id, because a DELETE by age would block the consumer's inserts. */
export function* purge(inbox: string, before: number): Work<number> {
  const select =
    "SELECT message_id FROM storybus_inbox WHERE consumer = ? AND message_id > ?" +
    ` AND recorded_at < ? ORDER BY message_id LIMIT ${PURGED_AT_ONCE}`;
  let count = 0;
  for (let after: string | undefined = ""; after !== undefined;) {
    const ids: string[] = (yield* allRows(select, inbox, after, before)).map(([id]) => String(id));
    const listed = `consumer = ? AND message_id IN (${ids.map(() => "?")})`;
    if (ids.length) count += yield [`DELETE FROM storybus_inbox WHERE ${listed}`, inbox, ...ids];
    after = ids.at(-1);
  }
  return count;
}

/** True for a new message, false for a known one, and undefined if its key has other bytes. */
export function* enqueue(
  target: string,
  key: string,
  payload: Uint8Array,
  orderGroup: string,
  trace: TraceColumns,
): Work<boolean | undefined> {
  const find = "SELECT 1 FROM storybus_outgoing WHERE target = ? AND message_key = ?";
  const row = columnsAndValues(["target", "message_key", "payload", "order_group"], trace);
  const values = [target, key, payload, orderGroup, ...Object.values(trace)];
  // It looks first, because a failed insert locks a gap, which blocks other inserts.
  const isKnown = yield [find, target, key];
  if (!isKnown && (yield* insertNew(`INSERT INTO storybus_outgoing ${row}`, ...values)))
    return true;
  // Only a locking read sees what was committed after this transaction began.
  const same = `${find} AND payload = ?${isKnown ? "" : " LOCK IN SHARE MODE"}`;
  return (yield [same, target, key, payload]) ? false : undefined;
}

/** False if the key exists. `INSERT IGNORE` would also skip an invalid row. */
function* insertNew(insert: string, ...values: Value[]): Work<boolean> {
  try {
    yield [insert, ...values];
    return true;
  } catch (error) {
    if (Object(error).errno !== DUPLICATE_KEY) throw error;
    return false;
  }
}
