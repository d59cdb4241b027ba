"""Compares a library's validation with the bus's, on examples and on seeded mutations of them."""

import copy
import json
import random
import subprocess
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any

from .programs import Command, Failed, environment, run

TIMES = [
    *("2026-02-29T07:00:00Z", "2024-02-29t07:00:00.123456789z", "0000-02-29T07:00:00Z"),
    *("1900-02-29T07:00:00Z", "2026-04-31T07:00:00Z", "2026-01-00T07:00:00Z"),
    *("2026-12-31T23:59:60Z", "2026-12-31T12:59:60Z", "2027-01-01T00:59:60+01:00"),
    *("2026-12-31T22:59:60-01:00", "2026-01-05T07:00:00", "2026-01-05 07:00:00Z"),
    *("2026-01-05T24:00:00Z", "2026-01-05T07:00:00+0100", "2026-01-05T07:00:00+24:00"),
]
TEXTS = [
    *("", "no uri", "x-own", "x-", "READY", "ACTIVE", "KILLED", "HUMAN", "MATCH", "som.\x01"),
    *("🔥" * 280, "é" * 281, "x" * 601, "\uffff", "\ud83d", "\\ud83d", '":{[', "tams://a/\r"),
    *("tams://a/b", "[0:0_1:0)", "[٠:٠_)", "1.1.0", "1.00.1", "2.0.0", "0.9.0", "01.0.0", "١.0.0"),
    *("story.moved", "desk.note", "link.withdrawn", "telling.ended"),
    *("0199B3D0-0000-7000-8000-00000000F000", "urn:uuid:0199b3d0-0000-7000-8000-00000000f000"),
]
OTHERS: list[object] = [None, True, 0, 1, -1, 1.0, 0.5, 1.5, 10**30, [], {}, ["a"], [{}], {"a": 1}]
NAMES = ["mood", "com.acme.x", "source", "sources", "lifecycle", "model", "toString", "__proto__"]
TYPE_OF_MEMBER = {"warning_id": "skill.warning.raised", "audit_id": "system.audit"}
ENVELOPE: dict[str, Any] = {
    "som_version": "1.0.0",
    "message_id": "0199b3d0-0000-7000-8000-00000000f001",
    "correlation_id": "0199b3d0-0000-7000-8000-00000000f000",
    "timestamp": "2026-01-05T06:30:00Z",
    "originating_system": {"system_id": "demo-ncs", "system_type": "ncs"},
    "topic": "som.example",
}


def as_envelope(example: dict[str, Any]) -> dict[str, Any]:
    """SOM's examples are envelopes or payloads, and its invalid ones are in a member `message`."""
    example = dict(example.get("message", example))
    if "payload" in example:
        return example
    marked = (it for member, it in TYPE_OF_MEMBER.items() if member in example)
    message_type = example.get("message_type") or next(marked, "story.context")
    return ENVELOPE | {"message_type": message_type, "payload": example}


def places(value: Any) -> Iterator[tuple[Any, Any]]:
    """Each object or array with each of its keys."""
    if isinstance(value, dict | list):
        for key in list(value) if isinstance(value, dict) else range(len(value)):
            yield value, key
            yield from places(value[key])


def mutate(dice: random.Random, envelope: dict[str, Any]) -> None:
    parent, key = dice.choice(list(places(envelope)))
    old = parent[key]
    match dice.randrange(8):
        case 0:
            del parent[key]
        case 1 if isinstance(parent, dict):
            parent[dice.choice(NAMES)] = copy.deepcopy(dice.choice([*OTHERS, "text"]))
        case 1 | 2 if isinstance(old, list) and old:
            first = copy.deepcopy(old[0])
            old.append(dict(reversed(first.items())) if isinstance(first, dict) else first)
        case 3 if isinstance(old, str):
            parent[key] = dice.choice([f"{old}\n", f" {old}", old.upper(), old.lower(), old[:-1]])
        case 4:
            parent[key] = copy.deepcopy(dice.choice(OTHERS))
        case _:
            is_time = str(key).endswith(("_at", "timestamp"))
            parent[key] = dice.choice(TIMES if is_time else TEXTS)


def messages(examples: Sequence[Any], count: int) -> Iterator[str]:
    yield from map(json.dumps, examples)
    note = json.dumps(ENVELOPE | {"message_type": "desk.note", "payload": {"own": 0}})
    nested = ["[" * depth + "]" * depth for depth in (126, 127)]
    for value in (*nested, '1, "own": 2', json.dumps("x" * 240_000), r'"\ud83d\udd25"'):
        yield note.replace('"own": 0', f'"own": {value}')
    dice = random.Random(0)
    # A large example has more rules to break.
    sizes = [len(json.dumps(it)) for it in examples]
    for example in dice.choices(examples, sizes, k=count):
        envelope = copy.deepcopy(example)
        if dice.random() < 0.2:
            envelope["som_version"] = "1.1.0"
        for _ in range(dice.choice([1, 1, 2])):
            mutate(dice, envelope)
        text = json.dumps(envelope, ensure_ascii=dice.random() < 0.5)
        yield text.replace("\ud83d", "\\ud83d")


def check(binary: Path, client: Command, where: Path, folders: Sequence[Path], count: int) -> str:
    """`client` prints the rule and the path of each line of a file, or `null` if it is valid."""
    examples = []
    for folder in folders:
        if not (files := sorted(folder.rglob("*.json"))):
            raise Failed(f"{folder} has no examples")
        examples += [as_envelope(json.loads(it.read_bytes())) for it in files]
    lines = list(messages(examples, count))
    file = where / "mutations.ndjson"
    file.write_text("\n".join(lines), "utf-8")
    command: Command = [binary, "validate", "--independent", "--json", file]
    answers = subprocess.run(command, env=environment(), capture_output=True).stdout.splitlines()
    verdicts = run([*client, file], where).splitlines()
    refused = 0
    for line, answer, verdict in zip(lines, answers, verdicts, strict=True):
        violations = json.loads(answer)["violations"]
        expected = [[it["rule"], it.get("path", "")] for it in violations]
        own = json.loads(verdict)
        # The bus lists a fault of the text alone, and the library may find another fault first.
        is_of_text = any(rule.startswith("message.") for rule, _ in expected)
        if bool(own) != bool(expected) or (own and own not in expected and not is_of_text):
            raise Failed(f"{line[:5000]}\nthe library says {own}, and the bus {expected}")
        refused += bool(own)
    if not 0.05 < refused / len(lines) < 0.95:
        raise Failed(f"{refused} of {len(lines)} messages are invalid: both kinds must be common")
    return f"{len(examples)} examples, {len(lines)} messages, {refused} invalid"
