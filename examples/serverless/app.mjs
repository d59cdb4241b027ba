// The three functions of template.yaml.

import { DynamoDB } from "@aws-sdk/client-dynamodb";
import { Message } from "storybus-client";
import { sqsHandler } from "storybus-client/aws";
import { DynamoInbox, DynamoOutbox, outboxHandler } from "storybus-client/dynamodb";

const env = /** @type {Record<string, string>} */ (process.env);
/** @type {import("storybus-client").som.OriginatingSystem} */
const system = { system_id: env.SYSTEM_ID, system_type: "ncs" };

const dynamodb = new DynamoDB();
const outbox = new DynamoOutbox(env.OUTBOX_TABLE);
const inbox = new DynamoInbox(env.INBOX_TABLE, { name: env.QUEUE_NAME });

/**
 * A repeated call changes nothing.
 *
 * @param {{ story_id: string, headline: string, sequence_number: number }} event
 */
export async function save({ story_id, headline, sequence_number }) {
  const [TableName, Key] = [env.STORIES_TABLE, { story_id: { S: story_id } }];
  const { Item: stored } = await dynamodb.getItem({ TableName, Key, ConsistentRead: true });
  if (stored && Number(stored.sequence_number.N) >= sequence_number) return { saved: false };
  const changes = { headline, sequence_number };
  const first = { story_id, slug: story_id.toUpperCase(), updated_at: new Date().toJSON() };
  const message = stored?.snapshot.S
    ? new Message(stored.snapshot.S).nextSnapshot(changes)
    : Message.create("story.context", { ...first, story_type: "PLANNED", ...changes }, { system });
  const Put = {
    TableName,
    Item: { ...Key, sequence_number: { N: `${sequence_number}` }, snapshot: { S: message.body } },
    ConditionExpression: "attribute_not_exists(story_id) OR sequence_number = :read",
    ExpressionAttributeValues: { ":read": stored?.sequence_number ?? { N: "0" } },
  };
  await outbox.commit(message, [{ Put }]);
  return { saved: true };
}

export const relay = outboxHandler(outbox);

export const project = sqsHandler(async (message) => {
  const { story } = message;
  if (!story) return;
  const Update = {
    TableName: env.CURRENT_TABLE,
    Key: { story_id: { S: story.story_id } },
    UpdateExpression:
      "SET headline = :headline, applied = list_append(if_not_exists(applied, :none), :number)",
    ExpressionAttributeValues: {
      ":headline": { S: story.headline },
      ":none": { L: [] },
      ":number": { L: [{ N: `${story.sequence_number}` }] },
    },
  };
  await inbox.commit(message, [{ Update }]);
});
