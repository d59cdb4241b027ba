/** @type {(manager: any, inTransaction?: boolean) => import("storybus-client").DatabaseAdapter} */
export const fromTypeOrm = (manager, inTransaction = false) => ({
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
