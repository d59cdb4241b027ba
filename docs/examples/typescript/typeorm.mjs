/** @typedef {import("storybus-client").DatabaseAdapter} DatabaseAdapter */

// Saves that share an adapter take turns. pg deprecates concurrent queries in one transaction.
/** @type {WeakMap<object, DatabaseAdapter>} */
const transactionAdapters = new WeakMap();

/** @type {(manager: any, inTransaction?: boolean) => DatabaseAdapter} */
export const fromTypeOrm = (manager, inTransaction = false) => {
  if (!inTransaction) return adapt(manager, false);
  const adapter = transactionAdapters.get(manager) ?? adapt(manager, true);
  transactionAdapters.set(manager, adapter);
  return adapter;
};

/** @type {(manager: any, inTransaction: boolean) => DatabaseAdapter} */
const adapt = (manager, inTransaction) => ({
  dialect: "postgresql",
  inTransaction,
  query(text, values) {
    let n = 0;
    return manager.query(
      text.replaceAll("?", () => `$${++n}`),
      values,
    );
  },
  transaction: (work) =>
    manager.transaction((/** @type {unknown} */ tx) => work(fromTypeOrm(tx, true), tx)),
});
