// Compiles to ES modules and to CommonJS. The `exports` of package.json give a program that uses
// both `import` and `require` one copy of each class, so that `instanceof` works: bundlers and
// Node.js get the ES modules. Where `require` cannot load those, as in Jest, `import` gets a wrapper
// around CommonJS.
import { execSync } from "node:child_process";
import { existsSync, rmSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";

const run = (command) => execSync(command, { stdio: ["ignore", 2, 2] });

// `npm install FOLDER` runs this script without installing the folder's dependencies.
if (!existsSync("node_modules/typescript") || !existsSync("node_modules/ajv")) {
  try {
    run("npm ci --prefix . --global=false --include=dev --ignore-scripts --no-audit --no-fund");
  } catch {
    console.error(`storybus-client is not built: run "npm ci" in ${process.cwd()}, and try again`);
    process.exit(1);
  }
}

rmSync("dist", { recursive: true, force: true });
run("node node_modules/typescript/bin/tsc");
run(
  "node node_modules/typescript/bin/tsc --module es2022 --outDir dist/esm --declaration false --noCheck",
);
writeFileSync("dist/cjs/package.json", '{ "type": "commonjs" }\n');
for (const entry of ["index", "aws", "dynamodb", "validate"]) {
  const names = Object.keys(createRequire(import.meta.url)(`./dist/cjs/${entry}.js`));
  writeFileSync(`dist/${entry}.js`, `export { ${names.join(", ")} } from "./cjs/${entry}.js";\n`);
  writeFileSync(`dist/${entry}.d.ts`, `export * from "./cjs/${entry}.js";\n`);
}
