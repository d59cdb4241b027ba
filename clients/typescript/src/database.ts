// The outbox and the inbox: rows that commit or roll back with the program's own work.
//
// A transaction of better-sqlite3 cannot wait for a promise. So each function returns its result
// for SQLite, and a promise for PostgreSQL.

import { ConfigError, InvalidMessageError, KeyReusedError } from "./errors.js";
import { asMessage, type Message, type MessageLike, UUID } from "./message.js";

type Value = string | number | Uint8Array;

/** A database of better-sqlite3 or node:sqlite. */
export interface SqliteDatabase {
  prepare(sql: string): {
    run(...values: Value[]): { changes: number | bigint };
    get(...values: Value[]): unknown;
  };
  readonly inTransaction?: boolean;
  readonly isTransaction?: boolean;
}

/** A client of pg. */
export interface PostgresClient {
  query(sql: string, values: Value[]): Promise<{ rowCount: number | null }>;
  getTransactionStatus?(): string | null | undefined;
}

type Database = SqliteDatabase | PostgresClient;
type Result<D, T> = D extends SqliteDatabase ? T : Promise<T>;

/** Yields statements with `?` as placeholder, and gets how many rows each changed or found. */
type Work<T> = Generator<[sql: string, ...values: Value[]], T, number>;

/**
 * Writes a message into the outbox, in the open transaction. `storybus relay` sends it.
 *
 * The result is false if the outbox has these bytes already. Other bytes are a KeyReusedError.
 */
export function enqueue<D extends Database>(
  database: D,
  content: MessageLike,
  { target = "bus" }: { target?: string } = {},
): Result<D, boolean> {
  return run(database, function* () {
    const message = asMessage(content);
    const key = uuid("message_id", message.messageId);
    const orderGroup = uuid("correlation_id", message.correlationId);
    const payload = Buffer.from(message.body);
    yield* requireTransaction(database);
    const insert =
      "INSERT INTO sender_log (target, key, payload, order_group) VALUES (?, ?, ?, ?)" +
      " ON CONFLICT (target, key) DO NOTHING";
    if (yield [insert, target, key, payload, orderGroup]) return true;
    // In SQLite another program may have inserted the payload as text.
    const column = isSqlite(database) ? "CAST(payload AS BLOB)" : "payload";
    const same = `SELECT 1 FROM sender_log WHERE target = ? AND key = ? AND ${column} = ?`;
    if (yield [same, target, key, payload]) return false;
    throw new KeyReusedError(
      `the outbox has ${key} with other bytes: a changed message needs a new id`,
    );
  });
}

/** Remembers the ids of handled messages. Consumers that share a database need a name each. */
export class Inbox {
  constructor(readonly name = "default") {}

  /** Creates the table if it is missing. */
  createTable<D extends Database>(database: D): Result<D, void> {
    return run(database, function* () {
      yield [
        "CREATE TABLE IF NOT EXISTS storybus_inbox (consumer TEXT NOT NULL," +
          " message_id TEXT NOT NULL, recorded_at BIGINT NOT NULL," +
          " PRIMARY KEY (consumer, message_id))",
      ];
    });
  }

  /** Records the message in the open transaction. False if it was handled before. */
  record<D extends Database>(database: D, message: Message): Result<D, boolean> {
    const { name } = this;
    return run(database, function* () {
      const messageId = uuid("message_id", message.messageId);
      yield* requireTransaction(database);
      const insert =
        "INSERT INTO storybus_inbox (consumer, message_id, recorded_at) VALUES (?, ?, ?)" +
        " ON CONFLICT (consumer, message_id) DO NOTHING";
      return (yield [insert, name, messageId, Date.now()]) > 0;
    });
  }

  /** Forgets the ids that were recorded before this time. The result is their number. */
  purge<D extends Database>(database: D, before: Date): Result<D, number> {
    const { name } = this;
    return run(database, function* (): Work<number> {
      const sql = "DELETE FROM storybus_inbox WHERE consumer = ? AND recorded_at < ?";
      return yield [sql, name, before.getTime()];
    });
  }
}

function isSqlite(database: Database): database is SqliteDatabase {
  return "prepare" in database;
}

/** A row that commits by itself would outlive a failure of the program's own work. */
function* requireTransaction(database: Database): Work<void> {
  if (isSqlite(database)) {
    if (database.inTransaction ?? database.isTransaction) return;
  } else if (database.getTransactionStatus?.() === "T") {
    return;
  } else {
    // A local setting outlives its statement only in a transaction. Older versions of pg do not
    // tell the status of a client.
    yield ["SELECT set_config('storybus.transaction', 'open', true)"];
    if (yield ["SELECT 1 WHERE current_setting('storybus.transaction', true) = 'open'"]) return;
  }
  throw new ConfigError(
    "the connection has no open transaction: begin one, and do your own work in it too." +
      " With a pool, use the client of pool.connect()",
  );
}

function run<D extends Database, T>(database: D, work: () => Work<T>): Result<D, T> {
  const result = isSqlite(database) ? onSqlite(database, work()) : onPostgres(database, work());
  return result as Result<D, T>;
}

function onSqlite<T>(database: SqliteDatabase, work: Work<T>): T {
  let step = work.next();
  while (!step.done) {
    const [sql, ...values] = step.value;
    const statement = database.prepare(sql);
    const isQuery = sql.startsWith("SELECT");
    const count = isQuery ? Boolean(statement.get(...values)) : statement.run(...values).changes;
    step = work.next(Number(count));
  }
  return step.value;
}

async function onPostgres<T>(client: PostgresClient, work: Work<T>): Promise<T> {
  let step = work.next();
  while (!step.done) {
    const [sql, ...values] = step.value;
    let number = 0;
    const numbered = sql.replaceAll("?", () => `$${++number}`);
    step = work.next((await client.query(numbered, values)).rowCount ?? 0);
  }
  return step.value;
}

function uuid(member: string, text: string): string {
  if (!UUID.test(text)) throw new InvalidMessageError(`${member} must be a UUID`);
  return text.toLowerCase();
}
