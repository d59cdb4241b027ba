// The W3C trace context that goes into the outbox with a message. It never fails a transaction.

import type { Database, Driver, Work } from "./drivers.js";
import { sendable, type TraceContext } from "./trace-context.js";

/** The values of a context, by the names of their columns. */
export type TraceColumns = Readonly<Record<string, string>>;

const NAMES = "('traceparent', 'tracestate')";
/** It finds the second column, because a driver of SQLite counts at most one row. */
const IN_SQLITE = `SELECT 1 FROM pragma_table_info('sender_log') WHERE name IN ${NAMES} LIMIT 1, 1`;
const IN_POSTGRES =
  "SELECT 1 FROM pg_attribute WHERE attrelid = to_regclass('sender_log')" +
  ` AND attname IN ${NAMES} AND has_column_privilege(attrelid, attnum, 'INSERT')`;
const OTHER_IN_POSTGRES =
  "SELECT 1 FROM pg_class WHERE relname = 'sender_log' AND oid <> to_regclass('sender_log')";
const IN_MYSQL =
  "SELECT 1 FROM information_schema.columns WHERE table_schema = DATABASE()" +
  ` AND table_name = 'storybus_outgoing' AND column_name IN ${NAMES}` +
  " AND FIND_IN_SET('insert', privileges)";
const OTHER_IN_MYSQL =
  "SELECT 1 FROM information_schema.tables WHERE table_schema <> DATABASE()" +
  " AND table_name = 'storybus_outgoing'";
/** A migration may add the columns. */
const RECHECK_MS = 60_000;

const known = new WeakMap<Database, { hasColumns: boolean; until: number }>();

/** The result is empty if the outbox is of an earlier release. */
export function* traceColumns(
  database: Database,
  driver: Driver,
  trace: TraceContext | undefined,
): Work<TraceColumns> {
  const columns = sendable(trace);
  return columns.traceparent && (yield* hasColumns(database, driver)) ? columns : {};
}

/** On PostgreSQL, a statement that names a missing column aborts the transaction. */
function* hasColumns(database: Database, driver: Driver): Work<boolean> {
  if (driver.isSqlite) return (yield [IN_SQLITE]) > 0;
  const last = known.get(database);
  if (last && performance.now() < last.until) return last.hasColumns;
  const hasColumns = (yield [driver.isMySql ? IN_MYSQL : IN_POSTGRES]) === 2;
  // With an outbox for each tenant, the connection may use another one next.
  if (!(yield [driver.isMySql ? OTHER_IN_MYSQL : OTHER_IN_POSTGRES]))
    known.set(database, { hasColumns, until: performance.now() + RECHECK_MS });
  return hasColumns;
}

/** The part of an INSERT behind its table. */
export function columnsAndValues(columns: string[], trace: TraceColumns): string {
  const names = [...columns, ...Object.keys(trace)];
  return `(${names.join(", ")}) VALUES (${names.map(() => "?").join(", ")})`;
}
