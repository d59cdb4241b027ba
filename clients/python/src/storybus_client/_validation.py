"""The checks that a bus makes of one message by itself. fastjsonschema evaluates the schemas."""

import calendar
import functools
import json
import re
from collections.abc import Callable
from typing import Any

import fastjsonschema

from ._errors import RuleViolation
from ._message import UUID_PATTERN, Message, MessageLike, as_message
from ._schemas import SCHEMA_OF_TYPE, SCHEMAS

MOST_BYTES = 240_000
_MOST_DEPTH = 128
_LONGEST_REASON = 400
_VERSION = re.compile(r"([0-9]+)\.([0-9]+)\.[0-9]+")
_OWN_NAMESPACES = ("story.", "telling.", "link.", "delivery.", "system.", "skill.warning.")
NOT_IN_ATTRIBUTES = re.compile("[\0-\x08\x0b\x0c\x0e-\x1f\ud800-\udfff\ufffe\uffff]")
_DATE_TIME = re.compile(
    r"(\d{4})-(0[1-9]|1[0-2])-(\d\d)T([01]\d|2[0-3]):([0-5]\d):([0-5]\d|60)(?:\.\d+)?"
    r"(?:Z|([+-])([01]\d|2[0-3]):([0-5]\d))",
    re.ASCII | re.IGNORECASE,
)
# What these mean in the regular expressions of JSON Schema, and not in those of Python.
_ECMA_MEANINGS = {r"\d": "[0-9]", ".": "[^\n\r\u2028\u2029]"}
_PATTERN_PART = re.compile(r"\\.|\[(?:\\.|[^\]])*\]|\.")


def validate(message: MessageLike) -> None:
    """Raises RuleViolation for a message that any bus would refuse.

    It cannot know the producer's permissions, a workspace's settings or a story's other snapshots.
    """
    message = as_message(message)
    _check_text(message.body)
    check_built(message)


def check_built(message: Message) -> None:
    """`validate` for a message whose text this library has written."""
    _check_limits(message)
    envelope, message_type = message.envelope, message.message_type
    is_later = _is_later_version(envelope.get("som_version"))
    _check_schema("envelope", is_later, envelope, "")
    attributes = {
        "/topic": envelope["topic"],
        "/originating_system/system_id": envelope["originating_system"]["system_id"],
    }
    for path, text in attributes.items():
        if NOT_IN_ATTRIBUTES.search(text):
            raise _violation("message.illegal_character", path, "remove its control characters")
    if schema := SCHEMA_OF_TYPE.get(message_type):
        _check_schema(schema, is_later, message.payload, "/payload")
    elif message_type.startswith(_OWN_NAMESPACES) and not is_later:
        reason = "SOM 1.0 has no such type: use one of its types, or a namespace of yours"
        raise _violation("message_type.unknown", "/message_type", reason)
    named = message.payload.get("message_type")
    if isinstance(named, str) and named != message_type:
        reason = "must be the type of the envelope"
        raise _violation("payload.message_type_mismatch", "/payload/message_type", reason)


def _violation(rule: str, path: str, reason: str) -> RuleViolation:
    place = f" at {path}" if path else ""
    return RuleViolation(f"{rule}{place}: {reason[:_LONGEST_REASON]}", rule, path)


def _check_text(body: bytes) -> None:
    """Finds what Python reads as JSON, and a bus does not."""

    def members_once(pairs: list[tuple[str, object]]) -> dict[str, object]:
        if len(members := dict(pairs)) < len(pairs):
            raise _violation("message.duplicate_member", "", "an object has a member twice")
        return members

    # As texts, numbers of any size pass.
    envelope = json.loads(body, object_pairs_hook=members_once, parse_int=str, parse_float=str)
    try:
        json.dumps(envelope, ensure_ascii=False, allow_nan=False).encode()
    except ValueError:
        raise _violation("message.not_json", "", "it has NaN, or half of a character") from None


def _check_limits(message: Message) -> None:
    body = message.body
    if len(body) > MOST_BYTES:
        reason = f"a bus takes at most {MOST_BYTES} bytes: put references into it, not content"
        raise _violation("message.too_large", "", reason)
    if not body.isascii() and ("\ufffe".encode() in body or "\uffff".encode() in body):
        raise _violation("message.illegal_character", "", "remove U+FFFE and U+FFFF from its texts")
    if body.count(b"{") + body.count(b"[") <= _MOST_DEPTH:
        return
    level: list[Any] = [message.envelope]
    for _ in range(_MOST_DEPTH):
        inner = (it for outer in level for it in (outer.values() if type(outer) is dict else outer))
        level = [it for it in inner if isinstance(it, dict | list)]
    if level:
        reason = f"arrays and objects may nest at most {_MOST_DEPTH} deep"
        raise _violation("message.too_deep", "", reason)


def _is_later_version(version: object) -> bool:
    """Whether it is a later minor version than 1.0. The schema refuses a malformed one."""
    match = _VERSION.fullmatch(version) if isinstance(version, str) else None
    if not match:
        return False
    major, minor = match.groups()
    if major != "1":
        rule = "som_version.unsupported_major" if major.strip("0") else "som_version.pre_1_0"
        raise _violation(rule, "/som_version", "a bus takes only SOM 1")
    return bool(minor.strip("0"))


def _check_schema(name: str, is_later: bool, value: object, root: str) -> None:
    check = _compiled(name, is_later)
    try:
        check(value)
    except fastjsonschema.JsonSchemaValueException as error:
        keyword = error.rule or "false_schema"
        reason = error.message.removeprefix(f"{error.name} ")
        if keyword == "format":
            keyword = f"format.{error.rule_definition}"
        elif keyword in ("anyOf", "not"):
            verb = "must match one of" if keyword == "anyOf" else "must not match"
            reason = f"{verb} {json.dumps(error.rule_definition)}"
        # The validator's own error holds the value, which must not reach a log.
        raise _violation(f"{name}.{keyword}", "/".join([root, *error.path[1:]]), reason) from None


@functools.cache
def _compiled(name: str, is_later: bool) -> Callable[[object], object]:
    def adapt(schema: dict[str, Any]) -> dict[str, Any]:
        if is_later:
            # A later minor version may add members and enumerated values.
            schema.pop("enum", None)
            schema.pop("additionalProperties", None)
        if pattern := schema.get("pattern"):
            schema["pattern"] = _PATTERN_PART.sub(
                lambda it: _ECMA_MEANINGS.get(it[0], it[0]), pattern
            )
        return schema

    formats = {"date-time": _is_date_time, "uuid": _is_uuid, "uri": lambda _: True}
    schema = json.loads(SCHEMAS[name], object_hook=adapt)
    check: Callable[[object], object] = fastjsonschema.compile(schema, formats=formats)
    return check


def _is_uuid(text: str) -> bool:
    return UUID_PATTERN.fullmatch(text) is not None


def _is_date_time(text: str) -> bool:
    """RFC 3339, whose leap second comes only at the end of a day in UTC."""
    if not (match := _DATE_TIME.fullmatch(text)):
        return False
    year, month, day, hour, minute, second, sign, zone_hour, zone_minute = match.groups("0")
    # The calendar repeats every 400 years, and that of Python has no year 0.
    if not "01" <= day <= "28":
        _, days = calendar.monthrange(int(year) % 400 + 400, int(month))
        if not 1 <= int(day) <= days:
            return False
    if second != "60":
        return True
    offset = (int(zone_hour) * 60 + int(zone_minute)) * (-1 if sign == "-" else 1)
    return (int(hour) * 60 + int(minute) - offset) % 1440 == 1439
