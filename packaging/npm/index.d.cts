/// <reference lib="esnext.disposable" />

export type Json = Record<string, any>;

export interface Options {
  /** A definitions file's path or content. Without it the bus has one producer and one consumer. */
  definitions?: string | Json;
  /** Lets AWS SDKs read the queues. */
  sqs?: boolean;
  /** After how many seconds a retry takes over an interrupted publish: 30. */
  inFlightSeconds?: number;
  /** More flags of `storybus serve`. */
  args?: string[];
  /** How long the start may take: 60,000. */
  timeoutMs?: number;
}

/** A producer, consumer or operator. */
export interface Client {
  readonly clientId: string;
  readonly clientSecret: string;
  /** The id of its workspace; an operator has none. */
  readonly tenant?: string;
  /** The variables that make a program this client. */
  readonly env: Record<string, string>;
  /** The options for the package storybus-client: `new Producer(bus.producer.login)`. */
  readonly login: { url: string; clientId: string; clientSecret: string };
  /** A consumer's SQS queue, on a bus that was started with `sqs`. */
  readonly queueUrl: string;
  /** Logs in, and returns the access token. */
  token(): Promise<string>;
  /** Runs a command of `storybus` as this client, and returns its output. */
  run(...args: string[]): Promise<string>;
  /** Publishes a message, and returns the answer. A refusal rejects. */
  publish(envelope: Json | string | Uint8Array): Promise<Json>;
  /** Receives and acknowledges every message that waits, and returns the envelopes. */
  pull(): Promise<Json[]>;
}

/** How often a fault happens, and to which client. */
export interface FaultOptions {
  /** Once by default. */
  times?: number;
  /** Any client by default. */
  client?: Client;
}

/** A running bus, with the clients that it had at its start. */
export interface Bus extends AsyncDisposable {
  /** The base URL, which ends with `/v1/`. */
  readonly url: string;
  readonly sqsEndpoint: string;
  readonly operator: Client;
  /** The only producer. */
  readonly producer: Client;
  /** The only consumer. */
  readonly consumer: Client;
  /** The client with this name or id. */
  client(name: string): Client;
  /** A valid message with new ids. */
  example(messageType?: string, systemId?: string): Promise<Json>;
  /** The bus carries out the next request, and closes the connection without an answer. */
  loseAnswer(on?: "publish" | "receive" | "ack", options?: FaultOptions): Promise<void>;
  /** The bus records the next message, publishes nothing, and closes the connection. */
  interruptPublish(options?: FaultOptions): Promise<void>;
  /** The bus refuses the next publish with this rule, or `rate.exceeded`, and stores nothing. */
  refusePublish(rule?: string, options?: FaultOptions & { retryAfter?: number }): Promise<void>;
  /** The bus answers the next publish, receive or ack with 401, as for an expired token. */
  refuseToken(options?: FaultOptions): Promise<void>;
  /** The next message that is acknowledged is delivered again. */
  deliverTwice(options?: FaultOptions): Promise<void>;
  /** What the bus has logged so far. */
  log(): string;
  /** Ends the bus and removes its data. */
  stop(): Promise<void>;
}

/** Runs an empty bus on a free port, until `stop()` or the end of this process. */
export function server(options?: Options): Promise<Bus>;

/** The path of the program: this package's, unless STORYBUS_BINARY names another. */
export function binary(): string;
