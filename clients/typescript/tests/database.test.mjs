import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { createServer } from "node:http";
import { buffer } from "node:stream/consumers";
import { test } from "node:test";
import Database from "better-sqlite3";
import pg from "pg";
import { Webhook } from "standardwebhooks";
import { binary } from "storybus";
import {
  Consumer,
  enqueue,
  Inbox,
  KeyReusedError,
  Message,
  SignatureError,
  verifyWebhook,
} from "storybus-client";
import { createOutbox } from "./databases.mjs";
import { bodies, snapshots, startBus, story, untidy } from "./support.mjs";

const [first, second] = snapshots(2).map(untidy);
const changed = { ...first.envelope, topic: "som.changed" };
const upper = new Message({ message_id: first.messageId.toUpperCase() });
const inbox = new Inbox("desk");
const minutes = (count) => new Date(Date.now() + count * 60_000);

async function checkRelayed(t, address) {
  const [bus, stop, seen] = [await startBus(t), new AbortController(), []];
  const env = { ...process.env, ...bus.producer.env };
  const relay = spawn(binary(), ["relay", "--no-listen", "--outbox", address], { env });
  t.after(() => relay.kill("SIGKILL"));
  await new Consumer(bus.consumer.login).run((it) => seen.push(it) === 2 && stop.abort(), stop);
  assert.deepEqual(bodies(seen), bodies([first, second]));
}

test("rows commit and roll back with a transaction of better-sqlite3", async (t) => {
  const file = await createOutbox(t, { isSqlite: true });
  const db = new Database(file);
  inbox.createTable(db);
  assert.throws(() => enqueue(db, first), /no open transaction/);
  assert.throws(() => inbox.record(db, first), /no open transaction/);
  const failing = db.transaction(() => {
    assert(enqueue(db, story("rolled-back")) && inbox.record(db, first));
    throw new RangeError();
  });
  assert.throws(failing, RangeError);
  db.transaction(() => {
    assert.deepEqual(
      [first, first, second].map((it) => enqueue(db, it)),
      [true, false, true],
    );
    for (const it of [changed, first.envelope])
      assert.throws(() => enqueue(db, it), KeyReusedError);
    assert.deepEqual([inbox.record(db, first), inbox.record(db, upper)], [true, false]);
    assert(new Inbox("other").record(db, first));
  })();
  assert.deepEqual([inbox.purge(db, minutes(-2)), inbox.purge(db, minutes(2))], [0, 1]);
  db.close();
  await checkRelayed(t, file);
});

test("the same with pg, whose pool is no transaction", async (t) => {
  const connectionString = await createOutbox(t, { isSqlite: false });
  const pool = new pg.Pool({ connectionString });
  await inbox.createTable(pool);
  const [db, other] = [await pool.connect(), await pool.connect()];
  t.after(() => Promise.all([db.release(), other.release(), pool.end()]));
  // As a client of an older version of pg.
  const older = { query: (sql, values) => other.query(sql, values) };
  for (const outside of [pool, db, older]) {
    await assert.rejects(enqueue(outside, first), /no open transaction/);
    await assert.rejects(inbox.record(outside, first), /no open transaction/);
  }
  await db.query("BEGIN");
  assert((await enqueue(db, story("rolled-back"))) && (await inbox.record(db, first)));
  await db.query("ROLLBACK");

  await Promise.all([db.query("BEGIN"), other.query("BEGIN")]);
  assert((await enqueue(db, first)) && !(await enqueue(db, first)) && (await enqueue(db, second)));
  await assert.rejects(enqueue(db, changed), KeyReusedError);
  await assert.rejects(enqueue(db, changed), /or to correct one/);
  assert(await inbox.record(db, first));
  const [atTheSameTime] = await Promise.all([inbox.record(older, upper), db.query("COMMIT")]);
  await other.query("COMMIT");
  assert.equal(atTheSameTime, false);
  await assert.rejects(inbox.record(older, second), /no open transaction/);
  assert.deepEqual(
    [await inbox.purge(pool, minutes(-2)), await inbox.purge(pool, minutes(2))],
    [0, 1],
  );
  await checkRelayed(t, connectionString);
});

test("a webhook that comes twice has one effect", async (t) => {
  const bus = await startBus(t, { args: ["--push-allow", "127.0.0.1"] });
  const [db, server, name] = [new Database(":memory:"), createServer(), bus.consumer.clientId];
  inbox.createTable(db);
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => server.close().closeAllConnections());
  const url = `http://127.0.0.1:${server.address().port}/`;
  await bus.operator.run("consumers", "update", name, "--push", url);
  const { secrets } = JSON.parse(
    await bus.operator.run("secrets", "list", name, "--push", "--json"),
  );
  const published = bus.producer.publish(first.body);
  for (const isNew of [true, false]) {
    const [request, response] = await once(server, "request");
    const message = verifyWebhook(await buffer(request), request.headers, secrets[0].secret);
    assert.equal(message.body, first.body);
    assert.equal(db.transaction(() => inbox.record(db, message))(), isNew);
    response.writeHead(isNew ? 500 : 204).end();
  }
  await published;
});

test("a webhook without its signature is refused", () => {
  const secret = `whsec_${"a".repeat(32)}`;
  const signed = (at) => ({
    "Webhook-Id": "id",
    "Webhook-Timestamp": `${Math.floor(at / 1000)}`,
    "Webhook-Signature": new Webhook(secret).sign("id", at, first.body),
  });
  const headers = { ...signed(minutes(-4)), "Storybus-Redelivery": "replay:j1" };
  assert.equal(verifyWebhook(first.body, new Headers(headers), secret).redelivery, "replay:j1");
  for (const [body, wrong] of [
    [second.body, headers],
    [first.body, {}],
    [first.body, { ...headers, "Webhook-Signature": "é" }],
    [first.body, signed(minutes(-6))],
    [first.body, signed(minutes(6))],
    [JSON.stringify(first.envelope), headers],
  ]) {
    assert.throws(() => verifyWebhook(body, wrong, secret), SignatureError);
  }
  assert.throws(() => verifyWebhook(first.envelope, headers, secret), /JSON parser/);
  assert.throws(() => verifyWebhook(first.body, headers, undefined), /whsec_/);
});
