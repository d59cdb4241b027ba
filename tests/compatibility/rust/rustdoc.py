"""Reads the JSON of rustdoc 1.95, and writes its types as a user's program names them."""

import re
from collections.abc import Iterator
from typing import Any

Json = dict[str, Any]

# Where a type of another library is defined, and where programs import it from.
REEXPORTS = [
    (r"^(core|alloc)::", "std::"),
    (r"^std::(option|result|string|vec|boxed)::(?=Option|Result|String|Vec|Box)", ""),
    (r"^std::(marker|convert)::", ""),
    (r"^(std::(collections|future|ops|iter|io|net)|http::header|bytes)::(\w+::)+", r"\1::"),
    (r"^(serde|sqlx)_core::", r"\1::"),
    (r"^serde_json::raw::", "serde_json::value::"),
    (r"^sqlx_(sqlite|postgres)::(\w+::)*", r"sqlx::\1::"),
]


class CrateDocument:
    """One crate's items. `public_paths` maps definitions to exports, for all our crates."""

    def __init__(self, document: Json, public_paths: dict[str, str]) -> None:
        self.document, self.public_paths = document, public_paths
        self.root: Json = document["index"][str(document["root"])]

    def items(self, ids: list[int]) -> list[Json]:
        """Those of these items that are public."""
        return [item for key in ids if (item := self.document["index"].get(str(key)))]

    def definition(self, key: int) -> str:
        """The path at which an item is defined."""
        return "::".join(self.document["paths"].get(str(key), {}).get("path", ["Private"]))

    def exports(self, module: Json, path: str) -> Iterator[tuple[str, Json | None]]:
        """Each public path below a module, with its item unless another crate defines it."""
        for entry in self.items(module["inner"]["module"]["items"]):
            use = entry["inner"].get("use", {**entry, "is_glob": False})
            item = self.document["index"].get(str(use["id"]))
            below = path if use["is_glob"] else f"{path}::{use['name']}"
            if item and "module" in item["inner"]:
                yield from self.exports(item, below)
            else:
                yield below, item

    def path(self, path: Json) -> str:
        """A type or trait with its generic arguments."""
        name = self.definition(path["id"])
        name = self.public_paths.get(name, name)
        for pattern, public in REEXPORTS:
            name = re.sub(pattern, public, name)
        arguments = path.get("args") or {}
        if call := arguments.get("parenthesized"):
            inputs = ", ".join(map(self.type, call["inputs"]))
            return f"{name}({inputs})" + (f" -> {self.type(it)}" if (it := call["output"]) else "")
        arguments = arguments.get("angle_bracketed", {"args": [], "constraints": []})
        parts = [part.get("lifetime") or self.type(part["type"]) for part in arguments["args"]]
        for part in arguments["constraints"]:
            parts.append(f"{part['name']} = {self.type(part['binding']['equality']['type'])}")
        return f"{name}<{', '.join(parts)}>" if parts else name

    def bounds(self, bounds: list[Json]) -> str:
        """Such as `Serialize + ?Sized`."""
        parts = []
        for bound in bounds:
            if trait := bound.get("trait_bound"):
                parts.append("?" * (trait["modifier"] == "maybe") + self.path(trait["trait"]))
            elif "outlives" in bound:
                parts.append(bound["outlives"])
        return " + ".join(parts)

    def type(self, written: Json | None) -> str:
        """A type, or a name that does not compile if a program cannot write it."""
        [(kind, inner)] = (written or {"tuple": []}).items()
        match kind:
            case "resolved_path":
                text = self.path(inner)
            case "primitive" | "generic":
                text = str(inner)
            case "borrowed_ref":
                target = self.type(inner["type"])
                text = f"&{inner['lifetime']} " if inner["lifetime"] else "&"
                text += "mut " * inner["is_mutable"]
                text += f"({target})" if re.match(r"(dyn|impl) .* \+ ", target) else target
            case "slice":
                text = f"[{self.type(inner)}]"
            case "array":
                text = f"[{self.type(inner['type'])}; {inner['len']}]"
            case "tuple":
                text = f"({', '.join(map(self.type, inner))}{',' * (len(inner) == 1)})"
            case "impl_trait":
                text = f"impl {self.bounds(inner)}"
            case "dyn_trait":
                parts = [self.path(part["trait"]) for part in inner["traits"]]
                text = "dyn " + " + ".join(filter(None, [*parts, inner["lifetime"]]))
            case _:
                text = "Private"
        return text
