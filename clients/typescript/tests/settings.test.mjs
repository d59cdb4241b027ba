import assert from "node:assert/strict";
import { execSync, spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, mkdirSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import { beforeEach, test } from "node:test";
import { buildSync } from "esbuild";
import { binary } from "storybus";
import { ConfigError, Consumer, LoginError, Producer } from "storybus-client";
import { failure, startBus, story, temporaryFolder, wait } from "./support.mjs";

const { env } = process;

beforeEach((t) => {
  process.chdir(temporaryFolder(t));
  for (const name of Object.keys(env)) {
    if (/^(STORYBUS_(?!BINARY)|.*_proxy$)/i.test(name)) delete env[name];
  }
});

function save(path, { login }, { secret = login.clientSecret, encoding = "utf8" } = {}) {
  const producer = { client_id: login.clientId, client_secret: secret };
  writeFileSync(path, `\ufeff${JSON.stringify({ base_url: login.url, producer })}`, encoding);
}

const validate = async (options) => new Producer({ patienceMs: 0, ...options }).validate(story());

test("the sources count in the order of the command line", async (t) => {
  const bus = await startBus(t);
  assert.throws(() => new Producer(), /STORYBUS_URL/);
  mkdirSync("storybus-data");
  save("storybus-data/credentials.json", bus.producer);
  await validate();

  save("storybus-data/credentials.json", bus.producer, { secret: "wrong" });
  save("named.json", bus.producer, { encoding: "utf16le" });
  Object.assign(env, { STORYBUS_CREDENTIALS: "named.json", STORYBUS_CLIENT_SECRET: "wrong" });
  await validate();

  Object.assign(env, bus.producer.env, {
    STORYBUS_CREDENTIALS: "storybus-data/credentials.json",
    STORYBUS_URL: bus.url.replace("/v1/", "\r\n"),
    http_proxy: "http://127.0.0.1:1",
  });
  await validate();

  Object.assign(env, bus.consumer.env);
  await validate({ credentialsFile: "named.json" });
  await validate(bus.producer.login);
  assert.throws(() => new Producer(), /is no producer/);
  assert.throws(() => new Consumer({ clientId: "c2" }), /secret of c2 is missing/);
});

test("a secret that is given as the id is not repeated", async (t) => {
  const { url } = await startBus(t);
  for (const [first, secret] of [
    ["p", { clientSecret: "p1" }],
    ["p", {}],
    ["x", { clientSecret: "p1" }],
  ]) {
    const options = { url, clientId: first + "S".repeat(42), ...secret };
    await assert.rejects(async () => validate(options), /^(?!.*SSS).*looks like a secret/);
  }
});

test("a wrong secret says so, and a new one is read from its file", async (t) => {
  const bus = await startBus(t);
  save("c.json", bus.producer, { secret: "hunter2" });
  const producer = new Producer({ credentialsFile: "c.json" });
  const error = await failure(producer.publish(story()));
  assert(error instanceof LoginError && /secret is wrong/.test(error) && !/hunter2/.test(error));
  // The secret of another bus on the same host must not go to this one.
  save("c.json", { login: { ...bus.producer.login, url: "http://127.0.0.1:1/v1/" } });
  await assert.rejects(producer.publish(story()), LoginError);
  save("c.json", bus.producer);
  assert.equal((await producer.publish(story())).duplicate, false);
});

test("a setting that cannot be used is named", () => {
  writeFileSync("other.txt", "text");
  for (const [options, message] of [
    [{ url: "bus:8787" }, /http:\/\//],
    [{ url: "http://user:password@127.0.0.1" }, /without a login/],
    [{ url: undefined }, /url is empty/],
    [{ clientSecret: "" }, /clientSecret is empty/],
    [{ credentialsFile: "absent.json" }, /cannot read absent.json/],
    [{ credentialsFile: "other.txt" }, /not a credentials file/],
    [{ url: "https://127.0.0.1:1", caFile: "other.txt" }, /cannot read certificates/],
    [{ timeoutMs: Infinity }, /timeoutMs/],
  ]) {
    const login = { url: "http://127.0.0.1:1", clientId: "p1", clientSecret: "s" };
    assert.throws(() => new Producer({ ...login, ...options }), { name: "ConfigError", message });
  }
  env.STORYBUS_PROFILE = "production";
  assert.throws(() => new Producer(), /storybus env/);
});

test("a private authority is trusted only when it is named, also in a bundle", async () => {
  const openssl = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes";
  const names = "-subj /CN=bus -addext subjectAltName=IP:127.0.0.1";
  execSync(`${openssl} ${names} -keyout key.pem -out cert.pem`, { stdio: "pipe" });
  const flags = "serve --demo --addr 127.0.0.1:0 --tls-cert cert.pem --tls-key key.pem";
  const bus = spawn(binary(), flags.split(" "), { stdio: "ignore" });
  try {
    while (!existsSync("storybus-data/credentials.json")) await wait(0.01);
    const error = await failure(validate());
    assert(error instanceof ConfigError && /STORYBUS_CA_FILE/.test(error), error);
    execSync(`${openssl} ${names} -keyout other.key -out other.pem`, { stdio: "pipe" });
    env.STORYBUS_CA_FILE = "other.pem";
    await assert.rejects(validate(), /that other.pem has its authority/);
    env.STORYBUS_CA_FILE = "cert.pem";
    await validate();

    const contents = `import { Producer } from "storybus-client";
      export * from "storybus-client/aws";
      console.log(await new Producer({ patienceMs: 0 }).publish(${story().body}));`;
    const stdin = { contents, resolveDir: import.meta.dirname };
    buildSync({
      stdin,
      bundle: true,
      minify: true,
      platform: "node",
      format: "esm",
      outfile: `${process.cwd()}/bundle.mjs`,
    });
    assert.match(String(execSync("node bundle.mjs")), /duplicate: false/);
  } finally {
    bus.kill("SIGKILL");
  }
});

test("requests go to the proxy of the environment, and follow no redirect", async (t) => {
  const asked = [];
  const proxy = createServer((request, response) => {
    asked.push(request.url);
    response.writeHead(302, { location: "/login", connection: "close" }).end();
  });
  await once(proxy.listen(0, "127.0.0.1"), "listening");
  t.after(() => proxy.close());
  env.http_proxy = `http://127.0.0.1:${proxy.address().port}`;
  const error = await failure(
    validate({ url: "http://bus.invalid", clientId: "p1", clientSecret: "s" }),
  );
  assert(error instanceof ConfigError && /with 302: check the URL/.test(error), error);
  assert.deepEqual(asked, ["http://bus.invalid/v1/oauth/token"]);
});

test("a secret file goes before the variable, and is read again", async (t) => {
  const bus = await startBus(t);
  Object.assign(env, bus.producer.env);
  const options = { clientSecretFile: "p.secret" };
  writeFileSync("p.secret", "wrong\n");
  const producer = new Producer(options);
  await assert.rejects(producer.validate(story()), LoginError);
  writeFileSync("p.secret", `\ufeff${bus.producer.login.clientSecret}\r\n`, "utf16le");
  await producer.validate(story());
  assert.throws(() => new Producer({ credentialsFile: "p.secret" }), /clientSecretFile/);
  for (const text of ["\n", "export STORYBUS_CLIENT_SECRET='hunter2';"]) {
    writeFileSync("p.secret", text);
    assert.throws(() => new Producer(options), /must contain only the secret[^2]*$/);
  }
});
