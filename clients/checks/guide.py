"""Follows docs/python.md or docs/typescript.md in an empty directory.

A comment before a block says what to do with it: `file: NAME` saves it, `prints: PATTERN` runs it,
and `until: PATTERN` runs it until its output matches, then presses Ctrl-C.
"""

import os
import re
import signal
from pathlib import Path

from .programs import PATIENCE, Failed, Variables, run, serving, started, wait_for

BLOCK = re.compile(r"(?:<!-- (\w+): (.*?) -->\n)?```\w+\n((?s:.*?))```\n")


def follow(page: Path, binary: Path, where: Path, variables: Variables) -> None:
    # The introduction only prepares a directory and a demo bus, which this function does itself.
    text = page.read_text("utf-8").partition("\n## ")[2]
    for example in map(page.parent.joinpath, re.findall(r"]\((examples/\S+?)\)", text)):
        (where / example.name).write_bytes(example.read_bytes())
    blocks = BLOCK.findall(text)
    if not blocks or not all(kind for kind, *_ in blocks):
        raise Failed(f"{page}: the guide needs blocks, each with a comment before it")
    home = where.parent / f"{page.stem}-bus"
    home.mkdir()
    with serving(binary, home, "--demo", handover="credentials.json"):
        variables = {**variables, "STORYBUS_CREDENTIALS": str(home / "credentials.json")}
        for kind, argument, block in blocks:
            # Each block has a shell of its own, so each needs what the first one has activated.
            script = f"set -e -o pipefail; [ ! -d .venv ] || . .venv/bin/activate\n{block}"
            if kind == "file":
                (where / argument).write_text(block, "utf-8")
            elif kind == "until":
                interrupt(script, argument, where, variables)
            elif not re.search(argument, output := run(["bash", "-c", script], where, variables)):
                raise Failed(f"{block}printed\n{output}\ninstead of {argument}")


def save_programs(page: Path, where: Path) -> None:
    """Saves the programs of a page that cannot run here, for the type checkers."""
    blocks = re.findall(r"```(python|js)\n(.*?)```", page.read_text("utf-8"), re.DOTALL)
    for number, (language, text) in enumerate(blocks):
        ending = "py" if language == "python" else "mjs"
        (where / f"{page.stem}{number}.{ending}").write_text(text, "utf-8")


def save_files(page: Path, where: Path) -> None:
    """Saves the files of a page whose programs the tests run."""
    for kind, name, block in BLOCK.findall(page.read_text("utf-8")):
        if kind == "file":
            (where / name).write_text(block, "utf-8")


def interrupt(script: str, pattern: str, where: Path, variables: Variables) -> None:
    log = where.parent / f"{where.name}.log"
    log.unlink(missing_ok=True)
    with started(["bash", "-c", script], where, log, variables) as shell:

        def has_printed() -> bool:
            return bool(re.search(pattern, log.read_text()))

        wait_for(pattern, lambda: has_printed() or shell.poll() is not None, log)
        if shell.poll() is None:
            os.killpg(shell.pid, signal.SIGINT)
        if shell.wait(PATIENCE) != 0 or not has_printed():
            raise Failed(f"{script}printed\n{log.read_text()}\nand ended with {shell.returncode}")
