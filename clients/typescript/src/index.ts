export { Consumer } from "./consumer.js";
export { enqueue, Inbox } from "./database.js";
export type {
  DatabaseAdapter,
  MySqlConnection,
  PostgresClient,
  SqliteDatabase,
} from "./drivers.js";
export {
  BatchError,
  ConfigError,
  HandlerTimeoutError,
  InvalidMessageError,
  KeyReusedError,
  LoginError,
  RefusedError,
  Reject,
  RuleViolationError,
  SignatureError,
  StorybusError,
  StoryConflictError,
  TransactionError,
  UnavailableError,
} from "./errors.js";
export { fromDrizzle } from "./frameworks.js";
export type { Handler } from "./handler.js";
export { newId } from "./ids.js";
export type { ConsumerHealth } from "./loop.js";
export { Message, type MessageLike, type MessageOptions, Received } from "./message.js";
export { Producer } from "./producer.js";
export type { Published, Violation } from "./results.js";
export type { RunOptions } from "./run-options.js";
export type { CallOptions, ClientOptions, Logger, PublishOptions } from "./settings.js";
export type * as som from "./som.js";
export { StoryOutbox, type StoryOutboxOptions } from "./story-outbox.js";
export { type SaveOptions, snapshotFromState } from "./story-state.js";
export type { SaveStatus, StoryProblem } from "./story-status.js";
export type { TraceContext } from "./trace-context.js";
export { verifyWebhook, type WebhookHeaders } from "./webhook.js";
