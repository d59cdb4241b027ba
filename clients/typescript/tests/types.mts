// Compiled, never run. clients/check also compiles it as CommonJS.

import type Database from "better-sqlite3";
import type { Pool, PoolClient } from "pg";
import { enqueue, Inbox, Message, StoryOutbox, type som } from "storybus-client";
import { validate } from "storybus-client/validate";

const system: som.OriginatingSystem = { system_id: "a", system_type: "ncs" };

export function payloads(message: Message, story: som.StoryContext): string | undefined {
  Message.create("story.context", story, { system });
  Message.create("acme.weather", { anything: 1 }, { system });
  // @ts-expect-error: the payload of another type
  Message.create("link.committed", story, { system });
  // @ts-expect-error: not in the enumeration
  message.nextSnapshot({ story_type: "DRAFT" });
  return message.is("link.committed") ? message.payload.link_id : message.story?.headline;
}

export function drivers(db: Database.Database, client: PoolClient, pool: Pool, message: Message) {
  const now: boolean = enqueue(db, message);
  const later: Promise<boolean> = new Inbox("desk").record(client, message);
  const purged: Promise<number> = new Inbox("desk").purge(pool, new Date());
  return [now, later, purged];
}

export async function handlers(db: Database.Database, pool: Pool, message: Message) {
  await new Inbox("desk").handle(db, message, (tx) => tx.pragma("user_version"));
  await new Inbox("desk").handle(
    pool,
    message,
    async (tx, it) => (await tx.query(it.messageId)).rows,
  );
}

export function stories(db: Database.Database, client: PoolClient, state: som.StoryState) {
  const outbox = new StoryOutbox(system, { validate });
  const now: Message | undefined = outbox.save(db, { ...state, story_type: "KILLED", tags: null });
  const later: Promise<Message | undefined> = outbox.save(client, state);
  // @ts-expect-error: not in the enumeration
  outbox.save(db, { ...state, story_type: "KILED" });
  // @ts-expect-error: the payload of another type
  outbox.enqueueEvent(db, "harbour", "link.committed", state);
  return [now, later];
}
