// What only MySQL and MariaDB can do to an inbox. inbox.test.mjs has the shared scenarios.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import mysql from "mysql2/promise";
import { enqueue, Inbox, KeyReusedError, Message } from "storybus-client";
import { createOutgoing, queryMySql } from "./databases.mjs";
import { logger, story } from "./support.mjs";

const inbox = new Inbox("desk", { logger });
const ofTheGuide = (name) => readFileSync(new URL(`../mysql/${name}`, import.meta.url), "utf8");
const nothing = () => {};

async function open(t) {
  const address = await createOutgoing();
  const pool = mysql.createPool(address);
  t.after(() => pool.end());
  const [db, other] = [await pool.getConnection(), await pool.getConnection()];
  return { pool, db, other, outside: (text) => queryMySql(address, text) };
}

async function numbers(outside) {
  const rows = await outside("SELECT payload FROM storybus_outgoing ORDER BY id");
  return rows.map((it) => new Message(it.payload).story.sequence_number);
}

for (const autocommit of [0, 1]) {
  test(`a handler that catches a deadlock commits nothing, with autocommit ${autocommit}`, async (t) => {
    const { db, other, outside } = await open(t);
    const message = story();
    await inbox.createTable(db);
    await db.query(`SET autocommit = ${autocommit}`);
    await outside("CREATE TABLE t (id INT PRIMARY KEY); INSERT INTO t VALUES (1), (2)");
    const lock = (tx, id) => tx.query(`SELECT 1 FROM t WHERE id = ${id} FOR UPDATE`);
    // The server rolls the smaller transaction back.
    await other.beginTransaction();
    await other.query("INSERT INTO t VALUES ?", [
      Array.from({ length: 100 }, (_, it) => [100 + it]),
    ]);
    await lock(other, 2);
    const handled = inbox.handle(db, message, async (tx) => {
      await lock(tx, 1);
      await Promise.all([lock(other, 1), assert.rejects(lock(tx, 2), /Deadlock/)]);
      await other.rollback();
      await tx.query("INSERT INTO t VALUES (3)");
    });
    await assert.rejects(handled, /has caught a deadlock/);
    assert.deepEqual(await outside("SELECT id FROM t"), [{ id: 1 }, { id: 2 }]);
    await assert.rejects(
      inbox.handle(db, message, () => Promise.reject(new RangeError())),
      RangeError,
    );
    assert(await inbox.handle(db, message, nothing));
    assert.deepEqual((await db.query("SELECT @@autocommit AS it"))[0], [{ it: autocommit }]);
  });
}

test("a transaction is seen behind a proxy that answers settings itself", async (t) => {
  const { db, outside } = await open(t);
  await inbox.createTable(db);
  // ProxySQL accepts SET TRANSACTION at any time, where the server would refuse it.
  const query = db.query.bind(db);
  db.query = (it) => query(it.sql.startsWith("SET TRANSACTION") ? "DO 0" : it);
  await assert.rejects(enqueue(db, story()), /no open transaction/);
  await db.beginTransaction();
  assert(await enqueue(db, story()));
  await assert.rejects(inbox.handle(db, story(), nothing), /transaction/);
  await db.rollback();
  assert.deepEqual(await numbers(outside), []);
});

test("a table is never created inside a transaction", async (t) => {
  const { pool, db, outside } = await open(t);
  await db.beginTransaction();
  assert(await enqueue(db, story()));
  await assert.rejects(inbox.createTable(db), /outside of a transaction/);
  await db.rollback();
  await outside(ofTheGuide("mysql-inbox.sql"));
  await db.beginTransaction();
  assert(await enqueue(db, story()));
  await inbox.createTable(db);
  await assert.rejects(inbox.handle(db, story(), nothing), /in a transaction already/);
  await db.rollback();
  assert.deepEqual(await numbers(outside), []);
  assert(await inbox.handle(db, story(), nothing));
  await assert.rejects(new Inbox("é".repeat(128)).handle(db, story(), nothing), /255 bytes/);
  await assert.rejects(inbox.handle(pool.pool, story(), nothing), /mysql2\/promise/);
  await outside("ALTER TABLE storybus_inbox ENGINE=MyISAM");
  await assert.rejects(inbox.createTable(db), /ENGINE=InnoDB/);
});

test("enqueue compares with a row that its snapshot lacks", async (t) => {
  const { pool, db, other } = await open(t);
  const message = story();
  await inbox.createTable(pool);
  for (const it of [db, other]) {
    await it.beginTransaction();
    await it.query("SELECT 1 FROM storybus_outgoing");
  }
  await inbox.handle(pool, message, enqueue);
  assert.equal(await enqueue(db, message), false);
  // On MySQL, its failed insert blocks the other one until then.
  await db.commit();
  await assert.rejects(enqueue(other, new Message(`${message.body} `)), KeyReusedError);
});

test("a known message and a purge block no other insert", async (t) => {
  const { db, other, outside } = await open(t);
  const known = story();
  await inbox.createTable(db);
  await inbox.handle(db, known, enqueue);
  await outside("INSERT INTO storybus_inbox VALUES ('desk', 'old', 0)");
  await other.query("SET innodb_lock_wait_timeout = 1");
  await db.beginTransaction();
  assert.deepEqual([await enqueue(db, known), await inbox.purge(db, new Date(1))], [false, 1]);
  for (let it = 0; it < 20; it++) assert(await inbox.handle(other, story(`s${it}`), enqueue));
});
