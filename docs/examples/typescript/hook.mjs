import { Inbox, SignatureError, verifyWebhook } from "storybus-client";

/** @type {(request: Request, pool: import("pg").Pool) => Promise<Response>} */
export const onWebhook = async (request, pool) => {
  try {
    const message = verifyWebhook(await request.text(), request.headers, process.env.WEBHOOK_SECRET);
    await new Inbox(process.env.CONSUMER_ID ?? "").handle(pool, message, (tx) =>
      tx.query("INSERT INTO headlines VALUES ($1)", [message.story?.headline]));
    return new Response(null, { status: 204 });
  } catch (error) {
    if (error instanceof SignatureError) return new Response(null, { status: 401 });
    throw error;
  }
};
