// Saves a story that another system also changes. This system's ids begin with `ncs-`.

/** @import { Message, StoryOutbox, som } from "storybus-client" */

const SHARED_LISTS = { editorial_gates: "gate_id", compliance: "flag_id", assets: "asset_id" };

/**
 * `snapshot` is `await producer.snapshot(storyId)`. Members that `own` lacks stay as they are.
 *
 * @param {StoryOutbox} stories
 * @param {Parameters<StoryOutbox["save"]>[0]} tx
 * @param {Message | undefined} snapshot
 * @param {som.StoryState & Record<string, any>} own
 */
export async function saveShared(stories, tx, snapshot, own) {
  if (!snapshot) return stories.save(tx, own);
  await stories.adopt(tx, snapshot);
  const state = { ...snapshot.payload, ...own };
  for (const [name, key] of Object.entries(SHARED_LISTS)) {
    const entries = snapshot.payload[name];
    if (!Array.isArray(entries)) continue;
    const theirs = entries.filter((it) => !it[key].startsWith("ncs-"));
    state[name] = [...theirs, ...(own[name] ?? [])];
  }
  return stories.save(tx, state);
}
