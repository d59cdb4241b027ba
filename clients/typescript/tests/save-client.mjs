// The TypeScript program of clients/checks/saves.py: save-client.mjs create|log|PLAN

import { readFileSync } from "node:fs";
import { StoryOutbox } from "storybus-client";
import { connect } from "./databases.mjs";
import { system } from "./support.mjs";

const stories = new StoryOutbox(system);
const { db, query, close, isSqlite } = await connect(process.env.STORYBUS_OUTBOX);
const task = process.argv[2];

if (task === "create") {
  await stories.createTable(db);
  await query(`CREATE TABLE saves (id ${isSqlite ? "INTEGER" : "SERIAL"} PRIMARY KEY, line TEXT)`);
} else if (task === "log") {
  for (const { line } of await query("SELECT line FROM saves ORDER BY id")) console.log(line);
} else {
  for (const line of readFileSync(task, "utf8").trim().split("\n")) {
    const step = JSON.parse(line);
    await query("BEGIN");
    try {
      step.is_enqueued = Boolean(await stories.save(db, step.state));
      // The story is locked, so the ids have the order of its saves.
      await query(`INSERT INTO saves (line) VALUES ('${JSON.stringify(step)}')`);
    } catch (error) {
      if (error.rule !== "story_type.left_terminal") throw error;
    }
    await query(step.rollback ? "ROLLBACK" : "COMMIT");
  }
}
await close();
