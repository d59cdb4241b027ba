// A form writes what it shows, asks before it replaces another person's change, and names what a deletion loses.
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { after, test } from "node:test";

import { Person, launch } from "./browser.mjs";
import { Bus, Newsroom, eventually, onAws } from "./bus.mjs";

const [bus, browser] = await Promise.all([new Bus().start("--push-allow", "127.0.0.1"), launch()]);
after(() => browser.close().then(() => bus.remove()));

const admin = async (t, address, options) => (await Person.at(browser, t, options)).signIn(address, bus.credentials.operator);
const RECEIVES = "Receives before a dead letter";

for (const [way, javaScriptEnabled] of [["with", true], ["without", false]]) {
  test(`a save after Back keeps another admin's change, ${way} JavaScript`, async (t) => {
    const room = await Newsroom.open(bus, `${way} script`);
    const path = `consumers/${room.web.client_id}`;
    const ann = await admin(t, room.page("consumer-form", { id: room.web.client_id }), { javaScriptEnabled });
    await ann.page.getByLabel(RECEIVES).fill("7");
    await ann.use("Save");
    await room.manage(path, { max_receives: 9 }, "PATCH");

    await ann.back();
    await ann.page.getByLabel("Visibility timeout in seconds").fill("90");
    await ann.use("Save");
    const { max_receives, visibility_seconds } = await room.manage(path);
    assert.deepEqual([max_receives, visibility_seconds], [9, 90]);
  });
}

test("after Back, a role that looks unedited is not called saved", async (t) => {
  const { client_id: id } = await bus.manage("operators", { name: "Cleo", role: "viewer" });
  const ann = await admin(t, `${bus.console}operator-form?id=${id}`);
  await ann.page.getByLabel("Role", { exact: true }).selectOption("admin");
  await ann.use("Save");
  await ann.back();
  await ann.page.getByLabel("Role", { exact: true }).selectOption("viewer");
  await ann.use("Save");
  // The browser decides whether it loads the form again or takes it from its cache.
  if (await ann.page.getByRole("alert").count()) await ann.use("Save");
  await ann.sees("Saved.");
  assert.equal((await bus.manage(`operators/${id}`)).role, "viewer");
});

test("after Back, Pause pauses again", async (t) => {
  const room = await Newsroom.open(bus, "paused twice");
  const path = `consumers/${room.web.client_id}`;
  const ann = await admin(t, room.page("pause", { id: room.web.client_id }));
  await ann.use(/^Pause/);
  await room.manage(path, { paused: false }, "PATCH");
  await ann.back();
  await ann.use(/^Pause/);
  await ann.sees("Paused.");
  assert.equal((await room.manage(path)).paused, true);
});

test("the second of two admins is asked, and sees no header's value", async (t) => {
  const room = await Newsroom.open(bus, "two admins");
  const { client_id: id } = await room.manage("consumers", { name: "cms", push_url: `${bus.credentials.base_url}hook`, push_headers: ["Authorization: first"] });
  const [ann, bob] = [await admin(t, room.page("consumer-form", { id })), await admin(t, room.page("consumer-form", { id }))];
  await ann.page.getByLabel("Push headers").fill("Authorization: only-ann-knows");
  await ann.use("Save");
  await ann.sees("Saved.");
  await bob.page.getByLabel("Push headers").fill("Authorization: bob");
  await bob.use("Save");
  await bob.sees("someone changed it while this form was open");
  assert(!(await bob.page.content()).includes("only-ann-knows"));
  await bob.use("Save");
  await bob.sees("Saved.");

  await ann.page.goto(room.page("consumer-form", { id }));
  await ann.page.getByLabel("Push endpoint").fill("");
  await ann.use("Save");
  await ann.sees("deletes its signing secrets and headers");
  assert((await room.manage(`consumers/${id}`)).push_url);
  await ann.page.getByLabel("signing secrets, headers and certificates").check();
  await ann.use("Save");
  assert(!(await room.manage(`consumers/${id}`)).push_url);
});

test("a hold that is raised again stands, and a kill is named before it is lost", async (t) => {
  const room = await Newsroom.open(bus, "holds");
  const [snapshot, clip] = [room.message("2-breaking"), "ferry-harbour-cam"];
  const story_id = snapshot.payload.story_id;
  async function publish(message_type, payload) {
    const message = { ...snapshot, message_id: randomUUID(), timestamp: new Date().toISOString(), message_type, payload };
    assert((await room.publish(message)).accepted);
    await room.archived(message);
  }
  const hold = () => publish("skill.warning.raised", {
    message_type: "skill.warning.raised", warning_id: randomUUID(), skill_id: "legal", skill_version: "1.0.0", story_id,
    scope: `story:${story_id}`, severity: "hold", rule_id: "court", non_overridable: true, affected_fields: [],
    detail: "A witness is visible.", blocks: [`commit:${clip}`], skill_warning_ref: "legal",
  });
  const person = await admin(t, room.page("overview"));
  async function storyPage() {
    await person.page.goto(room.page("story", { id: story_id }));
    return person.page.locator("main").innerText();
  }
  await publish("story.context", snapshot.payload);
  await hold();
  assert.match(await storyPage(), /Held/);
  await publish("system.audit", {
    audit_id: randomUUID(), action: "CLEARED", target: { kind: "ASSET", id: clip },
    actor: { actor_id: "lawyer", actor_type: "user" }, reason: "Blurred.", recorded_at: new Date().toISOString(),
  });
  assert.doesNotMatch(await storyPage(), /Held/);
  await hold();
  assert.match(await storyPage(), /Held/);

  await publish("story.context", { ...snapshot.payload, lifecycle: undefined, story_type: "KILLED", sequence_number: 3 });
  const id = room.graphics.client_id;
  await person.page.goto(room.page("purge", { id }));
  await person.sees(onAws ? "some may kill or spike a story" : `1 of them kills or spikes a story: ${story_id}`);
  await room.settle(room.graphics, 2, "reject", { reason: "no template" });
  await eventually(async () => (await room.manage(`consumers/${id}/queue`)).dead_lettered === 2);
  await person.page.goto(room.page("dead-letters-delete", { id, until: Date.now() + 1000 }));
  await person.sees(`1 of them kills or spikes a story: ${story_id}`);

  const { findings } = await bus.manage(`findings?tenant=${room.id}`);
  assert(findings.some((it) => it.subject.client_id === id && it.cause.code === "dead_letters"));
});
