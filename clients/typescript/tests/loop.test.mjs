// The loop against a queue that counts receives, on a simulated clock.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { Consumer } from "storybus-client";
import { Breaker, FailureRecord } from "../node_modules/storybus-client/dist/esm/breaker.js";
import {
  failure,
  label,
  now,
  refusal,
  reply,
  scripted,
  simulate,
  snapshots,
  wait,
} from "./support.mjs";

/** As SQS: it holds back only what is behind a hidden message. */
class Fifo {
  dead = [];
  done = [];
  log = [];
  polls = 0;

  constructor(stories, length = 1, maxReceives = 5) {
    const messages = Array.from({ length: stories }, (_, n) => snapshots(length, `${n}-`)).flat();
    this.entries = new Set(messages.map((message) => ({ message, count: 0, until: 0 })));
    this.maxReceives = maxReceives;
    const logger = { warn: (...parts) => this.log.push(parts.join()) };
    this.consumer = new Consumer({
      ...scripted((it) => this.#answer(it)).options,
      clientId: "c1",
      logger,
    });
  }

  async #answer({ url, body, signal }) {
    await wait(0.01);
    if (this.broken) return reply(...this.broken);
    if (!body) {
      let [messages, end] = [[], now() + Number(url.searchParams.get("wait"))];
      this.polls += 1;
      while (!signal.aborted && now() < end) {
        messages = this.#take(Object.fromEntries(url.searchParams));
        if (messages.length > 0) break;
        await wait(0.5);
      }
      this.polls -= 1;
      return reply(200, { messages }, { "storybus-max-receives": this.maxReceives });
    }
    const { receipt_handles: handles, delay_seconds: delay, reason } = JSON.parse(body);
    assert(handles.length <= 10);
    for (const entry of [...this.entries].filter((it) => handles.includes(it.handle))) {
      if (delay === undefined) this.#remove(entry, reason ? this.dead : this.done);
      else entry.until = now() + delay;
    }
    return reply(200, { ok: [] });
  }

  #remove(entry, place) {
    this.entries.delete(entry);
    place.push(label(entry.message));
  }

  #take({ max, visibility }) {
    const [listed, hidden] = [[], new Set()];
    for (const it of this.entries) {
      const story = it.message.correlationId;
      if (it.until > now() || hidden.has(story)) hidden.add(story);
      else if (it.count >= this.maxReceives) this.#remove(it, this.dead);
      else if (listed.length < max) {
        it.until = now() + Number(visibility);
        it.handle = `${label(it.message)}/${++it.count}`;
        listed.push({ receipt_handle: it.handle, receive_count: it.count, envelope: it.message });
      }
    }
    return listed;
  }

  /** The result is the time that it took. */
  drain(handler, { loops = 1, ...options } = {}) {
    return simulate(async () => {
      const stop = new AbortController();
      const run = () => this.consumer.run(handler, { ...options, signal: stop.signal });
      const running = Array.from({ length: loops }, run);
      while (this.entries.size > 0) await wait(1);
      stop.abort();
      await Promise.all([...running, wait(1)]);
      return now();
    });
  }
}

test("the scenarios of every language", () => {
  const { scenarios } = JSON.parse(readFileSync(process.env.TEST_SCENARIOS));
  for (const { name: title, steps, max_rejections } of scenarios) {
    const [breaker, records] = [new Breaker(), new Map()];
    const record = (name) => records.get(name) ?? records.set(name, new FailureRecord()).get(name);
    for (const step of steps) {
      const [at, place] = [step.at * 1000, `${title}: ${JSON.stringify(step)}`];
      for (const name of step.rejected ?? "") breaker.failed(record(name), at);
      for (const name of step.unavailable ?? "") breaker.failed(record(name), at, false);
      for (const name of step.delivered ?? "") {
        breaker.delivered(record(name), (step.began ?? step.at) * 1000, at);
        records.delete(name);
      }
      for (const next of ["try", "probe", "give_up"]) {
        for (const name of step[next] ?? "")
          assert.equal(breaker.nextAttempt(record(name), max_rejections, at), next, place);
      }
      const interval = Math.floor(breaker.probeInterval(at) / 1000) || null;
      if ("probe_interval" in step) assert.equal(interval, step.probe_interval, place);
    }
  }
});

test("an outage makes no dead letter", async () => {
  for (const [stories, seconds] of [
    [5, 3600],
    [120, 400],
  ]) {
    const [queue, states] = [new Fifo(stories), []];
    const end = await queue.drain(() => {
      states.push(queue.consumer.health().state);
      if (now() < seconds) throw new Error("away");
    });
    assert.deepEqual([queue.dead, states[10], states.at(-1)], [[], "paused", "running"]);
    assert(end < seconds + 60 && states.length < 900);
  }
});

test("stories stay in order through outages and bad messages", async () => {
  for (const options of [{}, { maxMessages: 10, loops: 2 }, { maxMessages: 10, concurrency: 4 }]) {
    const [queue, applied, bad] = [new Fifo(12, 4), {}, ["2-2", "7-1"]];
    await queue.drain(async (message) => {
      await wait(0.7);
      if (bad.includes(label(message)) || (now() < 400 && now() % 100 > 4)) throw new Error("no");
      applied[message.correlationId] = [...(applied[message.correlationId] ?? []), label(message)];
    }, options);
    assert.deepEqual([queue.dead.sort(), Object.values(applied).flat().length], [bad, 46]);
    for (const story of Object.values(applied)) assert.deepEqual(story, story.toSorted());
  }
});

test("a message that kills the process dies alone", async () => {
  for (const [concurrency, maxReceives] of [
    [1, 1],
    [5, 5],
  ]) {
    const queue = new Fifo(20, 2, maxReceives);
    await simulate(async () => {
      while (queue.entries.size > 0) {
        const stop = new AbortController();
        const handler = async (message) => {
          await wait(0.2);
          if (label(message) !== "9-1") return wait(0.2);
          queue.broken = [502];
          stop.abort();
        };
        const running = queue.consumer.run(handler, { concurrency, signal: stop.signal });
        await wait(100);
        stop.abort();
        await Promise.all([running, wait(20)]);
        queue.broken = undefined;
      }
    });
    assert.deepEqual(queue.dead, ["9-1"]);
  }
});

test("stories run side by side, and an idle loop has one receive", async () => {
  const [queue, running, polls] = [new Fifo(16, 2), [], []];
  const handler = async (message) => {
    await wait(label(message) === "15-2" ? 50 : 5);
    running.push(queue.consumer.health().inProgress);
    polls.push(queue.polls);
  };
  assert((await queue.drain(handler, { concurrency: 8 })) < 75);
  assert.deepEqual([Math.max(...running), polls.at(-1)], [8, 1]);
});

test("a hanging handler leaves other stories to an idle loop", async () => {
  for (const [options, seconds] of [
    [{}, 1],
    [{ maxMessages: 10 }, 62],
  ]) {
    const times = [];
    await new Fifo(30).drain((it) => times.push(now()) && label(it) === "5-1" && wait(500), {
      loops: 2,
      ...options,
    });
    assert(times.length === 30 && times.at(-1) < seconds);
  }
});

test("a handler gets a warning, and then fails", async () => {
  const [queue, ends] = [new Fifo(1, 2), []];
  const hang = ({ signal }) =>
    new Promise(() =>
      signal.addEventListener("abort", () => ends.push(queue.consumer.health().state)),
    );
  await queue.drain((it) => label(it) === "0-1" && hang(it), { handlerTimeoutSeconds: 10 });
  assert.deepEqual([ends, queue.dead, queue.done], [Array(5).fill("slow"), ["0-1"], ["0-2"]]);
  assert.match(queue.log.slice(0, 2).join(), /more than 5 s.*limit of 10 s/);
  assert.equal(queue.consumer.health().state, "stopped");
});

test("the health follows the bus, and says why the loop has ended", async () => {
  const queue = new Fifo(0);
  const seen = [queue.consumer.health()];
  const error = await simulate(async () => {
    const running = failure(queue.consumer.run(() => {}));
    for (queue.broken of [[503], undefined, [403, refusal("a.rule")]]) {
      await wait(40);
      seen.push(queue.consumer.health());
    }
    return running;
  });
  assert.equal(
    seen.map((it) => `${it.state} ${it.isHealthy}`).join(),
    "starting false,disconnected false,running true,failed false",
  );
  assert.equal(seen[3].reason, error.message);
  assert.match(queue.log.at(-1), /the consumer ends.*a\.rule/);
});
