// A scripted bus, a clock that needs no waiting, and messages.
// Run these tests with clients/check: they need the program, PostgreSQL and the package.

import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { server } from "storybus";
import { Message } from "storybus-client";

export const system = { system_id: "demo-ncs", system_type: "ncs" };
export const logger = { warn() {} };

export function story(storyId = "harbour", members = {}) {
  const payload = {
    story_id: storyId,
    slug: "HARBOUR",
    headline: "Hafen öffnet ⚓",
    story_type: "PLANNED",
    sequence_number: 1,
    updated_at: "2026-01-05T06:30:00Z",
  };
  return Message.create("story.context", { ...payload, ...members }, { system });
}

export function snapshots(count, storyId = "harbour") {
  const messages = [story(storyId)];
  while (messages.length < count) messages.push(messages.at(-1).nextSnapshot({}));
  return messages;
}

/** The same message in text that no JSON writer would give back. */
export function untidy({ body }) {
  const extensions =
    '{ "extensions": {"com.acme.fee": 1.50, "com.acme.place": "caf\\u00e9\\/1"},\t';
  return new Message(extensions + body.slice(1));
}

/** A story's number, its epoch, and whether an inbox takes that snapshot after those before. */
export const AROUND_RESETS = [
  [200, undefined, true],
  [3, "1790000000000", true],
  [2, "1790000000000", false],
  [201, undefined, false],
  [4, "1790000000000", true],
  [1, "1790000000001", true],
  [5, "1790000000000", false],
];

export const label = ({ payload }) => `${payload.story_id}${payload.sequence_number}`;
export const bodies = (messages) => messages.map((message) => message.body);
export const wait = (seconds) => new Promise((resolve) => setTimeout(resolve, seconds * 1000));
export const now = () => performance.now() / 1000;
export const accepted = (body) => ({ accepted: true, message_id: JSON.parse(body).message_id });
export const refusal = (rule) => ({ violations: [{ source: "policy", rule, message: "no" }] });
export const reply = (status, body, headers) => Response.json(body ?? null, { status, headers });
export const failure = (promise) => promise.then(assert.fail, (error) => error);

export async function startBus(t, options) {
  const bus = await server(options);
  t.after(bus.stop);
  return bus;
}

export function temporaryFolder(t) {
  const folder = mkdtempSync(join(tmpdir(), "storybus-client-"));
  t.after(() => rmSync(folder, { recursive: true }));
  return folder;
}

/** Runs work on a clock that jumps to the next timer. No timer may be left afterwards. */
export async function simulate(work) {
  const real = { setTimeout, clearTimeout };
  const timers = new Set();
  let [time, isDone] = [0, false];
  performance.now = () => time;
  globalThis.setTimeout = (callback, ms) => {
    const timer = { callback, at: time + ms };
    timers.add(timer);
    return timer;
  };
  globalThis.clearTimeout = (timer) => timers.delete(timer);
  try {
    const result = work();
    const finish = () => {
      isDone = true;
    };
    result.then(finish, finish);
    for (;;) {
      await new Promise(setImmediate);
      if (isDone) break;
      const [next] = [...timers].sort((a, b) => a.at - b.at);
      assert(next && time < 1e8, "the test waits for ever");
      timers.delete(next);
      time = next.at;
      next.callback();
    }
    assert.equal(timers.size, 0, "a timer keeps the process alive");
    return await result;
  } finally {
    Object.assign(globalThis, real);
    delete performance.now;
  }
}

/** Issues tokens, and lets a function answer the other requests. */
export function scripted(answer) {
  const bus = { logins: 0, requests: [] };
  const fetch = async (url, init) => {
    if (url.endsWith("/oauth/token")) {
      const token = { access_token: `token${++bus.logins}`, expires_in: 3600 };
      return reply(200, token, { "storybus-batch": "100" });
    }
    const request = { ...init, url: new URL(url), at: now() };
    bus.requests.push(request);
    return answer(request);
  };
  bus.options = { url: "http://127.0.0.1:1", clientId: "p1", clientSecret: "s", fetch, logger };
  return bus;
}
