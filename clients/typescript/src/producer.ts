import { Connection } from "./connection.js";
import { withinFunction } from "./deadline.js";
import { BatchError, RefusedError, UnavailableError } from "./errors.js";
import { asMessage, type Message, type MessageLike } from "./message.js";
import { StoryOrder } from "./order.js";
import { type Published, violationsIn } from "./results.js";
import { failure, foreignAnswer, Temporary } from "./retry.js";
import type { CallOptions, ClientOptions, PublishOptions } from "./settings.js";
import type { Members } from "./text.js";
import { sendable, type TraceOption } from "./trace-context.js";
import type { Signal } from "./waiting.js";

const BATCH_LINES = 100;
const BATCH_BYTES = 1_000_000;
// How much longer than a single publish the bus may take for a batch.
const BATCH_MS = 5_000;

/** A message of `publishAll`, with its final answer once it has one. */
interface Entry {
  readonly message: Message;
  result?: Published | RefusedError;
}

interface LineAnswer {
  status: number;
  body: Members;
  retry_after?: number;
}

/** Publishes messages. Calls can overlap: each story keeps the order of the calls. */
export class Producer {
  readonly #connection: Connection;
  readonly #order = new StoryOrder();

  constructor(options: ClientOptions = {}) {
    this.#connection = new Connection("producer", options);
  }

  /** Sends the same bytes until the bus has decided. Throws RefusedError or UnavailableError. */
  async publish(
    content: MessageLike,
    { signal, context, trace }: PublishOptions & TraceOption = {},
  ): Promise<Published> {
    const message = asMessage(content);
    const send = () => this.#send("jwt/messages", message, signal, sendable(trace));
    return withinFunction(context, () => this.#order.publish(message, signal, send));
  }

  /**
   * Publishes in batches. Throws BatchError unless every message is published.
   *
   * A refused message does not hold back the others. One without a final answer does.
   */
  async publishAll(
    contents: readonly MessageLike[],
    { signal, context }: PublishOptions = {},
  ): Promise<Published[]> {
    if (!Array.isArray(contents)) {
      throw new TypeError("publishAll takes an array of messages; publish takes one");
    }
    const messages = contents.map(asMessage);
    const entries = messages.map((message): Entry => ({ message }));
    let reason = "";
    try {
      const send = () => this.#sendAll(entries, signal);
      await withinFunction(context, () => this.#order.inTurn(messages, signal, send));
    } catch (error) {
      if (!(error instanceof UnavailableError)) throw error;
      reason = error.message;
    }
    const results = entries.map((it) => it.result ?? new UnavailableError(reason, it.message));
    const errors = results.filter((result) => result instanceof Error);
    if (errors[0]) {
      const count = `${errors.length} of ${results.length} messages are not published`;
      throw new BatchError(`${count}; the first: ${errors[0].message}`, results);
    }
    return results as Published[];
  }

  /** The answer that `publish` would get now. Nothing is published. */
  async validate(content: MessageLike, { signal }: CallOptions = {}): Promise<Published> {
    return this.#send("tenants/{workspace}/validate", asMessage(content), signal);
  }

  /** The story's last snapshot, unless the bus has none for this client. */
  snapshot(storyId: string, { signal }: CallOptions = {}): Promise<Message | undefined> {
    return this.#connection.snapshot(storyId, signal);
  }

  #send(
    path: string,
    message: Message,
    signal: Signal,
    more: Record<string, string> = {},
  ): Promise<Published> {
    return this.#connection.retries(signal).run(async () => {
      const answer = await this.#connection.request(path, { body: message.body, signal }, more);
      const result = readPublished(answer.members, message);
      if (result instanceof Temporary) throw result;
      return result;
    });
  }

  async #sendAll(entries: Entry[], signal: Signal): Promise<void> {
    for (const batch of batchesOf(entries)) {
      if (batch.length > 1) await this.#sendBatch(batch, signal);
      for (const entry of batch) {
        entry.result ??= await this.#send("jwt/messages", entry.message, signal).catch((error) => {
          if (error instanceof RefusedError) return error;
          throw error;
        });
      }
    }
  }

  /** Returns when each line has a final answer, or when batches do not reach the bus. */
  async #sendBatch(batch: Entry[], signal: Signal): Promise<void> {
    let retries = this.#connection.retries(signal);
    for (let open = batch; open.length > 0; open = open.filter((entry) => !entry.result)) {
      const answers = await retries.run(() => this.#attemptBatch(open, signal));
      if (!answers) return;
      let failures: Temporary[] = [];
      for (const [index, entry] of open.entries()) {
        const { status, body, retry_after } = answers[index] as LineAnswer;
        const result =
          status < 300 ? readPublished(body, entry.message) : failure(status, body, retry_after);
        if (result instanceof Temporary) failures.push(result);
        else entry.result = result;
      }
      if (failures.length < open.length) {
        // Each message has its own patience, and one that was not attempted has not failed.
        retries = this.#connection.retries(signal);
        failures = failures.filter((it) => !it.message.includes("batch.not_attempted"));
      }
      if (failures[0]) await retries.pause(failures[0]);
    }
  }

  async #attemptBatch(entries: Entry[], signal: Signal): Promise<LineAnswer[] | undefined> {
    const body = entries.map(lineOf).join("\n");
    const token = await this.#connection.token(signal);
    if (!token.takesBatches) return;
    try {
      const call = { body, signal, waitMs: BATCH_MS };
      const { results } = (await this.#connection.request("jwt/messages:batch", call)).members;
      if (!Array.isArray(results) || results.length !== entries.length) throw foreignAnswer();
      return results;
    } catch (error) {
      if (!(error instanceof RefusedError)) throw error;
      token.takesBatches = false;
      return;
    }
  }
}

function lineOf({ message }: Entry): string {
  return message.body.endsWith("\n") ? message.body.trimEnd() : message.body;
}

/** Keeps the order. A message with a line break is alone in its batch. */
function* batchesOf(entries: Entry[]): Generator<Entry[]> {
  let [batch, bytes]: [Entry[], number] = [[], 0];
  for (const entry of entries) {
    const line = lineOf(entry);
    const size = line.includes("\n") ? Infinity : Buffer.byteLength(line) + 1;
    if (batch.length === BATCH_LINES || bytes + size > BATCH_BYTES) {
      yield batch;
      [batch, bytes] = [[], 0];
    }
    batch.push(entry);
    bytes += size;
  }
  yield batch;
}

/** Only the bus's own answer for this message counts: a login page has status 200, too. */
export function readPublished(body: Members, message: Message): Published | Temporary {
  const messageId = String(body.message_id);
  if (body.accepted !== true || messageId.toLowerCase() !== message.messageId.toLowerCase()) {
    return foreignAnswer();
  }
  return {
    messageId,
    duplicate: body.duplicate === true,
    family: typeof body.family === "string" ? body.family : null,
    tolerated: violationsIn(body.tolerated),
  };
}
