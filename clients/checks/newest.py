"""Prepares a check with packages that have no pins."""

import os
from pathlib import Path

from .programs import Command, Failed, install_newest, run

# The library, its plugin for pytest, and the examples. Python takes a pattern here since 3.15.
OUR_MODULES = r"/(storybus|storybus_client|__main__|adapter|app|desk|hook|shared_story)\b/"
CATEGORIES = ["DeprecationWarning", "PendingDeprecationWarning", "FutureWarning"]


def install(python: str, home: Path) -> Path:
    """Installs the tools, and prints their versions."""
    install_newest("libraries", python, home)
    print(*run([home / "python/bin/pip", "freeze"], home).split())
    print(run(["npm", "ls"], home), flush=True)
    return home


def forbid_deprecations(python: str, where: Path) -> None:
    """Lets each later process fail if our own code uses something deprecated."""
    os.environ["PYTHONWARNINGS"] = ",".join(f"error::{it}:{OUR_MODULES}" for it in CATEGORIES)
    listener = Path(__file__).with_name("deprecations.cjs")
    os.environ["NODE_OPTIONS"] = f'--pending-deprecation --require "{listener}"'

    # Both languages ignore a filter that matches nothing.
    warn = "__name__ = 'storybus_client._x'; import warnings; warnings.warn('', DeprecationWarning)"
    (where / "control.mjs").write_text("process.emitWarning('', 'DeprecationWarning')")
    _expect_deprecation([python, "-c", warn], where)
    _expect_deprecation(["node", "control.mjs"], where)


def _expect_deprecation(command: Command, where: Path) -> None:
    try:
        run(command, where)
    except Failed as failure:
        if "\nDeprecationWarning" in f"\n{failure}":
            return
        raise
    raise Failed(f"a deprecation warning does not fail {command[0]}: run clients/check-newest")
