// Delivers the lines of standard input to a bus through pg-boss, for bench/distance.py.
/// <reference path="./pg-boss-types.d.ts" />
import { readFileSync } from "node:fs";
import { argv, env, exit } from "node:process";
import PgBoss from "pg-boss";

const UNDER_WAY = 64;
const [near, far, mode] = argv.slice(1);
const lines = readFileSync(0, "utf8").split("\n");
const { base_url, tenant, producer } = JSON.parse(readFileSync(env.STORYBUS_CREDENTIALS, "utf8"));
const { client_id, client_secret } = producer;
const form = new URLSearchParams({ grant_type: "client_credentials", client_id, client_secret });
const token = await (await fetch(`${base_url}oauth/token`, { method: "POST", body: form })).json();
const headers = { authorization: `Bearer ${token.access_token}`, "content-type": "application/json" };
const url = `${base_url}tenants/${tenant}/messages`;

const application = await new PgBoss(near).start();
await application.createQueue("bus");
await application.insert(lines.map((body) => ({ name: "bus", data: { body } })));

/** @param {import("pg-boss").Job} job */
async function deliver(job) {
  const answer = await fetch(url, { method: "POST", headers, body: job.data.body });
  if (!answer.ok) throw new Error(await answer.text());
  await answer.arrayBuffer();
}

const boss = await new PgBoss(far).start();
if (mode === "work") {
  // Half a second is its shortest interval.
  const options = { batchSize: UNDER_WAY, pollingIntervalSeconds: 0.5 };
  await boss.work("bus", options, (jobs) => Promise.all(jobs.map(deliver)));
  while (await application.getQueueSize("bus", { before: "completed" })) {
    await new Promise((resolve) => setTimeout(resolve, 500));
  }
} else {
  for (;;) {
    const jobs = await boss.fetch("bus", { batchSize: UNDER_WAY });
    if (!jobs.length) break;
    await Promise.all(jobs.map(deliver));
    await boss.complete(
      "bus",
      jobs.map((job) => job.id),
    );
  }
}
exit();
