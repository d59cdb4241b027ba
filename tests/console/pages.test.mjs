// Every page: WCAG 2.2 A and AA in both colour schemes, no sideways scrolling, and hostile values.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { randomUUID } from "node:crypto";
import { renameSync } from "node:fs";
import { join } from "node:path";
import { after, test } from "node:test";

import { Person, launch, require } from "./browser.mjs";
import { Bus, Newsroom, eventually } from "./bus.mjs";

const [bus, browser] = await Promise.all([new Bus().start("--push-allow", "127.0.0.1"), launch()]);
after(() => browser.close().then(() => bus.remove()));

/** Opens every page of a newsroom, and calls `look` with its name. */
async function tour(person, room, look) {
  const [id, old, message] = [room.graphics.client_id, room.message("1-planned").message_id, room.message("4-corrected").message_id];
  const from = new Date(Date.now() - 3_600_000).toISOString();
  const job = await room.manage(`consumers/${room.web.client_id}/replays`, { from, to: new Date().toISOString() });
  await room.manage(`consumers/${room.web.client_id}`, { paused: true }, "PATCH");
  await room.publish(room.message("stale-snapshot"));
  const asset = { kind: "ASSET", id: room.message("4-corrected").payload.assets[0].asset_id };
  for (const [action, target] of [["SUPPRESSED", asset], ["CLEARED", { kind: "LINK", id: room.system }]]) {
    const payload = { audit_id: randomUUID(), action, target, actor: { actor_id: room.system, actor_type: "user" }, reason: room.system, recorded_at: from };
    assert((await room.publish({ ...room.message("1-planned"), message_id: randomUUID(), message_type: "system.audit", payload })).accepted);
  }
  // A kill is refused, which marks the story and the producer.
  const corrected = room.message("4-corrected");
  assert(!(await room.publish({ ...corrected, message_id: randomUUID(), payload: { ...corrected.payload, story_type: "KILLED" } })).accepted);
  // The first snapshot is in flight at this consumer, and the last one waits behind it.
  const slow = await room.manage("consumers", { name: "playout" });
  await room.manage(`consumers/${slow.client_id}/replays`, { message_ids: [old, message] });
  await eventually(async () => (await room.manage(`consumers/${slow.client_id}/queue`)).visible === 2);
  await bus.call(slow, `tenants/${room.id}/consumers/${slow.client_id}/messages?max=1&visibility=600`);
  await person.page.goto(bus.console);
  await look("sign-in");
  await person.page.goto(`${bus.console}sign-in?ticket=unused`);
  await look("sign-in-ticket");
  await person.signIn(bus.console, bus.credentials.operator);

  const [producer, operator] = [{ id: room.producer.client_id }, { id: bus.credentials.operator.client_id }];
  const [{ secret_id: secret }] = (await room.manage(`consumers/${id}/secrets`)).secrets;
  // The bus itself is the endpoint, and answers 404.
  const pushed = await room.manage("consumers", { name: "cms", push_url: `${bus.credentials.base_url}hook` });
  await room.manage(`consumers/${pushed.client_id}/replays`, { from, to: new Date().toISOString() });
  await eventually(async () => (await room.manage(`consumers/${pushed.client_id}/push-attempts`)).attempts.length);
  const pages = {
    overview: {}, consumer: { id }, "dead-letters": { id }, message: { id: message }, redrive: { id, until: Date.now() }, purge: { id },
    jobs: {}, job: { id: job.job_id }, activity: { from }, rule: { id: "sequence_number.not_increasing" },
    search: { q: room.message("stale-snapshot").correlation_id }, stories: {}, story: { id: "ferry-strike-2026" }, compare: { old, new: message },
    consumers: {}, "consumer-form": { id }, producers: {}, producer, "producer-form": producer,
    operators: {}, operator, workspaces: {}, "workspace-form": {}, audit: {},
    enable: { id }, "push-retry-all": { id: pushed.client_id }, pause: { id }, resume: { id: room.web.client_id }, "dead-letters-delete": { id, until: Date.now() }, "job-cancel": { id: job.job_id },
    "consumer-delete": { id }, "producer-delete": producer, "operator-delete": operator, "workspace-delete": {},
    "consumer-secret-new": { id }, "consumer-secret-delete": { id, secret },
    "story-erase": { id: "ferry-strike-2026" }, "push-attempts": { id: pushed.client_id, m: old },
    resend: { id, m: message }, "dead-letter": { id: slow.client_id, m: old },
    "story-dismiss-refusals": { id: "ferry-strike-2026" },
    "not-found": {}, replay: { id },
  };
  for (const [name, query] of Object.entries(pages)) {
    assert.equal((await person.page.goto(room.page(name, query))).status(), name === "not-found" ? 404 : 200, name);
    await look(name);
  }
  await person.use("Preview");
  await look("replay-preview");
  await person.page.goto(room.page("message", { id: old }));
  await person.page.getByText("Last response of the webhook").waitFor();
  await look("message-in-flight");
  await person.page.goto(room.page("resend", { id, m: old }));
  await look("resend-outdated");
  await person.page.goto(room.page("stories", { mark: "kill_refused" }));
  await look("stories-marked");
  await person.page.goto(room.page("dead-letters-delete", { id, until: Date.now(), outdated: "yes" }));
  await look("dead-letters-delete-outdated");
  await person.page.goto(room.page("story", { id: "ferry-strike-2026" }));
  await person.use("Dismiss the refusals");
  await person.use("Dismiss the refusals");
  await person.sees("The refusals are dismissed");
  assert.deepEqual((await room.manage("stories?mark=refused")).stories, []);
  const erasure = await room.manage("stories/ferry-strike-2026", undefined, "DELETE");
  await eventually(async () => (await room.manage(`jobs/${erasure.job_id}`)).finished_at);
  await person.page.goto(room.page("job", { id: erasure.job_id }));
  await look("erasure");
  await person.use("Go to the story");
  await look("erased-story");
  await person.page.goto(room.page("try"));
  await person.page.getByLabel("Envelope").fill(JSON.stringify(room.message("stale-snapshot"), null, 2));
  await person.use("Check");
  await look("try");
  await person.page.goto(room.page("operator-form"));
  await person.use("Create the operator");
  await look("operator-form");
  await person.page.getByLabel("Name", { exact: true }).fill("Night desk");
  await person.use("Create the operator");
  await look("secret");
  await person.page.goto(room.page("workspace-new"));
  await person.context.clearCookies();
  await person.use("Create the workspace");
  await look("session-ended");
}

const unfold = (page) => page.evaluate(() => document.querySelectorAll("main details").forEach((details) => (details.open = true)));
const resize = (page, width) => page.setViewportSize({ width, height: 700 });

async function overflows(page, name) {
  const faults = [];
  for (const width of [360, 768, 1440]) {
    await resize(page, width);
    if (await page.evaluate(() => document.documentElement.scrollWidth > innerWidth)) faults.push(`${name} scrolls sideways at ${width}`);
  }
  return faults;
}

async function photograph(page, name) {
  for (const width of [360, 768, 1440]) {
    await resize(page, width);
    for (const colorScheme of ["light", "dark"]) {
      await page.emulateMedia({ colorScheme });
      await page.screenshot({ path: `${process.env.SCREENSHOTS}/${name}-${width}-${colorScheme}.png`, fullPage: true, caret: "initial" });
    }
  }
}

async function accessibilityFaults(page, name) {
  if (process.env.SCREENSHOTS) await photograph(page, name);
  await unfold(page);
  const faults = await overflows(page, name);
  await page.evaluate(require("axe-core").source);
  for (const [colorScheme, width] of [["light", 1440], ["dark", 360]]) {
    await Promise.all([page.emulateMedia({ colorScheme }), resize(page, width)]);
    const options = { runOnly: ["wcag2a", "wcag2aa", "wcag21a", "wcag21aa", "wcag22aa"], resultTypes: ["violations"], preload: false };
    const { violations, passes } = await page.evaluate((options) => window.axe.run(options), options);
    assert(passes.some((rule) => rule.id === "color-contrast"));
    faults.push(...violations.map((rule) => `${name}, ${colorScheme}: ${rule.id}: ${rule.nodes[0].html}`));
  }
  return faults;
}

test("every page is accessible and fits a phone", async (t) => {
  const [person, faults] = [await Person.at(browser, t), []];
  await tour(person, await (await Newsroom.open(bus)).tellStory(), async (name) => {
    faults.push(...(await accessibilityFaults(person.page, name)));
  });
  assert.deepEqual(faults, []);
});

test("so are the pages of an open restore", async (t) => {
  const restored = await new Bus().start();
  t.after(() => restored.remove());
  const room = await (await Newsroom.open(restored)).tellStory();
  const legal = await room.manage("producers", { name: "legal", system_ids: ["legal"], message_types: ["*"] });
  await restored.stop();
  const [data, image] = ["data", "image"].map((name) => join(restored.directory, name));
  renameSync(data, image);
  execFileSync(process.env.STORYBUS_TESTED, ["restore", image, data]);
  await restored.start();
  const person = await Person.at(browser, t);
  await person.signIn(restored.console, restored.credentials.operator);
  for (const [name, words] of [["overview", /is held/], ["restore-resume", /erasures/]]) {
    await person.page.goto(room.page(name));
    assert.match(await person.page.locator("main").innerText(), words);
    assert.deepEqual(await accessibilityFaults(person.page, `held-${name}`), []);
  }
  await person.page.locator("main form button").click();
  await person.page.waitForURL(/overview/);
  const event = () => ({ ...room.message("telling-started"), message_id: randomUUID(), timestamp: "2001-01-01T00:00:00Z" });
  assert((await restored.call(legal, "jwt/messages", { ...event(), originating_system: { system_id: "legal", system_type: "ncs" } })).accepted);
  assert((await room.publish(event())).accepted);

  for (const [name, words] of [["overview", /may have swapped/], ["restore-close", /out of order/]]) {
    await person.page.goto(room.page(name));
    assert.match(await person.page.locator("main").innerText(), words);
    assert.deepEqual(await accessibilityFaults(person.page, `restored-${name}`), []);
  }
});

test("hostile and long values stay text, even without the content security policy", async (t) => {
  const hostile = `"'></textarea><img/src=x/onerror=alert(1)><script>alert(2)</script>\u202e${"W".repeat(120)}`;
  const room = await Newsroom.open(bus, hostile);
  const plain = room.message.bind(room);
  room.message = (name) => {
    const message = plain(name);
    if (message.payload.headline) Object.assign(message.payload, { headline: name + hostile, slug: hostile });
    return message;
  };
  await room.tellStory(`${hostile}\u001b`);
  await room.manage(`consumers/${room.graphics.client_id}`, { name: hostile }, "PATCH");
  await room.manage(`producers/${room.producer.client_id}`, { name: hostile }, "PATCH");
  await room.publish({ ...room.note({ story_id: hostile }), message_id: hostile, message_type: hostile, [hostile]: 1 });

  const [person, faults] = [await Person.at(browser, t, { bypassCSP: true }), []];
  await tour(person, room, async (name) => {
    await unfold(person.page);
    faults.push(...(await overflows(person.page, name)));
    assert.equal(await person.page.locator("img, script").count(), 2, name);
    assert(!(await person.page.locator("body").innerText()).includes("\u202e"), name);
  });
  assert.deepEqual(faults, []);
});
