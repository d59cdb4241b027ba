// What the bus says of a message.

/** A rule that a request broke. Decide by `rule`; `message` is for people. */
export interface Violation {
  readonly source: string;
  readonly rule: string;
  readonly message: string;
  readonly path?: string;
}

/** The bus has the message. */
export interface Published {
  readonly messageId: string;
  /** An earlier attempt had arrived. */
  readonly duplicate: boolean;
  readonly family: string | null;
  readonly tolerated: readonly Violation[];
}

/** The violations in a member of an answer, which a proxy may have written. */
export function violationsIn(listed: unknown): Violation[] {
  return Array.isArray(listed) ? listed.filter((it) => typeof it?.rule === "string") : [];
}
