// Deletes the handled messages of a batch whose invocation is going to fail.

import { AwsClient } from "aws4fetch";
import { fromVariables } from "./role.js";
import { membersOf } from "./text.js";

// A function without a route to SQS must not wait for its whole timeout.
const LONGEST_MS = 2000;
const RESERVE_MS = 100;
const MOST_ENTRIES = 10;

/** The members that Lambda gives each record, and that a test may leave out. */
export interface Deletable {
  receiptHandle?: string;
  eventSourceARN?: string;
}

export async function deleteMessages(records: readonly Deletable[], msLeft: number): Promise<void> {
  if (records.length === 0) return;
  const [, partition, , region = "", account, name] = String(records[0]?.eventSourceARN).split(":");
  const { AWS_ENDPOINT_URL_SQS, AWS_ENDPOINT_URL } = process.env;
  const domain = partition === "aws-cn" ? "amazonaws.com.cn" : "amazonaws.com";
  const endpoint = AWS_ENDPOINT_URL_SQS || AWS_ENDPOINT_URL || `https://sqs.${region}.${domain}`;
  const origin = endpoint.replace(/\/$/, "");
  const { accessKeyId, secretAccessKey, sessionToken } = await fromVariables();
  const keys = { accessKeyId, secretAccessKey, ...(sessionToken && { sessionToken }) };
  const sqs = new AwsClient({ ...keys, service: "sqs", region, retries: 1 });
  const ms = Math.max(Math.min(LONGEST_MS, msLeft - RESERVE_MS), 0);
  const signal = AbortSignal.timeout(Math.floor(ms));
  const entries = records.map((it, at) => ({ Id: String(at), ReceiptHandle: it.receiptHandle }));
  while (entries.length > 0) {
    const Entries = entries.splice(0, MOST_ENTRIES);
    const answer = await sqs.fetch(`${origin}/`, {
      method: "POST",
      headers: {
        "content-type": "application/x-amz-json-1.0",
        "x-amz-target": "AmazonSQS.DeleteMessageBatch",
      },
      body: JSON.stringify({ QueueUrl: `${origin}/${account}/${name}`, Entries }),
      signal,
    });
    const { __type, Failed } = membersOf(await answer.text());
    if (!answer.ok) throw new Error(`SQS answers ${answer.status} ${__type ?? ""}`.trim());
    if (Array.isArray(Failed) && Failed.length > 0) throw new Error(Object(Failed[0]).Code);
  }
}
