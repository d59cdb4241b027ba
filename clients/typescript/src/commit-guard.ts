// Keeps a message from being acknowledged while its row in the inbox is not committed.
//
// `Inbox.record` marks its transaction. The mark ends with that transaction, so it tells it from a
// later one on the same connection, which may belong to another part of the program.
//
// It guards only what the bus or Lambda delivers. A test that makes its own deliveries may keep them
// all in one transaction, which it never commits.

import { type Driver, succeeds, type Work } from "./drivers.js";
import { TransactionError } from "./errors.js";
import type { Message } from "./message.js";
import { finish } from "./unfinished.js";

const ADVICE = "commit or roll back before the handler ends, or let inbox.handle do that";
const ABORTED_TRANSACTION = "25P02";

export const guarded = new WeakSet<Message>();
const recorded = new WeakMap<Message, Driver[]>();
const handling = new WeakMap<Message, Set<Promise<unknown>>>();

/** Throws TransactionError if a duplicate is only the remains of a failed attempt. */
export function* noteRecord(driver: Driver, message: Message, isNew: boolean): Work<void> {
  if (!(guarded.has(message) && driver.canBeLeftOpen)) return;
  if (isNew) {
    if (driver.isSqlite || driver.isMySql) yield [`SAVEPOINT ${markOf(message)}`];
    else yield ["SELECT set_config('storybus.mark', ?, true)", markOf(message)];
    recorded.set(message, [...(recorded.get(message) ?? []), driver]);
  } else if (!recorded.has(message) && (yield* undo(driver, message))) {
    throw new TransactionError(`an earlier attempt has left its transaction open: ${ADVICE}`);
  }
}

/** Lets the acknowledgement wait for this work, also if the handler lacks an `await`. */
export function noteHandling<T>(message: Message, work: () => Promise<T>): Promise<T> {
  const open = handling.get(message) ?? new Set();
  const result: Promise<T> = work().finally(() => open.delete(result));
  handling.set(message, open.add(result));
  return result;
}

/** Runs a handler, and rolls back what it has recorded and not committed. */
export async function requireCommit(message: Message, handler: () => unknown): Promise<void> {
  let isUncommitted = false;
  guarded.add(message);
  try {
    await finish(handler());
    await Promise.all(handling.get(message) ?? []);
  } finally {
    for (const driver of recorded.get(message) ?? []) {
      try {
        if (driver.isOpen !== false && (await driver.run(undo(driver, message))))
          isUncommitted = true;
      } catch (error) {
        // Otherwise the program has closed the connection.
        isUncommitted ||= Object(error).code === ABORTED_TRANSACTION;
      }
    }
  }
  if (isUncommitted)
    throw new TransactionError(`the transaction of inbox.record is not committed: ${ADVICE}`);
}

/** Rolls the open transaction back if it has the message's mark. */
function* undo(driver: Driver, message: Message): Work<boolean> {
  const mark = markOf(message);
  const isMarked =
    driver.isSqlite || driver.isMySql
      ? yield* succeeds(`RELEASE SAVEPOINT ${mark}`)
      : (yield ["SELECT 1 WHERE current_setting('storybus.mark', true) = ?", mark]) > 0;
  if (isMarked) yield* succeeds("ROLLBACK");
  return isMarked;
}

function markOf(message: Message): string {
  // The inbox has checked that the id is a UUID.
  return `storybus_${message.messageId.toLowerCase().replaceAll("-", "")}`;
}
