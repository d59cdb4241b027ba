// The programs of clients/checks/chaos.py: chaos-client.mjs make|produce|consume|batch NUMBER…

import { appendFileSync, readFileSync } from "node:fs";
import Database from "better-sqlite3";
import { Consumer, Inbox, Message, Producer } from "storybus-client";
import { story, system } from "./support.mjs";

const options = { timeoutMs: 2000, patienceMs: 120_000 };
const runOptions = { visibilitySeconds: 3, retryDelaySeconds: 0 };
const lines = (file) => readFileSync(file, "utf8").split("\n").filter(Boolean);

/** Half of the messages are no snapshots: the bus does not check their order. */
function make(stories, length) {
  for (let number = 0; number < stories; number++) {
    let snapshot = story(`story-${number}`);
    for (let count = 0; count < length; count += 2) {
      const note = Message.create("acme.note", {}, { system, cause: snapshot });
      appendFileSync("messages.ndjson", `${snapshot.body}\n${note.body}\n`);
      snapshot = snapshot.nextSnapshot({});
    }
  }
}

async function produce() {
  const [producer, done, stories] = [new Producer(options), new Set(lines("confirmed")), {}];
  for (const message of lines("messages.ndjson").map((line) => new Message(line))) {
    stories[message.correlationId] ??= [];
    if (!done.has(message.messageId)) stories[message.correlationId].push(message);
  }
  const publish = async (messages) => {
    while (messages.length > 0) {
      const portion = messages.splice(0, 4);
      const results = await (Math.random() < 0.3
        ? producer.publishAll(portion)
        : Promise.all(portion.map((message) => producer.publish(message))));
      appendFileSync("confirmed", results.map((it) => `${it.messageId}\n`).join(""));
    }
  };
  await Promise.all(Object.values(stories).map(publish));
}

async function consume() {
  const [db, inbox] = [new Database("effects.db", { timeout: 60_000 }), new Inbox("desk")];
  inbox.createTable(db);
  const commit = db.transaction((message) => {
    const table = inbox.record(db, message) ? "effects" : "repeats";
    db.prepare(`INSERT INTO ${table} VALUES (?)`).run(message.body);
    if (Math.random() < 0.01) throw new Error("fails before its commit");
  });
  const handle = (message) => {
    commit(message);
    if (Math.random() < 0.01) throw new Error("fails after its commit");
  };
  await new Consumer(options).run(handle, runOptions);
}

/** Receives batches, without an inbox. */
async function batch() {
  const db = new Database("effects.db", { timeout: 60_000 });
  const handle = (message) => {
    if (Math.random() < 0.01) throw new Error("fails");
    db.prepare("INSERT INTO calls VALUES (?)").run(message.body);
  };
  await new Consumer(options).run(handle, { ...runOptions, maxMessages: 10 });
}

const [verb, ...numbers] = process.argv.slice(2);
await { make, produce, consume, batch }[verb](...numbers.map(Number));
