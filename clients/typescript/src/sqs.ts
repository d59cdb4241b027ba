// Handles the SQS events of a Lambda function.

import { functionMs, type LambdaContext, withinFunction } from "./deadline.js";
import { ConfigError } from "./errors.js";
import { callHandler, type Handler } from "./handler.js";
import type { Logger } from "./settings.js";
import { type Members, membersOf } from "./text.js";

// What the function keeps for its answer.
const RESERVE_MS = 500;

interface SqsRecord {
  messageId: string;
  body: string;
  attributes?: { MessageGroupId?: string | undefined; ApproximateReceiveCount?: string };
  messageAttributes?: Record<string, { stringValue?: string | undefined }>;
}

export interface SqsEvent {
  Records: readonly SqsRecord[];
}

export interface SqsBatchResponse {
  batchItemFailures: { itemIdentifier: string }[];
}

/**
 * Makes a Lambda handler that calls this function for each message.
 *
 * It reports a failed message with the rest of its story, and those for which no time is left.
 * The event source mapping needs `ReportBatchItemFailures`, or Lambda deletes them.
 */
export function sqsHandler(handler: Handler, { logger = console }: { logger?: Logger } = {}) {
  return async (event: SqsEvent, context?: LambdaContext): Promise<SqsBatchResponse> => {
    if (!event?.Records?.every((it) => it.messageId)) {
      throw new ConfigError("the event is not from SQS: connect the function to its queue");
    }
    const [batchItemFailures, failedStories] = [[] as { itemIdentifier: string }[], new Set()];
    let [longest, late] = [0, 0];
    for (const record of event.Records) {
      const [story, before] = [record.attributes?.MessageGroupId, functionMs(context)];
      if (late > 0 || before - RESERVE_MS <= longest) {
        late += 1;
      } else if (!failedStories.has(story)) {
        try {
          await withinFunction(context, () =>
            callHandler(handler, record.body, deliveryOf(record), before - RESERVE_MS),
          );
          continue;
        } catch (error) {
          const name = membersOf(record.body).message_id ?? record.messageId;
          logger.warn(`storybus: ${name} failed`, error);
          failedStories.add(story);
        } finally {
          if (before < Infinity) longest = Math.max(longest, before - functionMs(context));
        }
      }
      batchItemFailures.push({ itemIdentifier: record.messageId });
    }
    if (late > 0)
      logger.warn(`storybus: no time for ${late} messages: raise Timeout or lower BatchSize`);
    return { batchItemFailures };
  };
}

function deliveryOf({ attributes, messageAttributes }: SqsRecord): Members {
  const named = Object.entries(messageAttributes ?? {}).map(([name, it]) => [name, it.stringValue]);
  return {
    ...Object.fromEntries(named),
    receive_count: Number(attributes?.ApproximateReceiveCount ?? 1),
  };
}
