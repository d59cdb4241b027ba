// Lets a deprecation end our tests and examples, but not tools such as npm.
// The stack cannot tell whose fault it is: a framework's promises hide our frames.

const program = process.argv[1] ?? "";
if (program.endsWith(".mjs") && !program.includes("/node_modules/")) {
  process.throwDeprecation = true;
}
