// The bus under test, and a newsroom on it.
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout } from "node:timers/promises";

// A developer's own settings must not reach the programs that the tests start.
for (const name of Object.keys(process.env)) {
  if (name.startsWith("STORYBUS_") && name !== "STORYBUS_TESTED") delete process.env[name];
}

const tested = process.env.STORYBUS_TESTED;
export const onAws = tested.endsWith(".json");
const readJson = (file) => JSON.parse(readFileSync(file, "utf8"));

/** Waits until `find` returns something. On AWS the archive and the activity lag behind. */
export async function eventually(find) {
  for (const deadline = Date.now() + 120_000; ; await setTimeout(200)) {
    const found = await find();
    if (found) return found;
    assert(Date.now() < deadline, `never happened: ${find}`);
  }
}

export class Bus {
  directory = mkdtempSync(join(tmpdir(), "storybus-console-"));
  tokens = new Map();
  port = 0;

  async start(...flags) {
    const data = join(this.directory, "data");
    if (!onAws) {
      const words = ["serve", "--demo", "--data", data, "--addr", `127.0.0.1:${this.port}`, ...flags];
      this.process = spawn(tested, words);
      this.ended = once(this.process, "exit");
      this.output = "";
      for (const stream of [this.process.stdout, this.process.stderr]) stream.on("data", (text) => (this.output += text));
      process.on("exit", () => this.process.kill());
      [this.signInLink] = await eventually(() => {
        assert.equal(this.process.exitCode, null, this.output);
        return this.output.match(/http\S+ticket=\S+/);
      });
    }
    this.credentialsFile = onAws ? tested : join(data, "credentials.json");
    this.credentials = readJson(this.credentialsFile);
    this.console = new URL("../console/", this.credentials.base_url).href;
    this.port = new URL(this.console).port;
    return this;
  }

  async stop() {
    this.process?.kill();
    await this.ended;
  }

  async remove() {
    await this.stop();
    rmSync(this.directory, { recursive: true });
  }

  async call({ client_id, client_secret }, path, body, method = body ? "POST" : "GET") {
    const base = this.credentials.base_url;
    if (!this.tokens.has(client_id)) {
      const form = new URLSearchParams({ grant_type: "client_credentials", client_id, client_secret });
      const answer = await fetch(`${base}oauth/token`, { method: "POST", body: form });
      this.tokens.set(client_id, (await answer.json()).access_token);
    }
    const headers = { authorization: `Bearer ${this.tokens.get(client_id)}`, "content-type": "application/json" };
    const answer = await fetch(base + path, { method, headers, body: JSON.stringify(body) });
    return JSON.parse((await answer.text()) || "{}");
  }

  async manage(path, body, method) {
    const answer = await this.call(this.credentials.operator, `admin/${path}`, body, method);
    assert.equal(answer.violations, undefined);
    return answer;
  }
}

/** A workspace with the story of `events/story`: `web` has all of it, `graphics` rejected two snapshots. */
export class Newsroom {
  static async open(bus, name = "Harbour News") {
    const room = Object.assign(new Newsroom(), { bus, system: onAws ? randomUUID() : `${name.toLowerCase().split(" ")[0]}-ncs` });
    room.id = (await bus.manage("tenants", { name })).tenant;
    room.producer = await room.manage("producers", { name: "planning", system_ids: [room.system], message_types: ["*"] });
    room.graphics = await room.manage("consumers", { name: "graphics", message_types: ["story.context"] });
    room.web = await room.manage("consumers", { name: "web" });
    return room;
  }

  async tellStory(reason = "the template has no map field") {
    for (const name of ["1-planned", "2-breaking", "telling-started", "3-developing", "4-corrected"]) {
      assert.equal((await this.publish(this.message(name))).accepted, true);
    }
    await this.archived(this.message("4-corrected"));
    await this.settle(this.web, 5, "ack");
    await this.settle(this.graphics, 2, "ack");
    await this.settle(this.graphics, 2, "reject", { reason });
    return this;
  }

  manage(path, body, method) {
    return this.bus.manage(`tenants/${this.id}/${path}`, body, method);
  }

  operator(name, role) {
    return this.bus.manage("operators", { name, role, tenants: [this.id] });
  }

  page(name, query = {}) {
    return `${this.bus.console}${name}?${new URLSearchParams({ w: this.id, ...query })}`;
  }

  message(name) {
    const message = readJson(new URL(`../../events/story/${name}.json`, import.meta.url));
    message.originating_system.system_id = this.system;
    return message;
  }

  /** A message of a type without a schema, in an order group of its own. */
  note(payload) {
    return { ...this.message("1-planned"), message_id: randomUUID(), correlation_id: randomUUID(), message_type: "asset.note", payload };
  }

  publish(message) {
    return this.bus.call(this.producer, "jwt/messages", message);
  }

  archived(message) {
    return eventually(async () => (await this.manage(`messages/${message.message_id}`)).archived);
  }

  /** Receives so many messages, settles each, and returns them. */
  async settle(consumer, count, verb, members = {}) {
    const queue = `tenants/${this.id}/consumers/${consumer.client_id}`;
    const received = [];
    while (received.length < count) {
      const message = await eventually(async () => (await this.bus.call(consumer, `${queue}/messages?max=1&wait=1`)).messages[0]);
      const settled = await this.bus.call(consumer, `${queue}/${verb}`, { receipt_handles: [message.receipt_handle], ...members });
      assert.deepEqual(settled.failed, []);
      received.push(message);
    }
    return received;
  }
}
