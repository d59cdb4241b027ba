// For AWS Lambda: a handler for SQS events, and a producer that signs with an IAM role.

export type { LambdaContext } from "./deadline.js";
export { UnhandledMessagesError } from "./errors.js";
export { type AwsCredentials, type RoleOptions, RoleProducer } from "./role.js";
export { type SqsBatchResponse, type SqsEvent, sqsHandler } from "./sqs.js";
