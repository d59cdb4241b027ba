"""Turns the OpenAPI document into Markdown pages."""

import functools
import json
import re
from typing import Any

Json = dict[str, Any]
CONSTRAINTS = ["const", "enum", "format", "default", "minimum", "maximum"]
CONSTRAINTS += ["minLength", "maxLength", "minItems", "maxItems"]
DEFINITIONS = {
    "Tenant": "workspaces",
    "Producer": "workspaces.producers",
    "Consumer": "workspaces.consumers",
    "Operator": "operators",
}


def table(head: list[str], rows: list[list[str]]) -> str:
    """A table, or nothing without rows."""
    lines = [head, ["---"] * len(head), *rows] if rows else []
    cells = ([" ".join(cell.split()).replace("|", "\\|") for cell in line] for line in lines)
    return "\n".join(f"| {' | '.join(line)} |" for line in cells)


def states_limit(description: str, key: str, limit: object) -> bool:
    """Whether a description has this limit already, as in `1 to 1,000` or `at most 50`."""
    if not key.startswith(("min", "max")):
        return False
    form = r"\b{} to \d" if key.startswith("min") else r"(\d to|[Aa]t most) {}(?!,?\d)"
    return bool(re.search(form.format(f"{limit:,}"), description))


def type_of(schema: Json, description: str = "") -> str:
    """A schema in a few words, without the limits that the description beside it states."""
    if "$ref" in schema:
        name = schema["$ref"].rsplit("/", 1)[1]
        return f"[{name}](schemas.md#{name.lower()})"
    for key, word in [("oneOf", " or "), ("anyOf", " or "), ("allOf", " and ")]:
        if key in schema:
            return word.join(type_of(one, description) for one in schema[key])
    kinds = schema.get("type", "any")
    text = kinds if isinstance(kinds, str) else " or ".join(kinds)
    keys = [k for k in CONSTRAINTS if k in schema and not states_limit(description, k, schema[k])]
    if limits := [f"{key} `{json.dumps(schema[key])}`" for key in keys]:
        text += f" ({', '.join(limits)})"
    return text + (f" of {type_of(schema['items'])}" if "items" in schema else "")


def members(schema: Json, prefix: str = "") -> list[list[str]]:
    """A row for each member of an object, nested ones included."""
    rows = members(schema["items"], prefix.rstrip(".") + "[].") if "items" in schema else []
    for name, member in schema.get("properties", {}).items():
        required = "yes" if name in schema.get("required", []) else ""
        description = member.get("description", "")
        rows.append([f"`{prefix}{name}`", type_of(member, description), required, description])
        rows += members(member, f"{prefix}{name}.")
    return rows


def described(schema: Json) -> list[str]:
    """A schema's paragraphs."""
    rows = table(["member", "type", "required", ""], members(schema))
    return [schema.get("description", ""), rows or type_of(schema)]


def example(title: str, media: Json) -> list[str]:
    """A body's example, if it has one."""
    text = json.dumps(media.get("example"), indent=2, ensure_ascii=False)
    return [title, f"```json\n{text}\n```"] if "example" in media else []


def resolve(document: Json, part: Json) -> Json:
    """The component that `part` refers to, or `part` itself."""
    if "$ref" not in part:
        return part
    section, name = part["$ref"].split("/")[-2:]
    return {**document["components"][section][name], **part}


def operation(document: Json, route: str, details: Json) -> list[str]:
    """A route's paragraphs."""
    resolved = functools.partial(resolve, document)
    parts = [f"## {details['summary']}", f"```http\n{route}\n```", details.get("description", "")]
    for scheme in details.get("security", []):
        parts += [f"Needs a token with the scope `{scope}`." for scope in scheme.get("token", [])]
    rows = [
        [f"`{one['name']}`", one["in"], type_of(one["schema"], description), description]
        for one in map(resolved, details.get("parameters", []))
        for description in [one.get("description", "")]
    ]
    parts.append(table(["parameter", "in", "type", ""], rows))
    for kind, media in details.get("requestBody", {}).get("content", {}).items():
        parts += [f"The body, as `{kind}`:", *described(media["schema"])]
        parts += example("For example:", media)
    rows, examples = [], []
    for status, response in details["responses"].items():
        response = resolved(response)
        bodies = list(response.get("content", {}).values())
        types = " or ".join(type_of(body.get("schema", {})) for body in bodies)
        rows.append([status, types, response["description"]])
        if status.startswith("2") and bodies:
            examples += example(f"An answer with status {status}:", bodies[0])
    return [*parts, table(["status", "body", ""], rows), *examples]


def pages(document: Json) -> dict[str, str]:
    """The pages by their file names: an index, one for each tag, and the schemas."""
    tags = {tag["name"]: tag["description"] for tag in document["tags"]}
    parts = {
        "README": ["# API reference", "Every route of [the OpenAPI document](../openapi.json)."]
    }
    parts |= {name: [f"# {name.capitalize()}", about] for name, about in tags.items()}
    routes = []
    for path, methods in document["paths"].items():
        for method, details in methods.items():
            tag, route = details["tags"][0], f"{method.upper()} /v1{path}"
            parts[tag].append(f'<a id="{details["operationId"]}"></a>')
            parts[tag] += operation(document, route, details)
            routes.append([f"[`{route}`]({tag}.md#{details['operationId']})", details["summary"]])
    parts["README"].append(table(["route", ""], routes))
    parts["schemas"] = ["# Schemas"]
    for name, schema in sorted(document["components"]["schemas"].items()):
        parts["schemas"] += [f"## {name}", *described(schema)]
    return {f"{name}.md": "\n\n".join(filter(None, page)) + "\n" for name, page in parts.items()}


def route_row(document: Json, route: str, details: Json) -> list[str]:
    """A route as a row of the manual's tables."""

    def body(part: Json) -> str:
        content = resolve(document, part).get("content", {})
        return " or ".join(type_of(media.get("schema", {})) for media in content.values())

    parameters = [resolve(document, one) for one in details.get("parameters", [])]
    takes = [f"`?{one['name']}`" for one in parameters if one["in"] == "query"]
    takes += filter(None, [body(details.get("requestBody", {}))])
    gives = [f"{code} {body(one)}" for code, one in details["responses"].items() if code[0] == "2"]
    role = f" (*{details['x-role']}*)" if "x-role" in details else ""
    purpose = f"{details['summary']}{role}. {details.get('description', '')}"
    return [f"`{route}`", purpose, ", ".join(takes), ", ".join(gives)]


def sections(document: Json) -> dict[str, str]:
    """The generated parts of docs/http-reference.md and docs/definitions.md, by their names."""
    schemas = document["components"]["schemas"]
    rows: dict[str, list[list[str]]] = {tag["name"]: [] for tag in document["tags"]}
    for path, methods in document["paths"].items():
        path = path.replace("{tenant}", "{t}").replace("{consumer}", "{c}")
        for method, one in methods.items():
            rows[one["tags"][0]].append(route_row(document, f"{method.upper()} {path}", one))
    head = ["route", "purpose", "request", "answer"]
    routes = [f"### Routes: {tag}\n\n{table(head, found)}" for tag, found in rows.items()]
    bodies = [
        part
        for name, schema in sorted(schemas.items())
        for part in [f"### Schema {name}", *described(schema)]
    ]
    settings = []
    for kind, entry in DEFINITIONS.items():
        found = [
            [f"`{name}`", resolve(document, one.get("oneOf", [one])[0]).get("description", "")]
            if "description" not in one
            else [f"`{name}`", one["description"].removesuffix(" Only in a change.")]
            for name, one in schemas[f"{kind}Change"]["properties"].items()
        ]
        settings.append(table([f"in `{entry}`", "meaning"], found))
    return {
        name: "\n\n".join(filter(None, parts)).replace("(schemas.md#", "(#schema-")
        for name, parts in [("routes", routes), ("schemas", bodies), ("settings", settings)]
    }
