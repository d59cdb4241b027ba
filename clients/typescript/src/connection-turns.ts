// Lets the transactions on a single connection take turns. Otherwise they would become one.

import { AsyncLocalStorage } from "node:async_hooks";
import { TransactionError } from "./errors.js";
import { Slots } from "./waiting.js";

const turns = new WeakMap<object, Slots>();
const enclosing = new AsyncLocalStorage<Set<object>>();

export async function takeTurn<T>(connection: object, transaction: () => Promise<T>): Promise<T> {
  const held = new Set(enclosing.getStore());
  if (held.has(connection)) throw alreadyOpen();
  const turn = turns.get(connection) ?? new Slots(1);
  turns.set(connection, turn);
  await turn.acquire(undefined);
  try {
    return await enclosing.run(held.add(connection), transaction);
  } finally {
    held.clear();
    turn.release();
  }
}

export function alreadyOpen(): Error {
  return new TransactionError(
    "inbox.handle cannot commit, since the connection is in a transaction already: give it the" +
      " pool or the database",
  );
}
