// Lets the calls for one story go one after the other, in the order in which they began.

import { RefusedError, UnavailableError } from "./errors.js";
import type { Message } from "./message.js";
import { type Signal, unlessAborted } from "./waiting.js";

interface Story {
  /** Resolves when the last call for this story has ended. */
  last?: Promise<void>;
  /** A call ended without a final answer, so those that waited for it must not be sent. */
  isBroken?: boolean;
}

export class StoryOrder {
  readonly #stories = new Map<string, Story>();

  /** `inTurn` for one message, which an UnavailableError hands back. */
  async publish<T>(message: Message, signal: Signal, send: () => Promise<T>): Promise<T> {
    try {
      return await this.inTurn([message], signal, send);
    } catch (error) {
      throw error instanceof UnavailableError
        ? new UnavailableError(error.message, message)
        : error;
    }
  }

  /** Waits for the earlier calls. Throws UnavailableError if one of them got no final answer. */
  async inTurn<T>(messages: Message[], signal: Signal, send: () => Promise<T>): Promise<T> {
    const stories = new Map<string, Story>();
    for (const key of messages.flatMap(keysOf)) stories.set(key, this.#stories.get(key) ?? {});
    const earlier = Promise.all([...stories.values()].map((story) => story.last));
    let resolve = () => {};
    const ended = new Promise<void>((resolver) => {
      resolve = resolver;
    });
    for (const [key, story] of stories) {
      story.last = ended;
      this.#stories.set(key, story);
    }
    const end = (isBroken: boolean) => {
      for (const [key, story] of stories) {
        story.isBroken ||= isBroken;
        const isOver = story.isBroken || story.last === ended;
        if (isOver && this.#stories.get(key) === story) this.#stories.delete(key);
      }
      resolve();
    };

    try {
      await unlessAborted(earlier, signal);
    } catch (reason) {
      // This call is withdrawn. The next one still waits for the earlier ones.
      void earlier.then(() => end(false));
      throw reason;
    }
    try {
      if ([...stories.values()].some((story) => story.isBroken)) {
        throw new UnavailableError("not sent: an earlier message of its story has no final answer");
      }
      const result = await send();
      end(false);
      return result;
    } catch (error) {
      end(!(error instanceof RefusedError));
      throw error;
    }
  }
}

/** What makes messages one story, as in a batch. */
function keysOf({ correlationId, payload }: Message): string[] {
  const keys = [`correlation ${correlationId.toLowerCase()}`];
  return typeof payload.story_id === "string" ? [...keys, `story ${payload.story_id}`] : keys;
}
