"""Keeps a developer's own bus and database out of the checks and benchmarks."""

import os
import re

from . import ROOT

# The checks' own variables also begin with STORYBUS_. The generated reference names the program's.
PROGRAM_VARIABLES = frozenset(
    re.findall(r"STORYBUS_[A-Z_]+", (ROOT / "docs/command-line.md").read_text("utf-8"))
)


def is_user_setting(name: str) -> bool:
    """Whether storybus or a client of PostgreSQL or MySQL obeys this variable."""
    return name in PROGRAM_VARIABLES or name.startswith(("PG", "MYSQL_"))


def remove_user_settings() -> None:
    """Removes those variables from this process, and so from each program that it starts."""
    for name in list(filter(is_user_setting, os.environ)):
        del os.environ[name]
