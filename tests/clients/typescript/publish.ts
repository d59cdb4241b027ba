import { readFileSync } from "node:fs";
import createClient from "openapi-fetch";
import type { components, paths } from "./storybus.js";

const baseUrl = process.env.STORYBUS_URL?.replace(/\/$/, "");
const signal = AbortSignal.timeout(30_000);
const token = await createClient<paths>({ baseUrl, signal }).POST("/oauth/token", {
  body: {
    grant_type: "client_credentials",
    client_id: process.env.STORYBUS_CLIENT_ID,
    client_secret: process.env.STORYBUS_CLIENT_SECRET,
  },
  headers: { "Content-Type": "application/x-www-form-urlencoded" },
});
const headers = { Authorization: `Bearer ${token.data?.access_token}` };
const bus = createClient<paths>({ baseUrl, headers, signal });

const message: components["schemas"]["Envelope"] = JSON.parse(readFileSync("message.json", "utf8"));
const { data, error } = await bus.POST("/jwt/messages", { body: message });
if (error) console.log("refused", error.violations[0]?.rule);
else console.log(data.duplicate ? "duplicate" : "published", data.message_id);
