// The story outbox. The scenarios also test the libraries for Python and Rust.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { binary } from "storybus";
import { InvalidMessageError, StoryOutbox, snapshotFromState } from "storybus-client";
import { connect, createOutbox } from "./databases.mjs";
import { story, system } from "./support.mjs";

const cases = JSON.parse(readFileSync(process.env.TEST_STORY_SCENARIOS, "utf8"));
const { state } = cases;

async function open(t, isSqlite) {
  const address = await createOutbox(t, { isSqlite });
  const connection = await connect(address);
  t.after(connection.close);
  return { ...connection, address };
}

async function follow({ db, query, address }, target, steps) {
  const stories = new StoryOutbox(system, { target });
  const count = async (table, condition = "1 = 1") => {
    const rows = await query(`SELECT 1 FROM ${table} WHERE target = '${target}' AND ${condition}`);
    return rows.length;
  };
  /** Returns the message that the step has enqueued. */
  const call = async (step) => {
    if (step.save) {
      const { topic, correlation_id: correlationId } = step.options ?? {};
      return stories.save(db, { ...state, ...step.save }, { topic, correlationId });
    }
    if (step.event) return stories.enqueueEvent(db, "harbour", step.event, {});
    if (step.adopt) {
      const { adopted } = cases;
      const payload = { ...adopted.payload, ...state, ...step.adopt };
      const envelope = { ...adopted, payload, som_version: step.som_version ?? "1.0.0" };
      assert.equal(await stories.adopt(db, envelope), step.gives);
    } else if ("forget" in step) {
      assert.equal(await stories.forget(db, "harbour"), step.forget);
    } else if ("status" in step) {
      const it = await stories.status(db, "harbour");
      const found = [it?.state ?? null, it?.snapshot.story.sequence_number, it?.rule, it?.detail];
      assert.deepEqual(found, [step.status, step.number, step.rule, step.rule && "why"]);
    } else if ("rows" in step) {
      assert.equal(await count("storybus_stories", "snapshot IS NOT NULL"), step.rows);
    } else {
      for (const outcome of step.outbox) {
        await query(
          `UPDATE sender_log SET ${cases.outcomes[outcome]}, turn = NULL, finished_at = 1,
           last_detail = 'why' WHERE id =
           (SELECT min(id) FROM sender_log WHERE target = '${target}' AND state = 'pending')`,
        );
      }
    }
  };
  await stories.createTable(db);
  for (const step of steps) {
    if (step.purge) {
      execFileSync(binary(), ["outbox", "purge", "--older-than", "7d", "--outbox", address], {
        stdio: "pipe",
      });
      assert.equal(await count("sender_log"), 0);
      continue;
    }
    const before = await count("sender_log");
    await query("BEGIN");
    let message;
    if (step.raises) {
      await assert.rejects(call(step), (error) => {
        assert.equal(error instanceof InvalidMessageError ? "invalid" : error.rule, step.raises);
        return error.message.includes(step.says);
      });
    } else {
      message = await call(step);
      assert.equal(Boolean(message), Boolean(step.event || (step.save && step.number)));
    }
    assert.equal(await count("sender_log"), before + (message ? 1 : 0));
    await query(step.rollback ? "ROLLBACK" : "COMMIT");
    if (!message) continue;
    const { envelope } = message;
    assert.deepEqual(envelope, { ...envelope, ...step.envelope, originating_system: system });
    if (!step.save) continue;
    const stamps = { sequence_number: step.number, updated_at: message.story.updated_at };
    assert.deepEqual(message.payload, { ...state, ...(step.payload ?? step.save), ...stamps });
  }
}

for (const isSqlite of [true, false]) {
  test(`the scenarios hold on ${isSqlite ? "SQLite" : "PostgreSQL"}`, async (t) => {
    const connection = await open(t, isSqlite);
    for (const [number, [name, steps]] of Object.entries(cases.scenarios).entries()) {
      await t.test(name, () => follow(connection, `bus-${number}`, steps));
    }
  });
}

test("better-sqlite3 gets results, not promises, and needs a transaction", async (t) => {
  const { db } = await open(t, true);
  const stories = new StoryOutbox(system);
  db.exec(readFileSync("stories.sql", "utf8"));
  assert.throws(() => stories.save(db, state), /no open transaction/);
  const saved = db.transaction(() => stories.save(db, state))();
  assert.equal(stories.status(db, "harbour").snapshot.body, saved.body);
});

test("saves that share a transaction take turns, also after an error", async (t) => {
  const { db, query } = await open(t, false);
  const stories = new StoryOutbox(system);
  await stories.createTable(db);
  await query("BEGIN");
  const save = (headline) => stories.save(db, { ...state, headline });
  const results = await Promise.allSettled(["a", 7, "b", "c"].map(save));
  const numbers = results.map((it) => it.value?.story.sequence_number);
  assert.deepEqual(numbers, [1, undefined, 2, 3]);
});

test("the pure step takes dates, leaves the state alone, and refuses too much", () => {
  const asset = { asset_id: "a", asset_type: "STILL", status: "READY" };
  const ahead = new Date(Date.now() + 86_400_000).toJSON();
  const last = story("harbour", { assets: [asset], updated_at: ahead });
  const lifecycle = { phase: "BREAKING", phase_entered_at: new Date(0) };
  const active = Object.freeze({ ...state, story_type: "ACTIVE", lifecycle, tags: undefined });
  const next = snapshotFromState(last, active, { system });
  assert.deepEqual([next.story.updated_at, next.story.assets[0].status], [ahead, "INVALIDATED"]);
  assert.equal(snapshotFromState(next, active, { system }), undefined);
  for (const members of [{ headline: "é".repeat(120_000) }, { story_id: "other" }]) {
    const step = () => snapshotFromState(last, { ...state, ...members }, { system });
    assert.throws(step, InvalidMessageError);
  }
});
