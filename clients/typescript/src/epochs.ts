// The story epochs of the snapshots that this process has received lately.
//
// A body has no epoch. So a message that a program rebuilds from a body finds its epoch here, also
// in a queue of jobs that is behind the loop.

// They are forgotten a generation at a time: finding the oldest key of a Map gets slow.
const GENERATION = 100_000;

/** By message id. */
let recent = new Map<string, number>();
let older = new Map<string, number>();

/** 0 forgets an epoch: another bus can deliver the same message without one. */
export function rememberEpoch(messageId: string, epoch: number): void {
  if (epoch === 0) {
    recent.delete(messageId);
    older.delete(messageId);
    return;
  }
  if (recent.size >= GENERATION) {
    older = recent;
    recent = new Map();
  }
  recent.set(messageId, epoch);
}

export function rememberedEpoch(messageId: string): number {
  return recent.get(messageId) ?? older.get(messageId) ?? 0;
}
