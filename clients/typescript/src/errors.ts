import type { Message } from "./message.js";
import type { Published, Violation } from "./results.js";

/** The base of this library's errors. */
export class StorybusError extends Error {
  override name = "StorybusError";
}

/** A setting is missing or cannot be used. */
export class ConfigError extends StorybusError {
  override name = "ConfigError";
}

/** A transaction is missing, or its work would not be committed. Its `name` is that of its base. */
export class TransactionError extends ConfigError {}

/** A handler has reached its time limit. */
export class HandlerTimeoutError extends StorybusError {
  override name = "HandlerTimeoutError";
}

/** Ends an invocation of `sqsHandler`, so that Lambda leaves these messages in the queue. */
export class UnhandledMessagesError extends StorybusError {
  override name = "UnhandledMessagesError";
}

/** The bus refused the client id, the secret or the role. */
export class LoginError extends StorybusError {
  override name = "LoginError";
}

/** The message cannot be built or read. */
export class InvalidMessageError extends StorybusError {
  override name = "InvalidMessageError";
}

/** Validation has found that a bus would refuse the message. */
export class RuleViolationError extends InvalidMessageError {
  override name = "RuleViolationError";

  constructor(
    text: string,
    readonly rule: string,
    /** The JSON Pointer to the member, or empty for the whole message. */
    readonly path: string,
  ) {
    super(text);
  }
}

/** The outbox has this `message_id` with other bytes. */
export class KeyReusedError extends StorybusError {
  override name = "KeyReusedError";
}

/** The story's order forbids this. `rule` is the id that the bus would refuse it with. */
export class StoryConflictError extends StorybusError {
  override name = "StoryConflictError";

  constructor(
    text: string,
    readonly rule: string,
  ) {
    super(text);
  }
}

/** A webhook is not from the bus, or is too old. Answer it with 401. */
export class SignatureError extends StorybusError {
  override name = "SignatureError";
}

/** The bus refused the request, and would refuse it again. */
export class RefusedError extends StorybusError {
  override name = "RefusedError";

  constructor(
    text: string,
    readonly status: number,
    readonly violations: readonly Violation[],
  ) {
    super(text);
  }

  /** The ids of the broken rules, such as `message_id.reused`. */
  get rules(): string[] {
    return this.violations.map((violation) => violation.rule);
  }
}

/** No final answer came in time. */
export class UnavailableError extends StorybusError {
  override name = "UnavailableError";

  /**
   * @param pending After a publish, the message. It may have arrived: publish it again, unchanged,
   * before later messages of its story.
   */
  constructor(
    text: string,
    readonly pending?: Message,
  ) {
    super(text);
  }
}

/** Some messages of `publishAll` were not published. */
export class BatchError extends StorybusError {
  override name = "BatchError";

  /** @param results An entry for each message. */
  constructor(
    text: string,
    readonly results: readonly (Published | RefusedError | UnavailableError)[],
  ) {
    super(text);
  }

  /** The messages without a final answer, in their order: publish them again. */
  get pending(): Message[] {
    return this.results.flatMap((it) => (it instanceof UnavailableError && it.pending) || []);
  }
}

/** Throw it in a handler to make the message a dead letter, with this text as the reason. */
export class Reject extends Error {
  override name = "Reject";
}
