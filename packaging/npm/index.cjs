// Starts a real storybus for a test. index.d.cts documents the interface.
const { execFile, spawn } = require("node:child_process");
const fs = require("node:fs");
const { tmpdir } = require("node:os");
const { join } = require("node:path");
const { setTimeout: sleep } = require("node:timers/promises");

/** @import { Bus, Client, FaultOptions, Json, Options } from "./index.d.cts" */

/** @type {Set<() => void>} Each ends a bus that was not stopped. */
const running = new Set();
process.on("exit", () => running.forEach((end) => end()));

/** @returns {string} */
function binary() {
  const name = `@storybus/${process.platform}-${process.arch}`;
  try {
    return process.env.STORYBUS_BINARY || require.resolve(`${name}/storybus`);
  } catch (cause) {
    const advice = "install with optional dependencies on Linux or macOS, or set STORYBUS_BINARY";
    throw new Error(`the package ${name} with the program is missing: ${advice}`, { cause });
  }
}

/**
 * A developer's own settings must not lead a test to a real bus.
 * @param {Record<string, string>} settings
 */
function environment(settings) {
  const others = Object.entries(process.env).filter(([key]) => !key.startsWith("STORYBUS_"));
  return { ...Object.fromEntries(others), ...settings };
}

/**
 * @param {Record<string, string>} settings
 * @param {string[]} args
 * @param {string | Uint8Array} [input]
 * @returns {Promise<string>}
 */
function run(settings, args, input) {
  return new Promise((resolve, reject) => {
    const options = { env: environment(settings), maxBuffer: Infinity };
    const child = execFile(binary(), args, options, (error, out, err) => {
      if (error) reject(new Error(`storybus ended with ${error.code}: ${(out + err).trim()}`));
      else resolve(out);
    });
    // If the program stops reading, its exit code says why.
    child.stdin?.on("error", () => {}).end(input);
  });
}

/**
 * @param {Json} saved a credentials file
 * @param {string} kind
 * @returns {Client}
 */
function clientOf(saved, kind) {
  const { client_id, client_secret } = saved[kind];
  const url = saved.base_url;
  const env = {
    STORYBUS_URL: url,
    STORYBUS_CLIENT_ID: client_id,
    STORYBUS_CLIENT_SECRET: client_secret,
  };
  return {
    clientId: client_id,
    clientSecret: client_secret,
    tenant: kind === "operator" ? undefined : saved.tenant,
    env,
    login: { url, clientId: client_id, clientSecret: client_secret },
    queueUrl: new URL(`../000000000000/storybus-${client_id}.fifo`, url).href,
    run: (...args) => run(env, args),
    async token() {
      const body = new URLSearchParams({ grant_type: "client_credentials", client_id, client_secret });
      const answer = await fetch(`${url}oauth/token`, { method: "POST", body });
      if (!answer.ok) throw new Error(`${client_id} cannot log in: ${await answer.text()}`);
      return JSON.parse(await answer.text()).access_token;
    },
    async publish(envelope) {
      const isRaw = typeof envelope === "string" || ArrayBuffer.isView(envelope);
      const body = isRaw ? /** @type {string | Uint8Array} */ (envelope) : JSON.stringify(envelope);
      return JSON.parse(await run(env, ["publish", "--json", "-"], body));
    },
    async pull() {
      const lines = (await run(env, ["pull", "--json"])).split("\n").filter(Boolean);
      return lines.map((line) => JSON.parse(line).envelope);
    },
  };
}

/**
 * @param {string} data the data directory of a bus that listens
 * @param {() => string} log
 * @param {() => Promise<void>} stop
 * @returns {Promise<Bus>}
 */
async function busOf(data, log, stop) {
  const folder = join(data, "clients");
  const files = fs.existsSync(folder) ? fs.readdirSync(folder).map((f) => join(folder, f)) : [];
  /** @type {Map<string, Client>} */
  const byId = new Map();
  for (const file of [join(data, "credentials.json"), ...files]) {
    const saved = JSON.parse(fs.readFileSync(file, "utf8"));
    for (const kind of ["operator", "producer", "consumer"]) {
      if (saved[kind]) byId.set(saved[kind].client_id, clientOf(saved, kind));
    }
  }
  const [operator] = byId.values();
  /** @type {{operators: Json[], workspaces?: Json[]}} */
  const { operators, workspaces = [] } = JSON.parse(await operator.run("export", "--ids", "--json"));
  const producers = workspaces.flatMap((workspace) => workspace.producers ?? []);
  const consumers = workspaces.flatMap((workspace) => workspace.consumers ?? []);
  /** @type {(what: string, found: Json[]) => Client} */
  const only = (what, found) => {
    const client = found.length === 1 && byId.get(found[0].id);
    if (client) return client;
    throw new Error(`the bus started with ${found.length} ${what}; give client() a unique name or id`);
  };
  /** @type {(fault: string, options?: FaultOptions, members?: Json) => Promise<void>} */
  const order = async (fault, { times, client } = {}, members = {}) => {
    const answer = await fetch(`${operator.login.url}testing/faults`, {
      method: "POST",
      headers: { authorization: `Bearer ${await operator.token()}` },
      body: JSON.stringify({ fault, times, client_id: client?.clientId, ...members }),
    });
    if (!answer.ok) throw new Error(`the bus refused ${fault}: ${await answer.text()}`);
  };
  return {
    url: operator.env.STORYBUS_URL,
    sqsEndpoint: new URL(operator.env.STORYBUS_URL).origin,
    operator,
    get producer() {
      return only("producers", producers);
    },
    get consumer() {
      return only("consumers", consumers);
    },
    client(name) {
      const all = [...operators, ...producers, ...consumers];
      return only(`clients named "${name}"`, all.filter((c) => c.name === name || c.id === name));
    },
    example: async (messageType = "story.context", systemId = "demo-ncs") =>
      JSON.parse(await run({}, ["example", messageType, "--system-id", systemId])),
    loseAnswer: (on, options) => order("lose_answer", options, { on }),
    interruptPublish: (options) => order("interrupt_publish", options),
    refusePublish: (rule, options) =>
      order("refuse_publish", options, { rule, retry_after: options?.retryAfter }),
    refuseToken: (options) => order("refuse_token", options),
    deliverTwice: (options) => order("deliver_twice", options),
    log,
    stop,
    [Symbol.asyncDispose]: stop,
  };
}

/**
 * @param {Options} [options]
 * @returns {Promise<Bus>}
 */
async function server({ definitions, sqs = false, inFlightSeconds, args = [], timeoutMs = 60_000 } = {}) {
  const program = binary();
  const folder = fs.mkdtempSync(join(tmpdir(), "storybus-"));
  const [data, logFile] = [join(folder, "data"), join(folder, "log")];
  const file = typeof definitions === "object" ? join(folder, "bus.json") : definitions;
  if (file && file !== definitions) fs.writeFileSync(file, JSON.stringify(definitions));
  const flags = [...(file ? ["--definitions", file] : ["--demo"]), ...(sqs ? ["--sqs"] : [])];
  if (inFlightSeconds !== undefined) flags.push("--in-flight-seconds", String(inFlightSeconds));
  const descriptor = fs.openSync(logFile, "w");
  const child = spawn(program, ["serve", "--data", data, ...flags, ...args], {
    env: environment({ STORYBUS_ADDR: "127.0.0.1:0", STORYBUS_ALLOW_FAULTS: "true" }),
    stdio: ["ignore", "ignore", descriptor],
  });
  fs.closeSync(descriptor);
  let failure = "";
  child.on("error", (error) => (failure = error.message));
  child.on("exit", (code, signal) => (failure = `it ended with ${code ?? signal}`));
  const closed = new Promise((resolve) => child.on("close", resolve));
  const log = () => fs.readFileSync(logFile, "utf8");
  // Its data is thrown away, so there is nothing to wait for.
  const end = () => {
    running.delete(end);
    child.kill("SIGKILL");
    fs.rmSync(folder, { recursive: true, force: true, maxRetries: 5 });
  };
  const stop = async () => {
    child.ref();
    end();
    await closed;
  };
  running.add(end);
  child.unref();
  try {
    // The bus writes this file once it listens.
    for (let waited = 0; !fs.existsSync(join(data, "credentials.json")); waited += 10) {
      if (failure || waited > timeoutMs) {
        throw new Error(`the bus did not start: ${failure || "it took too long"}\n${log()}`);
      }
      await sleep(10);
    }
    return await busOf(data, log, stop);
  } catch (error) {
    await stop();
    throw error;
  }
}

module.exports = { binary, server };
