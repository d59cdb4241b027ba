// What a handler returns in place of doing its work: promises, or a generator.

import { types } from "node:util";

/** Waits for a handler's result, also if it is an array of promises, and throws its failure. */
export async function finish(result: unknown): Promise<void> {
  const value = await result;
  if (types.isGeneratorObject(value)) {
    throw new TypeError("the handler returns a generator, so its work has not run: remove `yield`");
  }
  if (Array.isArray(value)) await Promise.all(value.filter(types.isPromise));
}
