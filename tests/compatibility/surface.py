"""What a release has promised: its flags and variables, and the members of its answers."""

import re
from pathlib import Path
from typing import Any

RELEASES = Path(__file__).resolve().parent / "releases"
AWS_RECORDING = "aws.json.xz"
CHANGELOG = RELEASES.parents[2] / "CHANGELOG.md"


def is_announced(name: str) -> bool:
    """Whether an upgrade step of the changelog's newest section has this name in backticks."""
    newest = CHANGELOG.read_text("utf-8").split("\n## ")[1]
    steps = "".join(re.findall(r"(?ms)^### When you upgrade\n(.*?)(?=^### |\Z)", newest))
    return any(f" {name} " in f" {code} " for code in re.findall(r"`([^`]+)`", steps))


def flags(page: str) -> list[str]:
    """The short and long flags that a help page lists."""
    lines = re.findall(r"^  (?:(-\w), |    )?(--[a-z][a-z0-9-]*)", page, re.M)
    return sorted({flag for line in lines for flag in line if flag} - {"-h", "--help"})


def variables(pages: str) -> list[str]:
    """The environment variables of flags."""
    return sorted(set(re.findall(r"\[env:\s+(\w+)", pages)))


def still_says(old: Any, new: Any, where: str) -> None:
    """Asserts that an answer has all that it had. It may have more members."""
    if isinstance(old, dict) and isinstance(new, dict):
        for name, value in old.items():
            assert name in new, f"{where} lost the member {name}"
            still_says(value, new[name], f"{where}/{name}")
    elif isinstance(old, list) and isinstance(new, list) and len(old) == len(new):
        for index, (one, other) in enumerate(zip(old, new, strict=True)):
            still_says(one, other, f"{where}/{index}")
    else:
        assert old == new, f"{where} was {old!r} and is {new!r}"
