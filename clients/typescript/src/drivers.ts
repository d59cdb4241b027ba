// One interface over database drivers and frameworks. They are told apart by their members, since
// tracers wrap them and bundlers rename their classes.

import { alreadyOpen, takeTurn } from "./connection-turns.js";
import { ConfigError, TransactionError } from "./errors.js";
import { fromKnex, type KnexDatabase } from "./frameworks.js";
import { type Signal, unlessAborted } from "./waiting.js";

export type Value = string | number | Uint8Array;

/** A database of better-sqlite3 or node:sqlite. */
export interface SqliteDatabase {
  prepare(sql: string): {
    run(...values: Value[]): { changes: number | bigint };
    get(...values: Value[]): unknown;
    all?(...values: Value[]): unknown[];
  };
  readonly inTransaction?: boolean;
  readonly isTransaction?: boolean;
}

/** A client or a pool of pg. */
export interface PostgresClient {
  query(sql: string, values: Value[]): Promise<{ rowCount: number | null }>;
  getTransactionStatus?(): string | null | undefined;
}

interface PooledClient extends PostgresClient {
  release(destroy?: boolean): void;
  on(event: "error", listener: () => void): unknown;
  off(event: "error", listener: () => void): unknown;
}

/** A connection or a pool of mysql2/promise. */
export interface MySqlConnection {
  query(options: { sql: string }): Promise<[unknown, unknown]>;
  escapeId(name: string): string;
}

interface MySqlPool extends MySqlConnection {
  getConnection(): Promise<MySqlConnection & { release(): void; destroy(): void }>;
}

/** Connects the inbox and the outbox to another framework, whose transactions are a `T`. */
export interface DatabaseAdapter<T = unknown> {
  readonly dialect: "postgresql" | "sqlite";
  /** Whether it stands for a transaction, and not for the whole database. */
  readonly inTransaction: boolean;
  /** Runs a statement with `?` as its placeholder. The result is its rows, if it has any. */
  query(sql: string, values: Value[]): Promise<readonly unknown[]>;
  /** Commits when the work resolves, and rolls back when it rejects. */
  transaction(
    work: (adapter: DatabaseAdapter<T>, transaction: T) => Promise<void>,
  ): Promise<unknown>;
}

export type Database =
  SqliteDatabase | PostgresClient | MySqlConnection | KnexDatabase | DatabaseAdapter;

/** What the handler of `inbox.handle` gets. For a pool it is a client. */
export type TransactionOf<D> =
  D extends DatabaseAdapter<infer T>
    ? T
    : D extends PostgresClient & { totalCount: number }
      ? Pick<D, "query">
      : D extends MySqlConnection & { getConnection(): Promise<infer C> }
        ? C
        : D;

/** Yields statements with `?` as placeholder, and gets how many rows each changed or found. */
export type Work<T> = Generator<Statement | RowRequest, T, number>;

type Statement = [sql: string, ...values: Value[]];

/** A query whose result the driver puts into `rows`. */
interface RowRequest {
  statement: Statement;
  wanted: WantedRows;
  rows?: readonly unknown[];
}

/** For `first`, a driver may leave the other rows out. */
type WantedRows = "first" | "all";

/** With better-sqlite3 a call returns its result, and otherwise a promise of it. */
export type Result<D, T> = D extends SqliteDatabase ? T : Promise<T>;

type Body = (driver: Driver, transaction: unknown) => Promise<void>;

type SqliteStatement = ReturnType<SqliteDatabase["prepare"]>;

/** SERVER_STATUS_IN_TRANS, among the status flags of MySQL's answers. */
const IN_TRANSACTION = 1;
const HAS_AUTOCOMMIT = "SELECT 1 FROM DUAL WHERE @@autocommit";

const prepared = new WeakMap<SqliteDatabase, Map<string, SqliteStatement>>();

export abstract class Driver {
  abstract readonly isSqlite: boolean;
  readonly isMySql: boolean = false;
  /** Whether a transaction is open, if the driver tells. */
  abstract readonly isOpen: boolean | undefined;
  /** False if a callback ends each transaction, after which it must get no statement. */
  readonly canBeLeftOpen: boolean = true;

  /** False if other objects can stand for the same connection. */
  abstract readonly isConnection: boolean;

  abstract count(sql: string, values: Value[]): number | Promise<number>;

  abstract rows(
    sql: string,
    values: Value[],
    wanted: WantedRows,
  ): readonly unknown[] | Promise<readonly unknown[]>;

  abstract transaction(body: Body, signal: Signal): Promise<unknown>;

  run<T>(work: Work<T>): T | Promise<T> {
    const steps = async () => {
      let step = work.next();
      while (!step.done) {
        step = await this.#execute(step.value).then(
          (it) => work.next(it),
          (error) => work.throw(error),
        );
      }
      return step.value;
    };
    return steps();
  }

  async #execute(request: Statement | RowRequest): Promise<number> {
    const [sql, ...values] = Array.isArray(request) ? request : request.statement;
    if (Array.isArray(request)) return this.count(sql, values);
    request.rows = await this.rows(sql, values, request.wanted);
    return 0;
  }

  /** A transaction on a single connection. Calls that share it take turns. */
  protected inTurn(connection: object, body: () => Promise<void>): Promise<void> {
    return takeTurn(connection, async () => {
      if (await this.run(hasTransaction(this))) throw alreadyOpen();
      await this.count(this.isSqlite ? "BEGIN IMMEDIATE" : "BEGIN", []);
      try {
        await body();
        await this.count("COMMIT", []);
      } catch (error) {
        await this.run(succeeds("ROLLBACK"));
        throw error;
      }
    });
  }
}

class Sqlite extends Driver {
  readonly isSqlite = true;
  readonly isConnection = true;

  constructor(private readonly database: SqliteDatabase) {
    super();
  }

  get isOpen(): boolean {
    return Boolean(this.database.inTransaction ?? this.database.isTransaction);
  }

  count(sql: string, values: Value[]): number {
    const statement = this.#prepare(sql);
    const isQuery = sql.startsWith("SELECT");
    const count = Number(
      isQuery ? Boolean(statement.get(...values)) : statement.run(...values).changes,
    );
    if (Number.isNaN(count)) throw unsupported();
    return count;
  }

  rows(sql: string, values: Value[], wanted: WantedRows): unknown[] {
    const statement = this.#prepare(sql);
    if (wanted === "first") return [statement.get(...values)];
    if (!statement.all) throw unsupported();
    return statement.all(...values);
  }

  /** Preparing a statement takes longer than running it. */
  #prepare(sql: string): SqliteStatement {
    // The others are rare, and a savepoint's name differs each time.
    if (!/^(SELECT|INSERT|UPDATE|DELETE)/.test(sql)) return this.database.prepare(sql);
    const statements = prepared.get(this.database) ?? new Map<string, SqliteStatement>();
    const statement = statements.get(sql) ?? this.database.prepare(sql);
    prepared.set(this.database, statements.set(sql, statement));
    return statement;
  }

  override run<T>(work: Work<T>): T {
    let step = work.next();
    while (!step.done) {
      const request = step.value;
      const [sql, ...values] = Array.isArray(request) ? request : request.statement;
      let count = 0;
      try {
        if (Array.isArray(request)) count = this.count(sql, values);
        else request.rows = this.rows(sql, values, request.wanted);
      } catch (error) {
        step = work.throw(error);
        continue;
      }
      step = work.next(count);
    }
    return step.value;
  }

  transaction(body: Body): Promise<void> {
    return this.inTurn(this.database, () => body(this, this.database));
  }
}

class Postgres extends Driver {
  readonly isSqlite = false;

  constructor(private readonly client: PostgresClient) {
    super();
  }

  get isConnection(): boolean {
    return typeof this.client.getTransactionStatus === "function";
  }

  get isOpen(): boolean | undefined {
    const status = this.client.getTransactionStatus?.();
    return status ? status !== "I" : undefined;
  }

  async count(sql: string, values: Value[]): Promise<number> {
    const result = await this.client.query(numbered(sql), values);
    // Another library's `query` has another result, which must not pass for a duplicate.
    if (/^(SELECT|INSERT|UPDATE|DELETE)/.test(sql) && typeof result?.rowCount !== "number")
      throw unsupported();
    return result?.rowCount ?? 0;
  }

  async rows(sql: string, values: Value[]): Promise<unknown[]> {
    const { rows } = Object(await this.client.query(numbered(sql), values));
    if (!Array.isArray(rows)) throw unsupported();
    return rows;
  }

  async transaction(body: Body, signal: Signal): Promise<void> {
    const pool = this.client as PostgresClient & {
      totalCount?: number;
      connect(): Promise<PooledClient>;
    };
    if (pool.totalCount === undefined)
      return this.inTurn(this.client, () => body(this, this.client));
    const client = await pool.connect();
    // Without a listener, a lost connection ends the process. The next query reports it.
    const ignore = () => {};
    client.on("error", ignore);
    try {
      await unlessAborted(new Postgres(client).transaction(body, signal), signal);
    } catch (error) {
      // Closing the connection also ends the transaction of a handler that hangs.
      client.release(true);
      throw error;
    }
    client.off("error", ignore);
    client.release();
  }
}

class MySql extends Driver {
  readonly isSqlite = false;
  override readonly isMySql = true;
  readonly isConnection: boolean;
  readonly isOpen: false | undefined;

  constructor(private readonly connection: MySqlConnection) {
    super();
    this.isConnection = !("getConnection" in connection);
    this.isOpen = this.isConnection ? undefined : false;
  }

  async count(sql: string, values: Value[]): Promise<number> {
    const result = await this.#query(sql, values);
    const count = Array.isArray(result) ? result.length : Object(result).affectedRows;
    if (typeof count !== "number") throw unsupported();
    return count;
  }

  /** A statement without rows gives one row with the status flags of its answer. */
  async rows(sql: string, values: Value[]): Promise<unknown[]> {
    const result = await this.#query(sql, values);
    if (Array.isArray(result)) return result;
    const { serverStatus } = Object(result);
    if (typeof serverStatus !== "number") throw unsupported();
    return [[serverStatus]];
  }

  /** Texts and bytes go as hexadecimal digits, which no character set or option changes. */
  async #query(text: string, values: Value[]): Promise<unknown> {
    const literals = values.map((it) =>
      typeof it === "number" ? `${it}` : `x'${Buffer.from(it).toString("hex")}'`,
    );
    let next = 0;
    const sql = text.replaceAll("?", () => `${literals[next++]}`);
    const options = { sql, rowsAsArray: true, nestTables: false };
    const result = await this.connection.query(options);
    if (!Array.isArray(result)) throw unsupported();
    return result[0];
  }

  async transaction(body: Body, signal: Signal): Promise<void> {
    if (this.isConnection) return takeTurn(this.connection, () => this.#onConnection(body));
    const connection = await (this.connection as MySqlPool).getConnection();
    try {
      await unlessAborted(new MySql(connection).transaction(body, signal), signal);
    } catch (error) {
      // Closing the connection also ends the transaction of a handler that hangs.
      connection.destroy();
      throw error;
    }
    connection.release();
  }

  async #onConnection(body: Body): Promise<void> {
    if (await this.run(hasTransaction(this))) throw alreadyOpen();
    // After BEGIN and a deadlock that the handler has caught, each statement would commit.
    const hasAutocommit = await this.count(HAS_AUTOCOMMIT, []);
    const end = async (verb: string) => {
      await this.count(verb, []);
      if (hasAutocommit) await this.count("SET autocommit = 1", []);
    };
    try {
      if (hasAutocommit) await this.count("SET autocommit = 0", []);
      await body(this, this.connection);
      await end("COMMIT");
    } catch (error) {
      // A lost connection has rolled back, and the first error says more.
      await end("ROLLBACK").catch(() => {});
      throw error;
    }
  }
}

class Adapted extends Driver {
  readonly isSqlite: boolean;
  readonly isConnection = false;

  constructor(
    private readonly adapter: DatabaseAdapter,
    override readonly canBeLeftOpen = false,
  ) {
    super();
    this.isSqlite = adapter.dialect === "sqlite";
    if (!this.isSqlite && adapter.dialect !== "postgresql") {
      throw new ConfigError(
        `the inbox and the outbox need PostgreSQL or SQLite here, not ${adapter.dialect}.` +
          " For MySQL, give a connection or a pool of mysql2/promise",
      );
    }
  }

  get isOpen(): boolean {
    return this.adapter.inTransaction;
  }

  async count(sql: string, values: Value[]): Promise<number> {
    const isChange = /^(INSERT|UPDATE|DELETE)/.test(sql);
    if (!isChange && !sql.startsWith("SELECT")) {
      await this.#query(sql, values);
      return 0;
    }
    const rows = await this.rows(isChange ? `${sql} RETURNING 1` : sql, values);
    // A wrong count would let a duplicate through, or skip a new message.
    if ((isChange || sql.startsWith("SELECT 1 ")) && !rows.every(isRowOfOne)) throw noRows();
    return rows.length;
  }

  async rows(sql: string, values: Value[]): Promise<object[]> {
    const rows = await this.#query(sql, values);
    if (!Array.isArray(rows) || !rows.every((it) => it && typeof it === "object")) throw noRows();
    return rows;
  }

  /** TypeORM and Sequelize give a pair of the rows and a count, which is not two rows. */
  async #query(sql: string, values: Value[]): Promise<unknown> {
    const result = await this.adapter.query(sql, values);
    const isPair = Array.isArray(result) && result.length === 2;
    return isPair && Array.isArray(result[0]) && !Array.isArray(result[1]) ? result[0] : result;
  }

  async transaction(body: Body): Promise<unknown> {
    if (this.isOpen) throw alreadyOpen();
    return this.adapter.transaction((inner, transaction) => body(new Adapted(inner), transaction));
  }
}

export function driverOf(database: Database): Driver {
  const members = Object(database) as Record<string, unknown>;
  const has = (name: string) => typeof members[name] === "function";
  if (typeof members.dialect === "string" && has("query") && has("transaction")) {
    return new Adapted(database as DatabaseAdapter);
  }
  if (has("raw") && has("queryBuilder"))
    return new Adapted(fromKnex(database as KnexDatabase), true);
  if (has("escapeId")) {
    // These work with callbacks.
    if (has("promise") || !has("execute")) throw unsupported();
    return new MySql(database as MySqlConnection);
  }
  if (has("prepare") && !has("unsafe")) return new Sqlite(database as SqliteDatabase);
  if (has("query")) return new Postgres(database as PostgresClient);
  throw unsupported();
}

export function run<D extends Database, T>(
  database: D,
  work: (driver: Driver) => Work<T>,
): Result<D, T> {
  const driver = driverOf(database);
  return driver.run(work(driver)) as Result<D, T>;
}

/** The values of a query's first row, in the order of its columns. */
export function* firstRow(...statement: Statement): Work<unknown[] | undefined> {
  const request: RowRequest = { statement, wanted: "first" };
  yield request;
  const row = request.rows?.[0];
  return row ? Object.values(row) : undefined;
}

/** The values of each row. */
export function* allRows(...statement: Statement): Work<unknown[][]> {
  const request: RowRequest = { statement, wanted: "all" };
  yield request;
  return request.rows?.map((row) => Object.values(Object(row))) ?? [];
}

export function* createTable(driver: Driver, table: string, columns: string): Work<void> {
  const create = `CREATE TABLE IF NOT EXISTS ${table} (${columns})`;
  // In PostgreSQL, `IF NOT EXISTS` fails if two processes start at once, and without the right to
  // create the table.
  const careful =
    `DO $$ BEGIN PERFORM pg_advisory_xact_lock(7310869571); IF to_regclass('${table}') IS NULL` +
    ` OR has_schema_privilege(current_schema(), 'CREATE') THEN ${create}; END IF; END $$`;
  yield [driver.isSqlite ? create : careful];
}

/** A row that commits by itself would outlive a failure of the program's own work. */
export function* requireTransaction(driver: Driver): Work<void> {
  // A framework can believe in a transaction that a pool has spread over several connections.
  const isCertain = driver.isSqlite || !(driver instanceof Adapted);
  if (isCertain && driver.isOpen) return;
  if (driver.isMySql) {
    if (driver.isConnection && (!(yield [HAS_AUTOCOMMIT]) || (yield* probeMySqlTransaction())))
      return;
  } else if (!driver.isSqlite && (yield* probeTransaction())) return;
  throw new TransactionError(
    "the connection has no open transaction: begin one, and do your own work in it too." +
      " With a pool, use the client of pool.connect() or pool.getConnection()",
  );
}

export function* succeeds(sql: string): Work<boolean> {
  try {
    yield [sql];
    return true;
  } catch {
    return false;
  }
}

export function* hasTransaction(driver: Driver): Work<boolean> {
  return driver.isOpen ?? (yield* driver.isMySql ? probeMySqlTransaction() : probeTransaction());
}

/** MySQL has no variable that says so, but each of its answers has a flag. */
function* probeMySqlTransaction(): Work<boolean> {
  const [flags] = (yield* firstRow("DO 0")) ?? [];
  return (Number(flags) & IN_TRANSACTION) !== 0;
}

/** A local setting outlives its statement only in a transaction. */
function* probeTransaction(): Work<boolean> {
  yield ["SELECT set_config('storybus.transaction', 'open', true)"];
  return (yield ["SELECT 1 WHERE current_setting('storybus.transaction', true) = 'open'"]) > 0;
}

function numbered(sql: string): string {
  let number = 0;
  return sql.replaceAll("?", () => `$${++number}`);
}

function isRowOfOne(row: object): boolean {
  const values = Object.values(row);
  return values.length === 1 && String(values[0]) === "1";
}

function noRows(): Error {
  return new TypeError(
    "the query of a DatabaseAdapter must return an array of rows, also for INSERT … RETURNING." +
      " If your framework cannot, as Sequelize on SQLite, use better-sqlite3 or Knex",
  );
}

function unsupported(): Error {
  return new TypeError(
    "this database cannot be used: give one of better-sqlite3, node:sqlite, pg, mysql2/promise or" +
      " Knex, or fromDrizzle(db, sql), or write a DatabaseAdapter",
  );
}
