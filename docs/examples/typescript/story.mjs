import { Message, Producer } from "storybus-client";

/** @type {import("storybus-client").som.OriginatingSystem} */
const system = { system_id: "demo-ncs", system_type: "ncs" };
const producer = new Producer();

const present = await producer.snapshot("ferry");
const message = present
  ? present.nextSnapshot({ headline: "Ferry is back" }, { system })
  : Message.create("story.context", {
      story_id: "ferry", slug: "FERRY", headline: "Ferry returns",
      story_type: "PLANNED", sequence_number: 1, updated_at: new Date().toISOString(),
    }, { system });
await producer.publish(message);
console.log(message.story?.sequence_number, message.story?.headline);
