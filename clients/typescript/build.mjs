// Compiles to CommonJS, and adds an ES module that re-exports it. A program that loads the package
// in both ways then has one copy of each class, and `instanceof` works.
import { execSync } from "node:child_process";
import { rmSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";

rmSync("dist", { recursive: true, force: true });
execSync("tsc --project tsconfig.json", { stdio: "inherit" });
writeFileSync("dist/cjs/package.json", '{ "type": "commonjs" }\n');
const names = Object.keys(createRequire(import.meta.url)("./dist/cjs/index.js"));
writeFileSync("dist/index.js", `export { ${names.join(", ")} } from "./cjs/index.js";\n`);
writeFileSync("dist/index.d.ts", 'export * from "./cjs/index.js";\n');
