// Makes the pictures in docs/images: `just screenshots`. It takes three minutes, because a consumer
// has to stall.
import { test } from "node:test";
import { setTimeout } from "node:timers/promises";

import { Person, launch } from "./browser.mjs";
import { Bus, Newsroom } from "./bus.mjs";

test("screenshots", async (t) => {
  const [bus, browser] = await Promise.all([new Bus().start(), launch()]);
  const person = await Person.at(browser, t, { viewport: { width: 1280, height: 720 } });
  t.after(() => browser.close().then(() => bus.remove()));
  const room = await Newsroom.open(bus);
  const rundown = await room.manage("consumers", { name: "rundown" });
  await room.tellStory();
  await room.settle(rundown, 3, "ack");
  await room.publish(room.message("stale-snapshot"));
  for (let n = 0; n < 29; n++) {
    await room.publish(room.note({ n }));
    await room.settle(room.web, 1, "ack");
    await setTimeout(5000);
  }
  await person.signIn(bus.console, await room.operator("Night desk", "operator"));
  const pages = [["overview", {}, 860], ["dead-letters", { id: room.graphics.client_id }, 680], ["story", { id: "ferry-strike-2026" }, 900]];
  for (const [name, query, height] of pages) {
    await person.page.setViewportSize({ width: 1280, height });
    await person.page.goto(room.page(name, query));
    await person.page.screenshot({ path: `../../docs/images/${name}.png`, caret: "initial" });
    await person.sees(/graphics/);
  }
});
