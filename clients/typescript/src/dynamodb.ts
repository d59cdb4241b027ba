// An inbox and an outbox in DynamoDB. A table has the text keys `pk` and `sk`.

export { DynamoInbox, type DynamoInboxOptions } from "./dynamodb/inbox.js";
export { DynamoOutbox, type RefusedMessage } from "./dynamodb/outbox.js";
export { type OutboxCounts, type OutboxHandlerOptions, outboxHandler } from "./dynamodb/relay.js";
