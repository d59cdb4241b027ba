// Compiled, never run. The declarations of these frameworks need --skipLibCheck.

import { sql } from "drizzle-orm";
import type { NodePgDatabase } from "drizzle-orm/node-postgres";
import type { Knex } from "knex";
import type { Connection, Pool } from "mysql2/promise";
import { enqueue, fromDrizzle, Inbox, type Message } from "storybus-client";

export async function handlers(knex: Knex, drizzle: NodePgDatabase, message: Message) {
  const inbox = new Inbox("desk");
  await inbox.handle(knex, message, (tx, it) => tx("headlines").insert({ id: it.messageId }));
  await knex.transaction((tx): Promise<boolean> => enqueue(tx, message));
  await inbox.handle(fromDrizzle(drizzle, sql), message, async (tx) => {
    await tx.execute(sql`SELECT 1`);
    await enqueue(fromDrizzle(tx, sql), message);
    // @ts-expect-error: it has the type of Drizzle's transaction
    tx.raw("SELECT 1");
  });
}

export async function onMySql(pool: Pool, connection: Connection, message: Message) {
  const inbox = new Inbox("desk");
  await inbox.handle(pool, message, (tx) => tx.execute("SELECT ?", [tx.threadId]));
  await inbox.handle(connection, message, (tx): Promise<boolean> => enqueue(tx, message));
}
