// Ends a function before and after its calls. `run` fills in SETTINGS, and app.mjs imports this.

import { appendFileSync, readFileSync } from "node:fs";
import { DynamoDBClient } from "@aws-sdk/client-dynamodb";

const { calls, folder, every } = JSON.parse("SETTINGS");

function reach(moment, call) {
  if (!call.match(calls)) return;
  const [name] = /Save|Relay|Project/.exec(process.env.AWS_LAMBDA_FUNCTION_NAME);
  const point = `${folder}/${name} ${moment} ${call}`;
  appendFileSync(point, ` ${process.pid}`);
  if (readFileSync(point, "utf8").split(" ").lastIndexOf(`${process.pid}`) % every !== 1) return;
  appendFileSync(`${point}.${process.pid}.ended`, "");
  process.kill(process.pid, "SIGKILL");
}

function wrap(owner, method, nameOf) {
  const inner = owner[method];
  owner[method] = async function (first, ...rest) {
    reach("before", nameOf(first));
    const result = await inner.call(this, first, ...rest);
    reach("after", nameOf(first));
    return result;
  };
}

wrap(DynamoDBClient.prototype, "send", (it) => it.constructor.name.replace(/^_|Command\d*$/g, ""));
wrap(globalThis, "fetch", () => "Publish");
