import Database from "better-sqlite3";
import { Consumer, Inbox } from "storybus-client";

const [db, inbox] = [new Database("desk.db"), new Inbox()];
inbox.createTable(db);
process.once("SIGINT", () => process.exit());

await new Consumer().run((message) => inbox.handle(db, message, (tx) => {
  console.log(tx.prepare("INSERT INTO headlines VALUES (?)").run(message.story?.headline));
}));
