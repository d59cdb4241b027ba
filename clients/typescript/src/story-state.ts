// The step from a story's last snapshot and its present state to its next snapshot.
//
// The last snapshot may be pending and invalid. So the next one copies nothing from it that the bus
// could refuse, and is acceptable whether or not the bus takes the last one.

import { isDeepStrictEqual } from "node:util";
import { ConfigError, InvalidMessageError, StoryConflictError } from "./errors.js";
import { storyCorrelationId } from "./ids.js";
import { Message, MOST_BYTES, nextStamps, refuseRoundedNumbers, snapshotAfter } from "./message.js";
import type { Asset, OriginatingSystem, StoryContext, StoryState } from "./som.js";
import { ASSET_TYPES, STORY_MEMBERS, STORY_TYPES } from "./som.js";
import { isObject, type Members } from "./text.js";
import { validate as defaultValidator } from "./validate.js";

const STAMPS = ["sequence_number", "updated_at"];
const ENDED = ["KILLED", "SPIKED", "ARCHIVED"];
// What stands for a member that the state has lost. The other members of SOM 1.0 have no such form.
const EMPTY = new Map<string, unknown>([
  ["assertions", []],
  ["assets", []],
  ["collaboration", {}],
  ["compliance", []],
  ["content_refs", []],
  ["editorial_gates", []],
  ["editorial_source", []],
  ["extensions", {}],
  ["newsroom_id", ""],
  ["premise", {}],
  ["relations", []],
  ["skills_config", {}],
  ["story_meaning", {}],
  ["story_owner", ""],
  ["tags", []],
]);
// The lists whose entries an adopted story must not lose unnoticed, by what an entry is.
const WATCHED_LISTS = { gate: "editorial_gates", flag: "compliance", asset: "assets" };

type Payload = StoryContext & Members;

/** Throws for a message that must not be enqueued. */
export type Validator = (message: Message) => void;

type SnapshotOptions = SaveOptions & {
  system: OriginatingSystem;
  validate?: Validator | boolean | undefined;
};

export interface SaveOptions {
  /** The message that led to this snapshot. */
  cause?: Message | undefined;
  /** Counts only for a new story. `som.story.context` by default. */
  topic?: string | undefined;
  /** Counts only for a new story. By default it is derived from the story's id. */
  correlationId?: string | undefined;
}

/**
 * The snapshot that takes a story from `last` to `state`, or undefined if nothing has changed.
 *
 * `last` is undefined for a new story. Throws StoryConflictError for what the story's order
 * forbids. It reads only the clock, and stores nothing.
 */
export function snapshotFromState(
  last: Message | undefined,
  state: StoryState,
  options: SnapshotOptions,
): Message | undefined {
  const message = followingSnapshot(last, state, options);
  if (last && isSameState(last, message)) return undefined;
  refuseOversized(message);
  return message;
}

/** `snapshotFromState`, even for an unchanged state, and of any size. */
export function followingSnapshot(
  last: Message | undefined,
  state: StoryState,
  options: SnapshotOptions,
): Message {
  const storyId = storyIdOf(state);
  const validate = validatorOf(options);
  if (last && last.story?.story_id !== storyId) {
    throw new InvalidMessageError("the last message is no snapshot of this story: give its own");
  }
  const members = Object.entries(state).filter(([, it]) => it !== null && it !== undefined);
  const payload = { ...Object.fromEntries(members), ...nextStamps(last?.story) } as Payload;
  if (payload.story_type !== "ACTIVE") delete payload.lifecycle;
  const build = () => {
    if (last) return snapshotAfter(last.envelope, payload, options);
    const { system, cause, topic, correlationId = storyCorrelationId(storyId) } = options;
    return Message.create("story.context", payload, { system, cause, topic, correlationId });
  };
  const version = last?.envelope.som_version ?? "1.0.0";
  try {
    check(payload, { isLaterVersion: !version.startsWith("1.0.") });
  } catch (error) {
    // The validator also names the rule and the path.
    validate?.(build());
    throw error;
  }
  if (last?.story) follow(last.story, payload);
  const message = build();
  // An unchanged state is usually not sent, and then its size does not count.
  const isOversized = Buffer.byteLength(message.body) > MOST_BYTES;
  if (!(isOversized && last && isSameState(last, message))) validate?.(message);
  return message;
}

export function refuseOversized(snapshot: Message): void {
  const bytes = Buffer.byteLength(snapshot.body);
  if (bytes > MOST_BYTES) {
    throw new InvalidMessageError(
      `the snapshot has ${bytes} bytes, and a bus takes at most ${MOST_BYTES}:` +
        " put references into it, not content",
    );
  }
}

export function storyIdOf(state: unknown): string {
  if (isObject(state) && typeof state.story_id === "string") return state.story_id;
  throw new InvalidMessageError("the state must be an object whose story_id is a string");
}

export function validatorOf({
  validate = true,
}: Pick<SnapshotOptions, "validate">): Validator | undefined {
  if (validate === true) return defaultValidator;
  if (!validate || typeof validate === "function") return validate || undefined;
  throw new ConfigError("validate must be true, false or a function");
}

export function isSameState(one: Message, other: Message): boolean {
  return isDeepStrictEqual(unstamped(one), unstamped(other));
}

/** Names the gates, flags and assets of a snapshot's payload that the state lacks. */
export function removedEntries(story: Members, state: Members): string[] {
  const entries = (list: unknown) => (Array.isArray(list) ? list.filter(isObject) : []);
  return Object.entries(WATCHED_LISTS).flatMap(([kind, name]) => {
    const idOf = (entry: Members) => String(entry[`${kind}_id`]);
    const kept = new Set(entries(state[name]).map(idOf));
    return entries(story[name])
      .filter((it) => !kept.has(idOf(it)) && it.status !== "INVALIDATED")
      .map((it) => `the ${kind} ${quoted(idOf(it))}`);
  });
}

/** An id for a log. */
export function quoted(id: string): string {
  return JSON.stringify(id.slice(0, 200));
}

/** Refuses the faults that a later snapshot would have to repeat, and the usual omissions. */
function check(payload: Payload, { isLaterVersion }: { isLaterVersion: boolean }): void {
  for (const name of ["slug", "headline", "story_type"]) {
    if (typeof payload[name] !== "string") {
      throw new InvalidMessageError(`${name} must be a string: give the story's whole state`);
    }
  }
  if (payload.story_type === "ACTIVE" && !payload.lifecycle) {
    throw new InvalidMessageError(
      "an ACTIVE story needs lifecycle, with phase and phase_entered_at",
    );
  }
  const { assets = [] } = payload;
  if (!Array.isArray(assets) || !assets.every(isAsset)) {
    throw new InvalidMessageError("assets must be a list, with asset_id and asset_type as strings");
  }
  if (isLaterVersion) return;
  if (!STORY_TYPES.includes(payload.story_type)) {
    throw new InvalidMessageError(`story_type must be one of ${STORY_TYPES.join(", ")}`);
  }
  for (const name of Object.keys(payload)) {
    if (!STORY_MEMBERS.includes(name) && !STAMPS.includes(name)) {
      throw new InvalidMessageError(
        `a story has no member ${JSON.stringify(name)}: put your own into extensions`,
      );
    }
  }
  for (const { asset_id, asset_type } of assets) {
    if (!ASSET_TYPES.includes(asset_type) && !/^x-[a-z0-9_]+$/.test(asset_type)) {
      throw new InvalidMessageError(
        `asset_type of ${JSON.stringify(asset_id)} must be like x-my_type,` +
          ` or one of ${ASSET_TYPES.join(", ")}`,
      );
    }
  }
}

function isAsset(it: unknown): boolean {
  return isObject(it) && typeof it.asset_id === "string" && typeof it.asset_type === "string";
}

/** Adds what the story's order demands of the payload after this one. */
function follow(story: StoryContext, payload: Payload): void {
  if (ENDED.includes(story.story_type) && !ENDED.includes(payload.story_type)) {
    throw new StoryConflictError(
      `the story is ${story.story_type}, and cannot become ${payload.story_type}: save it under a` +
        " new story_id, or have an operator reset it, and then forget it",
      "story_type.left_terminal",
    );
  }
  refuseRoundedNumbers(payload.sequence_number, "/payload/sequence_number");
  for (const [name, value] of Object.entries(story)) {
    if (Object.hasOwn(payload, name) || name === "lifecycle") continue;
    if (STORY_MEMBERS.includes(name) && !EMPTY.has(name)) {
      throw new StoryConflictError(
        `the story has had ${name}, which SOM cannot remove or empty: give it a value`,
        "snapshot.members_missing",
      );
    }
    // A member of a later version of SOM stays as it is.
    payload[name] = EMPTY.get(name) ?? value;
    refuseRoundedNumbers(payload[name], `/payload/${name}`);
  }
  const present = assetTypes(payload);
  const invalidated: Asset[] = [];
  for (const [asset_id, types] of assetTypes(story)) {
    if (!present.has(asset_id)) {
      for (const asset_type of [...types].sort()) {
        invalidated.push({ asset_id, asset_type, status: "INVALIDATED" });
      }
    } else if (!isDeepStrictEqual(present.get(asset_id), types)) {
      throw new StoryConflictError(
        `the asset ${JSON.stringify(asset_id)} cannot change its asset_type: give it a new asset_id`,
        "asset.type_changed",
      );
    }
  }
  if (payload.assets) payload.assets = [...payload.assets, ...invalidated];
}

/** SOM lets an id stand more than once. */
function assetTypes({ assets = [] }: StoryContext): Map<string, Set<Asset["asset_type"]>> {
  const types = new Map<string, Set<Asset["asset_type"]>>();
  for (const { asset_id, asset_type } of assets) {
    types.set(asset_id, (types.get(asset_id) ?? new Set()).add(asset_type));
  }
  return types;
}

function unstamped({ payload }: Message): Members {
  return { ...payload, sequence_number: 0, updated_at: "" };
}
