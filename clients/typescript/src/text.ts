// Reads text and JSON that others wrote.

export type Members = Record<string, unknown>;

/** UTF-8 or UTF-16, without a byte-order mark. Throws for anything else. */
export function decode(bytes: Uint8Array): string {
  const mark = ((bytes[0] ?? 0) << 8) | (bytes[1] ?? 0);
  const encoding = mark === 0xfffe ? "utf-16le" : mark === 0xfeff ? "utf-16be" : "utf-8";
  return new TextDecoder(encoding, { fatal: true }).decode(bytes);
}

/** Whether JSON text escapes half of a character, as JSON.stringify does after a cut in an emoji. */
export function hasLoneSurrogate(json: string): boolean {
  if (!json.includes("\\u")) return false;
  const escapes = json.matchAll(/\\(?:ud[89ab]..\\ud[c-f]|(ud[89a-f])|.)/gi);
  for (const [, half] of escapes) if (half) return true;
  return false;
}

export function isObject(value: unknown): value is Members {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}

/** The members of a JSON object. Other text, such as a proxy's page, has none. */
export function membersOf(text: string): Members {
  try {
    const parsed: unknown = JSON.parse(text);
    return isObject(parsed) ? parsed : {};
  } catch {
    return {};
  }
}

export function reasonOf(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}

/** Many classes of errors set no `name`, and a bundler renames those that do. */
export function classOf(error: unknown): string {
  const { name, constructor: type } = Object(error);
  return (error instanceof Error && !/^error$/i.test(name) ? name : type?.name) || "Error";
}
