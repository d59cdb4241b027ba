import assert from "node:assert/strict";
import { createRequire } from "node:module";
import { test } from "node:test";
import { inspect } from "node:util";
import * as library from "storybus-client";
import { InvalidMessageError, Message, newId, Producer } from "storybus-client";
import { startBus, story, system } from "./support.mjs";

test("import and require give the same classes", () => {
  assert.deepEqual({ ...library }, { ...createRequire(import.meta.url)("storybus-client") });
});

test("ids sort in the order in which they were made", () => {
  const ids = Array.from({ length: 10_000 }, newId);
  assert.deepEqual(ids, [...new Set(ids)].sort());
  for (const id of ids) assert.match(id, /^\w{8}-\w{4}-7\w{3}-[89ab]\w{3}-\w{12}$/);
});

test("text keeps its form however it was saved", () => {
  const text = '{\r\n "message_id": "é", "number": 1.50}\r\n';
  const [marked, utf16] = [`\ufeff${text}`, () => Buffer.from(marked, "utf16le")];
  for (const saved of [text, marked, Buffer.from(marked), utf16(), utf16().swap16()]) {
    assert.equal(new Message(saved).body, text);
  }
});

test("U+FFFE and U+FFFF are escaped, unless the caller gives text", () => {
  const envelope = { "a\uffff": "\\\ufffe" };
  assert.equal(new Message(envelope).body, String.raw`{"a\uffff":"\\\ufffe"}`);
  assert.equal(new Message(JSON.stringify(envelope)).body, JSON.stringify(envelope));
});

test("what is no message is refused", () => {
  const latin1 = Buffer.from('{"a": "é"}', "latin1");
  for (const content of [latin1, "[]", "{", 7, null, undefined, { a: NaN }, { a: 1n }]) {
    assert.throws(() => new Message(content), InvalidMessageError);
  }
});

test("a changed envelope changes neither the text nor the next snapshot", () => {
  const message = story();
  assert(!inspect(message).includes("Hafen"));
  message.payload.headline = "changed";
  assert(!(message.body + message.nextSnapshot({}).body).includes("changed"));
});

test("the bus accepts each next snapshot", async (t) => {
  const asset = (id, status = "READY") => ({ asset_id: id, asset_type: "VIDEO", status });
  // The first producer's clock is ahead, and it speaks a later SOM.
  const ahead = new Date().toJSON().replace("Z", "999-05:00");
  const members = { updated_at: ahead, assets: [asset("a"), asset("b")], new_in_1_1: true };
  const later = { som_version: "1.1.0", topic: "som.story.context.x" };
  const first = new Message({ ...story("harbour", members).envelope, ...later });
  const lifecycle = { phase: "BREAKING", phase_entered_at: "2026-01-05T06:30:00Z" };
  const second = first.nextSnapshot({ story_type: "ACTIVE", lifecycle, headline: undefined });
  const assets = [asset("c"), asset("a", "INVALIDATED")];
  const third = second.nextSnapshot({ assets }, { cause: first });
  const last = third.nextSnapshot({ story_type: "KILLED" });
  const producer = new Producer((await startBus(t)).producer.login);
  for (const { tolerated } of await producer.publishAll([first, second, third, last])) {
    assert.equal(tolerated.map((it) => it.rule).join(), "story-context.additionalProperties");
  }
  assert.deepEqual(last.story.assets, [asset("a", "INVALIDATED"), asset("b"), asset("c")]);
  assert.deepEqual([last.story.sequence_number, last.envelope.topic], [4, later.topic]);
  assert.equal(third.envelope.causation_id, first.messageId);
});

test("neither a mistyped year nor a rounded number is handed on", () => {
  const mistyped = story("a", { updated_at: "2926-01-05T06:30:00Z" });
  assert(mistyped.nextSnapshot({}).story.updated_at < "29");
  const text = story("a", { extensions: { "com.a.id": 7 } }).body.replace(
    ":7}",
    ":9007199254740993}",
  );
  assert.throws(() => new Message(text).nextSnapshot({}), /extensions\/com.a.id is too large/);
});

test("the messages of a story share their correlation_id", () => {
  const create = (payload, options) => Message.create("acme.x", payload, { system, ...options });
  const first = create({ story_id: "ferry-strike" });
  // Each language derives this one.
  assert.equal(first.correlationId, "8b49babb-e678-5c2d-bc99-5a65f8753d8b");
  assert.notEqual(create({ story_id: "other" }).correlationId, first.correlationId);
  assert.equal(create({}, { cause: first }).correlationId, first.correlationId);
  const own = create({ story_id: "own" }, { correlationId: create({}).correlationId });
  const nameless = create({});
  const caused = (story_id, cause) => create({ story_id }, { cause }).correlationId;
  assert.equal(caused("ferry-strike", own), first.correlationId);
  assert.equal(caused("own", own), own.correlationId);
  assert.equal(caused("own", nameless), nameless.correlationId);
  assert.notEqual(create({}).correlationId, create({}).correlationId);
  assert.throws(() => Message.create("telling.ended", {}, { system }), /correlationId/);
});
