"""Adds the public Rust items of this checkout to src/released.rs, as uses that must compile.

    python3 tests/compatibility/rust/record.py VERSION

A use that does not compile today, because its signature has a private type, is left out.
"""

import json
import os
import re
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

from rustdoc import CrateDocument, Json

ROOT = Path(__file__).resolve().parents[3]
RELEASED = Path(__file__).with_name("src") / "released.rs"
CRATES = ["storybus_protocol", "storybus_client", "storybus_sender", "storybus_edi"]
# Of storybus-edi, programs use what its guide names. The rest is public for our own program.
INTERNAL_OF_EDI = (
    r"storybus_edi::(?!(next_number|enqueue|SCHEMA|Checks|Error|Partner|PartnerConfig|EdiTransport"
    r"|As2Transport|Receipts|Store$|Store::(new|open|acknowledge_incoming)"
    r"|receiver::(SCHEMA|Receiver|Incoming|Arrival|Recognition|Rejected|Reply))\b)"
)
# So are these items of the other crates, each with all that it contains.
INTERNAL_ITEMS = re.findall(r"(?m)^[^#\n].*", Path(__file__).with_name("internal.txt").read_text())
INTERNAL = re.compile("|".join([INTERNAL_OF_EDI, *(rf"(.*::)?{it}\b" for it in INTERNAL_ITEMS)]))
TRAITS = [
    *["Clone", "Copy", "Default", "Eq", "Ord", "PartialEq", "Send", "Sync", "serde::Serialize"],
    *["for<'de> serde::Deserialize<'de>", "std::error::Error", "std::fmt::Debug"],
    *["std::fmt::Display", "std::hash::Hash", "std::ops::Deref", "std::str::FromStr"],
]


def call(crate: CrateDocument, path: str, function: Json, outer: list[Json]) -> str:
    """A function with the same signature, which calls this one."""
    generics, clauses = [], []
    for scope in [function["generics"], *outer]:
        for parameter in scope["params"]:
            kind = parameter["kind"].get("type", {})
            if not kind.get("is_synthetic"):
                bounds = crate.bounds(kind.get("bounds", []))
                generics.append(f"{parameter['name']}: {bounds}".removesuffix(": "))
        for clause in scope["where_predicates"]:
            if bound := clause.get("bound_predicate"):
                clauses.append(f"{crate.type(bound['type'])}: {crate.bounds(bound['bounds'])}")
            elif bound := clause.get("lifetime_predicate"):
                clauses.append(f"{bound['lifetime']}: {' + '.join(bound['outlives'])}")
    generics.sort(key=lambda name: not name.startswith("'"))
    inputs = {f"a{n}": crate.type(kind) for n, (_, kind) in enumerate(function["sig"]["inputs"])}
    is_async: bool = function["header"]["is_async"]
    text = "async " * is_async + "fn f" + f"<{', '.join(generics)}>".replace("<>", "")
    text += f"({', '.join(map(': '.join, inputs.items()))})"
    text += f" -> {crate.type(function['sig']['output'])}"
    text += f" where {', '.join(clauses)}" if clauses else ""
    return f"{text} {{ {path}({', '.join(inputs)}){'.await' * is_async} }}"


def fields(crate: CrateDocument, shape: Json | str) -> dict[str, str]:
    """The public fields of a struct or variant, with their types."""
    [listed] = shape.values() if isinstance(shape, dict) else [[]]
    found = crate.items(listed["fields"] if isinstance(listed, dict) else listed)
    types = {field["name"]: crate.type(field["inner"]["struct_field"]) for field in found}
    return {name: re.sub(r"'(?!static)\w+", "'_", kind) for name, kind in types.items()}


def members(crate: CrateDocument, path: str, block: Json, own: str) -> Iterator[str]:
    """Uses of the methods and constants of an `impl` or a trait."""
    for member in crate.items(block["items"]):
        name = f"{path}::{member['name']}"
        for use in uses(crate, name, member, [block["generics"]]):
            yield re.sub(r"\bSelf\b", own, use)


def uses(crate: CrateDocument, path: str, item: Json | None, outer: list[Json]) -> Iterator[str]:
    """Rust that compiles only while an item is what it is now."""
    if INTERNAL.match(path):
        return
    [(kind, inner)] = item["inner"].items() if item else [("export", {})]
    if kind == "function":
        yield call(crate, path, inner, outer)
    elif kind in ("constant", "assoc_const"):
        yield f"const _: {crate.type(inner['type'])} = {path};"
    else:
        yield f"use {path} as _;"
    if item and kind == "trait":
        bound = {"trait_bound": {"modifier": "none", "trait": item}}
        parameter = {"name": "Any", "kind": {"type": {"bounds": [bound]}}}
        generics = {"params": [parameter], "where_predicates": []}
        yield from members(crate, path, {**inner, "generics": generics}, "Any")
    if kind in ("struct", "enum"):
        yield from type_uses(crate, path, inner)


def type_uses(crate: CrateDocument, path: str, inner: Json) -> Iterator[str]:
    """Uses of the fields, variants, methods and traits of a struct or an enum."""
    own_fields = fields(crate, inner.get("kind", "unit"))
    for name, kind in own_fields.items():
        if not INTERNAL.match(f"{path}::{name}"):
            yield f"fn f(v: &{path}) {{ let _: &{kind} = &v.{name}; }}"
    for variant in crate.items(inner.get("variants", [])):
        if INTERNAL.match(f"{path}::{variant['name']}"):
            continue
        yield f"use {path}::{variant['name']} as _;"
        for name, kind in fields(crate, variant["inner"]["variant"]["kind"]).items():
            pattern = f"{path}::{variant['name']} {{ {name}: held, .. }}"
            yield f"fn f(v: &{path}) {{ if let {pattern} = v {{ let _: &{kind} = held; }} }}"
    traits = set()
    for block in (found["inner"]["impl"] for found in crate.items(inner["impls"])):
        if not block["trait"]:
            yield from members(crate, path, block, crate.type(block["for"]))
        elif not block["is_negative"] and not block["blanket_impl"]:
            name = block["trait"]["path"].split("::")[-1]
            traits |= {trait for trait in TRAITS if re.search(rf"\b{name}\b", trait)}
    yield f"fn f() {{ fn has<T: {' + '.join(sorted(traits))}>() {{}} has::<{path}>() }}"
    # Programs build structs, answers too, if only in their tests. This pattern fails when the
    # struct gains a field or becomes non-exhaustive. If programs cannot build it, it fails at once.
    if own_fields:
        names = ", ".join(f"{name}: _" if name.isdigit() else name for name in own_fields)
        yield f"fn f(v: {path}) {{ let {path} {{ {names} }} = v; }}"


def documents() -> list[Json]:
    """Runs rustdoc. Its JSON is unstable; Cargo would compile everything again if it knew."""
    with tempfile.TemporaryDirectory() as folder:
        rustdoc = Path(folder, "rustdoc")
        flags = "-Zunstable-options --output-format=json"
        rustdoc.write_text(f'#!/bin/sh\nRUSTC_BOOTSTRAP=1 exec rustdoc "$@" {flags}\n')
        rustdoc.chmod(0o755)
        output = ROOT / os.environ.get("CARGO_TARGET_DIR", "target") / "doc"
        for crate in CRATES:
            (output / crate / "index.html").unlink(missing_ok=True)
        # The selection of .ci/run, whose dependencies are compiled already.
        command = ["cargo", "doc", "--workspace", "--all-features", "--no-deps", "--lib"]
        variables = {**os.environ, "RUSTDOC": str(rustdoc)}
        subprocess.run([*command, "--example=operate"], cwd=ROOT, env=variables, check=True)
    return [json.loads((output / f"{crate}.json").read_bytes()) for crate in CRATES]


def failing_lines() -> set[int]:
    """The lines of src/released.rs that do not compile."""
    command = ["cargo", "clippy", "--workspace", "--all-features", "--lib", "--example=operate"]
    command += ["--message-format=short"]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    lines = set(map(int, re.findall(r"released\.rs:(\d+):\d+: error", done.stderr)))
    if done.returncode and not lines:
        sys.exit(done.stderr)
    return lines


def main() -> None:
    """Appends the uses that no earlier release has."""
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    if failing_lines():
        sys.exit("an item of an earlier release has changed: `just ci lints` names it")
    public_paths: dict[str, str] = {}
    crates = [CrateDocument(document, public_paths) for document in documents()]
    exports = [(it, *export) for it in crates for export in it.exports(it.root, it.root["name"])]
    for crate, path, item in sorted(exports, key=lambda it: (it[1].count("::"), it[1])):
        if item:
            public_paths.setdefault(crate.definition(item["id"]), path)
    lines = [*RELEASED.read_text().splitlines(), f"// {sys.argv[1]}"]
    lines += [f"const _: () = {{ {use} }};" for export in exports for use in uses(*export, [])]
    lines = list(dict.fromkeys(lines))
    while True:
        RELEASED.write_text("\n".join([*lines, ""]))
        if not (failing := failing_lines()):
            break
        lines = [line for number, line in enumerate(lines, 1) if number not in failing]


if __name__ == "__main__":
    main()
