// The parts for Lambda, with an emulator of DynamoDB.

import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { json } from "node:stream/consumers";
import { test } from "node:test";
import { DynamoDB, waitUntilTableExists } from "@aws-sdk/client-dynamodb";
import { Inbox, LoginError, newId, Producer } from "storybus-client";
import { RoleProducer, sqsHandler } from "storybus-client/aws";
import { DynamoInbox, DynamoOutbox, outboxHandler } from "storybus-client/dynamodb";
import {
  AROUND_RESETS,
  accepted,
  bodies,
  failure,
  label,
  logger,
  now,
  refusal,
  reply,
  scripted,
  simulate,
  snapshots,
  startBus,
  story,
  untidy,
  wait,
} from "./support.mjs";

const [a, b] = [snapshots(3, "a").map(untidy), snapshots(2, "b")];
const credentials = { accessKeyId: "local", secretAccessKey: "local" };
const aws = { region: "eu-west-1", endpoint: process.env.TEST_DYNAMODB, credentials };
const tenSeconds = { getRemainingTimeInMillis: () => (10 - now()) * 1000 };

const Records = [...a, ...b].map((it) => ({
  messageId: label(it),
  receiptHandle: label(it),
  eventSourceARN: "arn:aws:sqs:eu-west-1:000000000000:desk.fifo",
  body: it.body,
  attributes: { MessageGroupId: it.correlationId, ApproximateReceiveCount: "2" },
  messageAttributes: { redelivery: { stringValue: "replay:j1" } },
}));

function returned(handler) {
  return simulate(async () => {
    const { batchItemFailures } = await sqsHandler(handler, { logger })({ Records }, tenSeconds);
    assert(now() < 10);
    return batchItemFailures.map((it) => it.itemIdentifier).join(" ");
  });
}

test("a failure returns the rest of its story and no other", async () => {
  const seen = [];
  assert.equal(await returned((it) => seen.push(it) && assert.notEqual(label(it), "a2")), "a2 a3");
  assert.deepEqual(bodies(seen), bodies([a[0], a[1], ...b]));
  assert.deepEqual([seen[0].receiveCount, seen[0].redelivery], [2, "replay:j1"]);
  await assert.rejects(sqsHandler(assert.fail)({}), /not from SQS/);
});

const failA2 = async (it) => assert.notEqual(label(it), "a2");

test("in Lambda, a failure deletes the handled messages and throws", async (t) => {
  const [deleted, before] = [[], { ...process.env }];
  let answers = true;
  const sqs = createServer(async (request, response) => {
    const { QueueUrl, Entries } = await json(request);
    assert(QueueUrl.endsWith("/000000000000/desk.fifo"));
    deleted.push(...Entries.map((it) => it.ReceiptHandle));
    if (answers) response.end("{}");
  }).listen(0, "127.0.0.1");
  await once(sqs, "listening");
  const variables = {
    AWS_ENDPOINT_URL: `http://127.0.0.1:${sqs.address().port}`,
    AWS_LAMBDA_FUNCTION_NAME: "local",
    AWS_ACCESS_KEY_ID: "local",
    AWS_SECRET_ACCESS_KEY: "local",
  };
  Object.assign(process.env, variables);
  t.after(() => {
    sqs.close().closeAllConnections();
    for (const name of Object.keys(variables)) delete process.env[name];
    Object.assign(process.env, before);
  });
  const invoke = (handler) => sqsHandler(handler, { logger })({ Records });
  assert.deepEqual([await invoke(() => {}), deleted], [{ batchItemFailures: [] }, []]);
  // A busy machine can exceed the time that a deletion has.
  const limit = t.mock.method(AbortSignal, "timeout", () => new AbortController().signal);
  await assert.rejects(invoke(failA2), { name: "UnhandledMessagesError", message: /2 of 5/ });
  assert.deepEqual(deleted, ["a1", "b1", "b2"]);
  limit.mock.restore();
  answers = false;
  await assert.rejects(invoke(failA2), { name: "UnhandledMessagesError" });
});

test("a list of promises is awaited, and a generator is refused", async () => {
  assert.equal(await returned((it) => [failA2(it)]), "a2 a3");
  assert.equal(await returned(function* () {}), "a1 a2 a3 b1 b2");
  assert.equal(await returned((it) => [it].values()), "");
});

test("an inbox needs a name", () => {
  assert.throws(() => new Inbox(), /"default"/);
  assert.throws(() => new DynamoInbox("table", aws), /"default"/);
});

test("the function answers before its time ends", async () => {
  assert.equal(await returned(() => wait(4)), "a3 b1 b2");
  assert.equal(await returned((it) => label(it) === "a2" && new Promise(() => {})), "a2 a3 b1 b2");
});

test("retries end with the time of the function", async () => {
  for (const answer of [() => reply(503), () => new Promise(() => {})]) {
    const producer = new Producer(scripted(answer).options);
    await simulate(async () => {
      const error = await failure(producer.publish(a[0], { context: tenSeconds }));
      assert(error.pending === a[0] && now() > 3 && now() <= 9);
    });
    assert.equal(await returned((it) => label(it) === "b2" && producer.publish(it)), "b2");
  }
});

const role = (fetch, options) =>
  new RoleProducer({
    url: "http://127.0.0.1:1/$default/v1",
    workspace: "t1",
    ...aws,
    fetch,
    logger,
    ...options,
  });
const accept = (sent) => async (url, init) =>
  sent.push({ url, ...init }) && reply(202, accepted(init.body));

test("a role signs as the AWS SDK does", async () => {
  const [sent, session] = [[], { ...credentials, sessionToken: "token" }];
  await role(accept(sent), { credentials: async () => session }).publish(a[0]);
  const [{ url, headers, body }] = sent;
  const { host, pathname: path } = new URL(url);
  const date = headers["x-amz-date"].replace(/(....)(..)(..T..)(..)/, "$1-$2-$3:$4:");
  const signer = await new DynamoDB({ ...aws, credentials: session }).config.signer();
  const expected = await signer.sign(
    { method: "POST", path, headers: { host }, body },
    {
      signingDate: new Date(date),
      signingService: "execute-api",
      unsignableHeaders: new Set(["x-amz-content-sha256"]),
    },
  );
  assert.deepEqual([headers.authorization, body], [expected.headers.authorization, a[0].body]);
  await assert.rejects(
    role(() => reply(403, { message: "Forbidden" })).publish(a[0]),
    /execute-api:Invoke/,
  );
});

/** The emulator answers whole and fresh, and AWS may not. */
function strictClient(t) {
  const [client, faults] = [new DynamoDB(aws), []];
  const check =
    (next, { commandName }) =>
    (call) => {
      const { input } = call;
      if (/GetItem|Query|Scan/.test(commandName) && !input.ConsistentRead)
        faults.push(`a ${commandName} may be stale`);
      for (const { Put } of input.TransactItems ?? []) {
        const left = Put?.Item.expires_at?.N - Date.now() / 1000;
        if (left < 3600 || left > 365 * 86_400) faults.push(`an item expires in ${left} s`);
      }
      return next(
        /Query|Scan/.test(commandName) ? { ...call, input: { ...input, Limit: 2 } } : call,
      );
    };
  client.middlewareStack.add(check, { step: "initialize" });
  t.after(() => assert.deepEqual(faults, []));
  return client;
}

async function createTable(t) {
  const [client, TableName] = [strictClient(t), newId()];
  const keys = Object.entries({ pk: "HASH", sk: "RANGE" });
  await client.createTable({
    TableName,
    BillingMode: "PAY_PER_REQUEST",
    AttributeDefinitions: keys.map(([AttributeName]) => ({ AttributeName, AttributeType: "S" })),
    KeySchema: keys.map(([AttributeName, KeyType]) => ({ AttributeName, KeyType })),
  });
  await waitUntilTableExists({ client, minDelay: 1, maxWaitTime: 60 }, { TableName });
  const ConditionExpression = "attribute_not_exists(pk)";
  return {
    client,
    inbox: new DynamoInbox(TableName, { name: "desk", client, logger }),
    outbox: new DynamoOutbox(TableName, { client }),
    once: (S) => [
      { Put: { TableName, Item: { pk: { S: "effect" }, sk: { S } }, ConditionExpression } },
    ],
    lasting: async () =>
      (await new DynamoDB(aws).scan({ TableName })).Items.filter((it) => !it.expires_at).length,
  };
}

test("the inbox tells a duplicate from other cancellations", async (t) => {
  const { client, inbox, once, lasting } = await createTable(t);
  const CancellationReasons = [{ Code: "None" }, { Code: "TransactionConflict" }];
  t.mock.method(client, "send", () => Promise.reject({ CancellationReasons }), { times: 2 });
  const commit = (n) => inbox.commit(a[n], once(`${n}`));
  assert.deepEqual([await commit(1), await commit(1), await commit(0)], [true, false, false]);
  await assert.rejects(inbox.commit(a[2], once("1")), /TransactionCanceled/);
  assert((await inbox.resetStory("a")) && (await commit(0)) && (await commit(2)));
  assert.equal(await lasting(), 3);
  for (const { Put } of inbox.items(a[0]))
    assert.equal(Math.round((Put.Item.expires_at.N - Date.now() / 1000) / 3600), 60 * 24);
});

test("the inbox follows a reset", async (t) => {
  const [{ inbox }, taken] = [await createTable(t), []];
  const handler = sqsHandler(async (message) => taken.push(await inbox.commit(message, [])));
  for (const [number, epoch] of AROUND_RESETS) {
    const body = JSON.stringify(story("b", { sequence_number: number }));
    const messageAttributes = epoch ? { story_epoch: { stringValue: epoch } } : {};
    await handler({ Records: [{ messageId: "m", body, messageAttributes }] });
  }
  assert.deepEqual(
    taken,
    AROUND_RESETS.map((it) => it[2]),
  );
});

test("relays side by side keep the order and what is refused", async (t) => {
  const [{ outbox }, bus] = [await createTable(t), await startBus(t)];
  const good = [story("large", { headline: "x".repeat(200_000) })];
  while (good.length < 8) good.push(good.at(-1).nextSnapshot({}));
  const bad = good[0].nextSnapshot({ story_type: "WRONG" });
  for (const message of good.toSpliced(1, 0, bad)) await outbox.commit(message);
  const relay = () =>
    outboxHandler(outbox, { producer: new Producer(bus.producer.login), logger })({});
  const [one, two] = await Promise.all([relay(), relay()]);
  assert.deepEqual([one.published + two.published, one.refused + two.refused], [8, 1]);
  assert.deepEqual((await bus.consumer.pull()).map(label), good.map(label));
  const { message, reason } = (await outbox.refused().next()).value;
  assert(message.body === bad.body && reason.includes("story-context.enum"));
  assert((await outbox.discard(bad.messageId)) && (await outbox.refused().next()).done);
});

test("a later run of the relay finishes an interrupted publish", async (t) => {
  const { outbox } = await createTable(t);
  const bus = await startBus(t, { inFlightSeconds: 10 });
  for (const message of a) await outbox.commit(message);
  await bus.interruptPublish();
  const relay = (options) => {
    const producer = new Producer({ ...bus.producer.login, ...options });
    return outboxHandler(outbox, { producer, logger })({});
  };
  assert.deepEqual(await relay({ patienceMs: 0 }), { published: 0, refused: 0, delayed: 1 });
  assert.equal((await relay({})).published, 3);
  assert.deepEqual((await bus.consumer.pull()).map(label), a.map(label));
});

test("the order is that of the commits, whatever clock and stream say", async (t) => {
  const [{ client, outbox, once }, sent] = [await createTable(t), []];
  const spaced = JSON.stringify(a[2], null, 1);
  const overtaken = await outbox.items(spaced);
  const later = Date.now() + 60_000;
  const clock = t.mock.method(Date, "now", () => later);
  const ahead = await outbox.items(a[0], b[0], a[1]);
  clock.mock.restore();
  await client.transactWriteItems({ TransactItems: [...ahead, ...once("1")] });
  await assert.rejects(client.transactWriteItems({ TransactItems: overtaken }));
  await assert.rejects(outbox.commit(b[1], once("1")));
  await outbox.commit(spaced);
  t.mock.method(client, "send", async () => ({ Items: [ahead[1].Put.Item] }), { times: 1 });
  const relay = outboxHandler(outbox, { producer: role(accept(sent)) });
  const Records = [{ eventName: "INSERT", dynamodb: { Keys: overtaken[0].Put.Item } }];
  assert.deepEqual([(await relay({ Records })).published, (await relay({})).published], [3, 1]);
  assert.deepEqual(bodies(sent), [a[0].body, a[1].body, spaced, b[0].body]);
});

test("the relay publishes with the context of the commit", async (t) => {
  const traceparent = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";
  const [{ outbox }, sent] = [await createTable(t), []];
  const { options } = scripted((request) => accept(sent)(request.url, request));
  for (const producer of [role(accept(sent)), new Producer(options)]) {
    await outbox.commit(a[0], [], { trace: { traceparent, tracestate: "a=\n" } });
    await outbox.commit(a[1]);
    await outboxHandler(outbox, { producer })({});
    const contexts = sent
      .splice(0)
      .flatMap(({ headers }) => [headers.traceparent, headers.tracestate]);
    assert.deepEqual(contexts, [traceparent, undefined, undefined, undefined]);
  }
});

test("a sweep reads every page", async (t) => {
  const { outbox } = await createTable(t);
  for (const name of "abcd") await outbox.commit(story(name));
  assert.equal((await outboxHandler(outbox, { producer: role(accept([])) })({})).published, 4);
});

test("a message keeps its place after the head of its story has expired", async (t) => {
  const { client, outbox } = await createTable(t);
  const sent = [];
  let time = Date.now();
  t.mock.method(Date, "now", () => time);
  for (const message of a) {
    const [write, _head] = await outbox.items(message);
    await client.transactWriteItems({ TransactItems: [write] });
    time += 1;
  }
  await outboxHandler(outbox, { producer: role(accept(sent)) })({});
  assert.deepEqual(bodies(sent), bodies(a));
});

test("a transaction that keeps failing is an error", async (t) => {
  t.mock.method(Math, "random", () => 0);
  for (const CancellationReasons of [[], [{ Code: "TransactionConflict" }]]) {
    const { client, inbox, outbox } = await createTable(t);
    await outbox.commit(a[0]);
    const error = { CancellationReasons };
    const fail = (next) => (call) =>
      call.input.TransactItems ? Promise.reject(error) : next(call);
    client.middlewareStack.add(fail, { step: "initialize" });
    await assert.rejects(outbox.commit(a[1]), error);
    await assert.rejects(inbox.commit(a[0], []), error);
    const producer = role(() => reply(400, refusal("envelope.required")));
    await assert.rejects(outboxHandler(outbox, { producer, logger })({}), error);
  }
});

test("messages wait without an expiry while they cannot be sent", async (t) => {
  const { outbox, lasting } = await createTable(t);
  await Promise.all(a.map((it) => outbox.commit(it)));
  const relay = (answer, context) =>
    outboxHandler(outbox, { producer: role(answer, { patienceMs: 0 }), logger })({}, context);
  const delayed = { published: 0, refused: 0, delayed: 1 };
  assert.deepEqual(await relay(() => reply(503)), delayed);
  assert.deepEqual(await relay(accept([]), { getRemainingTimeInMillis: () => 900 }), delayed);
  for (const answer of [
    () => reply(403, refusal("producer.not_registered")),
    () => reply(401, refusal("producer.unauthenticated")),
    () => reply(404, refusal("request.invalid")),
    () => reply(405, refusal("request.invalid")),
  ]) {
    await assert.rejects(relay(answer), LoginError);
  }
  assert.deepEqual([await lasting(), (await relay(accept([]))).published], [3, 3]);
  const sized = (bytes) => a[0].body + " ".repeat(bytes - Buffer.byteLength(a[0].body));
  await outbox.items(sized(262_144));
  await assert.rejects(outbox.items(sized(262_145)), /bytes/);
});
