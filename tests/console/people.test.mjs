// An operator, a vendor's developer and an editor do their tasks from start to end.
import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { after, test } from "node:test";

import { Person, launch } from "./browser.mjs";
import { Bus, Newsroom, eventually, onAws } from "./bus.mjs";

const [bus, browser] = await Promise.all([new Bus().start(), launch()]);
after(() => browser.close().then(() => bus.remove()));

const ways = { mouse: {}, keyboard: { keyboard: true }, "a browser without JavaScript": { javaScriptEnabled: false } };
for (const [way, options] of Object.entries(ways)) {
  test(`an operator finds, redrives and replays with ${way}`, async (t) => {
    const room = await (await Newsroom.open(bus, way)).tellStory();
    const ada = await Person.at(browser, t, options);
    await ada.signIn(new URL("..", bus.console).href, await room.operator("Ada", "operator"));

    await ada.sees("graphics could not process 2 messages.");
    await ada.use(/^Open dead letters/);
    await ada.sees("the template has no map field");
    await ada.use(/^story.context: /);
    await ada.sees('"ferry-strike-2026"');
    await ada.use(/^Redrive/);
    await ada.use("Redrive 2 messages, with the outdated ones");
    assert(ada.clicks <= 5);
    const [redriven] = await room.settle(room.graphics, 1, "ack");
    assert.deepEqual(redriven.envelope, room.message("3-developing"));
    const [newest] = await room.settle(room.graphics, 1, "ack");
    assert.deepEqual(newest.envelope, room.message("4-corrected"));

    await ada.use("Go to graphics");
    await ada.sees(/about .*\d\d:\d\d/);
    await ada.use("Replay");
    await ada.use("Preview");
    await ada.use("Replay 4 messages to graphics");
    const replayed = await room.settle(room.graphics, 4, "ack");
    assert.deepEqual(replayed.map((message) => message.envelope.payload.sequence_number), [1, 2, 3, 4]);
    if (options.javaScriptEnabled !== false) await ada.sees("Done");

    const { entries } = await bus.manage("audit?limit=2");
    assert.deepEqual(entries.map((e) => `${e.action} ${e.person} ${e.via}`), ["replay.create Ada console", "redrive.create Ada console"]);
  });
}

test("an admin signs in with a ticket, and downloads and deletes a dead letter", async (t) => {
  const room = await (await Newsroom.open(bus, "tickets")).tellStory();
  const admin = await Person.at(browser, t, { permissions: ["clipboard-read", "clipboard-write"] });
  await admin.page.goto(bus.signInLink ?? `${bus.console}sign-in?ticket=${(await bus.manage("tickets", {})).ticket}`);
  await admin.use("Sign in");
  await admin.page.goto(room.page("dead-letters", { id: room.graphics.client_id }));
  const message = room.message("4-corrected");
  await admin.page.getByLabel(message.message_id).check();
  const [file] = await Promise.all([admin.page.waitForEvent("download"), admin.control("Download selected").click()]);
  assert.deepEqual(JSON.parse(readFileSync(await file.path())), [message]);
  await admin.use("Delete selected");
  await admin.use("Delete 1 dead letter");
  await admin.sees("has 1 dead letter now");

  // Another workspace has a message with the same id, so Find lists both.
  const other = await Newsroom.open(bus, "namesakes");
  await other.publish(other.message("4-corrected"));
  await other.archived(message);
  await admin.page.getByLabel("Find by id or name").fill(message.message_id);
  await admin.use("Find");
  await admin.sees("namesakes");
  await admin.page.locator(`main a[href^="message?w=${room.id}"]`).click();
  await admin.sees("No longer queued");
  await admin.control("Copy the envelope").click();
  await admin.sees("Copied.");
  assert.equal(await admin.page.evaluate(() => navigator.clipboard.readText()), JSON.stringify(message));
  await admin.page.getByText("Signed in as").locator("..").click();
  await admin.use("Sign out");
  await admin.page.goto(bus.console);
  await admin.sees("Client id");
});

test("a vendor's developer learns why a message was refused, fixes it and publishes it", async (t) => {
  const room = await Newsroom.open(bus, "vendors");
  const valid = JSON.stringify(room.message("2-breaking"), null, 2).replace("Ferry", "Færge");
  const wrong = valid.replace('"HIGH"', '"VERY HIGH"');
  await room.publish(JSON.parse(wrong));
  await eventually(async () => (await room.manage("activity")).activity.length);

  const developer = await (await Person.at(browser, t)).signIn(bus.console, room.producer);
  await developer.sees("/payload/priority/level");
  await developer.use("story-context.enum");
  await developer.sees("refused a publish 1 time since");
  await developer.sees("What to do");
  await developer.use("Try a message");
  await developer.page.getByLabel("Envelope").fill(wrong);
  await developer.page.keyboard.press("Control+Enter");
  assert.match(await developer.page.locator(".marked").innerText(), /"level": "VERY HIGH",\s+story-context.enum/);
  const line = wrong.split("\n").findIndex((text) => text.includes("VERY HIGH")) + 1;
  assert.equal(Number(await developer.page.locator(".gutter mark").innerText()), line);
  await developer.page.getByLabel("Envelope").fill(valid.replace("Færge", "Fergie"));
  await developer.use("Check");
  await developer.page.getByLabel("Envelope").fill(valid);
  await developer.use("Publish the message in the box");
  assert.deepEqual((await room.settle(room.web, 1, "ack"))[0].envelope, JSON.parse(valid));
  await room.archived(JSON.parse(valid));
  await developer.use("Open the message");
  await developer.sees(onAws ? "Put in the queue for 2 consumers." : "Waiting for 1 consumer; acknowledged by 1 consumer.");
});

test("an editor sees what changed in a story, and which systems have it", async (t) => {
  const room = await (await Newsroom.open(bus, "editors")).tellStory();
  const editor = await (await Person.at(browser, t)).signIn(bus.console, await room.operator("Eve", "reader"));
  await editor.use("Stories");
  await editor.page.getByLabel("Search stories").fill("FERRY developing");
  await editor.use("Search");
  await editor.use(room.message("4-corrected").payload.headline);
  const phase = editor.page.locator(".timeline li li", { hasText: "Phase:" }).first();
  assert.deepEqual(await phase.locator("del, ins").allInnerTexts(), ["Breaking", "Developing"]);
  const reach = await editor.page.locator(".reach p").allInnerTexts();
  assert.deepEqual(reach.map((line) => line.trim()), ["Dead letter: graphics (snapshot 4 and 1 more).", "Behind: graphics (has snapshot 2).",
    onAws ? "Put in the queue: web. SQS does not tell whether the last snapshot was acknowledged." : "Current: web."]);
  await editor.use("Compare");
  await editor.sees("Snapshot 4 compared with snapshot 1");
  await editor.sees("assets › ferry-lower-third");
  assert.equal((await editor.page.goto(room.page("replay", { id: room.web.client_id }))).status(), 403);
});

test("on a phone without JavaScript, the header is one line and its menu leads to the pages", async (t) => {
  const room = await Newsroom.open(bus, "phones");
  const person = await (await Person.at(browser, t, { javaScriptEnabled: false })).signIn(room.page("overview"), bus.credentials.operator);
  await person.page.setViewportSize({ width: 390, height: 844 });
  assert((await person.page.locator("header").boundingBox()).height < 60);
  assert(await person.page.getByRole("navigation").isHidden());
  await person.control("Pages").click();
  await person.use("Stories");
  await person.sees("Search stories");
});
