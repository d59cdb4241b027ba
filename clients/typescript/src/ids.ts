import { createHash, randomBytes } from "node:crypto";

const RANDOM_BITS = 74n;
// Ids keep their order when the clock is set back by less than this.
const CLOCK_STEP_MS = 10_000n;
const STORIES = Buffer.from("5c0b7f6e3f0a4d5b9a5773746f727921", "hex");

let last = 0n;

function random(bytes: number): bigint {
  return BigInt(`0x${randomBytes(bytes).toString("hex")}`);
}

/** A UUID of version 7 (RFC 9562). Each is greater than the one before. */
export function newId(): string {
  const fresh = (BigInt(Date.now()) << RANDOM_BITS) | random(9);
  const isBehind = fresh <= last && last - fresh < CLOCK_STEP_MS << RANDOM_BITS;
  last = isBehind ? last + 1n + random(7) : fresh;
  const [millis, high, low] = [
    last >> RANDOM_BITS,
    (last >> 62n) & 0xfffn,
    BigInt.asUintN(62, last),
  ];
  const bits = (millis << 80n) | (7n << 76n) | (high << 64n) | (2n << 62n) | low;
  const hex = bits.toString(16).padStart(32, "0");
  return hex.replace(/^(.{8})(.{4})(.{4})(.{4})/, "$1-$2-$3-$4-");
}

/** The correlation id that all libraries derive from a story's id: a UUID of version 5. */
export function storyCorrelationId(storyId: string): string {
  const bytes = createHash("sha1").update(STORIES).update(storyId).digest();
  bytes.writeUInt8((bytes.readUInt8(6) & 0x0f) | 0x50, 6);
  bytes.writeUInt8((bytes.readUInt8(8) & 0x3f) | 0x80, 8);
  return bytes.toString("hex", 0, 16).replace(/^(.{8})(.{4})(.{4})(.{4})/, "$1-$2-$3-$4-");
}
