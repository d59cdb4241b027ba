// `inbox.handle` with each driver and framework, and the safety of `record`.

import assert from "node:assert/strict";
import { test } from "node:test";
import Database from "better-sqlite3";
import { sql } from "drizzle-orm";
import { drizzle } from "drizzle-orm/node-postgres";
import { drizzle as drizzleOnPostgresJs } from "drizzle-orm/postgres-js";
import knex from "knex";
import pg from "pg";
import postgres from "postgres";
import { enqueue, fromDrizzle, Inbox, Received } from "storybus-client";
import { sqsHandler } from "storybus-client/aws";
import { fromPostgresJs } from "../adapter.mjs";
import { createOutbox, queryPostgres } from "./databases.mjs";
import { logger, snapshots, story } from "./support.mjs";

const [first, second, third] = snapshots(3, `it's ? \0${"é".repeat(5000)}`);
const inbox = new Inbox("desk", { logger });
const pool = (connectionString) => new pg.Pool({ connectionString });
const client = async (address) => {
  const db = new pg.Client(address);
  await db.connect();
  return db;
};
const ofDrizzle = (it) => fromDrizzle(it, sql);
const query = (tx, text) => tx.query(text);

/** How to connect, how to run a statement, and how to adapt. */
const SOURCES = {
  sqlite: [(file) => new Database(file), (tx, text) => tx.exec(text)],
  "Knex on sqlite": [
    (filename) =>
      knex({ client: "better-sqlite3", connection: { filename }, useNullAsDefault: true }),
  ],
  "a pool of pg": [pool, query],
  "a client of pg": [client, query],
  Knex: [(connection) => knex({ client: "pg", connection }), (tx, text) => tx.raw(text)],
  Drizzle: [(it) => drizzle(pool(it)), (tx, text) => tx.execute(text), ofDrizzle],
  "Drizzle on Postgres.js": [
    (it) => drizzleOnPostgresJs(it),
    (tx, text) => tx.execute(text),
    ofDrizzle,
  ],
  "the adapter of the guide": [postgres, (tx, text) => tx.unsafe(text), fromPostgresJs],
};

async function open(t, name) {
  const [connect, run, adapt = (it) => it] = SOURCES[name];
  const isSqlite = name.includes("sqlite");
  const address = await createOutbox(t, { isSqlite });
  const ask = isSqlite ? (file, text) => new Database(file).prepare(text).all() : queryPostgres;
  const source = await connect(address);
  t.after(() => (source.$client ?? source).end?.() ?? source.destroy?.());
  const db = adapt(source);
  await inbox.createTable(db);
  const committed = async () =>
    (await ask(address, "SELECT key FROM sender_log ORDER BY key")).map((it) => it.key);
  return { db, run, adapt, isSqlite, committed };
}

for (const name of Object.keys(SOURCES)) {
  test(`each message has one committed effect with ${name}`, async (t) => {
    const { db, run, adapt, isSqlite, committed } = await open(t, name);
    const store = async (tx, message) => enqueue(adapt(tx), message);
    const fails = (handler, error) => assert.rejects(inbox.handle(db, third, handler), error);
    await assert.rejects(async () => enqueue(db, first), /no open transaction/);
    await fails((tx, it) => store(tx, it).then(() => Promise.reject(new RangeError())), RangeError);
    await fails((tx, it) => inbox.handle(adapt(tx), it, store), /in a transaction already/);
    if (!isSqlite) {
      await fails((tx) => run(tx, "SELECT 1 / 0").catch(() => {}));
      await fails(async (tx) => {
        await run(tx, "CREATE TABLE once (n INT UNIQUE DEFERRABLE INITIALLY DEFERRED)");
        await run(tx, "INSERT INTO once VALUES (1), (1)");
      });
    }
    if (name.includes("Knex")) await fails((tx) => tx.rollback());
    const results = await Promise.all([1, 2, 3].map(() => inbox.handle(db, second, store)));
    assert.deepEqual(
      [results.filter(Boolean).length, await inbox.handle(db, first, store)],
      [1, false],
    );
    assert.deepEqual(await committed(), [second.messageId]);
    assert(await inbox.resetStory(db, first.story.story_id));
    for (const it of [first, third, story("a", { sequence_number: 1e30 })])
      assert(await inbox.handle(db, it, store));
    assert.equal((await committed()).length, 4);
    assert.equal(await inbox.purge(db, new Date(Date.now() + 1000)), 4);
  });
}

for (const name of ["sqlite", "a pool of pg", "a client of pg", "Knex", "Drizzle"]) {
  test(`a handler that commits and then fails is rejected with ${name}`, async (t) => {
    const { db, run } = await open(t, name);
    const handled = inbox.handle(db, first, async (tx) => {
      await (tx.commit?.() ?? run(tx, "COMMIT"));
      await run(tx, "SELECT * FROM missing");
    });
    await assert.rejects(handled, { name: "Reject", message: /committed and then failed/ });
  });
}

async function isAcknowledged(handler, ms = 60_000) {
  const event = { Records: [{ messageId: "1", body: first.body }] };
  const answer = await sqsHandler(handler, { logger })(event, {
    getRemainingTimeInMillis: () => ms,
  });
  return answer.batchItemFailures.length === 0;
}

for (const name of ["sqlite", "a client of pg"]) {
  test(`record does not take its own uncommitted row for an effect with ${name}`, async (t) => {
    const { db, run, committed } = await open(t, name);
    const handler = (end) => async (message) => {
      await run(db, "BEGIN");
      if (await inbox.record(db, message)) await enqueue(db, message);
      await end();
    };
    assert(!(await isAcknowledged(handler(assert.fail))));
    assert(!(await isAcknowledged(handler(() => {}))));
    // A later transaction on the same connection is not the handler's.
    assert(await isAcknowledged(handler(() => run(db, "COMMIT; BEGIN"))));
    assert.deepEqual(await committed(), [first.messageId]);

    // As for a webhook, around which there is no loop.
    assert(await inbox.record(db, new Received(third)));
    await assert.rejects(async () => inbox.record(db, new Received(third)), /earlier attempt/);
  });
}

test("a missing await, a hanging handler and a lost connection acknowledge nothing", async (t) => {
  const { db } = await open(t, "a pool of pg");
  assert(!(await isAcknowledged((it) => void inbox.handle(db, it, () => assert.fail()))));
  assert(!(await isAcknowledged((it) => inbox.handle(db, it, () => new Promise(() => {})), 800)));
  const cut = (tx) => tx.query("SELECT pg_terminate_backend(pg_backend_pid())");
  assert(!(await isAcknowledged((it) => inbox.handle(db, it, cut))));
  assert(await inbox.handle(db, first, () => {}));
});

test("a database that is not supported is an error, and no duplicate", async () => {
  for (const db of [undefined, {}, { query: async () => [] }, drizzle.mock()]) {
    await assert.rejects(inbox.handle(db, first, assert.fail), /DatabaseAdapter/);
  }
  await assert.rejects(inbox.handle(knex({ client: "mysql" }), first, assert.fail), /not mysql/);
});
