// The checks that a bus makes of one message by itself. Ajv evaluates the schemas.

import { Ajv, type ErrorObject, type ValidateFunction } from "ajv";
import { RuleViolationError } from "./errors.js";
import { asMessage, type MessageLike, MOST_BYTES, NOT_IN_ATTRIBUTES, UUID } from "./message.js";
import { SCHEMA_OF_TYPE, SCHEMAS } from "./schemas.js";
import { hasLoneSurrogate, isObject } from "./text.js";

const MOST_DEPTH = 128;
const LONGEST_REASON = 400;
const OWN_NAMESPACES = /^(story|telling|link|delivery|system|skill\.warning)\./;
const DATE_TIME =
  /^(\d{4})-(0[1-9]|1[0-2])-(\d\d)T([01]\d|2[0-3]):([0-5]\d):([0-5]\d|60)(?:\.\d+)?(?:Z|([+-])([01]\d|2[0-3]):([0-5]\d))$/i;
const STRINGS = /"[^"\\]*(?:\\.[^"\\]*)*"/g;

const compiled = new Map<string, ValidateFunction>();

/**
 * Throws RuleViolationError for a message that any bus would refuse.
 *
 * It cannot know the producer's permissions, a workspace's settings or a story's other snapshots.
 */
export function validate(content: MessageLike): void {
  const { body, envelope, messageType, payload } = asMessage(content);
  checkText(body);
  checkStructure(body, envelope);
  const isLater = isLaterVersion(envelope.som_version);
  checkSchema("envelope", isLater, envelope, "");
  const attributes = {
    "/topic": envelope.topic,
    "/originating_system/system_id": envelope.originating_system.system_id,
  };
  for (const [path, text] of Object.entries(attributes)) {
    if (NOT_IN_ATTRIBUTES.test(text)) {
      throw violation("message.illegal_character", path, "remove its control characters");
    }
  }
  const schema = SCHEMA_OF_TYPE.get(messageType);
  if (schema) checkSchema(schema, isLater, payload, "/payload");
  else if (OWN_NAMESPACES.test(messageType) && !isLater) {
    const reason = "SOM 1.0 has no such type: use one of its types, or a namespace of yours";
    throw violation("message_type.unknown", "/message_type", reason);
  }
  if (typeof payload.message_type === "string" && payload.message_type !== messageType) {
    const reason = "must be the type of the envelope";
    throw violation("payload.message_type_mismatch", "/payload/message_type", reason);
  }
}

function violation(rule: string, path: string, reason: string): RuleViolationError {
  const text = `${rule}${path && ` at ${path}`}: ${reason.slice(0, LONGEST_REASON)}`;
  return new RuleViolationError(text, rule, path);
}

function checkText(body: string): void {
  if (Buffer.byteLength(body) > MOST_BYTES) {
    const reason = `a bus takes at most ${MOST_BYTES} bytes: put references into it, not content`;
    throw violation("message.too_large", "", reason);
  }
  if (body.includes("\ufffe") || body.includes("\uffff")) {
    throw violation("message.illegal_character", "", "remove U+FFFE and U+FFFF from its texts");
  }
  if (hasLoneSurrogate(body)) throw violation("message.not_json", "", "it has half of a character");
}

function checkStructure(body: string, envelope: object): void {
  let members = 0;
  const visit = (value: unknown, depth: number) => {
    if (typeof value !== "object" || value === null) return;
    if (depth > MOST_DEPTH) {
      const reason = `arrays and objects may nest at most ${MOST_DEPTH} deep`;
      throw violation("message.too_deep", "", reason);
    }
    const inner = Object.values(value);
    if (isObject(value)) members += inner.length;
    for (const it of inner) visit(it, depth + 1);
  };
  visit(envelope, 1);
  // Outside of its strings, the text has one colon for each member.
  if (body.replace(STRINGS, "").split(":").length - 1 > members) {
    throw violation("message.duplicate_member", "", "an object has a member twice");
  }
}

/** Whether it is a later minor version than 1.0. The schema refuses a malformed one. */
function isLaterVersion(version: unknown): boolean {
  const match = typeof version === "string" && /^(\d+)\.(\d+)\.\d+$/.exec(version);
  if (!match) return false;
  const [, major, minor] = match;
  if (major !== "1") {
    const rule = Number(major) ? "som_version.unsupported_major" : "som_version.pre_1_0";
    throw violation(rule, "/som_version", "a bus takes only SOM 1");
  }
  return Number(minor) > 0;
}

function checkSchema(name: string, isLater: boolean, value: unknown, root: string): void {
  const key = `${name} ${isLater}`;
  const check = compiled.get(key) ?? compile(name, isLater);
  compiled.set(key, check);
  if (check(value)) return;
  // The errors of an `anyOf`'s branches come before its own.
  const error = check.errors?.findLast((it) => it.keyword !== "if") as ErrorObject;
  const { keyword, params, instancePath } = error;
  const suffix = keyword === "format" ? `format.${params.format}` : keyword.replace(" ", "_");
  throw violation(`${name}.${suffix}`, root + instancePath, describe(error));
}

/** It names members, and never a value. */
function describe({ keyword, params, schema, message = "" }: ErrorObject): string {
  switch (keyword) {
    case "additionalProperties":
      return `must not have the member ${JSON.stringify(params.additionalProperty)}`;
    case "anyOf":
      return `must match one of ${JSON.stringify(schema)}`;
    case "const":
      return `must be ${JSON.stringify(schema)}`;
    case "enum":
      return `must be one of ${JSON.stringify(schema)}`;
    case "false schema":
      return "must not be there";
    case "not":
      return `must not match ${JSON.stringify(schema)}`;
    default:
      return message;
  }
}

function compile(name: string, isLater: boolean): ValidateFunction {
  const formats = { "date-time": isDateTime, uuid: UUID, uri: true as const };
  const ajv = new Ajv({
    formats,
    strict: false,
    meta: false,
    validateSchema: false,
    verbose: true,
  });
  // Ajv's own compares each pair of items, and throws for a member named `toString`.
  ajv.removeKeyword("uniqueItems").addKeyword({
    keyword: "uniqueItems",
    type: "array",
    errors: false,
    error: { message: "must contain unique items" },
    validate: (_: unknown, items: unknown[]) => new Set(items.map(canonical)).size === items.length,
  });
  // A later minor version may add members and enumerated values.
  const leftOut = isLater ? ["enum", "additionalProperties"] : [];
  const text = SCHEMAS[name] as string;
  return ajv.compile(JSON.parse(text, (key, value) => (leftOut.includes(key) ? undefined : value)));
}

function canonical(item: unknown): string {
  const sorted = (members: object) => Object.entries(members).sort(([a], [b]) => (a < b ? -1 : 1));
  return JSON.stringify(item, (_, it) => (isObject(it) ? Object.fromEntries(sorted(it)) : it));
}

/** RFC 3339, whose leap second comes only at the end of a day in UTC. */
function isDateTime(text: string): boolean {
  const match = DATE_TIME.exec(text);
  if (!match) return false;
  const [, year, month, day, hour, minute, second, sign, zoneHour = 0, zoneMinute = 0] = match;
  // The calendar repeats every 400 years, and `Date.UTC` takes a year below 100 for a recent one.
  const days = new Date(Date.UTC((Number(year) % 400) + 400, Number(month), 0)).getUTCDate();
  if (Number(day) < 1 || Number(day) > days) return false;
  const offset = (Number(zoneHour) * 60 + Number(zoneMinute)) * (sign === "-" ? -1 : 1);
  return second !== "60" || (Number(hour) * 60 + Number(minute) - offset + 1) % 1440 === 0;
}
