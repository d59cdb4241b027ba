// Delivers the lines of standard input to a bus through pg-boss, for bench/distance.py.
/// <reference path="./pg-boss-types.d.ts" />
import { readFileSync } from "node:fs";
import { argv, env, exit } from "node:process";
import { PgBoss } from "pg-boss";

const UNDER_WAY = 64;
const [near, far, policy, workers] = argv.slice(1);
const lines = readFileSync(0, "utf8").split("\n");
const { base_url, producer } = JSON.parse(readFileSync(env.STORYBUS_CREDENTIALS, "utf8"));
const { client_id, client_secret } = producer;
const form = new URLSearchParams({ grant_type: "client_credentials", client_id, client_secret });
const token = await (await fetch(`${base_url}oauth/token`, { method: "POST", body: form })).json();
const headers = { authorization: `Bearer ${token.access_token}`, "content-type": "application/x-ndjson" };
const openTelemetry = { enabled: false };

const application = await new PgBoss({ connectionString: near, openTelemetry }).start();
await application.createQueue("bus", { policy });
if (policy === "key_strict_fifo") {
  // The jobs of one insert would have the same time, and so no order.
  for (const body of lines) await application.insert("bus", [{ data: { body }, singletonKey: "story" }]);
} else {
  await application.insert(
    "bus",
    lines.map((body) => ({ data: { body } })),
  );
}
await application.getDb().executeSql("ANALYZE");

let left = lines.length;
const { promise: delivered, resolve } = Promise.withResolvers();

/** @param {import("pg-boss").Job[]} jobs */
async function deliver(jobs) {
  const body = jobs.map((job) => job.data.body).join("\n");
  const answer = await fetch(`${base_url}jwt/messages:batch`, { method: "POST", headers, body });
  /** @type {{ results: { status: number }[] }} */
  const { results } = await answer.json();
  if (results.some((it) => it.status >= 300)) throw new Error(JSON.stringify(results));
  left -= jobs.length;
  if (!left) resolve(undefined);
}

const boss = await new PgBoss({ connectionString: far, openTelemetry }).start();
// Only a full batch is followed by the next at once, and a story has one job to fetch.
const batchSize = policy === "key_strict_fifo" ? 1 : UNDER_WAY;
const options = { batchSize, burstWhenBatchFull: true, pollingIntervalSeconds: 0.5, localConcurrency: Number(workers) };
await boss.work("bus", options, deliver);
await delivered;
await boss.stop();
exit();
