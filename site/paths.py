"""Writes the paths of docs/openapi.json from the endpoints that crates/protocol declares."""

import json
import pathlib
import re
from collections.abc import Iterator
from typing import Any

import schemas
from reference import Json

# Examples, headers, and bodies without a Rust type. Each key names operations by their ids, and its
# value is a JSON Merge Patch (RFC 7386) for them.
EXTRAS = pathlib.Path(__file__).with_name("openapi-extras.json")
PUBLISH, CONSUME = {"token": ["sombus/publish"]}, {"token": ["sombus/consume"]}
SECURITY: dict[str, list[Json]] = {
    "Public": [],
    "Secret": [{"client": []}, {}],
    "Signature": [{"signature": []}],
    "Producer": [PUBLISH],
    "Consumer": [CONSUME],
    "Member": [CONSUME, PUBLISH],
    "Operator": [{"token": ["sombus/admin"]}],
}
EVERYWHERE = {400: "Invalid", 408: "Slow", 431: "HeadTooLarge", 500: "Failed", 503: "Unavailable"}


def component(section: str, name: str) -> Json:
    """A reference to a part of the document that is written by hand."""
    return {"$ref": f"#/components/{section}/{name}"}


def patched(value: Any, patch: Any) -> Any:
    """The value with a JSON Merge Patch applied."""
    if not isinstance(patch, dict):
        return patch
    members = dict(value) if isinstance(value, dict) else {}
    members |= {name: patched(members.get(name), part) for name, part in patch.items()}
    return {name: member for name, member in members.items() if member is not None}


def query_parameters(types: Json, query: Json) -> Iterator[Json]:
    """A parameter for each field of an endpoint's query."""
    for name, member in query.get("properties", {}).items():
        schema = schemas.convert(types, member, f"query.{name}")
        schema.pop("description", None)
        if member.get("default") is not None:
            schema["default"] = member["default"]
        is_required = "default" not in member and member.get("type") == "string"
        yield {
            "name": name,
            "in": "query",
            **({"required": True} if is_required else {}),
            "description": schemas.summary(member["description"]),
            "schema": schema,
        }


def refusals(endpoint: Json, route: Json) -> Json:
    """The refusals that follow from the route's login, place and body, and those that it names."""
    names = dict(EVERYWHERE)
    if (login := route["login"]) in ("Producer", "Consumer", "Operator"):
        names |= {401: f"{login}Unauthenticated", 403: f"{login}NotRegistered"}
    if places := re.findall(r"\{(\w+)}", endpoint["prefix"]):
        names[404] = f"{places[-1].capitalize()}NotFound"
    elif "{" in endpoint["path"]:
        names[404] = "PathNotFound"
    if schemas.of_body(endpoint, "request"):
        names[415] = "Unsupported"
    names |= dict(endpoint["refusals"] + route["refusals"])
    return {str(status): component("responses", name) for status, name in names.items()}


def operation(types: Json, endpoint: Json, route: Json) -> Json:
    """An endpoint's operation at one of its routes: the endpoint itself, or its `own`."""
    is_own, path = route is not endpoint, route["prefix"] + endpoint["path"]
    summary, _, description = endpoint["comment"].partition("\n\n")
    parameters = [component("parameters", name) for name in re.findall(r"\{(\w+)}", path)]
    parameters += [
        parameter
        for parameter in query_parameters(types, endpoint["query"])
        if not (is_own and parameter["name"] == route["login"].lower())
    ]
    own_tag = "publish" if route["login"] == "Producer" else "pull"
    name = re.sub(r"\B([A-Z])", r"_\1", endpoint["name"]).lower()
    request, answer = schemas.of_body(endpoint, "request"), schemas.of_body(endpoint, "answer")
    is_required = not endpoint["is_body_optional"] and request != schemas.link("Nothing")
    success = {"description": endpoint["returns"], "content": as_json(answer)}
    members = {
        "operationId": f"own_{name}" if is_own else name,
        "tags": [own_tag if is_own else endpoint["tag"]],
        "summary": schemas.summary(summary),
        "description": route.get("description", schemas.summary(description)) or None,
        "security": SECURITY[route["login"]],
        "parameters": parameters or None,
        "requestBody": request and {"required": is_required, "content": as_json(request)},
        "x-role": None if is_own else endpoint["role"],
        "x-aws-function": endpoint["function"],
        "responses": {
            str(endpoint["status"]): success if answer else component("responses", "NoContent"),
            **refusals(endpoint, route),
        },
    }
    return {name: member for name, member in members.items() if member is not None}


def as_json(schema: Json | None) -> Json:
    """The `content` of a JSON body."""
    return {"application/json": {"schema": schema}}


def generate(types: Json, endpoints: list[Json], released: Json) -> Json:
    """The paths. Parameters keep their released order, which generated functions follow."""
    extras: list[tuple[list[str], Json]] = [
        (names.split(), patch) for names, patch in json.loads(EXTRAS.read_text("utf-8")).items()
    ]
    paths: Json = {}
    for endpoint in endpoints:
        for route in filter(None, [endpoint, endpoint["own"]]):
            path, method = route["prefix"] + endpoint["path"], endpoint["method"].lower()
            made = operation(types, endpoint, route)
            sort_parameters(made, released.get(path, {}).get(method, {}))
            name = made["operationId"]
            for patch in (patch for names, patch in extras if name in names):
                parameters = made.get("parameters", []) + patch.get("parameters", [])
                made = patched(made, patch | {"parameters": parameters or None})
            made["responses"] = dict(sorted(made.pop("responses").items()))
            paths.setdefault(path, {})[method] = made
    return paths


def sort_parameters(made: Json, released: Json) -> None:
    """Puts the query parameters into their released order, with new ones last."""
    order = [parameter.get("name") for parameter in released.get("parameters", [])]

    def place(parameter: Json) -> int:
        if "$ref" in parameter:
            return -1
        return order.index(parameter["name"]) if parameter["name"] in order else len(order)

    made.get("parameters", []).sort(key=place)


def layout(value: Any, depth: int = 1, name: str = "") -> str:
    """JSON with a line for each member of an operation, each parameter and each response."""
    indent = "  " * depth
    if name == "parameters" and any("name" in parameter for parameter in value):
        lines = [json.dumps(parameter, ensure_ascii=False) for parameter in value]
        return f"[\n{indent}  " + f",\n{indent}  ".join(lines) + f"\n{indent}]"
    if depth > 3 and name != "responses":
        return json.dumps(value, ensure_ascii=False)
    lines = [f'"{key}": {layout(part, depth + 1, key)}' for key, part in value.items()]
    return f"{{\n{indent}  " + f",\n{indent}  ".join(lines) + f"\n{indent}}}"


def update(text: str, types: Json, endpoints: list[Json]) -> str:
    """The document with its paths renewed. They come just before its components."""
    head, rest = text.split('\n  "paths": ')
    _, components = rest.split(',\n  "components": ')
    paths = layout(generate(types, endpoints, json.loads(text)["paths"]))
    return f'{head}\n  "paths": {paths},\n  "components": {components}'
