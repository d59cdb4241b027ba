// The story outbox. The scenarios also test the libraries for Python and Rust.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { binary } from "storybus";
import { enqueue, InvalidMessageError, StoryOutbox, snapshotFromState } from "storybus-client";
import { validate } from "storybus-client/validate";
import { connect, createOutbox } from "./databases.mjs";
import { story, system } from "./support.mjs";

const cases = JSON.parse(readFileSync(process.env.TEST_STORY_SCENARIOS, "utf8"));
const { state } = cases;
const { saveShared } = await import(`${process.env.TEST_EXAMPLES}/shared-story/shared-story.mjs`);

async function open(t, isSqlite) {
  const address = await createOutbox(t, { isSqlite });
  const connection = await connect(address);
  t.after(connection.close);
  return { ...connection, address };
}

async function follow({ db, query, address }, target, steps) {
  const warnings = [];
  const options = { target, logger: { warn: (text) => warnings.push(text) } };
  const plain = new StoryOutbox(system, { ...options, validate: false });
  const validating = new StoryOutbox(system, options);
  const count = async (table, condition = "1 = 1") => {
    const rows = await query(`SELECT 1 FROM ${table} WHERE target = '${target}' AND ${condition}`);
    return rows.length;
  };
  /** Returns the message that the step has enqueued. */
  const call = async (step) => {
    const stories = step.validate ? validating : plain;
    if (step.save) {
      const { topic, correlation_id: correlationId } = step.options ?? {};
      return stories.save(db, { ...state, ...step.save }, { topic, correlationId });
    }
    if (step.event) return stories.enqueueEvent(db, "harbour", step.event, step.with ?? {});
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
      const parked = `SELECT key FROM sender_log WHERE turn = 'first' AND target = '${target}'`;
      const holder = step.held && (await query(parked))[0].key;
      const detail = holder ? `it waits for the parked message ${holder}: why` : step.rule && "why";
      assert.deepEqual(found, [step.status, step.number, step.rule, detail]);
      assert.equal(it?.heldBy, holder);
    } else if (step.problems) {
      const found = (await stories.problems(db)).map((it) => [
        it.storyId,
        it.kind,
        it.state,
        it.rule,
      ]);
      assert.deepEqual(found, step.problems);
    } else if ("rows" in step) {
      assert.equal(await count("storybus_stories", "snapshot IS NOT NULL"), step.rows);
    } else {
      for (const outcome of step.outbox) {
        const turn = outcome === "parked and holding" ? "'first'" : "NULL";
        await query(
          `UPDATE sender_log SET ${cases.outcomes[outcome]}, turn = ${turn}, finished_at = 1,
           last_detail = 'why' WHERE id =
           (SELECT min(id) FROM sender_log WHERE target = '${target}' AND state = 'pending')`,
        );
      }
    }
  };
  await plain.createTable(db);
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
        assert.equal(
          error.rule ?? (error instanceof InvalidMessageError && "invalid"),
          step.raises,
        );
        assert.equal(error.path, step.path);
        return error.message.includes(step.says);
      });
    } else {
      message = await call(step);
      assert.equal(Boolean(message), Boolean(step.event || (step.save && step.number)));
    }
    assert.equal(await count("sender_log"), before + (message ? 1 : 0));
    const warned = warnings.splice(0).map((it) => it.includes(step.warns));
    assert.deepEqual(warned, step.warns ? [true] : []);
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

for (const isSqlite of [true, false]) {
  const dialect = isSqlite ? "sqlite" : "postgresql";
  test(`new adapters take turns by their transaction on ${dialect}`, async (t) => {
    const { db, query } = await open(t, isSqlite);
    const stories = new StoryOutbox(system);
    await stories.createTable(db);
    let previous = Promise.resolve();
    const run = async (sql, values) => {
      if (isSqlite) {
        const statement = db.prepare(sql);
        return statement.reader ? statement.all(...values) : statement.run(...values) && [];
      }
      let n = 0;
      const numbered = sql.replaceAll("?", () => `$${++n}`);
      // pg leaves it to a framework to queue the queries of one connection.
      previous = previous.then(() => db.query(numbered, values));
      return (await previous).rows;
    };
    const adapter = () => ({
      dialect,
      inTransaction: true,
      query: run,
      transaction: assert.fail,
    });
    await query("BEGIN");
    const save = (headline) => stories.save(adapter(), { ...state, headline });
    const results = await Promise.allSettled(["a", 7, "b", "a"].map(save));
    const numbers = results.map((it) => it.value?.story.sequence_number);
    assert.deepEqual(numbers, [1, undefined, 2, 3]);
  });
}

test("the story outbox enqueues a whole character, and never half of one", async (t) => {
  const { db, query } = await open(t, true);
  const stories = new StoryOutbox(system);
  stories.createTable(db);
  query("BEGIN");
  stories.save(db, { ...state, headline: "🔥 \\ud83d \u0001" });
  for (const half of ["🔥".slice(0, 1), "🔥".slice(1), "\\\ud83d"]) {
    const calls = [
      () => stories.save(db, { ...state, headline: half }),
      () => stories.save(db, { ...state, story_id: half }),
      () => stories.enqueueEvent(db, "harbour", "desk.note", { [half]: 1 }),
    ];
    for (const call of calls) assert.throws(call, /half/);
  }
  assert.equal(query("SELECT 1 FROM sender_log").length, 1);
});

test("half of a character is left to the target outside of the story outbox", async (t) => {
  const { db, query } = await open(t, true);
  const slug = "🔥".slice(0, 1);
  query("BEGIN");
  assert(enqueue(db, story().nextSnapshot({ slug }), { target: "partner" }));
  const options = { system, validate: false };
  assert.equal(snapshotFromState(undefined, { ...state, slug }, options).story.slug, slug);
});

test("a refused first save passes on only a topic that a bus takes", async (t) => {
  const { db, query } = await open(t, true);
  const stories = new StoryOutbox(system, { validate: false });
  stories.createTable(db);
  query("BEGIN");
  const inherited = ["\v", "\uffff", "HALF", "\t🔥"].map((end, number) => {
    const own = { ...state, story_id: `s${number}` };
    stories.save(db, own, { topic: `som.sport${end}` });
    // An earlier release could store half of a character.
    query("UPDATE storybus_stories SET snapshot = replace(snapshot, 'HALF', '\\ud83d')");
    query(`UPDATE sender_log SET ${cases.outcomes.refused}, turn = NULL`);
    return stories.save(db, own).envelope.topic;
  });
  assert.deepEqual(inherited, [...Array(3).fill("som.story.context"), "som.sport\t🔥"]);
});

test("the size counts only for a snapshot that is sent", async (t) => {
  const { db, query } = await open(t, true);
  const stories = new StoryOutbox(system);
  stories.createTable(db);
  query("BEGIN");
  const room = 240_000 - Buffer.byteLength(snapshotFromState(undefined, state, { system }).body);
  const full = { ...state, slug: state.slug + "x".repeat(room - 10) };
  // A cause makes the envelope longer.
  const cause = stories.save(db, full);
  assert.equal(snapshotFromState(cause, full, { system, cause }), undefined);
  assert.equal(stories.save(db, full, { cause }), undefined);
  assert.throws(() => stories.save(db, { ...full, story_type: "KILLED" }, { cause }), /bytes/);
});

test("validation is the default, and takes any tags", () => {
  const wrong = { ...state, priority: { level: "SOON" } };
  assert.throws(() => snapshotFromState(undefined, wrong, { system }), /priority/);
  assert(snapshotFromState(undefined, wrong, { system, validate: false }));
  const tags = Array.from({ length: 6000 }, (_, n) => ({ scheme: "newsroom", value: `${n}` }));
  const step = (tags) => snapshotFromState(undefined, { ...state, tags }, { system, validate });
  assert.equal(step(tags).story.tags.length, 6000);
  assert.throws(() => step([{}, { toString: "" }]), { name: "RuleViolationError" });
});

test("the example keeps the parts of another system", async (t) => {
  const { db, query } = await open(t, true);
  const stories = new StoryOutbox(system, { validate, logger: { warn: assert.fail } });
  stories.createTable(db);
  const asset = (asset_id) => ({ asset_id, asset_type: "STILL", status: "READY" });
  const theirs = {
    editorial_gates: [{ gate_id: "legal-1", gate_type: "LEGAL", status: "PENDING" }],
    priority: { level: "HIGH" },
    assets: [asset("photo-1"), asset("ncs-1")],
  };
  const own = { ...state, assets: [asset("ncs-1"), asset("ncs-2")] };
  query("BEGIN");
  const { payload } = await saveShared(stories, db, story("harbour", theirs), own);
  const assets = ["photo-1", "ncs-1", "ncs-2"].map(asset);
  assert.deepEqual(payload, { ...payload, ...theirs, ...state, assets });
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
