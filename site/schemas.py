"""Writes the schemas of docs/openapi.json from those that schemars derives in crates/protocol.

Clients are generated from the document, so it keeps the released names, forms and order of members.
"""

import json
import re
from typing import Any

from reference import Json

MARK = "x-generated-from"
# Types with a schema of their own. Any other type is written out where it is used.
SAME_NAME = """Activity AuditEntry DeadLetter DeadLettersDeleted Difference ErasurePreview
    IssuedConsumer IssuedOperator IssuedProducer IssuedSecret Job Limits Operator OperatorRole
    Producer Purged PushAttempt PushSecret PushStatus Queue Rate Received ReceivedMessage
    RedrivePreview Registration ReplayPreview RuleCounts RulePath Secret Story StoryMessage
    StoryOwner StoryReset Tenant Ticket TypePattern BusHealth ProducerHealth RefusalStreak
    NewestRestore RestoreStatus OpenRestore UnfinishedResend RefusedStory RefusalsDismissed
    StoryStatus RefusedSnapshot OpenItem EditorialDecision StoryHolder ArchivedMessage
    DeadLetterOrder FailingMessage Health Finding FindingCause FindingList NextStep QueueTrend
    PurgePreview Takedowns WorkspaceHealth"""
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
# Each list with its member and the type of its entries.
PAGED_LISTS = {
    **{f"{name}List": (f"{name.lower()}s", name) for name in [*SETTINGS, "Job"]},
    "ActivityList": ("activity", "Activity"),
    "ArchivedMessageList": ("messages", "ArchivedMessage"),
    "AuditList": ("entries", "AuditEntry"),
    "DeadLetterGroupList": ("groups", "DeadLetterGroup"),
    "DeadLetterList": ("messages", "DeadLetter"),
    "ErasureList": ("erasures", "Job"),
    "HealthList": ("consumers", "Health"),
    "ProducerHealthList": ("producers", "ProducerHealth"),
    "StoryHistory": ("events", "StoryEvent"),
    "StoryList": ("stories", "Story"),
}
WHOLE_LISTS = {
    "PushAttemptList": ("attempts", "PushAttempt"),
    "PushSecretList": ("secrets", "PushSecret"),
    "SecretList": ("secrets", "Secret"),
    "Skills": ("registrations", "Registration"),
}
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


def generate(types: Json) -> Json:
    """The generated schemas by their names."""
    schemas = {}

    def add(name: str, source: str, derived: Json | None = None, creates: bool = True) -> None:
        schemas[name] = {MARK: source, **convert(types, derived or types[source], source, creates)}

    for source, name in NAMES.items():
        add(name, source)
    for name in SETTINGS:
        add(f"{name}Change", f"{name}Members", creates=False)
    add("Warnings", "Warning", types["Consumer"]["properties"]["warnings"])
    for name, (member, source) in (PAGED_LISTS | WHOLE_LISTS).items():
        members: Json = {member: {"type": "array", "items": {"$ref": f"/{source}"}}}
        if name in PAGED_LISTS:
            members["next"] = {"description": "Present if there may be more.", "type": "string"}
        add(name, source, {"type": "object", "required": [member], "properties": members})

    schemas["ArchivedMessageList"]["properties"]["incomplete"] = {
        "description": "Present if the page leaves out messages that are damaged or were trimmed.",
        "type": "boolean",
    }
    # One class reads every kind of job.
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
        return [*map(in_order, new, old), *new[len(old) :]]
    keys = [key for key in dict.fromkeys([*old, *new]) if key in new]
    return keys if isinstance(new, list) else {k: in_order(new[k], old.get(k)) for k in keys}


def layout(name: str, value: Any, indent: str, is_open: bool) -> str:
    """A member of a JSON object, with a line for each property of a schema."""
    text = json.dumps(value, ensure_ascii=False)
    if is_open or name == "properties" or ('"properties": ' in text and isinstance(value, dict)):
        lines = ",\n".join(layout(key, part, indent + "  ", False) for key, part in value.items())
        text = f"{{\n{lines}\n{indent}}}"
    return f'{indent}"{name}": {text}'


def update(text: str, types: Json) -> str:
    """The document with its generated schemas renewed. `schemas` is its last section."""
    old = json.loads(text)["components"]["schemas"]
    head, opening, section = text.partition('\n    "schemas": {\n')
    closing = "\n    }\n  }\n}\n"
    parts = re.split(r',\n(?= {6}")', section.removesuffix(closing))
    new = generate(types)
    blocks = {k: v for k, v in zip(old, parts, strict=True) if k in new or MARK not in old[k]}
    for name, schema in new.items():
        first = {MARK: None, "description": None, **old.get(name, {})}
        blocks[name] = layout(name, in_order(schema, first), " " * 6, True)
    return head + opening + ",\n".join(blocks.values()) + closing
