// Finds the bus and the client: in options, in variables, or in a credentials file.

import { existsSync, readFileSync } from "node:fs";
import type { LambdaContext } from "./deadline.js";
import { ConfigError } from "./errors.js";
import { decode, isObject, type Members, membersOf, reasonOf } from "./text.js";

const USUAL_FILE = "storybus-data/credentials.json";

/** PEM, JSON, or a connection string such as `host=db password=secret`. */
const CONTENT =
  /-----BEGIN|^[\s'"]*(\{\s*["'\\]|([a-z_ ]+=.*[\s;])?(host|user|password|pwd)\s*=)/is;

export type Kind = "producer" | "consumer";

export interface Logger {
  warn(text: string, error?: unknown): void;
}

export interface ClientOptions {
  url?: string;
  clientId?: string;
  clientSecret?: string;
  /** A file with only the secret, as `--secret-file` writes it. */
  clientSecretFile?: string;
  credentialsFile?: string;
  /** Authorities to trust in addition to Node's, in PEM. */
  caFile?: string;
  /** The time limit of one request, 15,000 by default. */
  timeoutMs?: number;
  /** How long a call is retried after its first failure, 60,000 by default. */
  patienceMs?: number;
  /** Ends the retries of a call before `patienceMs` does. */
  maxAttempts?: number;
  /** Gets retries and the errors of handlers; `console` by default. */
  logger?: Logger;
  /** Replaces the network. */
  fetch?: typeof fetch;
}

export interface CallOptions {
  /** Ends the call with the signal's reason. A message may have arrived by then. */
  signal?: AbortSignal | undefined;
}

export interface PublishOptions extends CallOptions {
  /** That of a Lambda function. The call gives up before the function's time ends. */
  context?: LambdaContext | undefined;
}

export interface Login {
  url: string;
  clientId: string;
  clientSecret: string;
}

export function variable(name: string): string | undefined {
  return process.env[`STORYBUS_${name}`]?.trim() || undefined;
}

export function check(options: ClientOptions): void {
  const names = ["url", "clientId", "clientSecret", "clientSecretFile", "credentialsFile"] as const;
  for (const name of names) {
    // An unset variable of the program's own must not lead to another bus.
    if (name in options && !options[name]?.trim()) {
      throw new ConfigError(`${name} is empty: give it a value, or leave it out`);
    }
  }
  const { timeoutMs = 1, patienceMs = 0 } = options;
  // A timer of more than 2^31 ms fires at once.
  if (!(timeoutMs > 0 && timeoutMs <= 2 ** 30 && patienceMs >= 0)) {
    throw new ConfigError("timeoutMs must be above 0 and at most 2^30, and patienceMs at least 0");
  }
}

/** The first source that has a value wins, in the order of the command line. */
export function findLogin(kind: Kind, options: ClientOptions): Login {
  let { url, clientId, credentialsFile: path } = options;
  const hasNamedFile = path !== undefined;
  if (!hasNamedFile) {
    url ??= variable("URL");
    clientId ??= variable("CLIENT_ID");
    if (variable("PROFILE") && !(url && clientId)) {
      throw new ConfigError(
        'this library does not read STORYBUS_PROFILE: run eval "$(storybus env)" first',
      );
    }
    path = variable("CREDENTIALS");
    if (!(path || url || clientId) && existsSync(USUAL_FILE)) path = USUAL_FILE;
  }
  const saved = path ? read(path, kind) : {};

  url ??= saved.url;
  if (!url) {
    throw new ConfigError("no bus is named: set STORYBUS_URL or STORYBUS_CREDENTIALS, or give url");
  }
  const fileGoesFirst = hasNamedFile || clientId === undefined;
  clientId ??= saved.clientId;
  if (!clientId) {
    throw new ConfigError(
      `no ${kind} is named: set STORYBUS_CLIENT_ID, or use a credentials file with a ${kind}`,
    );
  }
  if (clientId[0] !== kind[0]) {
    throw new ConfigError(
      `${shownClientId(clientId)} is no ${kind}, whose id begins with "${kind[0]}": ` +
        "check STORYBUS_CLIENT_ID",
    );
  }
  // A secret stays with its client.
  const ofFile = clientId === saved.clientId ? saved.clientSecret : undefined;
  const isOfVariable = (variable("CLIENT_ID") ?? clientId) === clientId;
  const ofVariable = isOfVariable ? variable("CLIENT_SECRET") : undefined;
  const secret =
    options.clientSecret ??
    readSecret(options.clientSecretFile) ??
    (fileGoesFirst ? (ofFile ?? ofVariable) : (ofVariable ?? ofFile));
  if (!secret) {
    throw new ConfigError(
      `the secret of ${shownClientId(clientId)} is missing: set STORYBUS_CLIENT_SECRET, ` +
        "or give clientSecretFile",
    );
  }
  return { url: baseUrl(url), clientId: clientId.trim(), clientSecret: secret.trim() };
}

/** For an error, which may end in a log. The bus's ids have 21 characters, and its secrets 43. */
export function shownClientId(clientId: string): string {
  return clientId.length >= 40 ? "the client id (it looks like a secret)" : clientId;
}

export function readText(path: string, toText: (bytes: Buffer) => string = decode): string {
  try {
    return toText(readFileSync(path));
  } catch (error) {
    // Content in place of a path may hold a secret, and Node's own error repeats it.
    if (CONTENT.test(path)) {
      throw new ConfigError(
        "cannot read the file: its path is PEM, JSON or a connection string. Save that in a file",
      );
    }
    throw new ConfigError(`cannot read ${path}: ${reasonOf(error)}`);
  }
}

function readSecret(path: string | undefined): string | undefined {
  if (path === undefined) return;
  const secret = readText(path).trim();
  if (!/^\S+$/.test(secret)) {
    throw new ConfigError(`${path} must contain only the secret: use the file of --secret-file`);
  }
  return secret;
}

function read(path: string, kind: Kind): { [Name in keyof Login]?: string | undefined } {
  const saved = membersOf(readText(path));
  if (typeof saved.base_url !== "string") {
    throw new ConfigError(
      `${path} is not a credentials file: use the one that the bus wrote, or give a file with only` +
        " a secret as clientSecretFile",
    );
  }
  const client: Members = isObject(saved[kind]) ? saved[kind] : {};
  const text = (value: unknown) => (typeof value === "string" ? value : undefined);
  const [clientId, clientSecret] = [text(client.client_id), text(client.client_secret)];
  return { url: saved.base_url, clientId, clientSecret };
}

/** With a slash at its end, and `/v1` after a bare host. */
export function baseUrl(text: string): string {
  const url = URL.canParse(text) ? new URL(text) : undefined;
  if (!url || !/^https?:$/.test(url.protocol) || url.username || url.password) {
    throw new ConfigError(
      "the URL of the bus must begin with http:// or https://, without a login",
    );
  }
  return `${url.origin}${url.pathname.replace(/\/+$/, "") || "/v1"}/`;
}
