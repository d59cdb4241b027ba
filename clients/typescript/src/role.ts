// Publishes with an IAM role instead of a secret.

import { AwsV4Signer } from "aws4fetch";
import { withinFunction } from "./deadline.js";
import { Endpoint, failureOf, isForeign } from "./endpoint.js";
import { ConfigError, LoginError } from "./errors.js";
import { asMessage, type Message, type MessageLike } from "./message.js";
import { StoryOrder } from "./order.js";
import { readPublished } from "./producer.js";
import type { Published } from "./results.js";
import { Temporary } from "./retry.js";
import { baseUrl, type ClientOptions, check, type PublishOptions, variable } from "./settings.js";
import { sendable, type TraceContext, type TraceOption } from "./trace-context.js";
import { type Signal, unlessAborted } from "./waiting.js";

const RENEW_BEFORE_MS = 300_000;

export interface AwsCredentials {
  accessKeyId: string;
  secretAccessKey: string;
  sessionToken?: string | undefined;
  expiration?: Date | undefined;
}

export interface RoleOptions
  extends Omit<ClientOptions, "clientId" | "clientSecret" | "credentialsFile"> {
  /** The id of the workspace, STORYBUS_WORKSPACE by default. */
  workspace?: string;
  /** The region of the bus, by default that in its URL or else AWS_REGION. */
  region?: string;
  /** Such as `fromNodeProviderChain()` of the AWS SDK. By default the variables that Lambda sets. */
  credentials?: AwsCredentials | (() => Promise<AwsCredentials>);
}

/** Publishes to a bus on AWS as the program's IAM role. Each story keeps the order of the calls. */
export class RoleProducer {
  readonly #endpoint: Endpoint;
  readonly #order = new StoryOrder();
  readonly #path: string;
  readonly #region: string;
  readonly #provider: () => Promise<AwsCredentials>;
  #credentials: AwsCredentials | undefined;

  constructor(options: RoleOptions = {}) {
    check(options);
    const {
      url = variable("URL"),
      workspace = variable("WORKSPACE"),
      credentials = fromVariables,
    } = options;
    if (!url || !workspace) {
      throw new ConfigError("set STORYBUS_URL and STORYBUS_WORKSPACE, or give url and workspace");
    }
    const inUrl = /\.execute-api\.([a-z0-9-]+)\.amazonaws\./.exec(url)?.[1];
    const region = options.region ?? inUrl ?? process.env.AWS_REGION;
    if (!region) throw new ConfigError("the region of the bus is unknown: give region");
    this.#region = region;
    this.#endpoint = new Endpoint("producer", baseUrl(url), options);
    this.#path = `tenants/${encodeURIComponent(workspace)}/iam/messages`;
    this.#provider = typeof credentials === "function" ? credentials : async () => credentials;
  }

  /** As `Producer.publish`. With `context` it gives up before the function's time ends. */
  async publish(
    content: MessageLike,
    { signal, context, trace }: PublishOptions & TraceOption = {},
  ): Promise<Published> {
    const message = asMessage(content);
    const send = () =>
      this.#endpoint.retries(signal).run(() => this.#attempt(message, signal, trace));
    return withinFunction(context, () => this.#order.publish(message, signal, send));
  }

  async #attempt(
    message: Message,
    signal: Signal,
    trace: TraceContext | undefined,
  ): Promise<Published> {
    const [{ body }, endpoint] = [message, this.#endpoint];
    // The context is not signed, because a tracer may replace it.
    const headers = { ...(await unlessAborted(this.#sign(body), signal)), ...sendable(trace) };
    const answer = await endpoint.exchange(this.#path, headers, { body, signal });
    if (answer.status < 300) {
      const result = readPublished(answer.members, message);
      if (result instanceof Temporary) throw result;
      endpoint.isConfirmed = true;
      return result;
    }
    const [error, { status }] = [failureOf(answer), answer];
    if (!isForeign(error) || status === 413) throw error;
    if (status === 401 || status === 403) {
      // The gateway's own text can quote the session token.
      throw new LoginError(
        `API Gateway refused the role with ${status}: check its credentials, the region ` +
          `${this.#region}, and that it has execute-api:Invoke on POST/v1/${this.#path} ` +
          "for the stage in the URL, or $default if the URL has none",
      );
    }
    if (endpoint.isConfirmed) throw new Temporary(error.message);
    throw new ConfigError(`${endpoint.url} answers with ${status}: check the URL`);
  }

  async #sign(body: string): Promise<Record<string, string>> {
    // The SDK's providers for roles ask STS at each call.
    if (
      !this.#credentials?.expiration ||
      +this.#credentials.expiration < Date.now() + RENEW_BEFORE_MS
    ) {
      this.#credentials = await this.#provider();
    }
    const { accessKeyId, secretAccessKey, sessionToken } = this.#credentials;
    const { headers } = await new AwsV4Signer({
      method: "POST",
      url: this.#endpoint.url + this.#path,
      headers: { "content-type": "application/json" },
      body,
      service: "execute-api",
      region: this.#region,
      accessKeyId,
      secretAccessKey,
      ...(sessionToken && { sessionToken }),
    }).sign();
    return Object.fromEntries(headers);
  }
}

export async function fromVariables(): Promise<AwsCredentials> {
  const { AWS_ACCESS_KEY_ID: accessKeyId, AWS_SECRET_ACCESS_KEY: secretAccessKey } = process.env;
  if (!accessKeyId || !secretAccessKey) {
    throw new ConfigError(
      "the environment has no AWS keys: give credentials, such as fromNodeProviderChain()",
    );
  }
  return { accessKeyId, secretAccessKey, sessionToken: process.env.AWS_SESSION_TOKEN };
}
