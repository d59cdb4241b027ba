// Files as people give them: content in place of a path, and certificates joined with `cat`.

import assert from "node:assert/strict";
import { execSync, spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { test } from "node:test";
import { inspect } from "node:util";
import { binary } from "storybus";
import { Producer } from "storybus-client";
import { story, temporaryFolder, wait } from "./support.mjs";

test("content in place of a path is not printed", () => {
  const login = { url: "https://127.0.0.1:1", clientId: "p1" };
  for (const option of ["credentialsFile", "clientSecretFile", "caFile"]) {
    const secret = option === "clientSecretFile" ? {} : { clientSecret: "s" };
    const create = (path) => () => new Producer({ ...login, ...secret, [option]: path });
    for (const content of [
      '{"client_secret": "hush"}',
      "-----BEGIN PRIVATE KEY-----\nhush",
      "dbname=app password=hush",
      "Server=db;Pwd=hush",
    ]) {
      assert.throws(create(content), /Save that in a file/);
      assert.throws(create(content), (error) => !inspect(error).includes("hush"));
    }
    assert.throws(create("data/host=a/none"), /data\/host=a\/none/);
  }
});

test("every authority of a joined file is trusted", async (t) => {
  process.chdir(temporaryFolder(t));
  const openssl = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes";
  for (const name of ["own", "other"]) {
    const names = `-subj /CN=${name} -addext subjectAltName=IP:127.0.0.1`;
    execSync(`${openssl} ${names} -keyout ${name}.key -out ${name}`, { stdio: "pipe" });
  }
  const [own, other] = ["own", "other"].map((name) => readFileSync(name, "latin1").trimEnd());
  const flags = "serve --demo --addr 127.0.0.1:0 --tls-cert own --tls-key own.key";
  const bus = spawn(binary(), flags.split(" "), { stdio: "ignore" });
  try {
    const credentialsFile = "storybus-data/credentials.json";
    while (!existsSync(credentialsFile)) await wait(0.01);
    for (const between of ["", "\n\xef\xbb\xbf", "subject=M\xfcnchen\r\n"]) {
      writeFileSync("joined", other + between + own, "latin1");
      await new Producer({ credentialsFile, caFile: "joined", patienceMs: 0 }).validate(story());
    }
  } finally {
    bus.kill();
    await once(bus, "exit");
  }
});
