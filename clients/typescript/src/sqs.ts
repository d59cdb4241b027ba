// Handles the SQS events of a Lambda function.

import { functionMs, type LambdaContext, withinFunction } from "./deadline.js";
import { ConfigError, UnhandledMessagesError } from "./errors.js";
import { callHandler, type Handler } from "./handler.js";
import type { Logger } from "./settings.js";
import { type Deletable, deleteMessages } from "./sqs-deletion.js";
import { type Members, membersOf, reasonOf } from "./text.js";

// What the function keeps for its answer.
const RESERVE_MS = 500;
// What it also keeps when it begins a further message, to delete the handled ones.
const DELETION_MS = 500;

interface SqsRecord extends Deletable {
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
 * A failed message stays unhandled with the rest of its story, and so do those for which no time is
 * left. In Lambda it then deletes the handled ones and throws UnhandledMessagesError, which keeps
 * the others in the queue under any setting of the event source mapping. Elsewhere, as in a test,
 * it returns the unhandled ones as `batchItemFailures`.
 */
export function sqsHandler(handler: Handler, { logger = console }: { logger?: Logger } = {}) {
  return async (event: SqsEvent, context?: LambdaContext): Promise<SqsBatchResponse> => {
    if (!event?.Records?.every((it) => it.messageId)) {
      throw new ConfigError("the event is not from SQS: connect the function to its queue");
    }
    const [batchItemFailures, failedStories] = [[] as { itemIdentifier: string }[], new Set()];
    const [handled, isInLambda] = [[] as SqsRecord[], process.env.AWS_LAMBDA_FUNCTION_NAME];
    let [longest, late] = [0, 0];
    for (const record of event.Records) {
      const [story, before] = [record.attributes?.MessageGroupId, functionMs(context)];
      const deletion = isInLambda && handled.length > 0 ? DELETION_MS : 0;
      if (late > 0 || before - RESERVE_MS - deletion <= longest) {
        late += 1;
      } else if (!failedStories.has(story)) {
        try {
          await withinFunction(context, () =>
            callHandler(handler, record.body, deliveryOf(record), before - RESERVE_MS),
          );
          handled.push(record);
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
    if (batchItemFailures.length === 0 || !isInLambda) return { batchItemFailures };
    await deleteMessages(handled, functionMs(context)).catch((error) =>
      logger.warn(
        `storybus: cannot delete the handled messages, so they come again: ${reasonOf(error)}.` +
          " Let the function reach SQS, or set BatchSize to 1",
      ),
    );
    const count = `${batchItemFailures.length} of ${event.Records.length}`;
    throw new UnhandledMessagesError(`${count} messages are not handled, and stay in the queue`);
  };
}

function deliveryOf({ attributes, messageAttributes }: SqsRecord): Members {
  const named = Object.entries(messageAttributes ?? {}).map(([name, it]) => [name, it.stringValue]);
  return {
    ...Object.fromEntries(named),
    receive_count: Number(attributes?.ApproximateReceiveCount ?? 1),
  };
}
