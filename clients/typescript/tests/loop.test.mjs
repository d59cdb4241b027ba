// The loop against a queue that counts receives, on a simulated clock.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { Consumer, Reject } from "storybus-client";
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
  reasons = [];
  polls = 0;
  acks = [];
  expired = [];
  roundTrip = 0.01;
  away = [0, 0];

  constructor(stories, length = 1, maxReceives = 5) {
    const messages = Array.from({ length: stories }, (_, n) => snapshots(length, `${n}-`)).flat();
    this.entries = new Set(messages.map((message) => ({ message, count: 0, until: 0 })));
    this.maxReceives = maxReceives;
    const logger = { warn: (...parts) => this.log.push(parts.join()) };
    const { options, requests } = scripted((it) => this.#answer(it));
    this.requests = requests;
    this.consumer = new Consumer({ ...options, clientId: "c1", logger });
  }

  async #answer({ url, body, signal }) {
    await wait(this.roundTrip);
    if (this.broken) return reply(...this.broken);
    if (this.away[0] <= now() && now() < this.away[1]) return reply(503);
    if (!body) {
      let [messages, end] = [[], now() + Number(url.searchParams.get("wait"))];
      this.polls += 1;
      while (!signal.aborted) {
        messages = this.#take(Object.fromEntries(url.searchParams));
        if (messages.length > 0 || now() >= end) break;
        const ends = [...this.entries].map((it) => it.until - now()).filter((it) => it > 0);
        await wait(Math.max(Math.min(0.5, ...ends), 0.001));
      }
      this.polls -= 1;
      return reply(200, { messages }, { "storybus-max-receives": this.maxReceives });
    }
    const { receipt_handles: handles, delay_seconds: delay, reason } = JSON.parse(body);
    assert(handles.length <= 10);
    const valid = [...this.entries].filter((it) => handles.includes(it.handle) && it.until > now());
    if (valid.length < handles.length) this.expired.push(handles);
    if (url.pathname.endsWith("/ack")) this.acks.push(handles.length);
    for (const entry of valid) {
      if (delay === undefined) this.#remove(entry, reason ? this.dead : this.done);
      else entry.until = now() + delay;
    }
    if (reason) this.reasons.push(reason);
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

const scale = Number(process.env.TEST_SCALE ?? 1);
const { scenarios } = JSON.parse(readFileSync(process.env.TEST_SCENARIOS));

for (const scenario of scenarios.filter((it) => scale > 1 || !it.is_long)) {
  test(scenario.name, async () => {
    const arrivals = scenario.arrivals
      .flatMap(({ at, every, count, kinds }) =>
        Array.from(
          { length: count * (scenario.is_long || scenario.is_fixed_size ? 1 : scale) },
          (_, n) => [at + n * every, kinds[n % kinds.length]],
        ),
      )
      .sort(([a], [b]) => a - b);
    const { story_length: length = 1, concurrency = 1 } = scenario;
    const queue = new Fifo(arrivals.length / length, length, scenario.max_receives);
    queue.roundTrip = scenario.round_trip ?? queue.roundTrip;
    queue.away = scenario.bus_away ?? queue.away;
    const deadline = arrivals.at(-1)[0] + 7200;
    const timed = [];
    let successes = 0;
    // When each good message can first succeed.
    const [good, waits, states] = [new Map(), new Map(), new Set()];
    for (const entry of queue.entries) {
      const [at, kind] = arrivals.shift();
      const { [kind]: end = 0 } = scenario.fails_until ?? {};
      entry.until = at;
      if ((scenario.timed_kinds ?? kind).includes(kind)) timed.push(label(entry.message));
      if (end !== null) good.set(label(entry.message), Math.max(at, end));
    }
    const handler = (message) => {
      const waited = now() - good.get(label(message));
      if (!(waited >= -1e-6)) throw new Error("away");
      waits.set(label(message), waited);
      successes += 1;
      return scenario.handler_seconds && wait(scenario.handler_seconds);
    };
    const runUntil = async (end) => {
      const stop = new AbortController();
      const handlers = scenario.has_broken_replica ? [() => assert.fail(), handler] : [handler];
      const options = { concurrency, signal: stop.signal };
      const running = handlers.map((it) => queue.consumer.run(it, options));
      const isOver = () =>
        scenario.drains
          ? queue.entries.size === 0
          : waits.size + queue.dead.filter((it) => good.has(it)).length >= good.size;
      while (now() < Math.min(end, deadline) && !isOver()) {
        states.add(queue.consumer.health().state);
        await wait(1);
      }
      stop.abort();
      await Promise.all(running);
      await wait(1 + queue.roundTrip);
      assert(now() < deadline, "it has stalled");
    };
    await simulate(async () => {
      if (scenario.restart_at) await runUntil(scenario.restart_at);
      await runUntil(Infinity);
    });
    const longest = Math.max(...timed.map((it) => waits.get(it) ?? 0));
    const dead = good.size - waits.size;
    assert.deepEqual([successes, queue.expired], [waits.size, []]);
    assert(longest <= scenario.longest_wait, `a good message waited ${longest} s`);
    assert(dead <= scenario.most_dead, `${dead} good messages are dead letters`);
    if ("pauses" in scenario) assert.equal(states.has("paused"), scenario.pauses);
  });
}

test("a bad message waits longer each time, and is rejected with its error", async () => {
  class DatabaseError extends Error {}
  for (const [options, times, reason] of [
    [{}, [0, 30, 90, 210, 450], "DatabaseError"],
    [{ maxRetryDelaySeconds: 70, sendErrorText: true }, [0, 30, 90, 160, 230], "DatabaseError: pw"],
    [{ retryDelaySeconds: 400 }, [0, 400, 800, 1200, 1600], "DatabaseError"],
  ]) {
    const [queue, attempts] = [new Fifo(1), []];
    await queue.drain(() => {
      attempts.push(Math.round(now() / 10) * 10);
      throw new DatabaseError("pw");
    }, options);
    assert.deepEqual([attempts, queue.reasons], [times, [`the handler failed: ${reason}`]]);
  }
});

test("a stop gives a reason to the messages that cannot come again", async () => {
  const [queue, stop] = [new Fifo(7, 1, 1), new AbortController()];
  const handler = () => {
    if (now() > 100) stop.abort();
    throw "a text with a secret";
  };
  await simulate(() => queue.consumer.run(handler, { signal: stop.signal }).then(() => wait(1)));
  assert.deepEqual(queue.reasons, Array(7).fill("the handler failed: String"));
});

test("a loop that keeps up has about one receive", async () => {
  const [queue, polls] = [new Fifo(40), []];
  for (const [number, entry] of [...queue.entries].entries()) entry.until = number;
  await queue.drain(() => wait(0.5).then(() => polls.push(queue.polls)), { concurrency: 12 });
  assert.equal(Math.max(...polls.slice(5)), 1);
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

test("a handler that is aborted from inside has failed", async () => {
  const queue = new Fifo(1, 2);
  await queue.drain((it) => label(it) === "0-1" && AbortSignal.abort().throwIfAborted());
  assert.deepEqual([queue.dead, queue.done], [["0-1"], ["0-2"]]);
  assert.equal(queue.requests[0].url.searchParams.get("visibility"), "60");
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

test("the messages of a receive are acknowledged together", async () => {
  const afterDeployment = [new Fifo(201), new Fifo(1, 201)];
  for (const { entries } of afterDeployment) {
    for (const entry of [...entries].slice(0, 9)) entry.count = 1;
  }
  for (const queue of [new Fifo(201), new Fifo(1, 201), ...afterDeployment]) {
    queue.roundTrip = 0.3;
    const seconds = await queue.drain(() => {}, { maxMessages: 10 });
    assert.deepEqual(queue.acks, [1, ...Array(20).fill(10)]);
    assert(seconds / 0.3 / 201 < 0.15);
  }
});

test("while a failed message may come again, messages are received one by one", async () => {
  const queue = new Fifo(30);
  const handler = (it) => assert(label(it) !== "0-1" || it.receiveCount > 1);
  await queue.drain(handler, { maxMessages: 10 });
  assert.deepEqual(queue.acks, Array(30).fill(1));
});

test("a failure turns batches off only around its retry", async () => {
  for (const [arrival, size] of Object.entries({ 10: 10, 115: 1, 170: 1, 190: 10 })) {
    const queue = new Fifo(22);
    for (const entry of [...queue.entries].slice(2)) entry.until = Number(arrival);
    const handler = (it) => assert(label(it) !== "0-1" || it.receiveCount > 1);
    await queue.drain(handler, { maxMessages: 10, retryDelaySeconds: 120 });
    assert.equal(Math.max(...queue.acks), size, arrival);
  }
});

test("the messages behind a failing one keep their receives", async () => {
  for (const concurrency of [1, 4]) {
    for (const firstFails of [1, 5]) {
      const queue = new Fifo(60, 4);
      const seen = { "1-1": [], "1-2": [], "1-3": [], "1-4": [] };
      for (const [place, entry] of [...queue.entries].slice(4).entries()) {
        entry.until = 1 + Math.floor(place / 4) * 13;
      }
      const handler = (it) => {
        const calls = seen[label(it)]?.push(it.receiveCount) ?? Infinity;
        assert(calls > (label(it) === "1-1" ? firstFails : 1));
      };
      await queue.drain(handler, { maxMessages: 10, concurrency });
      assert.deepEqual(Object.values(seen).slice(1), Array(3).fill([2, 3]));
    }
  }
});

test("a handler that returns when its time is over has failed", async () => {
  const queue = new Fifo(1);
  const handler = ({ signal }) => new Promise((end) => signal.addEventListener("abort", end));
  await queue.drain(handler, { handlerTimeoutSeconds: 10 });
  assert.deepEqual(queue.dead, ["0-1"]);
});

// Otherwise a late acknowledgment could fail for those, and succeed for later ones.
test("an extension also covers the handled messages of its story", async () => {
  const queue = new Fifo(1, 11);
  await queue.drain(() => wait(0.3), { maxMessages: 10, visibilitySeconds: 4 });
  const unacknowledged = Array.from({ length: 11 }, (_, place) => `0-${place + 1}/1`);
  let extensions = 0;
  for (const { url, body } of queue.requests.filter((it) => it.body)) {
    const handles = JSON.parse(body).receipt_handles;
    if (url.pathname.endsWith("/ack")) unacknowledged.splice(0, handles.length);
    else {
      assert.deepEqual(handles, unacknowledged);
      extensions += 1;
    }
  }
  assert(extensions > 0);
});

test("a message that has failed here is no suspect, and holds up no other", async () => {
  const queue = new Fifo(2, 1, 2);
  const times = [];
  [...queue.entries][1].until = 45;
  const handler = async (it) => {
    times.push(Math.round(now()));
    if (label(it) !== "0-1") return;
    await wait(10);
    throw new Error("no");
  };
  await queue.drain(handler, { concurrency: 2 });
  assert.deepEqual(times, [0, 40, 45]);
});

test("a worn story is received singly, unless handlers fail", async () => {
  for (const hasFailure of [false, true]) {
    const queue = new Fifo(3, 3);
    const seen = [];
    for (const entry of [...queue.entries].slice(6)) Object.assign(entry, { count: 2, until: 5 });
    const handler = (it) => {
      if (hasFailure && label(it) === "0-1" && it.receiveCount === 1) throw new Error("no");
      if (label(it).startsWith("2-")) seen.push(it.receiveCount);
    };
    await queue.drain(handler, { maxMessages: 10 });
    assert.deepEqual(seen, hasFailure ? [3, 3, 3] : [4, 4, 4]);
  }
});

test("handled messages do not wait long for their acknowledgment", async () => {
  for (const event of ["hang", "failure", "reject", "stop"]) {
    const queue = new Fifo(11);
    const stop = new AbortController();
    const seen = [];
    const handler = async (message) => {
      if (label(message) === "4-1" && seen.length === 0) {
        seen.push([...queue.done]);
        if (event === "failure") throw new Error("no");
        if (event === "reject") throw new Reject("no");
        if (event === "stop") stop.abort();
        await wait(event === "hang" ? 1.1 : 0.1);
      }
      if (["4-1", "5-1"].includes(label(message))) seen.push([...queue.done]);
      if (label(message) === "5-1") stop.abort();
    };
    const options = { maxMessages: 10, signal: stop.signal };
    await simulate(() => queue.consumer.run(handler, options).then(() => wait(1)));
    assert.deepEqual(seen.slice(0, 2), [["0-1"], ["0-1", "1-1", "2-1", "3-1"]], event);
    assert.equal(queue.done.includes("4-1"), ["hang", "stop"].includes(event));
  }
});
