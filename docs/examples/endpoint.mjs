import { createServer } from "node:http";
import { buffer } from "node:stream/consumers";
import { Webhook } from "standardwebhooks";

const webhook = new Webhook(process.env.WEBHOOK_SECRET);
const handled = new Set(); // in a real program, a table of your database

createServer(async (request, response) => {
  let envelope;
  try {
    envelope = webhook.verify(await buffer(request), request.headers);
  } catch {
    return response.writeHead(401).end();
  }
  const key = `${request.headers["webhook-id"]} ${request.headers["storybus-redelivery"]}`;
  if (!handled.has(key)) {
    console.log(envelope.message_id, envelope.message_type);
    handled.add(key);
  }
  response.writeHead(204).end();
}).listen(process.env.PORT ?? 3000, "127.0.0.1");
