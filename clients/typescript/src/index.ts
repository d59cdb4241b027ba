export { Consumer, type Handler, type RunOptions } from "./consumer.js";
export { enqueue, Inbox, type PostgresClient, type SqliteDatabase } from "./database.js";
export {
  BatchError,
  ConfigError,
  InvalidMessageError,
  KeyReusedError,
  LoginError,
  RefusedError,
  Reject,
  SignatureError,
  StorybusError,
  UnavailableError,
} from "./errors.js";
export { newId } from "./ids.js";
export { Message, type MessageLike, type MessageOptions, Received } from "./message.js";
export { Producer } from "./producer.js";
export type { Published, Violation } from "./results.js";
export type { CallOptions, ClientOptions, Logger } from "./settings.js";
export type * as som from "./som.js";
export { verifyWebhook, type WebhookHeaders } from "./webhook.js";
