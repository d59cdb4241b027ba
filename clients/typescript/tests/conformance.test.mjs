// The public SDK's cases. clients/check leaves this file out unless it was given their folder.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { Message, Producer, RefusedError, UnavailableError } from "storybus-client";
import { failure, now, reply, scripted, simulate, startBus } from "./support.mjs";

const MESSAGE_ID = "01920000-0000-7000-8000-000000000001";
const BODY = `{"message_id": "${MESSAGE_ID}"}`;

const load = (name) => JSON.parse(readFileSync(`${process.env.TEST_SDK_CASES}/${name}`, "utf8"));

function cases(kind, run) {
  const listed = load(`cases/${kind}.json`).cases;
  assert(listed.length > 0);
  for (const each of listed) test(`${kind}: ${each.id}`, (t) => run(each, t));
}

async function publish(responses, maxAttempts) {
  const [waiting, ends] = [[...responses], []];
  const bus = scripted(async ({ signal }) => {
    const response = waiting.shift();
    if (response === "timeout") await new Promise((end) => signal.addEventListener("abort", end));
    ends.push(now());
    if (typeof response === "string") throw new TypeError("fetch failed");
    const text = JSON.stringify(response.body).replace("{message_id}", MESSAGE_ID);
    return reply(response.status, JSON.parse(text), response.headers);
  });
  const producer = new Producer({ ...bus.options, maxAttempts });
  const result = await simulate(() => producer.publish(BODY).catch((error) => error));
  const pauses = bus.requests.slice(1).map(({ at }, n) => Math.round((at - ends[n]) * 1000));
  return { result, bus, pauses: pauses.filter(Boolean) };
}

cases("retry", async ({ responses, expect }, t) => {
  t.mock.method(Math, "random", () => 1);
  if (expect.rule === "commit.contention") {
    // This bus records nothing under contention, and asks for the same bytes again.
    responses = Array(5).fill(responses[0]);
    expect = { outcome: "unavailable", attempts: 5, delays_ms: [500, 1000, 2000, 4000] };
  }
  const { result, bus, pauses } = await publish(responses, 5);
  if (result instanceof Error) {
    assert.equal(result.name.toLowerCase(), `${expect.outcome}error`);
    assert(result.message.includes(expect.rule ?? expect.last_rule ?? ""));
  } else {
    assert.equal(result.duplicate ? "duplicate" : "accepted", expect.outcome);
  }
  const sent = bus.requests.map((request) => request.body);
  assert.deepEqual(sent, Array(expect.attempts).fill(BODY));
  assert.deepEqual(pauses, expect.delays_ms);
  assert.equal(bus.logins, expect.token_fetches ?? 1);
});

cases("verdicts", async ({ response, expect }) => {
  const { result, bus } = await publish([response, response], 2);
  if (expect.kind !== "refused") {
    assert.equal(result.duplicate, expect.kind === "duplicate");
    assert.equal(result.messageId, expect.message_id ?? MESSAGE_ID);
    if ("family" in expect) assert.equal(result.family, expect.family);
    const tolerated = result.tolerated.map((it) => it.rule);
    assert.deepEqual(tolerated, expect.tolerated_rules ?? []);
  } else if (expect.retry === "backoff" || expect.rule === "commit.contention") {
    assert(result instanceof UnavailableError && result.message.includes(expect.rule));
    assert.deepEqual([bus.requests.length, bus.logins], [2, 1]);
  } else {
    assert(result instanceof RefusedError && result.status === response.status);
    assert.deepEqual(result.rules, expect.rules ?? [expect.rule]);
    assert.equal(result.violations[0].source, expect.source);
    if (expect.path) assert.equal(result.violations[0].path, expect.path);
    const attempts = expect.retry === "refresh_token" ? 2 : 1;
    assert.deepEqual([bus.requests.length, bus.logins], [attempts, attempts]);
  }
});

cases("envelope", ({ input, follow, expect }, t) => {
  // The public SDK invents a correlation_id, which breaks a story's order.
  if (!follow) input.correlation_id ??= "01a09158-0560-7000-8000-000000000001";
  t.mock.timers.enable({ apis: ["Date"], now: Date.parse(load("cases/envelope.json").clock) });
  const create = () =>
    Message.create(input.message_type, input.payload, {
      ...input,
      system: input.originating_system,
      correlationId: input.correlation_id,
      messageId: input.message_id,
      cause: follow && new Message(follow),
    });
  if (expect.error) return assert.throws(create, { message: new RegExp(`^${expect.error} `) });
  const envelope = JSON.parse(create().body);
  assert.deepEqual(envelope, { ...envelope, ...expect.fields });
  for (const name of expect.absent ?? []) assert(!(name in envelope));
  for (const [name, start] of Object.entries(expect.uuidv7 ?? {})) {
    assert.match(envelope[name], new RegExp(`^${start}...-[89ab]`));
  }
});

test("validation, which the library leaves to the bus", async (t) => {
  const producer = new Producer((await startBus(t)).producer.login);
  const listed = load("cases/validation.json").cases;
  assert(listed.length > 0);
  for (const { id, file, select, wrap, expect } of listed) {
    const saved = load(`../som-1.0/examples/${file}`);
    let envelope = select ? saved[select] : saved;
    if (wrap) {
      const wrapper = JSON.stringify(load("suite.json").wrap_envelope);
      envelope = { ...JSON.parse(wrapper.replaceAll("{message_type}", wrap)), payload: envelope };
    }
    envelope.originating_system.system_id = "demo-ncs";
    const result = producer.validate(envelope);
    if (expect.ok) assert.equal((await result).family, expect.family, id);
    else assert.deepEqual([...new Set((await failure(result)).rules)].sort(), expect.rules, id);
  }
});
