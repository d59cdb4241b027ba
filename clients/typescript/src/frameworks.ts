// The adapters for Knex and Drizzle.

import { takeTurn } from "./connection-turns.js";
import type { DatabaseAdapter, Value } from "./drivers.js";

/** An instance or a transaction of Knex. */
export interface KnexDatabase {
  readonly client: { dialect: string };
  readonly isTransaction?: boolean;
  isCompleted?(): boolean;
  raw(sql: string, values: never): PromiseLike<unknown>;
  transaction(work: (transaction: KnexDatabase) => Promise<void>): Promise<unknown>;
}

/** A database or a transaction of Drizzle, on PostgreSQL. */
interface DrizzleDatabase<T> {
  execute(query: never): PromiseLike<unknown>;
  transaction(work: (transaction: T) => Promise<void>): Promise<unknown>;
}

// Saves with one adapter take turns before their first query. pg deprecates concurrent queries.
const drizzleAdapters = new WeakMap<object, DatabaseAdapter>();

export function fromKnex(knex: KnexDatabase): DatabaseAdapter<KnexDatabase> {
  const { dialect } = knex.client;
  return {
    dialect: (dialect === "sqlite3" ? "sqlite" : dialect) as DatabaseAdapter["dialect"],
    get inTransaction() {
      return Boolean(knex.isTransaction) && !knex.isCompleted?.();
    },
    query: async (sql, values) => rowsOf(await knex.raw(sql, values as never)),
    transaction: (work) => knex.transaction((inner) => work(fromKnex(inner), inner)),
  };
}

/** @param sql The function of this name in drizzle-orm. */
export function fromDrizzle<T>(
  database: DrizzleDatabase<T>,
  sql: (parts: TemplateStringsArray, ...values: Value[]) => unknown,
): DatabaseAdapter<T> {
  if (typeof sql !== "function") throw new TypeError("fromDrizzle also needs `sql` of drizzle-orm");
  if (!("selectDistinctOn" in database)) {
    throw new TypeError("fromDrizzle is for PostgreSQL. With better-sqlite3, give db.$client");
  }
  const known = drizzleAdapters.get(database);
  if (known) return known as DatabaseAdapter<T>;
  const adapter: DatabaseAdapter<T> = {
    dialect: "postgresql",
    inTransaction: "rollback" in database,
    query: async (text, values) => {
      const parts = text.split("?");
      const query = sql(Object.assign(parts, { raw: parts }), ...values);
      return rowsOf(await database.execute(query as never));
    },
    transaction: (work) => {
      const begin = () =>
        database.transaction((inner) => work(fromDrizzle(inner as DrizzleDatabase<T>, sql), inner));
      const client = singleClientOf(database);
      return client ? takeTurn(client, begin) : begin();
    },
  };
  drizzleAdapters.set(database, adapter);
  return adapter;
}

/** Drizzle begins each transaction on a client of pg, even while another one is open. */
function singleClientOf(database: object): object | undefined {
  const client = Object(Object(database).$client);
  const isOfPg = typeof client.query === "function" && typeof client.connect === "function";
  return isOfPg && client.totalCount === undefined ? client : undefined;
}

/** pg has them in a member. */
function rowsOf(result: unknown): unknown[] {
  return Array.isArray(result) ? result : Object(result).rows;
}
