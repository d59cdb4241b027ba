"""Writes the schemas of docs/openapi.json from those that schemars derives in crates/protocol.

Clients are generated from the document, so it keeps the released names, forms and order of members.
"""

import json
import re
from typing import Any

from reference import Json

MARK = "x-generated-from"
# The requests and answers of the endpoints have a schema of their own, and so have these types. Any
# other type is written out where it is used.
SAME_NAME = """Activity AuditEntry DeadLetter OperatorRole Rate ReceivedMessage Registration
    RulePath Secret Story StoryMessage TypePattern ProducerHealth RefusalStreak
    OpenRestore UnfinishedResend RefusedStory RefusedSnapshot OpenItem
    EditorialDecision StoryHolder ArchivedMessage FailingMessage Finding FindingCause
    NextStep QueueTrend PushStatus Takedowns WorkspaceHealth"""
SETTINGS = ["Tenant", "Producer", "Consumer", "Operator"]
NAMES = {
    **{name: name for name in SAME_NAME.split()},
    **{f"{name}Members": f"{name}Create" for name in [*SETTINGS, "Redrive", "Replay"]},
    "Change": "MemberChange",
    "Consumer": "ConsumerInfo",
    "HandoverMembers": "Handover",
    "Subject": "FindingSubject",
    "LastAnswer": "PushAnswer",
    "MessageTrace": "MessageWay",
    "RateMembers": "RateLimit",
}
# Lists that are not called after the type of their entries.
LIST_NAMES = {"AuditEntry": "AuditList", "Registration": "Skills", "StoryEvent": "StoryHistory"}
# One class reads every kind of job.
READ_AS = {"Erasure": "Job"}
# Members that were released without the constraints of their types, or whose values may grow.
UNCONSTRAINED = re.compile(
    r"(Issued)?Consumer\.(max_receives|visibility_seconds|push_concurrency)|\w+\.status"
    r"|Job\.(message_ids|missing|correlation_ids)|Health\.(tenant|problems)"
    r"|PushStatus\.state|PushAttempt\.result|LastAnswer\.message_id|DeadLetterGroup\.cause"
    r"|FailingMessage\.pattern|OpenItem\.kind|StoryHolder\.state|\w+\.(excluded_by|gap)"
    r"|Finding\.severity|FindingCause\.code|NextStep\.step|Subject\.kind"
)


def summary(comment: str) -> str:
    """A doc comment's first paragraph, without links to Rust items and with `<` as text."""
    text = " ".join(comment.partition("\n\n")[0].split()).replace("`None`", "`null`")
    text = re.sub(r"\[([^]]+)]\([\w:]+\)|\[(`[\w:]+`)](?!\()", r"\1\2", text)
    return re.sub(r"(`[^`]*`)|<", lambda m: m[1] or "&lt;", text.replace("`Self::", "`"))


def link(name: str) -> Json:
    """A reference to a schema of the document."""
    return {"$ref": f"#/components/schemas/{name}"}


def flattened(variants: list[Json]) -> Json:
    """The variants of a tagged enum as one object, which every generator of clients understands."""
    tag = next(name for name, member in variants[0]["properties"].items() if "const" in member)
    tags = [{**one["properties"][tag], "description": one["description"]} for one in variants]
    members = {name: member for one in variants for name, member in one["properties"].items()}
    del members[tag]
    for name, member in members.items():
        texts = {
            one["properties"][tag]["const"]: one["properties"][name].get("description", "")
            for one in variants
            if name in one["properties"]
        }
        # A member may have another meaning in each variant.
        if len(set(texts.values())) > 1:
            text = " ".join(f"`{code}`: {summary(text)}" for code, text in texts.items())
            members[name] = {**member, "description": text}
    return {"type": "object", "required": [tag], "properties": {tag: {"oneOf": tags}, **members}}


def convert(types: Json, derived: Json, place: str, creates: bool = True) -> Json:
    """A derived schema in the document's form, without `null`. `place` is `Type[.member]`."""
    schema = {**derived.get("anyOf", [{}])[0], **derived}
    if "$ref" in schema:
        name = schema.pop("$ref").rsplit("/", 1)[1]
        if name in NAMES:
            return link(NAMES[name])
        schema = {**types[name], **schema}
        place = name if "properties" in schema else place
    text = summary(schema.pop("description", ""))
    if any("properties" in variant for variant in schema.get("oneOf", [])):
        schema |= flattened(schema.pop("oneOf"))
    if variants := schema.pop("oneOf", None):
        schema |= {"type": "string", "enum": [variant["const"] for variant in variants]}
        text += "".join(f" `{one['const']}`: {summary(one['description'])}" for one in variants)
    if isinstance(schema["type"], list):
        schema["type"] = schema["type"][0]
    dropped = {"anyOf", "default", "x-null", "x-create", "x-default"}
    if schema["type"] != "string":
        dropped.add("format")
    if UNCONSTRAINED.fullmatch(place):
        dropped |= {"enum", "format", "pattern", "minimum", "maximum"}
    if "items" in schema:
        schema["items"] = convert(types, schema["items"], place)
    if schema["type"] == "object":
        schema["additionalProperties"] = not place.endswith("Members")
    if "properties" in schema:
        schema |= object_members(types, schema, place, creates)
    schema["description"] = text.strip()
    return {k: v for k, v in schema.items() if k not in dropped and v not in ("", [])}


def object_members(types: Json, derived: Json, owner: str, creates: bool) -> Json:
    """The `properties` and `required` of an object."""
    properties, required = {}, []
    for name, member in derived["properties"].items():
        in_creation = member.get("x-create") if creates else None
        if in_creation == "absent":
            continue
        schema = convert(types, member, f"{owner}.{name}")
        is_sent = name in derived.get("required", [])
        # An older bus may lack a member with a default. A time has one only for serde's sake.
        is_original = "default" not in member or schema.get("format") == "date-time"
        if in_creation == "required" or (is_sent and is_original):
            required.append(name)
        if creates and "x-default" in member:
            schema["default"] = member["x-default"]
        is_option = "anyOf" in member or "null" in member.get("type", [])
        takes_null = "x-null" in member or (is_sent and is_option)
        properties[name] = or_null(schema) if takes_null else schema
    if "warnings" in properties:
        properties["warnings"] = link("Warnings")
    return {"required": required, "properties": properties}


def or_null(schema: Json) -> Json:
    """The schema, or `null`, in a form that the generators of clients understand."""
    if "$ref" in schema:
        return {"oneOf": [schema, {"type": "null"}]}
    if schema["type"] == "array" or "enum" in schema:
        return {"description": schema.pop("description"), "anyOf": [schema, {"type": "null"}]}
    return {**schema, "type": [schema["type"], "null"]}


def type_name(schema: Json) -> str:
    """The name of the Rust type that a derived schema refers to."""
    return str(schema["$ref"]).rsplit("/", 1)[1]


def list_name(entries: Json) -> str:
    """The name of the schema of a list."""
    return LIST_NAMES.get(type_name(entries), f"{type_name(entries)}List")


def of_body(endpoint: Json, part: str) -> Json | None:
    """A reference to the schema of an endpoint's `request` or `answer`, if it has one."""
    body = endpoint[part]
    if "x-written-as" in body:
        return link(body["x-written-as"])
    if "x-list-of" in body:
        return link(list_name(body["x-list-of"]))
    if "$ref" not in body:
        return None
    name = NAMES[READ_AS.get(type_name(body), type_name(body))]
    is_change = part == "request" and endpoint["method"] == "PATCH"
    return link(name.replace("Create", "Change") if is_change else name)


def name_bodies(endpoints: list[Json]) -> None:
    """Gives each request and answer a schema of its own."""
    bodies = (endpoint[part] for endpoint in endpoints for part in ["request", "answer"])
    for name in (type_name(body) for body in bodies if "$ref" in body):
        if name not in READ_AS:
            NAMES.setdefault(name, name)


def generate(types: Json, endpoints: list[Json]) -> Json:
    """The generated schemas by their names."""
    schemas = {}

    def add(name: str, source: str, derived: Json | None = None, creates: bool = True) -> None:
        schemas[name] = {MARK: source, **convert(types, derived or types[source], source, creates)}

    for source, name in NAMES.items():
        add(name, source)
    for name in SETTINGS:
        add(f"{name}Change", f"{name}Members", creates=False)
    add("Warnings", "Warning", types["Consumer"]["properties"]["warnings"])
    for endpoint in (one for one in endpoints if "x-list-of" in one["answer"]):
        member, entries = endpoint["entries"], endpoint["answer"]["x-list-of"]
        name, source = list_name(entries), READ_AS.get(type_name(entries), type_name(entries))
        members: Json = {member: {"type": "array", "items": {"$ref": f"/{source}"}}}
        if endpoint["query"].get("properties", {}).keys() & {"after", "before"}:
            members["next"] = {"description": "Present if there may be more.", "type": "string"}
        add(name, source, {"type": "object", "required": [member], "properties": members})

    schemas["ArchivedMessageList"]["properties"]["incomplete"] = {
        "description": "Present if the page leaves out messages that are damaged or were trimmed.",
        "type": "boolean",
    }
    job, erasure = schemas["Job"], convert(types, types["Erasure"], "Erasure")
    job["properties"] = erasure["properties"] | job["properties"]
    job["properties"]["kind"]["enum"].append("erasure")
    job["properties"]["kind"]["description"] += " `erasure`: Erases a story."
    job["description"] += " An erasure has the same members, with an empty `consumer`."
    job["properties"]["moved"]["description"] += " Of an erasure: how many it has erased."
    # The remaining differences between the types and the released document.
    schemas["Limits"]["required"] = ["push_networks"]
    schemas["PushAnswer"]["required"].remove("message_id")
    for purpose in ["Create", "Change"]:
        tenants = schemas[f"Operator{purpose}"]["properties"]["tenants"]
        tenants["oneOf"] = tenants.pop("anyOf")
        registrations = schemas[f"Consumer{purpose}"]["properties"]["registrations"]
        registrations["anyOf"][0]["items"] = link("RegistrationCreate")
    return schemas


def in_order(new: Any, old: Any) -> Any:
    """`new` in the order of `old`, with additions last: generated constructors follow the order."""
    if type(new) is not type(old) or not isinstance(new, dict | list):
        return new
    if not all(isinstance(entry, str) for entry in new):
        return [*map(in_order, new, old, strict=False), *new[len(old) :]]
    keys = [key for key in dict.fromkeys([*old, *new]) if key in new]
    return keys if isinstance(new, list) else {k: in_order(new[k], old.get(k)) for k in keys}


def layout(name: str, value: Any, indent: str, is_open: bool) -> str:
    """A member of a JSON object, with a line for each property of a schema."""
    text = json.dumps(value, ensure_ascii=False)
    if is_open or name == "properties" or ('"properties": ' in text and isinstance(value, dict)):
        lines = ",\n".join(layout(key, part, indent + "  ", False) for key, part in value.items())
        text = f"{{\n{lines}\n{indent}}}"
    return f'{indent}"{name}": {text}'


def update(text: str, types: Json, endpoints: list[Json]) -> str:
    """The document with its generated schemas renewed. `schemas` is its last section."""
    old = json.loads(text)["components"]["schemas"]
    head, opening, section = text.partition('\n    "schemas": {\n')
    closing = "\n    }\n  }\n}\n"
    parts = re.split(r',\n(?= {6}")', section.removesuffix(closing))
    name_bodies(endpoints)
    new = generate(types, endpoints)
    blocks = {k: v for k, v in zip(old, parts, strict=True) if k in new or MARK not in old[k]}
    for name, schema in new.items():
        first = {MARK: None, "description": None, **old.get(name, {})}
        blocks[name] = layout(name, in_order(schema, first), " " * 6, True)
    return head + opening + ",\n".join(blocks.values()) + closing
