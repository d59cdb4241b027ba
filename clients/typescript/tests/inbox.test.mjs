// `inbox.handle` with each driver and framework, and the safety of `record`.

import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import Database from "better-sqlite3";
import { sql } from "drizzle-orm";
import { drizzle } from "drizzle-orm/node-postgres";
import { drizzle as drizzleOnPostgresJs } from "drizzle-orm/postgres-js";
import knex from "knex";
import mysql from "mysql2/promise";
import pg from "pg";
import postgres from "postgres";
import { Webhook } from "standardwebhooks";
import { enqueue, fromDrizzle, Inbox, Received, StoryOutbox, verifyWebhook } from "storybus-client";
import { sqsHandler } from "storybus-client/aws";
import { DataSource } from "typeorm";
import { fromPostgresJs } from "../adapter.mjs";
import { fromTypeOrm } from "../typeorm.mjs";
import { createOutbox, createOutgoing, queryMySql, queryPostgres } from "./databases.mjs";
import { AROUND_RESETS, logger, snapshots, story, system, wait } from "./support.mjs";

const [first, second, third] = snapshots(3, `it's ? \0${"é".repeat(5000)}`);
const inbox = new Inbox("desk", { logger });
const pool = (connectionString) => new pg.Pool({ connectionString });
const client = async (address) => {
  const db = new pg.Client(address);
  await db.connect();
  return db;
};
const listening = (pool) =>
  pool.on("error", () => {}).on("connect", (it) => it.on("error", () => {}));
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
  Drizzle: [(it) => drizzle(listening(pool(it))), (tx, text) => tx.execute(text), ofDrizzle],
  "Drizzle on a client": [
    async (it) => drizzle(await client(it)),
    (tx, text) => tx.execute(text),
    ofDrizzle,
  ],
  TypeORM: [
    (url) => new DataSource({ type: "postgres", url }).initialize(),
    query,
    // The handler gets a manager in a transaction.
    (it) => fromTypeOrm(it.manager ?? it, !it.manager),
  ],
  "Drizzle on Postgres.js": [
    (it) => drizzleOnPostgresJs(it),
    (tx, text) => tx.execute(text),
    ofDrizzle,
  ],
  "the adapter of the guide": [postgres, (tx, text) => tx.unsafe(text), fromPostgresJs],
  "a pool of mysql2": [(it) => mysql.createPool(it), query],
  "a connection of mysql2": [(it) => mysql.createConnection(it), query],
  "mysql2 with other options": [
    (uri) =>
      mysql.createPool({
        uri,
        charset: "latin1",
        nestTables: true,
        namedPlaceholders: true,
        flags: ["-FOUND_ROWS"],
      }),
    query,
  ],
};

async function open(t, name) {
  const [connect, run, adapt = (it) => it] = SOURCES[name];
  const isSqlite = name.includes("sqlite");
  const isMySql = name.includes("mysql2");
  const address = await (isMySql ? createOutgoing() : createOutbox(t, { isSqlite }));
  const ask = isSqlite ? (file, text) => new Database(file).prepare(text).all() : queryPostgres;
  const source = await connect(address);
  t.after(() => (source.$client ?? source).end?.() ?? source.destroy?.());
  const db = adapt(source);
  await inbox.createTable(db);
  const keys = () =>
    isMySql
      ? queryMySql(address, "SELECT message_key AS `key` FROM storybus_outgoing ORDER BY 1")
      : ask(address, "SELECT key FROM sender_log ORDER BY key");
  const committed = async () => (await keys()).map((it) => String(it.key));
  return { db, run, adapt, isSqlite, isMySql, committed };
}

for (const name of Object.keys(SOURCES)) {
  test(`each message has one committed effect with ${name}`, async (t) => {
    const { db, run, adapt, isSqlite, isMySql, committed } = await open(t, name);
    const store = async (tx, message) => enqueue(adapt(tx), message);
    const fails = (handler, error) => assert.rejects(inbox.handle(db, third, handler), error);
    await assert.rejects(async () => enqueue(db, first), /no open transaction/);
    await fails((tx, it) => store(tx, it).then(() => Promise.reject(new RangeError())), RangeError);
    await fails((tx, it) => inbox.handle(adapt(tx), it, store), /in a transaction already/);
    if (!isSqlite && !isMySql) {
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
    for (const [number, epoch, isTaken] of AROUND_RESETS) {
      const headers = { "Storybus-Story-Epoch": epoch };
      const message = webhook(story("b", { sequence_number: number }), headers);
      assert.equal(await inbox.handle(db, message, store), isTaken, `${number}`);
    }
    assert((await inbox.resetStory(db, "b")) && (await inbox.handle(db, story("b"), store)));
    assert(await inbox.handle(db, story("b", { sequence_number: 2 }), store));
    for (const id of ["B", "b ", "ḃ", "📰", "🗞"]) assert(await inbox.handle(db, story(id), store));

    const stories = new StoryOutbox(system);
    if (isMySql) {
      const saved = inbox.handle(db, story("c"), (tx, it) => stories.save(tx, it.story));
      return assert.rejects(saved, /On MySQL, lock the story/);
    }
    await stories.createTable(db);
    const save = (tx, it) => stories.save(adapt(tx), { ...first.story, slug: it.messageId });
    for (const it of snapshots(2, "c")) await inbox.handle(db, it, save);
    const { state, snapshot } = await stories.status(db, first.story.story_id);
    assert.deepEqual([state, snapshot.story.sequence_number], ["pending", 2]);
    assert((await committed()).includes(snapshot.messageId));

    // Each call has an adapter of its own, and the last state is the one that the story has now.
    await inbox.handle(db, story("d"), async (tx) => {
      const slugs = ["A", "B", snapshot.story.slug];
      const saves = slugs.map((slug) => stories.save(adapt(tx), { ...first.story, slug }));
      const numbers = (await Promise.all(saves)).map((it) => it?.story.sequence_number);
      assert.deepEqual(numbers, [3, 4, 5]);
      const event = await stories.enqueueEvent(adapt(tx), first.story.story_id, "desk.note", {});
      const park = `UPDATE sender_log SET state = 'parked' WHERE key = '${event.messageId}'`;
      await (run ? run(tx, park) : tx.raw(park));
    });
    const problems = (await stories.problems(db)).map((it) => [it.storyId, it.kind, it.state]);
    assert.deepEqual(problems, [[first.story.story_id, "event", "parked"]]);
  });
}

for (const name of Object.keys(SOURCES)) {
  test(`a failed handler leaves nothing while another one runs with ${name}`, async (t) => {
    const { db, adapt, committed } = await open(t, name);
    const [failing, good] = [story("failing"), story("good")];
    let other;
    const hasWritten = new Promise((resolve) => {
      other = resolve;
    });
    const second = hasWritten.then(() => inbox.handle(db, good, (tx) => enqueue(adapt(tx), good)));
    const failed = inbox.handle(db, failing, async (tx) => {
      await enqueue(adapt(tx), failing);
      other();
      // On a single connection the other handler waits for this one. So this waits only for
      // more statements than that one needs.
      for (let count = 0; count < 20; count++) await enqueue(adapt(tx), failing);
      throw new RangeError();
    });
    await assert.rejects(failed, RangeError);
    assert(await second);
    assert.deepEqual(await committed(), [good.messageId]);
  });

  test(`an older snapshot after a kill has no effect with ${name}`, async (t) => {
    const { db, adapt, committed } = await open(t, name);
    const kill = first.nextSnapshot({ story_type: "KILLED" });
    for (const it of [kill, kill, first])
      await inbox.handle(db, it, (tx) => enqueue(adapt(tx), it));
    assert.deepEqual(await committed(), [kill.messageId]);
  });
}

test("an adapter whose answer is no list of rows is refused", async () => {
  // Sequelize answers an INSERT like this on SQLite, whether or not it has inserted a row.
  for (const answer of [[undefined, { changes: 0 }], [{ changes: 0 }], { rowCount: 1 }]) {
    const tx = { dialect: "sqlite", inTransaction: true, query: async () => answer };
    tx.transaction = (work) => work(tx, tx);
    const adapter = { ...tx, inTransaction: false };
    await assert.rejects(inbox.handle(adapter, first, assert.fail), /better-sqlite3/);
  }
});

test("the rows of an adapter may come with a count, or be arrays themselves", async (t) => {
  const forms = {
    sequelize: (result) => [result.rows, result],
    arrays: (result) => result.rows.map(Object.values),
  };
  for (const form of Object.values(forms)) {
    const db = await client(await createOutbox(t, { isSqlite: false }));
    t.after(() => db.end());
    const manager = {
      query: async (text, values) => form(await db.query(text, values)),
      transaction: (work) =>
        db
          .query("BEGIN")
          .then(() => work(manager))
          .then(() => db.query("COMMIT")),
    };
    const adapter = fromTypeOrm(manager);
    await inbox.createTable(adapter);
    const results = [];
    for (const it of [second, second, first, third])
      results.push(await inbox.handle(adapter, it, () => {}));
    assert.deepEqual(results, [true, false, false, true]);
    assert.equal(await inbox.purge(adapter, new Date(Date.now() + 1000)), 2);
  }
});

test("Drizzle shares the turn of its client, and its pool needs none", async (t) => {
  const single = await client(await createOutbox(t, { isSqlite: false }));
  t.after(() => single.end());
  await inbox.createTable(single);
  const nested = (db) => () => inbox.handle(db, story("inner"), () => {});
  const handled = inbox.handle(single, first, nested(ofDrizzle(drizzle(single))));
  await assert.rejects(handled, /in a transaction already/);
  const { db } = await open(t, "Drizzle");
  assert(await inbox.handle(db, first, nested(db)));
});

for (const name of [
  "sqlite",
  "a pool of pg",
  "a client of pg",
  "Knex",
  "Drizzle",
  "a pool of mysql2",
  "a connection of mysql2",
]) {
  test(`a handler that commits and then fails is rejected with ${name}`, async (t) => {
    const { db, run } = await open(t, name);
    const handled = inbox.handle(db, first, async (tx) => {
      await (tx.commit?.() ?? run(tx, "COMMIT"));
      await run(tx, "SELECT * FROM missing");
    });
    await assert.rejects(handled, { name: "Reject", message: /committed and then failed/ });
  });
}

function webhook({ body }, headers) {
  const [secret, now] = [`whsec_${"a".repeat(32)}`, new Date()];
  const signed = { "webhook-id": "id", "webhook-timestamp": `${Math.floor(now / 1000)}` };
  signed["webhook-signature"] = new Webhook(secret).sign("id", now, body);
  return verifyWebhook(body, { ...signed, ...headers }, secret);
}

async function isAcknowledged(handler, ms = 60_000) {
  const event = { Records: [{ messageId: "1", body: first.body }] };
  const answer = await sqsHandler(handler, { logger })(event, {
    getRemainingTimeInMillis: () => ms,
  });
  return answer.batchItemFailures.length === 0;
}

for (const name of ["sqlite", "a client of pg", "a connection of mysql2"]) {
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
    assert(
      await isAcknowledged(handler(async () => [await run(db, "COMMIT"), await run(db, "BEGIN")])),
    );
    assert.deepEqual(await committed(), [first.messageId]);

    // There is no loop around a webhook.
    const ofTheBus = { "User-Agent": "storybus/0.4.0" };
    assert(await inbox.record(db, webhook(third, ofTheBus)));
    await assert.rejects(async () => inbox.record(db, webhook(third, ofTheBus)), /earlier attempt/);
  });

  test(`a test delivers twice inside its own transaction with ${name}`, async (t) => {
    const { db, run } = await open(t, name);
    await run(db, "BEGIN");
    const results = [];
    for (const it of [webhook(first), webhook(first), new Received(first)]) {
      await run(db, "SAVEPOINT request");
      results.push(await inbox.record(db, it));
      await run(db, "RELEASE SAVEPOINT request");
    }
    assert.deepEqual(results, [true, false, false]);
  });
}

test("a role that cannot create uses the tables of a migration", async (t) => {
  const db = await client(await createOutbox(t, { isSqlite: false }));
  t.after(() => db.end());
  await db.query("CREATE ROLE node_desk; REVOKE CREATE ON SCHEMA public FROM PUBLIC");
  await db.query("SET ROLE node_desk");
  await assert.rejects(inbox.createTable(db), /permission denied/);
  await db.query(`RESET ROLE; ${readFileSync(new URL("../inbox.sql", import.meta.url))}`);
  await db.query(
    "GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA public TO node_desk",
  );
  await db.query("SET ROLE node_desk");
  await inbox.createTable(db);
  assert(await inbox.handle(db, first, () => {}));
  // A schema that comes first in the path still gets tables of its own.
  await db.query("RESET ROLE; CREATE SCHEMA other; SET search_path = other, public");
  await inbox.createTable(db);
  assert(await inbox.handle(db, first, () => {}));
});

test("a replay that is skipped is logged once", async () => {
  const [db, lines] = [new Database(":memory:"), []];
  const inbox = new Inbox("desk", { logger: { warn: (it) => lines.push(it.split('"')[1]) } });
  inbox.createTable(db);
  for (const redelivery of ["replay:new", undefined, "redrive:1", "replay:handle", "replay:handle"])
    await inbox.handle(db, new Received(second, { redelivery }), () => {});
  await inbox.handle(db, new Received(first, { redelivery: "replay:outdated" }), () => {});
  db.transaction(() => inbox.record(db, new Received(second, { redelivery: "replay:record" })))();
  assert.deepEqual(lines, ["replay:handle", "replay:outdated", "replay:record"]);
});

test("a missing await, a hanging handler and a lost connection acknowledge nothing", async (t) => {
  const { db } = await open(t, "a pool of pg");
  assert(!(await isAcknowledged((it) => void inbox.handle(db, it, () => assert.fail()))));
  assert(!(await isAcknowledged((it) => inbox.handle(db, it, () => new Promise(() => {})), 800)));
  const cut = (tx) => tx.query("SELECT pg_terminate_backend(pg_backend_pid())");
  assert(!(await isAcknowledged((it) => inbox.handle(db, it, cut))));
  assert(await inbox.handle(db, first, () => {}));
});

test("with the listeners of the guide, Drizzle survives the end of a connection", async (t) => {
  const { db, run } = await open(t, "Drizzle");
  const cut = (tx) => run(tx, "SELECT pg_terminate_backend(pg_backend_pid())");
  await assert.rejects(inbox.handle(db, first, cut));
  assert(await inbox.handle(db, first, () => {}));
});

// The settings of the guide, with a shorter time.
for (const [name, connect, adapt = (it) => it] of [
  ["a pool of pg", pool],
  [
    "Knex",
    (connection) => knex({ client: "pg", connection, pool: { maxConnectionLifetimeMillis: 200 } }),
  ],
  [
    "Drizzle",
    (connectionString) => drizzle(new pg.Pool({ connectionString, maxLifetimeSeconds: 0.2 })),
    ofDrizzle,
  ],
  ["Postgres.js", (it) => postgres(it, { max_lifetime: 0.2 }), fromPostgresJs],
]) {
  test(`${name} leaves a former primary`, async (t) => {
    const address = await createOutbox(t, { isSqlite: false });
    const owner = await client(address);
    await inbox.createTable(owner);
    // Sessions that begin while this is on stand for connections to a former primary.
    const readOnly = `ALTER DATABASE ${owner.database} SET default_transaction_read_only`;
    await owner.query(`${readOnly} = on`);
    const source = connect(address);
    t.after(() => (source.$client ?? source).end?.() ?? source.destroy());
    const handle = () => inbox.handle(adapt(source), first, () => {});
    await assert.rejects(handle(), (error) => (error.cause ?? error).code === "25006");
    await owner.query(`${readOnly} = off`).finally(() => owner.end());
    // The pools' own timers take real time. Without a limit, a busy connection stays for ever.
    for (let attempts = 1; !(await handle().catch(() => false)); attempts++) {
      assert(attempts < 500);
      await wait(0.02);
    }
  });
}

test("a database that is not supported is an error, and no duplicate", async () => {
  for (const db of [undefined, {}, { query: async () => [] }, drizzle.mock()]) {
    await assert.rejects(inbox.handle(db, first, assert.fail), /DatabaseAdapter/);
  }
  await assert.rejects(inbox.handle(knex({ client: "mysql" }), first, assert.fail), /not mysql/);
});

test("a message that is rebuilt from its body keeps its epoch, or says so", async () => {
  const warnings = [];
  const own = new Inbox("desk", { logger: { warn: (text) => warnings.push(text) } });
  const db = new Database(":memory:");
  own.createTable(db);
  const handle = (message) => own.handle(db, message, () => {});
  const numbered = (number) => story("a", { sequence_number: number });
  assert(await handle(numbered(200)));
  const received = webhook(numbered(1), { "Storybus-Story-Epoch": "1790000000000" });
  assert(await handle(new Received(received.body)));
  assert(!(await handle(new Received(numbered(2).body))));
  assert(!(await handle(webhook(numbered(3), {}))));
  assert.match(warnings[0], /made from a body/);
  assert.match(warnings[1], /restored/);
});

test("an epoch outlasts its message, within a bound", async () => {
  const own = new Inbox("desk", { logger: { warn() {} } });
  const db = new Database(":memory:");
  own.createTable(db);
  const handle = (body) => own.handle(db, new Received(body), () => {});
  const numbered = (number) => story("a", { sequence_number: number }).body;
  const receiveOthers = (name) => {
    for (let n = 0; n < 99_999; n++)
      new Received(`{"message_id":"${name}${n}"}`, { story_epoch: 7 });
  };
  const [forgotten, elsewhere, kept] = [2, 3, 1].map(numbered);
  assert(await handle(numbered(200)));
  new Received(forgotten, { story_epoch: 7 });
  receiveOthers("a");
  for (const body of [elsewhere, kept]) new Received(body, { story_epoch: 7 });
  receiveOthers("b");
  // A second bus delivers the same message without an epoch.
  new Received(elsewhere, { receipt_handle: "h" });
  const applied = [await handle(forgotten), await handle(elsewhere), await handle(kept)];
  assert.deepEqual(applied, [false, false, true]);
});

test("a story's id of more than 256 bytes has the key that all libraries give it", async () => {
  const db = new Database();
  const longest = "é".repeat(128);
  await inbox.createTable(db);
  for (const id of [longest, `${longest}a`]) await inbox.handle(db, story(id), () => {});
  assert.deepEqual(
    db.prepare("SELECT story_id FROM storybus_inbox_stories ORDER BY 1").pluck().all(),
    [`sha256:${createHash("sha256").update(`${longest}a`).digest("hex")}`, longest],
  );
});
