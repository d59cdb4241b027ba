// Lets the story outbox's calls in one transaction take turns. The database's locks do not hold
// back calls that share it.

import { randomUUID } from "node:crypto";
import {
  type Database,
  type Driver,
  driverOf,
  firstRow,
  type Result,
  requireTransaction,
  type Work,
} from "./drivers.js";
import { refuseMySql } from "./mysql.js";

// A local setting ends with its transaction.
const NAME_TRANSACTION =
  "SELECT set_config('storybus.turn'," +
  " COALESCE(NULLIF(current_setting('storybus.turn', true), ''), ?), true) AS name";

/** The latest unfinished call, by its connection or the name of its transaction. */
const latestCalls = new Map<unknown, Promise<unknown>>();

export function inTurn<D extends Database, T>(
  database: D,
  work: (driver: Driver) => Work<T>,
): Result<D, T> {
  const driver = driverOf(refuseMySql(database));
  const start = () => driver.run(work(driver));
  // A program may make a new adapter for each call.
  const startInTransaction = async () => after(await driver.run(nameTransaction(driver)), start);
  return after(database, driver.isConnection ? start : startInTransaction) as Result<D, T>;
}

function after(key: unknown, start: () => unknown): unknown {
  const result = latestCalls.get(key)?.then(start, start) ?? start();
  if (!(result instanceof Promise)) return result;
  const call = result.finally(() => {
    if (latestCalls.get(key) === call) latestCalls.delete(key);
  });
  latestCalls.set(key, call);
  return call;
}

function* nameTransaction(driver: Driver): Work<unknown> {
  if (!driver.isSqlite) return (yield* firstRow(NAME_TRANSACTION, randomUUID()))?.[0];
  // SQLite has one writer, so a call that has the write lock never waits for another transaction.
  yield* requireTransaction(driver);
  yield ["DELETE FROM storybus_stories WHERE 0"];
  return "sqlite";
}
