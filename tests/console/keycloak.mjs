// Single sign-on against Keycloak with its default settings: `just test-keycloak`.
// KEYCLOAK is the directory of its distribution.
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { createServer } from "node:net";
import { join } from "node:path";
import { after, test } from "node:test";

import { Person, launch } from "./browser.mjs";
import { Bus, Newsroom } from "./bus.mjs";

const probe = createServer().listen(0, "127.0.0.1");
await once(probe, "listening");
const [{ port }, password] = [probe.address(), randomUUID()];
probe.close();
const keycloak = spawn(join(process.env.KEYCLOAK, "bin", "kc.sh"), ["start-dev", "--http-host=127.0.0.1", `--http-port=${port}`, "--db=dev-mem"], {
  env: { ...process.env, KC_BOOTSTRAP_ADMIN_USERNAME: "admin", KC_BOOTSTRAP_ADMIN_PASSWORD: password },
  stdio: ["ignore", "pipe", "inherit"],
});
process.on("exit", () => keycloak.kill());
await new Promise((resolve, reject) => {
  keycloak.stdout.on("data", (text) => text.includes("Listening on") && resolve());
  keycloak.on("exit", () => reject(new Error("Keycloak has ended")));
});

const [bus, browser] = await Promise.all([new Bus().start(), launch()]);
after(() => browser.close().then(() => keycloak.kill() && bus.remove()));
const [room, origin] = [await Newsroom.open(bus), `http://localhost:${port}`];
const settings = {
  issuer: `${origin}/realms/newsroom`,
  client_id: "storybus",
  client_secret: randomUUID(),
  redirect_url: `${bus.console}sso`,
  claim: "realm_access.roles",
  roles: [
    { value: "on-call", role: "operator", workspaces: [room.id] },
    { value: "desk", role: "viewer", workspaces: [bus.credentials.tenant] },
  ],
};
const user = (username, ...roles) => ({
  username,
  enabled: true,
  email: `${username}@news.example`,
  firstName: username,
  lastName: "Example",
  credentials: [{ type: "password", value: password }],
  realmRoles: ["default-roles-newsroom", ...roles],
});
const form = new URLSearchParams({ grant_type: "password", client_id: "admin-cli", username: "admin", password });
let login;
for (let attempt = 0; !login?.ok && attempt < 60; attempt++) {
  // It listens before it has created its admin.
  await new Promise((resolve) => setTimeout(resolve, 1000));
  login = await fetch(`http://127.0.0.1:${port}/realms/master/protocol/openid-connect/token`, { method: "POST", body: form });
}
const created = await fetch(`http://127.0.0.1:${port}/admin/realms`, {
  method: "POST",
  headers: { authorization: `Bearer ${(await login.json()).access_token}`, "content-type": "application/json" },
  body: JSON.stringify({
    realm: "newsroom",
    enabled: true,
    roles: { realm: [{ name: "on-call" }, { name: "desk" }] },
    clients: [{ clientId: settings.client_id, secret: settings.client_secret, redirectUris: [settings.redirect_url] }],
    users: [user("ada", "on-call", "desk"), user("guest")],
  }),
});
assert.equal(created.status, 201, await created.text());
const file = join(bus.directory, "sso.json");
writeFileSync(file, JSON.stringify(settings));
await bus.stop();
await bus.start("--sso", file);

async function logIn(person, name) {
  await person.use("Use single sign-on");
  await person.page.locator("#username").fill(name);
  await person.page.locator("#password").fill(password);
  await person.page.locator("#kc-login").click();
}

async function signIn(t, name) {
  const person = await Person.at(browser, t);
  await person.page.goto(room.page("consumer", { id: room.web.client_id }));
  await logIn(person, name);
  return person;
}

test("realm roles give a role in each of their workspaces", async (t) => {
  const ada = await signIn(t, "ada");
  await ada.use("Pause");
  await ada.use("Pause web");
  const demo = { w: bus.credentials.tenant, id: bus.credentials.consumer.client_id };
  assert.equal((await ada.page.goto(room.page("consumer", demo))).status(), 200);
  assert.equal((await ada.page.goto(room.page("pause", demo))).status(), 403);
});

test("the log lists the roles of a user who has none here", async (t) => {
  await (await signIn(t, "guest")).sees("has no role");
  assert.match(bus.output, /single sign-on failed.*default-roles-newsroom/);
});

test("after a sign-out Keycloak asks again, and its own session can be ended", async (t) => {
  const desk = await signIn(t, "ada");
  await desk.page.locator("summary", { hasText: "Signed in as" }).click();
  await desk.use("Sign out");
  const signOut = await desk.page.getByRole("link", { name: "Sign out at the identity provider" }).getAttribute("href");
  await desk.use("Sign in again");
  await desk.use("Use single sign-on");
  await desk.page.locator("#password").waitFor();
  await desk.page.goto(signOut);
  await desk.page.getByRole("heading", { name: "You are logged out" }).waitFor();
  await desk.page.goto(room.page("overview"));
  await logIn(desk, "guest");
  await desk.sees("guest has no role");
});
