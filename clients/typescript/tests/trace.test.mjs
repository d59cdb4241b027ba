// The trace context of a save, with OpenTelemetry's SDK.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { test } from "node:test";
import {
  InMemorySpanExporter,
  NodeTracerProvider,
  SimpleSpanProcessor,
} from "@opentelemetry/sdk-trace-node";
import mysql from "mysql2/promise";
import { binary } from "storybus";
import { Consumer, enqueue, StoryOutbox } from "storybus-client";
import { handle, save } from "../tracing/traced.mjs";
import { connect, createOutbox, createOutgoing } from "./databases.mjs";
import { startBus, story, system } from "./support.mjs";

const traceparent = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";
const state = { story_id: "ferry", slug: "FERRY", headline: "Strike", story_type: "PLANNED" };

test("the consumer's span is a child of the editor's", async (t) => {
  const spans = new InMemorySpanExporter();
  new NodeTracerProvider({ spanProcessors: [new SimpleSpanProcessor(spans)] }).register();
  const [bus, address] = [await startBus(t), await createOutbox(t, { isSqlite: true })];
  const [{ db, close }, stories] = [await connect(address), new StoryOutbox(system)];
  stories.createTable(db);
  save(stories, db, state);
  close();
  const env = { ...process.env, ...bus.producer.env };
  execFileSync(binary(), ["relay", "--no-listen", "--until-empty", "--outbox", address], { env });
  const stop = new AbortController();
  await new Consumer(bus.consumer.login).run((message) => {
    handle(message);
    stop.abort();
  }, stop);
  const [saved, handled] = spans.getFinishedSpans();
  assert.equal(handled.spanContext().traceId, saved.spanContext().traceId);
  assert.equal(handled.parentSpanContext.spanId, saved.spanContext().spanId);
});

async function connectMySql(address) {
  const db = await mysql.createConnection(address);
  return { db, query: async (text) => (await db.query(text))[0], close: () => db.end() };
}

for (const kind of ["sqlite", "postgres", "mysql"]) {
  test(`a context that ${kind} cannot store is left out`, async (t) => {
    const [isMySql, isSqlite] = [kind === "mysql", kind === "sqlite"];
    const address = await (isMySql ? createOutgoing() : createOutbox(t, { isSqlite }));
    const table = isMySql ? "storybus_outgoing" : "sender_log";
    const commit = async (traces, select) => {
      const { db, query, close } = await (isMySql ? connectMySql : connect)(address);
      t.after(close);
      await query("BEGIN");
      for (const trace of traces) assert(await enqueue(db, story(), { trace }));
      await query("COMMIT");
      return query(select);
    };
    const traces = [
      { traceparent, tracestate: "desk=1", baggage: "user=ann" },
      { traceparent, tracestate: "desk=\0" },
      { traceparent: 7, tracestate: "desk=1" },
      undefined,
    ];
    const rows = await commit(traces, `SELECT traceparent, tracestate FROM ${table} ORDER BY id`);
    assert.deepEqual(
      rows.map((row) => `${row.traceparent} ${row.tracestate}`),
      [`${traceparent} desk=1`, `${traceparent} null`, "null null", "null null"],
    );
    await commit([], `ALTER TABLE ${table} DROP COLUMN tracestate`);
    assert.equal((await commit(traces, `SELECT id FROM ${table}`)).length, 8);
  });
}
