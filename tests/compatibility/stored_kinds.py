"""Compares the kinds of stored things that today's code knows with those in a recording."""

import json
import lzma
import re
import sqlite3
import tempfile
from pathlib import Path
from typing import Any

from devtools.program import Program
from on_machine import DATA, database, unpacked
from surface import AWS_RECORDING

CRATES = Path(__file__).resolve().parents[2] / "crates"
# What the newest recording lacks, and why. For a new kind, extend scenario.py, and list the kind
# here until the next release has been recorded.
LEFT_OUT = {
    "key CLOSING": "exists only while a stack is deleted",
    "key PENDING": "exists only during a change of queues, or until a sweep ends a failed one",
    "key copies": "exists only while the archiver is behind a story's newest snapshot",
    "memo takedown-round/bus": "exists only while a round is too short for all open takedowns",
    "table damaged_message": "only `repair` fills it, from a damaged database",
    "memo expired-dead-letters/{consumer}": "a number that is shown for one day",
    "memo job-start/{consumer}": "a lock for the time of one request",
    "memo provider-sign-out/{session}": "a plain URL, which needs an identity provider",
    "memo push-probe/{consumer}": "a lock without a value",
    "memo push-seat/{group}/{seat}": "a lock without a value",
    "memo push-turn/{consumer}": "a lock without a value",
    "memo sqs-received/{consumer}/{handle}": "a time that is kept for five minutes",
}


def aws_items(release: Path) -> list[Any]:
    tables = json.loads(lzma.decompress((release / AWS_RECORDING).read_bytes()))["tables"]
    return [item for items in tables.values() for item in items]


def memos(release: Path) -> dict[str, str]:
    """The texts of both deployments by their keys, without those that mark a memo as ended."""
    with unpacked(release) as folder, database(folder / DATA) as tables:
        found = dict(tables.execute("SELECT key, value FROM memo"))
    for item in aws_items(release):
        if "memo" in item:
            found[item["pk"]["S"].removeprefix("MEMO#")] = item["memo"]["S"]
    return {key: text for key, text in sorted(found.items()) if text != "null"}


def recorded_keys(release: Path) -> dict[str, bool]:
    """For each fixed word in a key of DynamoDB, whether an item has it."""
    code = re.sub(r"//.*", "", (CRATES / "aws/src/dynamodb/keys.rs").read_text())
    words = re.findall(r'(?<=")[A-Z][A-Z0-9_-]+(?=[#"])|(?<=#)[a-z][\w-]*(?=[#"])', code)
    keys = [it[name]["S"] for it in aws_items(release) for name in ("pk", "list_pk") if name in it]
    recorded = {part for key in keys for part in key.split("#")}
    return {f"key {word}": word in recorded for word in words}


def recorded_memos(release: Path) -> dict[str, bool]:
    keys = memos(release)
    recorded = {}
    for file in CRATES.glob("*/src/**/*.rs"):
        code = file.read_text()
        forms = re.findall(r'(?:Memo|Self)::new\(\s*(?:format!\(\s*)?"([^"]+)"', code)
        if file.name != "memo_kinds.rs":
            assert "Memo::new(" not in code, f"{file}: list its memo in a memo_kinds.rs"
            continue
        assert len(forms) == code.count("::new("), f"{file}: give each key as a literal"
        for form in forms:
            pattern = re.sub(r"\{[^}]*}", "[^/]*", form)
            recorded[f"memo {form}"] = any(re.fullmatch(pattern, key) for key in keys)
    return recorded


def table_names(tables: sqlite3.Connection) -> list[str]:
    query = "SELECT name FROM sqlite_master WHERE type = 'table' AND name NOT LIKE 'sqlite%'"
    return [name for (name,) in tables.execute(query)]


def recorded_tables(program: Path, release: Path) -> dict[str, bool]:
    with unpacked(release) as folder, database(folder / DATA) as old:
        filled = [it for it in table_names(old) if any(old.execute(f"SELECT 1 FROM {it}"))]
    with tempfile.TemporaryDirectory() as name:
        with Program(program, Path(name)).serve("empty"):
            pass
        with database(Path(name, "empty")) as new:
            return {f"table {table}": table in filled for table in table_names(new)}


def check(program: Path, release: Path) -> None:
    kinds = recorded_keys(release) | recorded_memos(release) | recorded_tables(program, release)
    lacking = {kind for kind, is_recorded in kinds.items() if not is_recorded}
    unexplained = sorted(lacking - set(LEFT_OUT))
    assert not unexplained, f"the recording lacks {unexplained}: see LEFT_OUT in {__file__}"
    outdated = sorted(set(LEFT_OUT) - lacking)
    assert not outdated, f"{outdated} are recorded or gone: take them out of LEFT_OUT"
