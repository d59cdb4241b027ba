// Pushes with tokens from oidc-provider, set up with the commands of docs/push.md.
import assert from "node:assert/strict";
import { execFile, execFileSync } from "node:child_process";
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { createServer } from "node:http";
import { dirname, join } from "node:path";
import { after, test } from "node:test";
import { promisify } from "node:util";

import { require } from "./browser.mjs";
import { Bus, Newsroom, eventually } from "./bus.mjs";

const { default: Provider } = await import(require.resolve("oidc-provider"));
const block = (name) => execFileSync(new URL("../../.ci/readme-command", import.meta.url).pathname, [name], { encoding: "utf8" });
const bus = await new Bus().start("--push-allow", "127.0.0.1");
const [login, gateway] = [createServer(), createServer()];
for (const server of [login, gateway]) await once(server.listen(0, "127.0.0.1"), "listening");
const origin = (server) => `http://127.0.0.1:${server.address().port}`;
after(async () => {
  await bus.remove();
  for (const server of [login, gateway]) server.close().closeAllConnections();
});

const documented = { ...JSON.parse(block("oauth2.json")), token_url: `${origin(login)}/token` };
const client = (client_id, client_secret, token_endpoint_auth_method) => ({
  client_id, client_secret, token_endpoint_auth_method, grant_types: ["client_credentials"], redirect_uris: [], response_types: [],
});
const odd = { ...documented, client_id: "form:client", client_secret: "a+b/c=%20 &:~" };
const provider = new Provider(origin(login), {
  clients: [client(documented.client_id, documented.client_secret, "client_secret_basic"), client(odd.client_id, odd.client_secret, "client_secret_post")],
  features: {
    clientCredentials: { enabled: true },
    devInteractions: { enabled: false },
    resourceIndicators: { getResourceServerInfo: () => ({ scope: "stories", accessTokenFormat: "opaque" }) },
  },
  ttl: { ClientCredentials: 600 },
});
login.on("request", provider.callback());

/** The requests that the gateway has let through, each with its token. */
const passed = [];
gateway.on("request", async (request, response) => {
  const token = await provider.ClientCredentials.find(request.headers.authorization?.replace("Bearer ", ""));
  const isValid = token?.scope === "stories" && token.aud === documented.parameters.resource;
  if (isValid) passed.push({ id: request.headers["webhook-id"], token });
  response.writeHead(isValid ? 204 : 401).end();
});

async function pushedRoom(name) {
  const room = await Newsroom.open(bus, name);
  room.change = (members) => room.manage(`consumers/${room.web.client_id}`, members, "PATCH");
  await room.change({ push_url: `${origin(gateway)}/hook`, max_receives: 1 });
  room.send = async () => {
    const message = room.note({});
    assert.equal((await room.publish(message)).accepted, true);
    return () => passed.find(({ id }) => id === message.message_id)?.token;
  };
  return room;
}

test("the guide's commands let the test request and the messages through with one token", async () => {
  const room = await pushedRoom("Guide");
  writeFileSync(join(bus.directory, "oauth2.json"), JSON.stringify(documented));
  const PATH = `${dirname(process.env.STORYBUS_TESTED)}:${process.env.PATH}`;
  const env = { PATH, STORYBUS_CREDENTIALS: bus.credentialsFile, STORYBUS_WORKSPACE: room.id };
  const { stdout } = await promisify(execFile)("bash", ["-euc", block("push-oauth2")], { cwd: bus.directory, env });
  assert.match(stdout, /\b204\b/);
  const token = await eventually(await room.send());
  assert.equal(token.jti, passed[0].token.jti);
  assert(!(stdout + bus.output).includes(documented.client_secret) && !bus.output.includes(token.jti));
});

test("a wrong secret is an outage, which the right one ends, also if it has odd characters", async () => {
  const room = await pushedRoom("Odd");
  await room.change({ push_oauth2: { ...odd, client_secret: "wrong" } });
  const arrived = await room.send();
  const path = `consumers/${room.web.client_id}`;
  const attempt = await eventually(async () => (await room.manage(`${path}/push-attempts`)).attempts[1]);
  assert.match(attempt.error, /the token endpoint answers 401 invalid_client/);
  await room.change({ push_oauth2: odd });
  assert.equal((await eventually(arrived)).clientId, odd.client_id);
  assert.equal((await room.manage(`${path}/queue`)).dead_lettered, 0);
});
