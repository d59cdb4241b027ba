"""`server()` for the project's own checks and benchmarks, which need the process and its data."""

import contextlib
import json
import subprocess
from collections.abc import Iterator, Mapping
from pathlib import Path

from . import Json, _environment, _started


@contextlib.contextmanager
def serving(
    program: str | Path,
    folder: Path,
    *flags: str,
    handover: str | None = None,
    env: Mapping[str, str] | None = None,
) -> Iterator[tuple[subprocess.Popen[bytes], Json]]:
    """Runs a bus in a folder, on a free port, and yields its process and its credentials.

    It logs to bus.log. A bus on existing data needs `handover`, a name for its credentials file.
    """
    file = folder.resolve() / (handover or "storybus-data/credentials.json")
    command = [str(Path(program).absolute()), "serve", *flags]
    if handover:
        file.unlink(missing_ok=True)
        command.append(f"--credentials-file={file}")
    env = {"STORYBUS_ADDR": "127.0.0.1:0", **(env or _environment())}
    with _started(command, env, file, folder / "bus.log", 120, folder) as process:
        yield process, json.loads(file.read_bytes())
