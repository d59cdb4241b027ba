// The npm package and the AWS SDK for JavaScript. test_wrappers.py installs them and runs this.
import assert from "node:assert/strict";
import { test } from "node:test";
import { QueueDoesNotExist, SQS } from "@aws-sdk/client-sqs";
import { server } from "storybus";

test("the SDK consumes from the bus", async (t) => {
  const producers = [{ name: "desk", system_ids: ["demo-ncs"], message_types: ["*"] }];
  const workspaces = [{ name: "test", producers, consumers: [{ name: "web" }] }];
  const bus = await server({ definitions: { workspaces }, sqs: true });
  t.after(bus.stop);
  const credentials = { accessKeyId: "test", secretAccessKey: "test" };
  const sqs = new SQS({ endpoint: bus.sqsEndpoint, region: "us-east-1", credentials });
  const { QueueUrl } = await sqs.getQueueUrl({ QueueName: "web" });
  assert.equal(QueueUrl, bus.client("web").queueUrl);
  assert.equal((await bus.consumer.token()).split(".").length, 3);
  await assert.rejects(sqs.getQueueUrl({ QueueName: "other" }), QueueDoesNotExist);

  const sent = [await bus.example(), await bus.example()];
  // The SDK checks the MD5 of each body.
  sent[0].payload.headline = "Fähre 港 🚢";
  for (const message of sent) await bus.producer.publish(message);
  const receive = async () => {
    const { Messages } = await sqs.receiveMessage({ QueueUrl, MaxNumberOfMessages: 10 });
    assert.deepEqual(Messages.map(({ Body }) => JSON.parse(Body)), sent);
    return Messages.map(({ ReceiptHandle }, n) => ({ Id: `${n}`, ReceiptHandle }));
  };
  const Entries = (await receive()).map((entry) => ({ ...entry, VisibilityTimeout: 0 }));
  await sqs.changeMessageVisibilityBatch({ QueueUrl, Entries });
  const [{ ReceiptHandle }, second] = await receive();
  await sqs.changeMessageVisibility({ QueueUrl, ReceiptHandle, VisibilityTimeout: 600 });
  await sqs.deleteMessage({ QueueUrl, ReceiptHandle });
  await sqs.deleteMessageBatch({ QueueUrl, Entries: [second] });
  const { Attributes } = await sqs.getQueueAttributes({ QueueUrl, AttributeNames: ["All"] });
  assert.equal(Attributes.ApproximateNumberOfMessages, "0");
  assert.equal(Attributes.ApproximateNumberOfMessagesNotVisible, "0");
});

test("a failed start says why", () =>
  assert.rejects(server({ definitions: { typo: 1 } }), /unknown field `typo`/));

test("a test orders faults", async (t) => {
  const bus = await server();
  t.after(bus.stop);
  const message = await bus.example();
  const headers = { authorization: `Bearer ${await bus.producer.token()}` };
  const post = () => fetch(`${bus.url}jwt/messages`, { method: "POST", headers, body: JSON.stringify(message) });
  await bus.refusePublish("bus.unavailable", { times: 2, retryAfter: 7 });
  await bus.refuseToken({ client: bus.producer });
  await bus.loseAnswer("publish");
  await bus.deliverTwice();
  assert.equal((await post()).headers.get("retry-after"), "7");
  assert.deepEqual([(await post()).status, (await post()).status], [503, 401]);
  await assert.rejects(post());
  assert.deepEqual(await bus.consumer.pull(), [message, message]);
  await assert.rejects(bus.refusePublish("typo"), /must be one of/);
});
