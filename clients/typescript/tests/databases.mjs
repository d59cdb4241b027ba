// Empty databases with an outbox.

import { execFileSync } from "node:child_process";
import Database from "better-sqlite3";
import mysql from "mysql2/promise";
import pg from "pg";
import { binary } from "storybus";
import { temporaryFolder } from "./support.mjs";

let databases = 0;

export async function queryPostgres(connectionString, text) {
  const pool = new pg.Pool({ connectionString });
  return (await pool.query(text).finally(() => pool.end())).rows;
}

export async function queryMySql(uri, text) {
  const db = await mysql.createConnection({ uri, multipleStatements: true });
  return (await db.query(text).finally(() => db.end()))[0];
}

/** Returns the URL of a database with the table `storybus_outgoing`. */
export async function createOutgoing() {
  const name = `node_${process.pid}_${databases++}`;
  const schema = execFileSync(binary(), ["outbox", "schema", "--mysql"]);
  await queryMySql(process.env.TEST_MYSQL, `CREATE DATABASE ${name}; USE ${name}; ${schema}`);
  return `${process.env.TEST_MYSQL}/${name}`;
}

/** Returns the path of a file of SQLite, or a URL of PostgreSQL. */
export async function createOutbox(t, { isSqlite }) {
  const home = isSqlite ? temporaryFolder(t) : process.env.TEST_POSTGRES;
  const name = `node_${process.pid}_${databases++}`;
  if (!isSqlite) await queryPostgres(`${home}/postgres`, `CREATE DATABASE ${name}`);
  execFileSync(binary(), ["outbox", "migrate", "--outbox", `${home}/${name}`]);
  return `${home}/${name}`;
}

/** One connection to either database. `query` gives the rows of a statement. */
export async function connect(address) {
  if (address.startsWith("postgres")) {
    const db = new pg.Client(address);
    await db.connect();
    const query = async (text) => (await db.query(text)).rows;
    return { db, query, close: () => db.end(), isSqlite: false };
  }
  const db = new Database(address, { timeout: 100_000 });
  const query = (text) => (text.startsWith("SELECT") ? db.prepare(text).all() : db.exec(text));
  return { db, query, close: () => db.close(), isSqlite: true };
}
