import createClient from "openapi-fetch";
import type { paths } from "./storybus.js";

const baseUrl = process.env.STORYBUS_URL?.replace(/\/$/, "");
const { STORYBUS_WORKSPACE: tenant = "", STORYBUS_CLIENT_ID: consumer = "" } = process.env;
const signal = AbortSignal.timeout(30_000);
const token = await createClient<paths>({ baseUrl, signal }).POST("/oauth/token", {
  body: {
    grant_type: "client_credentials",
    client_id: consumer,
    client_secret: process.env.STORYBUS_CLIENT_SECRET,
  },
  headers: { "Content-Type": "application/x-www-form-urlencoded" },
});
const headers = { Authorization: `Bearer ${token.data?.access_token}` };
const bus = createClient<paths>({ baseUrl, headers, signal });

const params = { path: { tenant, consumer } };
const received = await bus.GET("/tenants/{tenant}/consumers/{consumer}/messages", { params });
for (const { envelope, receipt_handle } of received.data?.messages ?? []) {
  console.log("received", envelope.message_id);
  const body = { receipt_handles: [receipt_handle] };
  const ack = await bus.POST("/tenants/{tenant}/consumers/{consumer}/ack", { params, body });
  console.log("acknowledged", ack.data?.ok.length);
}
