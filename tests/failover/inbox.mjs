// A consumer whose inbox has this kind of connections: inbox.mjs KIND URL
// The settings are those of docs/clients.md, with 5 seconds for its minute.

import process from "node:process";
import { sql } from "drizzle-orm";
import { drizzle } from "drizzle-orm/node-postgres";
import knex from "knex";
import pg from "pg";
import { Consumer, fromDrizzle, Inbox } from "storybus-client";

const [kind, connectionString] = process.argv.slice(2);

function pool(settings) {
  return new pg.Pool({ connectionString, ...settings }).on("error", console.error);
}

const [db, method] = {
  pg: () => [pool(), "query"],
  knex: () => {
    const pool = { maxConnectionLifetimeMillis: 5000 };
    return [knex({ client: "pg", connection: connectionString, pool }), "raw"];
  },
  drizzle: () => {
    const own = pool({ maxLifetimeSeconds: 5 });
    own.on("connect", (it) => it.on("error", console.error));
    return [fromDrizzle(drizzle(own), sql), "execute"];
  },
}[kind]();

const inbox = new Inbox(kind);
const store = (tx, it) => tx[method](`INSERT INTO effects VALUES ('${kind}', '${it.messageId}')`);
const retries = { retryDelaySeconds: 1, maxRetryDelaySeconds: 2 };
await new Consumer().run((it) => inbox.handle(db, it, store), retries);
