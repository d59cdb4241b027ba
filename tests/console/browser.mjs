// Chromium, and a person who uses it.
import assert from "node:assert/strict";
import { createRequire } from "node:module";

export const require = createRequire(import.meta.url);

/** `newsroom.test` is this machine under a name that is not localhost. No other name resolves. */
export function launch() {
  const names = "MAP newsroom.test 127.0.0.1, MAP localhost 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1";
  const args = [`--host-resolver-rules=${names}`, "--no-proxy-server", "--disable-gpu"];
  // People have the back/forward cache, which shows a form again with its old hidden fields.
  const ignoreDefaultArgs = ["--disable-back-forward-cache"];
  return require("playwright-core").chromium.launch({ executablePath: process.env.CHROMIUM, args, ignoreDefaultArgs });
}

export class Person {
  clicks = 0;

  /** The test fails if a page has a script error, opens a dialog, breaks its policy or asks another host. */
  static async at(browser, t, { keyboard = false, ...options } = {}) {
    const context = await browser.newContext({ timezoneId: "Europe/Oslo", locale: "en-GB", ...options });
    context.setDefaultTimeout(90_000);
    const faults = [];
    context.on("weberror", (error) => faults.push(error.error()));
    context.on("dialog", (dialog) => faults.push("a dialog") && dialog.dismiss());
    context.on("console", (line) => /Content Security Policy|Trusted/.test(line.text()) && faults.push(line.text()));
    context.on("request", (request) => /^(data:|http:\/\/(127.0.0.1|localhost|newsroom.test):)/.test(request.url()) || faults.push(request.url()));
    t.after(async () => {
      await context.close();
      assert.deepEqual(faults, []);
    });
    return Object.assign(new Person(), { context, keyboard, page: await context.newPage() });
  }

  async signIn(address, client, page = this.page) {
    await page.goto(address);
    await page.getByLabel("Client id").fill(client.client_id);
    await page.getByLabel("Secret").fill(client.client_secret);
    await page.getByLabel("Secret").press("Enter");
    await page.locator("nav").waitFor({ state: "attached" });
    await page.waitForLoadState();
    return this;
  }

  control(name) {
    const options = { name, exact: true };
    return this.page.getByRole("link", options).or(this.page.getByRole("button", options)).first();
  }

  /** Follows a link or presses a button, and waits for the next page. */
  async use(name) {
    this.clicks += 1;
    const control = this.control(name);
    for (let tabs = 0; this.keyboard && !(await control.evaluate((e) => e === document.activeElement)); tabs++) {
      assert(tabs < 60, `Tab does not reach ${name}`);
      await this.page.keyboard.press("Tab");
    }
    await Promise.all([this.page.waitForEvent("load"), this.keyboard ? this.page.keyboard.press("Enter") : control.click()]);
  }

  /** A page from the back/forward cache has no `load` event. */
  async back() {
    await this.page.goBack({ waitUntil: "commit" });
  }

  async sees(text) {
    const main = this.page.locator("main");
    await main.getByText(text).filter({ visible: true }).first().waitFor().catch(async () => assert.fail(`${text} is not in: ${await main.innerText()}`));
  }
}
