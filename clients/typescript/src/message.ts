// Messages: an envelope with the text that every attempt sends.

import { rememberEpoch, rememberedEpoch } from "./epochs.js";
import { InvalidMessageError } from "./errors.js";
import { newId, storyCorrelationId } from "./ids.js";
import { SCHEMA_OF_TYPE } from "./schemas.js";
import type { Envelope, OriginatingSystem, Payloads, StoryContext } from "./som.js";
import { SYSTEM_TYPES } from "./som.js";
import { decode, isObject, type Members, reasonOf } from "./text.js";

export const MOST_BYTES = 240_000;
// biome-ignore lint/suspicious/noControlCharactersInRegex: a bus refuses these characters
export const NOT_IN_ATTRIBUTES = /[\0-\x08\v\f\x0e-\x1f\ufffe\uffff\p{Surrogate}]/u;
export const UUID = /^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$/i;
const TIME = /^(\d{4}-\d\d-\d\dT\d\d:\d\d):(\d\d(?:\.\d+)?)(Z|[+-]\d\d:\d\d)$/i;
// A later `updated_at` is a typing error, and the bus lets the next snapshot go back from it.
const FAR_FUTURE_MS = 366 * 86_400_000;

/** A message, an envelope, or the JSON text of one. */
export type MessageLike = Message | Envelope | string | Uint8Array;

export interface MessageOptions {
  /** The system that publishes. */
  system: OriginatingSystem;
  /** The message that led to this one. */
  cause?: Message | undefined;
  /**
   * Consumers get messages in order only if this is the same. By default it is the cause's, unless
   * the two name different stories. Otherwise it is derived from the payload's `story_id`. A message
   * without either needs it.
   */
  correlationId?: string | undefined;
  messageId?: string | undefined;
  /** `som.` and the type by default. */
  topic?: string | undefined;
  timestamp?: string | Date | undefined;
  extensions?: Record<string, unknown> | undefined;
}

export type PayloadOf<T extends string> = T extends keyof Payloads
  ? Payloads[T]
  : Record<string, unknown>;

/** A SOM message. Its text is fixed when it is made: changing `envelope` changes no retry. */
export class Message {
  readonly messageId: string;
  readonly correlationId: string;
  readonly messageType: string;
  // Private, so that a logged message or error shows no payload.
  readonly #body: string;
  readonly #envelope: Members;

  /** Takes JSON text as it is, or serialises an envelope. The bus validates it. */
  constructor(content: MessageLike) {
    this.#body = textOf(content);
    let envelope: unknown;
    try {
      envelope = JSON.parse(this.#body);
    } catch {
      // The parser's error quotes the text.
      throw new InvalidMessageError("the message is not JSON: storybus validate shows the line");
    }
    if (!isObject(envelope)) {
      throw new InvalidMessageError("the message is no JSON object: give one SOM envelope");
    }
    this.#envelope = envelope;
    this.messageId = String(envelope.message_id ?? "");
    this.correlationId = String(envelope.correlation_id ?? "");
    this.messageType = String(envelope.message_type ?? "");
  }

  /** Builds the envelope around a payload. */
  static create<T extends keyof Payloads | (string & {})>(
    messageType: T,
    payload: PayloadOf<T>,
    options: MessageOptions,
  ): Message {
    const { system, cause, timestamp = new Date(), extensions } = options;
    const envelope: Envelope = {
      som_version: "1.0.0",
      message_id: options.messageId ?? newId(),
      correlation_id:
        options.correlationId ?? inheritedId(cause, payload) ?? derivedId(messageType, payload),
      ...(cause && { causation_id: cause.messageId }),
      message_type: messageType,
      timestamp: typeof timestamp === "string" ? timestamp : timestamp.toJSON(),
      originating_system: system,
      topic: options.topic ?? `som.${messageType}`,
      payload,
      ...(extensions && { extensions }),
    };
    check(envelope);
    return new Message(envelope);
  }

  /**
   * The snapshot that follows this one, with these members of the payload replaced.
   *
   * It sets `sequence_number` and `updated_at`, and keeps the assets that `changes` does not name.
   * Give your own `system` if this snapshot is from another one.
   */
  nextSnapshot(
    changes: Partial<StoryContext>,
    options: Partial<Pick<MessageOptions, "system" | "cause">> = {},
  ): Message {
    const { story, envelope } = new Message(this);
    if (!story) {
      throw new InvalidMessageError(
        `a ${this.messageType} has no next snapshot: use a story.context`,
      );
    }
    const payload: StoryContext = {
      ...story,
      ...nextStamps(story),
      ...Object.fromEntries(Object.entries(changes).filter(([, value]) => value !== undefined)),
    };
    if (changes.assets) {
      const changed = new Map(changes.assets.map((asset) => [asset.asset_id, asset]));
      const known = new Set(story.assets?.map((asset) => asset.asset_id));
      payload.assets = [
        ...(story.assets ?? []).map((asset) => changed.get(asset.asset_id) ?? asset),
        ...changes.assets.filter((asset) => !known.has(asset.asset_id)),
      ];
    }
    if (payload.story_type !== "ACTIVE" && !changes.lifecycle) delete payload.lifecycle;
    refuseRoundedNumbers(payload, "/payload");
    return snapshotAfter(envelope, payload, options);
  }

  /** The text on the wire. */
  get body(): string {
    return this.#body;
  }

  get envelope(): Envelope {
    return this.#envelope as Envelope;
  }

  get payload(): Record<string, unknown> {
    return isObject(this.#envelope.payload) ? this.#envelope.payload : {};
  }

  /** The payload, if the message is a snapshot. */
  get story(): StoryContext | undefined {
    return this.is("story.context") ? this.payload : undefined;
  }

  /** Whether the message has this type. It narrows the type of `payload`. */
  is<T extends keyof Payloads>(messageType: T): this is { readonly payload: Payloads[T] } {
    return this.messageType === messageType;
  }

  toJSON(): Envelope {
    return this.envelope;
  }
}

/** A message from the bus, with what the bus says about its delivery. */
export class Received extends Message {
  /** 1 for the first delivery. A webhook has none. */
  readonly receiveCount: number | undefined;
  /** `replay:JOB` or `redrive:JOB` for a message that a job delivers again. */
  readonly redelivery: string | undefined;
  readonly producerId: string | undefined;
  readonly traceparent: string | undefined;
  readonly tracestate: string | undefined;
  /** Grows with each reset of a snapshot's story, from 0. It orders before `sequence_number`. */
  readonly storyEpoch: number;
  readonly #hasDelivery: boolean;
  #signal: AbortSignal | undefined;

  constructor(content: MessageLike, given?: Record<string, unknown>, signal?: AbortSignal) {
    super(content);
    const delivery = given ?? {};
    this.#hasDelivery = given !== undefined;
    this.#signal = signal;
    const text = (value: unknown) => (typeof value === "string" ? value : undefined);
    const count = delivery.receive_count;
    this.receiveCount = typeof count === "number" ? count : undefined;
    this.redelivery = text(delivery.redelivery);
    this.producerId = text(delivery.producer_id);
    this.traceparent = text(delivery.traceparent);
    this.tracestate = text(delivery.tracestate);
    const epoch = String(delivery.story_epoch);
    this.storyEpoch = /^[0-9]{1,15}$/.test(epoch) ? Number(epoch) : 0;
    if (this.storyEpoch || "receipt_handle" in delivery) {
      rememberEpoch(this.messageId, this.storyEpoch);
    }
  }

  /** False if it was made from a body alone. */
  get hasDelivery(): boolean {
    return this.#hasDelivery;
  }

  /** Aborts when the handler's time is over. Pass it to what the handler waits for. */
  get signal(): AbortSignal {
    this.#signal ??= new AbortController().signal;
    return this.#signal;
  }
}

/** A message that a handler has rebuilt from its body has the epoch of its delivery. */
export function storyEpochOf(message: Message): number {
  const own = message instanceof Received ? message.storyEpoch : 0;
  return own || rememberedEpoch(message.messageId);
}

export function asMessage(content: MessageLike): Message {
  return content instanceof Message ? content : new Message(content);
}

/** The number and the time of the snapshot after this payload, or of a first one. */
export function nextStamps(
  story?: StoryContext,
): Pick<StoryContext, "sequence_number" | "updated_at"> {
  const now = Date.now();
  if (!story) return { sequence_number: 1, updated_at: new Date(now).toJSON() };
  const last = instant(story.updated_at);
  const isAhead = now <= last && last <= now + FAR_FUTURE_MS;
  return {
    sequence_number: story.sequence_number + 1,
    updated_at: isAhead ? story.updated_at : new Date(now).toJSON(),
  };
}

/** A snapshot with the correlation id, the topic and the version of the one before it. */
export function snapshotAfter(
  before: Envelope,
  payload: StoryContext,
  options: Partial<Pick<MessageOptions, "system" | "cause">>,
): Message {
  const next = Message.create("story.context", payload, {
    system: options.system ?? before.originating_system,
    cause: options.cause,
    correlationId: before.correlation_id,
    topic: before.topic,
  });
  // The members of a later minor version are valid only under its number.
  if (before.som_version === next.envelope.som_version) return next;
  return new Message({ ...next.envelope, som_version: before.som_version });
}

/** The id of another story would take this message out of its own story's order. */
function inheritedId(cause: Message | undefined, payload: unknown): string | undefined {
  const [first, second] = [cause?.payload, payload].map((it) => Object(it).story_id);
  const areDifferent = typeof first === "string" && typeof second === "string" && first !== second;
  return areDifferent ? undefined : cause?.correlationId;
}

/** With a new id for each message, a retried snapshot could overtake its story's kill. */
function derivedId(messageType: string, payload: unknown): string {
  if (!isObject(payload)) throw new InvalidMessageError("payload must be an object");
  if (typeof payload.story_id === "string") return storyCorrelationId(payload.story_id);
  if (!SCHEMA_OF_TYPE.has(messageType)) return newId();
  throw new InvalidMessageError(
    "the payload has no story_id as a string, so give the story's correlationId or a cause:" +
      " consumers get messages in order only if that id is the same",
  );
}

function textOf(content: MessageLike): string {
  if (content instanceof Message) return content.body;
  if (typeof content === "string") return content.replace(/^\ufeff/, "");
  try {
    if (ArrayBuffer.isView(content)) return decode(content);
  } catch {
    throw new InvalidMessageError("the message is not valid Unicode: save it as UTF-8");
  }
  try {
    const text = JSON.stringify(content, (_, value: unknown) => {
      // JSON.stringify would write null.
      if (typeof value === "number" && !Number.isFinite(value)) throw Error(`it has ${value}`);
      return value;
    });
    // Text from a PDF has these, and a bus takes them only as escapes.
    return text?.replaceAll("\ufffe", "\\ufffe").replaceAll("\uffff", "\\uffff");
  } catch (error) {
    throw new InvalidMessageError(`the message is not JSON: ${reasonOf(error)}`);
  }
}

/** Milliseconds since 1970, or NaN. `Date.parse` alone takes local times, and no leap second. */
function instant(text: string): number {
  const [, minute, seconds, zone] = TIME.exec(text) ?? [];
  return minute ? Date.parse(`${minute}${zone}`.toUpperCase()) + Number(seconds) * 1000 : NaN;
}

/** JSON.parse rounds large integers, such as another vendor's 64-bit ids. */
export function refuseRoundedNumbers(value: unknown, path: string): void {
  if (Number.isInteger(value) && !Number.isSafeInteger(value)) {
    throw new InvalidMessageError(
      `the number at ${path} is too large for JavaScript to copy exactly: make it a string`,
    );
  }
  if (typeof value !== "object" || value === null) return;
  for (const [name, member] of Object.entries(value)) {
    refuseRoundedNumbers(member, `${path}/${name}`);
  }
}

/** Finds the faults of a builder's arguments, before the message waits in an outbox. */
function check(envelope: Envelope): void {
  const must = (holds: unknown, member: string, what: string) => {
    if (!holds) throw new InvalidMessageError(`${member} must ${what}`);
  };
  for (const member of ["message_id", "correlation_id", "causation_id"] as const) {
    const id = envelope[member];
    must(id === undefined || UUID.test(id), member, "be a UUID");
  }
  const isType = /^[a-z][a-z0-9_.]*$/.test(envelope.message_type);
  must(isType, "message_type", "be in lower case, such as story.context");
  must(envelope.topic.startsWith("som."), "topic", 'begin with "som."');
  must(!Number.isNaN(instant(envelope.timestamp)), "timestamp", "be RFC 3339, with a time zone");
  must(isObject(envelope.payload), "payload", "be an object");
  const system = envelope.originating_system;
  must(
    typeof system?.system_id === "string" && SYSTEM_TYPES.includes(system.system_type),
    "originating_system",
    `have a system_id, and a system_type of ${SYSTEM_TYPES.join(", ")}`,
  );
  for (const name of Object.keys(envelope.extensions ?? {})) {
    must(/^com\.[a-z0-9-]+\./.test(name), "extensions", "have names like com.acme.x");
  }
}
