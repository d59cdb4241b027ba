// The TypeScript program of clients/checks/verdicts.py: verdict-client.mjs FILE

import { readFileSync } from "node:fs";
import { RuleViolationError } from "storybus-client";
import { validate } from "storybus-client/validate";

for (const line of readFileSync(process.argv[2], "utf8").split("\n")) {
  try {
    validate(line);
    console.log("null");
  } catch (error) {
    if (!(error instanceof RuleViolationError)) throw error;
    console.log(JSON.stringify([error.rule, error.path]));
  }
}
