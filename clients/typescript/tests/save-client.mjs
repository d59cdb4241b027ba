// The TypeScript program of clients/checks/saves.py: save-client.mjs create|age|report|PLAN

import { readFileSync } from "node:fs";
import { RuleViolationError, StoryOutbox } from "storybus-client";
import { connect } from "./databases.mjs";
import { system } from "./support.mjs";

const stories = new StoryOutbox(system, { validate: false });
const validating = new StoryOutbox(system);
const { db, query, close, isSqlite } = await connect(process.env.STORYBUS_OUTBOX);
const task = process.argv[2];

if (task === "create") {
  if (!isSqlite) await query("CREATE SCHEMA planning");
  await stories.createTable(db);
  await query(`CREATE TABLE saves (id ${isSqlite ? "INTEGER" : "SERIAL"} PRIMARY KEY, line TEXT)`);
} else if (task === "age") {
  await query("UPDATE sender_log SET finished_at = 1");
} else if (task === "report") {
  const steps = (await query("SELECT line FROM saves ORDER BY id")).map((it) =>
    JSON.parse(it.line),
  );
  const states = {};
  for (const id of new Set(steps.map((it) => it.state.story_id))) {
    states[id] = (await stories.status(db, id))?.state;
  }
  const problems = (await stories.problems(db)).map((it) => it.storyId);
  console.log(JSON.stringify({ steps, states, problems }));
} else {
  for (const line of readFileSync(task, "utf8").trim().split("\n")) {
    const step = { ...JSON.parse(line), is_enqueued: false, has_raised: false };
    const topic = (await stories.status(db, step.state.story_id)) ? undefined : step.topic;
    await query("BEGIN");
    try {
      const outbox = step.validate ? validating : stories;
      step.is_enqueued = Boolean(await outbox.save(db, step.state, { topic: topic ?? undefined }));
    } catch (error) {
      step.has_raised = error instanceof RuleViolationError;
      if (error.rule === "story_type.left_terminal") step.rollback = true;
      else if (!step.has_raised) throw error;
    }
    // The story is locked, so the ids have the order of its saves.
    await query(`INSERT INTO saves (line) VALUES ('${JSON.stringify(step)}')`);
    await query(step.rollback ? "ROLLBACK" : "COMMIT");
  }
}
await close();
