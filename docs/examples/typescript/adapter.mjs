/** @type {(sql: any) => import("storybus-client").DatabaseAdapter} */
export const fromPostgresJs = (sql) => ({
  dialect: "postgresql",
  inTransaction: "savepoint" in sql,
  query(text, values) {                  // returns the rows; the placeholder is ?
    let n = 0;
    return sql.unsafe(text.replaceAll("?", () => `$${++n}`), values);
  },
  transaction: (work) => sql.begin((/** @type {unknown} */ tx) => work(fromPostgresJs(tx), tx)),
});
