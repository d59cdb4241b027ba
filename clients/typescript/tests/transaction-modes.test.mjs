// Every driver of the manual in each of its transaction modes.
//
// A second connection counts what is committed. Each call has exactly one effect, or is refused
// before anything is written.

import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { DatabaseSync } from "node:sqlite";
import { test } from "node:test";
import Database from "better-sqlite3";
import { sql } from "drizzle-orm";
import { drizzle as drizzleOnSqlite } from "drizzle-orm/better-sqlite3";
import { drizzle } from "drizzle-orm/node-postgres";
import { drizzle as drizzleOnPostgresJs } from "drizzle-orm/postgres-js";
import knex from "knex";
import pg from "pg";
import postgres from "postgres";
import { enqueue, fromDrizzle, Inbox, StoryOutbox, TransactionError } from "storybus-client";
import { fromPostgresJs } from "../adapter.mjs";
import { connect, createOutbox } from "./databases.mjs";
import { story, system } from "./support.mjs";

const inbox = new Inbox("desk");
const stories = new StoryOutbox(system);

/** Each write is a new one. Its effect: ids in the inbox, messages in the outbox, and saves. */
const WRITES = [
  [(tx) => inbox.record(tx, story()), [1, 0, 0]],
  [(tx) => enqueue(tx, story()), [0, 1, 0]],
  [(tx) => stories.save(tx, story(randomUUID()).story), [0, 1, 1]],
];

const byStatements =
  (begin, commit = "COMMIT") =>
  async (db, work) => {
    const run = (text) => (db.exec ? db.exec(text) : db.query(text));
    await run(begin);
    try {
      await work(db);
    } catch (error) {
      await run("ROLLBACK");
      throw error;
    }
    await run(commit);
  };
const byCallback = (options) => (db, work) => db.transaction(work, options);

const SQLITE_MODES = [
  byStatements("BEGIN"),
  byStatements("BEGIN IMMEDIATE"),
  byStatements("SAVEPOINT own", "RELEASE own"),
];
const PG_MODES = [byStatements("BEGIN"), byStatements("BEGIN ISOLATION LEVEL SERIALIZABLE")];
const nested = (db, work) => db.transaction((outer) => outer.transaction(work));
const FRAMEWORK_MODES = [byCallback(), byCallback({ isolationLevel: "serializable" }), nested];

async function knexByHand(db, work) {
  const tx = await db.transaction();
  try {
    await work(tx);
  } catch (error) {
    await tx.rollback();
    throw error;
  }
  await tx.commit();
}

/** `modes` are the ways in which a program runs its own transaction. */
const DRIVERS = {
  "better-sqlite3": {
    open: (file) => new Database(file),
    modes: [
      ...SQLITE_MODES,
      ...["deferred", "immediate", "exclusive"].map(
        (it) => (db, work) => db.transaction(work)[it](db),
      ),
    ],
  },
  "better-sqlite3 with BigInt": {
    open: (file) => new Database(file).defaultSafeIntegers(),
    modes: SQLITE_MODES,
  },
  "node:sqlite": { open: (file) => new DatabaseSync(file), modes: SQLITE_MODES },
  "node:sqlite with BigInt and arrays": {
    open: (file) => new DatabaseSync(file, { readBigInts: true, returnArrays: true }),
    modes: SQLITE_MODES,
  },
  "Drizzle on sqlite": {
    open: (file) => drizzleOnSqlite(file),
    adapt: (it) => it.$client ?? it,
    modes: [(db, work) => db.transaction(() => work(db))],
  },
  "Knex on sqlite": {
    open: (filename) =>
      knex({ client: "better-sqlite3", connection: { filename }, useNullAsDefault: true }),
    modes: [byCallback(), nested, knexByHand],
  },
  "a client of pg": { open: async (address) => (await connect(address)).db, modes: PG_MODES },
  "a pool of pg": {
    open: (connectionString) => new pg.Pool({ connectionString }),
    modes: PG_MODES.map((mode) => async (pool, work) => {
      const client = await pool.connect();
      await mode(client, work).finally(() => client.release());
    }),
  },
  Knex: {
    open: (connection) => knex({ client: "pg", connection }),
    modes: [...FRAMEWORK_MODES, knexByHand],
  },
  Drizzle: { open: drizzle, adapt: (it) => fromDrizzle(it, sql), modes: FRAMEWORK_MODES },
  "Drizzle on Postgres.js": {
    open: drizzleOnPostgresJs,
    adapt: (it) => fromDrizzle(it, sql),
    modes: FRAMEWORK_MODES,
  },
  "Postgres.js": {
    open: postgres,
    adapt: fromPostgresJs,
    modes: [(db, work) => db.begin(work), (db, work) => db.begin((tx) => tx.savepoint(work))],
  },
};

function fail() {
  throw new RangeError();
}

/** A transaction of better-sqlite3 cannot wait for a promise. */
const failAfter = (result) => (result instanceof Promise ? result.then(fail) : fail());

/** Creates the tables. The returned function checks what was committed since its last call. */
async function watch(t, address) {
  const { db, query, close } = await connect(address);
  t.after(close);
  await inbox.createTable(db);
  await stories.createTable(db);
  const tables = ["storybus_inbox", "sender_log", "storybus_stories WHERE sequence_number > 0"];
  const expected = [0, 0, 0];
  return async (effect) => {
    for (const [at, table] of tables.entries()) {
      expected[at] += effect[at];
      assert.equal((await query(`SELECT 1 FROM ${table}`)).length, expected[at], table);
    }
  };
}

for (const [name, { open, modes, adapt = (it) => it }] of Object.entries(DRIVERS)) {
  test(`one effect or a refusal with ${name}`, async (t) => {
    const address = await createOutbox(t, { isSqlite: name.includes("sqlite") });
    const expectEffect = await watch(t, address);
    const source = await open(address);
    t.after(() => (source.$client ?? source).end?.() ?? source.destroy?.());
    const db = adapt(source);

    for (const [write, effect] of WRITES) {
      const succeeds = (tx) => write(adapt(tx));
      const fails = (tx) => failAfter(succeeds(tx));
      const message = story();
      await assert.rejects(async () => write(db), TransactionError);
      await assert.rejects(inbox.handle(db, message, fails), RangeError);
      await expectEffect([0, 0, 0]);
      assert.equal(await inbox.handle(db, message, succeeds), true);
      await expectEffect(effect.with(0, effect[0] + 1));
      assert.equal(await inbox.handle(db, message, succeeds), false);

      for (const mode of modes) {
        await assert.rejects(async () => mode(source, fails), RangeError);
        await expectEffect([0, 0, 0]);
        await mode(source, succeeds);
        await expectEffect(effect);
      }
    }
  });
}
