// Single sign-on against oidc-provider with its default settings, on another site than the console.
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { createServer } from "node:http";
import { join } from "node:path";
import { after, test } from "node:test";

import { Person, launch, require } from "./browser.mjs";
import { Bus, Newsroom, onAws } from "./bus.mjs";

const { default: Provider } = await import(require.resolve("oidc-provider"));
const [bus, browser] = await Promise.all([new Bus().start(), launch()]);
const room = await Newsroom.open(bus);
const server = createServer().listen(0, "127.0.0.1");
await once(server, "listening");
after(() => browser.close().then(() => server.close() && bus.remove()));

const settings = {
  issuer: `http://localhost:${server.address().port}`,
  client_id: "storybus",
  client_secret: randomUUID(),
  redirect_url: `${bus.console}sso`,
  claim: "realm_access.roles",
  roles: [
    { value: "on-call", role: "operator" },
    { value: "desk", role: "viewer", workspaces: [room.id] },
  ],
};
const groups = { ada: ["desk", "on-call"], eve: ["desk"], guest: ["canteen"] };
const provider = new Provider(settings.issuer, {
  clients: [{ client_id: settings.client_id, client_secret: settings.client_secret, redirect_uris: [settings.redirect_url] }],
  claims: { openid: ["sub"], email: ["email"], profile: ["realm_access"] },
  findAccount: (_, sub) => ({ accountId: sub, claims: () => ({ sub, email: `${sub}@news.example`, realm_access: { roles: groups[sub] } }) }),
});
let alterToken = (token) => token;
provider.use(async (context, next) => {
  await next();
  // Its pages import a font from the internet.
  if (typeof context.body === "string") context.body = context.body.replace(/@import url\(.*?\);/, "");
  if (context.body?.id_token) context.body.id_token = alterToken(context.body.id_token);
});
server.on("request", provider.callback());

if (onAws) {
  // The emulator reads the region and the service from the header, and checks no signature.
  const authorization = "AWS4-HMAC-SHA256 Credential=test/20260101/eu-central-1/secretsmanager/aws4_request, SignedHeaders=host, Signature=0";
  const secrets = (action, members) => fetch(new URL("/", bus.console), {
    method: "POST",
    headers: { authorization, "x-amz-target": `secretsmanager.${action}`, "content-type": "application/x-amz-json-1.1" },
    body: JSON.stringify({ ...members, SecretString: JSON.stringify(settings) }),
  });
  assert((await secrets("CreateSecret", { Name: "storybus-sso" })).ok || (await secrets("PutSecretValue", { SecretId: "storybus-sso" })).ok);
} else {
  // As PowerShell saves it.
  const file = join(bus.directory, "sso.json");
  writeFileSync(file, `\ufeff${JSON.stringify(settings, null, 2).replaceAll("\n", "\r\n")}`, "utf16le");
  await bus.stop();
  await bus.start("--sso", file);
}

async function begin(t) {
  const person = await Person.at(browser, t);
  await person.page.goto(room.page("consumer", { id: room.web.client_id }));
  await person.use("Use single sign-on");
  return person;
}

async function logIn(page, name) {
  await page.locator("[name=login]").fill(name);
  await page.locator("[name=password]").fill("any");
  await page.getByRole("button", { name: "Sign-in" }).click();
  await page.getByRole("button", { name: "Continue" }).click();
}

async function signIn(t, name, meanwhile = () => {}) {
  const person = await begin(t);
  await meanwhile(person);
  await logIn(person.page, name);
  return person;
}

async function isRefused(person, why) {
  await person.sees(why);
  assert(!(await person.context.cookies()).some((cookie) => cookie.name === "__Host-storybus"));
}

test("a user arrives at the page that was asked for, and the audit has the name", async (t) => {
  const ada = await signIn(t, "ada");
  await ada.use("Pause");
  await ada.use("Pause web");
  const [{ actor, person, via }] = (await bus.manage("audit?limit=1")).entries;
  assert.deepEqual([actor, person, via], ["sso:ada", "ada@news.example", "console"]);
});

test("the claim decides the role and the workspaces", async (t) => {
  const eve = await signIn(t, "eve");
  await eve.sees("Last receive");
  for (const page of [room.page("try"), room.page("stories", { w: bus.credentials.tenant })]) {
    assert.equal((await eve.page.goto(page)).status(), 403);
  }
  await isRefused(await signIn(t, "guest"), "guest@news.example has no role");
});

test("after a sign-out, the next person at the desk is asked who they are", async (t) => {
  const desk = await signIn(t, "eve");
  await desk.page.locator("summary", { hasText: "Signed in as" }).click();
  await desk.use("Sign out");
  await desk.sees("still signed in at your identity provider");
  await desk.use("Sign in again");
  await desk.use("Use single sign-on");
  await desk.page.locator("[name=login]").waitFor();
});

test("an admin signs everyone out", async (t) => {
  const eve = await signIn(t, "eve");
  await eve.sees("Last receive");
  await bus.manage("sessions", undefined, "DELETE");
  await eve.page.reload();
  await eve.sees("Use single sign-on");
});

test("a sign-in that was cancelled, or began in another browser, gives no session", async (t) => {
  const undecided = await begin(t);
  await undecided.page.getByRole("link", { name: "Cancel" }).click();
  await isRefused(undecided, "access_denied");
  await isRefused(await signIn(t, "ada", (ada) => ada.context.clearCookies({ name: /storybus-sso/ })), "another browser");
});

test("an altered ID token, and one of an earlier sign-in, give no session", async (t) => {
  let earlier;
  alterToken = (token) => {
    earlier = token;
    const [header, claims, signature] = token.split(".");
    const promoted = Buffer.from(claims, "base64url").toString().replace('"eve"', '"ada"');
    return [header, Buffer.from(promoted).toString("base64url"), signature].join(".");
  };
  await isRefused(await signIn(t, "eve"), "Single sign-on failed");
  alterToken = () => earlier;
  await isRefused(await signIn(t, "eve"), "Single sign-on failed");
  if (!onAws) assert(![earlier, settings.client_secret].some((secret) => bus.output.includes(secret)));
});
