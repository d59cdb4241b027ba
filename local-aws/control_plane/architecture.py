"""Runs functions of one architecture, and fails the others as Lambda fails a wrong program.

That is this machine's architecture. If STORYBUS_QEMU_LIBRARIES names the libraries for arm64, it
is arm64, and QEMU runs the programs.
"""

import os
import pathlib
import platform
import shlex
from typing import Any

from .patching import Function, Json, service, wrap

QEMU_LIBRARIES = os.environ.get("STORYBUS_QEMU_LIBRARIES", "")
IS_ARM = QEMU_LIBRARIES or platform.machine().lower() in ("aarch64", "arm64")
ARCHITECTURE = "arm64" if IS_ARM else "x86_64"

functions = service("lambda_svc")


def execute(inner: Function, function: Json, *rest: Any) -> Any:
    if ARCHITECTURE not in function.get("config", function).get("Architectures", [ARCHITECTURE]):
        body = {"errorType": "Runtime.InvalidEntrypoint", "errorMessage": "exec format error"}
        return {"error": True, "body": body, "log": ""}
    return inner(function, *rest)


def unpack_for_qemu(inner: Function, code: bytes) -> str:
    """Puts a script that starts QEMU in the place of the program."""
    folder = pathlib.Path(inner(code))
    script = folder / "bootstrap"
    program = folder / "bootstrap-arm64"
    # MiniStack starts programs under this lock, because a file that is being written cannot run.
    with functions._provided_code_lock:
        if script.exists() and not program.exists():
            script.rename(program)
            # Graviton2's core. By default, QEMU also runs instructions that Lambda may lack.
            qemu = ["qemu-aarch64-static", "-cpu", "neoverse-n1"]
            command = shlex.join([*qemu, "-L", QEMU_LIBRARIES, str(program)])
            script.write_text(f"#!/bin/sh\nexec {command}\n")
            script.chmod(0o755)
    return str(folder)


def install() -> None:
    wrap(functions, "_execute_function_provided_warm", execute)
    if QEMU_LIBRARIES:
        wrap(functions, "_provided_runtime_code_dir", unpack_for_qemu)
