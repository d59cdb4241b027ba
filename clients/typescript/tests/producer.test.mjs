import assert from "node:assert/strict";
import { execSync } from "node:child_process";
import { getEventListeners, once } from "node:events";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { createServer } from "node:http";
import http2 from "node:http2";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { text } from "node:stream/consumers";
import { test } from "node:test";
import { getCACertificates, setDefaultCACertificates } from "node:tls";
import { BatchError, Message, Producer, RefusedError, UnavailableError } from "storybus-client";
import { getGlobalDispatcher, MockAgent, setGlobalDispatcher } from "undici";
import {
  accepted,
  bodies,
  failure,
  label,
  now,
  refusal,
  reply,
  scripted,
  simulate,
  snapshots,
  startBus,
  story,
  system,
  untidy,
  wait,
} from "./support.mjs";

const accept = ({ body }) => reply(202, accepted(body));

test("a retry is a duplicate, and a refusal has its rules", async (t) => {
  const [bus, [first, second]] = [await startBus(t), snapshots(2)];
  const producer = new Producer(bus.producer.login);
  assert.equal((await producer.publish(second)).duplicate, false);
  assert.equal((await producer.publish(Buffer.from(second.body))).duplicate, true);
  const error = await failure(producer.publish(first));
  assert(error instanceof RefusedError);
  assert.deepEqual([error.status, error.rules[0]], [409, "sequence_number.not_increasing"]);
  assert.deepEqual(await bus.consumer.pull(), [second.envelope]);
});

test("a refusal counts the violations that it does not name", async (t) => {
  const producer = new Producer((await startBus(t)).producer.login);
  const five = { ...snapshots(1)[0].envelope, a: 1, b: 1, c: 1, d: 1, e: 1 };
  assert.doesNotMatch((await failure(producer.publish(five))).message, /more in/);
  assert.match((await failure(producer.publish({ ...five, f: 1, g: 1 }))).message, /and 2 more in/);
});

test("calls that overlap keep each story in order", async (t) => {
  const bus = await startBus(t);
  const producer = new Producer(bus.producer.login);
  const [a, b] = [snapshots(20, "a"), snapshots(20, "b")];
  await Promise.all([
    ...[...a.slice(0, 10), ...b.slice(0, 10)].map((message) => producer.publish(message)),
    producer.publishAll([...a.slice(10, 15), ...b.slice(10, 15)]),
    ...[...b.slice(15), ...a.slice(15)].map((message) => producer.publish(message)),
  ]);
  const received = (await bus.consumer.pull()).map(label);
  const sorted = received.toSorted((x, y) => x[0].localeCompare(y[0]));
  assert.deepEqual(sorted, [...a, ...b].map(label));
});

test("a batch of any size goes on after a refused message", async (t) => {
  const bus = await startBus(t);
  const texts = bodies(snapshots(120));
  texts[50] = JSON.stringify(JSON.parse(texts[50]), null, 1);
  texts.splice(10, 0, story("harbour", { sequence_number: 0 }).body);
  for (const name of "abcdef")
    texts.push(`${story(name, { headline: "é".repeat(110_000) }).body}\r\n`);
  const error = await failure(new Producer(bus.producer.login).publishAll(texts));
  assert(error instanceof BatchError && error.message.startsWith("1 of 127 "));
  assert.deepEqual([error.results[10].status, error.pending], [409, []]);
  assert.equal((await bus.consumer.pull()).length, 126);
});

test("the present snapshot leads to the next", async (t) => {
  const producer = new Producer((await startBus(t)).producer.login);
  const first = story("wire/2026 ?#{client}.é");
  assert.equal(await producer.snapshot("absent"), undefined);
  await producer.publish(first);
  const present = await producer.snapshot(first.story.story_id);
  assert.equal(present.body, first.body);
  const { tolerated } = await producer.publish(present.nextSnapshot({ headline: "new" }));
  assert.deepEqual(tolerated, []);
});

for (const [name, answer] of Object.entries({
  "a frozen bus": () => new Promise(() => {}),
  "a body that never ends": () => new Response(new ReadableStream()),
  "a login page": () => new Response("<html>"),
  "a proxy without a backend": () => reply(404),
  "an answer for another message": () => accept(story()),
})) {
  test(`after a minute of ${name} the message comes back`, () =>
    simulate(async () => {
      const [bus, message] = [scripted(answer), untidy(story())];
      const error = await failure(new Producer(bus.options).publish(message.body));
      assert(error instanceof UnavailableError && now() >= 60 && now() <= 90);
      assert.deepEqual(new Set(bodies([error.pending, ...bus.requests])), new Set([message.body]));
    }));
}

test("no message overtakes one without a final answer", () =>
  simulate(async () => {
    const [first, other] = [story(), story("other")];
    // One has only the story's id in common with the first, and one only its correlation id.
    const correlationId = first.correlationId.toUpperCase();
    const note = Message.create("desk.note", {}, { system, correlationId });
    const later = [story("harbour", { sequence_number: 2 }), note, first.nextSnapshot({})];
    let isDown = true;
    const bus = scripted((it) => (isDown && it.body === first.body ? reply(503) : accept(it)));
    const producer = new Producer(bus.options);
    const failed = failure(producer.publish(first));
    const held = later.map((message) => failure(producer.publish(message)));
    await producer.publish(other);
    await failed;
    isDown = false;
    await producer.publish(first);
    assert.deepEqual(bodies((await Promise.all(held)).map((it) => it.pending)), bodies(later));
    assert.deepEqual(new Set(bodies(bus.requests)), new Set([first.body, other.body]));
  }));

test("an aborted call does not let the next one go early", () =>
  simulate(async () => {
    const bus = scripted((request) => wait(5).then(() => accept(request)));
    const [producer, abort] = [new Producer(bus.options), new AbortController()];
    const calls = snapshots(3).map((it, n) => producer.publish(it, n === 1 ? abort : {}));
    abort.abort("withdrawn");
    const results = await Promise.allSettled(calls);
    assert.deepEqual(
      results.map((it) => it.reason),
      [undefined, "withdrawn", undefined],
    );
    assert.deepEqual(
      bus.requests.map((it) => it.at),
      [0, 5],
    );
  }));

test("aborted calls leave their connections to later ones", () =>
  simulate(async () => {
    const bus = scripted((request) => wait(5).then(() => accept(request)));
    const producer = new Producer(bus.options);
    const abort = new AbortController();
    const publish = (options) =>
      Promise.allSettled(
        Array.from({ length: 20 }, (_, n) => producer.publish(story(`${n}`), options)),
      );
    await Promise.all([publish(abort), wait(1).then(() => abort.abort())]);
    await publish({});
    assert.equal(bus.requests.filter((it) => it.at === 1).length, 16);
  }));

test("calls share a token, a signal and a few connections", () =>
  simulate(async () => {
    const bus = scripted((request) => wait(1).then(() => accept(request)));
    const [producer, { signal }] = [new Producer(bus.options), new AbortController()];
    for (const logins of [1, 2]) {
      const messages = Array.from({ length: 100 }, (_, n) => story(`${n}`));
      await Promise.all(messages.map((message) => producer.publish(message, { signal })));
      assert.equal(bus.logins, logins);
      await wait(3500);
    }
    assert.equal(bus.requests.filter((it) => it.at === 0).length, 16);
    assert.equal(getEventListeners(signal, "abort").length, 1);
  }));

test("a batch repeats only its open lines, and hands them back in order", () =>
  simulate(async () => {
    const messages = snapshots(3).map(untidy);
    const results = [
      { status: 202, body: accepted(messages[0].body) },
      { status: 429, retry_after: 7, body: refusal("rate.exceeded") },
      { status: 503, body: refusal("batch.not_attempted") },
    ];
    const bus = scripted(({ body }) =>
      reply(200, { results: results.slice(-body.split("\n").length) }),
    );
    const error = await failure(new Producer(bus.options).publishAll(messages));
    assert.deepEqual(bodies(error.pending), bodies(messages.slice(1)));
    assert.equal(bus.requests[1].body, bodies(error.pending).join("\n"));
    assert.deepEqual(
      bus.requests.slice(0, 3).map((it) => it.at),
      [0, 7, 14],
    );
  }));

test("single messages pass a proxy that blocks batches", async () => {
  const bus = scripted((it) => (it.url.pathname.endsWith(":batch") ? reply(413) : accept(it)));
  const messages = snapshots(3);
  assert.equal((await new Producer(bus.options).publishAll(messages)).length, 3);
  assert.deepEqual(bodies(bus.requests.slice(1)), bodies(messages));
});

test("many calls wait for a slow bus, but not for a frozen one", async () => {
  for (const [answer, expected] of [
    [(request) => wait(5).then(() => accept(request)), [0, 50]],
    [() => new Promise(() => {}), [160, 15]],
  ]) {
    await simulate(async () => {
      const producer = new Producer({ ...scripted(answer).options, patienceMs: 0 });
      const calls = Array.from({ length: 160 }, (_, n) => producer.publish(story(`${n}`)));
      const failed = (await Promise.allSettled(calls)).filter((it) => it.reason?.pending);
      assert.deepEqual([failed.length, now()], expected);
    });
  }
});

test("the bus refuses half of a character, and takes the other messages", async (t) => {
  const producer = new Producer((await startBus(t)).producer.login);
  const envelopes = ["a", "b", "c"].map((id) => JSON.parse(story(id).body));
  envelopes[1].payload.headline = "🔥".slice(0, 1);
  const error = await failure(producer.publishAll(envelopes));
  assert(error instanceof BatchError);
  const refused = error.results.map((it) => it instanceof RefusedError);
  assert.deepEqual(refused, [false, true, false]);
  await assert.rejects(producer.publish(envelopes[1]), RefusedError);
});

test("the default retries outlast an interrupted publish and batch", async (t) => {
  const bus = await startBus(t);
  const producer = new Producer(bus.producer.login);
  const batch = [...snapshots(2, "b"), ...snapshots(2, "c")];
  await bus.interruptPublish({ times: 2 });
  await Promise.all([producer.publish(story("a")), producer.publishAll(batch)]);
  const received = (await bus.consumer.pull()).map(label);
  received.sort((one, other) => one[0].localeCompare(other[0]));
  assert.deepEqual(received, ["a1", "b1", "b2", "c1", "c2"]);
  assert.equal(bus.log().match(/interrupted a publish/g).length, 2);
});

/** The first connection leads to a gateway that fails. `failures` limits how often it does. */
async function movedBus(t, create, failures = Infinity) {
  const connections = [];
  const server = create(async (request, response) => {
    const body = await text(request);
    const isOld = request.socket.remotePort === connections[0].remotePort;
    let [status, answer] = [200, { access_token: "token" }];
    if (request.url.endsWith("/messages"))
      [status, answer] = isOld && failures-- > 0 ? [500, {}] : [202, accepted(body)];
    if (body.includes("refused")) [status, answer] = [422, refusal("a.rule")];
    response.writeHead(status).end(JSON.stringify(answer));
  });
  server.on("connection", (socket) => connections.push(socket));
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => server.close() && connections.map((it) => it.destroy()));
  const url = `http://127.0.0.1:${server.address().port}`;
  return { connections, login: { url, clientId: "p1", clientSecret: "s", maxAttempts: 1 } };
}

async function assertFollows(producer, connections) {
  const failed = [];
  for (let n = 0; n < 30; n++) {
    // The connection is free again after a turn of the event loop.
    await new Promise(setImmediate);
    await producer.publish(story(n % 2 && n > 10 ? "refused" : "a")).catch((error) => {
      if (!(error instanceof RefusedError)) failed.push(n);
    });
  }
  assert(failed.length <= 2 && connections.length <= 4, `${failed}; ${connections.length}`);
}

for (const [name, own] of Object.entries({ "Node's": undefined, "its own": fetch })) {
  test(`a producer with ${name} fetch follows a bus that has moved`, async (t) => {
    const { connections, login } = await movedBus(t, createServer);
    await assertFollows(new Producer({ ...login, fetch: own }), connections);
  });
}

for (const authority of ["public", "private"]) {
  test(`a producer leaves a gateway that offers HTTP/2, with a ${authority} authority`, async (t) => {
    const openssl = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes";
    const names = "-subj /CN=bus -addext subjectAltName=IP:127.0.0.1";
    const caFile = join(mkdtempSync(join(tmpdir(), "gateway-")), "bus.pem");
    t.after(() => rmSync(dirname(caFile), { recursive: true }));
    const key = execSync(`${openssl} ${names} -keyout - -out ${caFile}`, { stdio: "pipe" });
    const cert = readFileSync(caFile, "utf8");
    const create = (handler) => http2.createSecureServer({ key, cert, allowHTTP1: true }, handler);
    const { connections, login } = await movedBus(t, create);
    const options = { ...login, url: login.url.replace("http:", "https:") };
    if (authority === "public") {
      const usual = getCACertificates();
      setDefaultCACertificates([cert]);
      t.after(() => setDefaultCACertificates(usual));
    } else options.caFile = caFile;
    await assertFollows(new Producer(options), connections);
  });
}

test("a program's mock of the network also answers for HTTPS", async (t) => {
  const [usual, mock] = [getGlobalDispatcher(), new MockAgent()];
  mock.disableNetConnect();
  setGlobalDispatcher(mock);
  t.after(() => setGlobalDispatcher(usual));
  const [url, sent] = ["https://127.0.0.1:8443", []];
  const at = (end) => mock.get(url).intercept({ method: "POST", path: (it) => it.endsWith(end) });
  at("/token").reply(200, { access_token: "token" });
  at("/messages").reply(202, async ({ body }) => {
    sent.push(await new Response(body).text());
    return accepted(sent.at(-1));
  });
  const message = story();
  await new Producer({ url, clientId: "p1", clientSecret: "s", maxAttempts: 1 }).publish(message);
  assert.deepEqual(sent, [message.body]);
});

test("a fetch with HTTP/2 loses no attempt to a header that it forbids", async (t) => {
  const { login } = await movedBus(t, http2.createServer, 1);
  const session = http2.connect(login.url).on("error", () => {});
  t.after(() => session.destroy());
  const own = async (url, { method, headers, body }) => {
    const stream = session.request({
      ...headers,
      ":method": method,
      ":path": new URL(url).pathname,
    });
    const [head] = await once(stream.end(body), "response");
    return new Response(await text(stream), { status: head[":status"] });
  };
  const producer = new Producer({ ...login, fetch: own });
  await assert.rejects(producer.publish(story()), UnavailableError);
  await producer.publish(story());
});
