"""Builds the functions and the program storybus, or finds them built."""

import contextlib
import os
import pathlib
import platform
import shutil
import subprocess
import tempfile
import time

from .tools import HOME, IS_BUNDLE, ROOT, DeployError

BUILD_DIR = ROOT / ".aws-sam" / "build"
# Lambda's names, by the machine in the header of an ELF file.
ARCHITECTURES = {183: "arm64", 62: "x86_64"}
CPUS = {"arm64": "aarch64", "x86_64": "x86_64"}


def architecture(build: pathlib.Path) -> str:
    """The architecture of all programs of a `sam build`."""
    machines = set()
    for program in build.glob("*/bootstrap"):
        with program.open("rb") as file:
            machines.add(int.from_bytes(file.read(20)[18:], "little"))
    if len(machines) != 1 or not machines <= ARCHITECTURES.keys():
        raise DeployError(f"{build} has no build for one architecture of Lambda\nrun deploy/build")
    return ARCHITECTURES[machines.pop()]


def usual_architecture(endpoint: str | None = None, deployed: str | None = None) -> str:
    """The architecture to build for, unless a parameter names one."""
    if chosen := os.environ.get("STORYBUS_ARCHITECTURE") or deployed:
        return chosen
    # An emulator runs the functions on this machine.
    is_arm = platform.machine().lower() in ("aarch64", "arm64")
    return "x86_64" if endpoint and not is_arm else "arm64"


def check_compilers() -> None:
    for program, remedy in [
        ("cargo", "install Rust, as https://rustup.rs says"),
        ("cc", "install a C compiler"),
        ("make", "install make"),
    ]:
        if not shutil.which(program):
            raise DeployError(f"cannot build without {program}: {remedy}")


def run_with_progress(command: list[str], env: dict[str, str]) -> None:
    """Says each minute that the command is still running, and shows its output if it fails."""
    began = time.monotonic()
    with (
        tempfile.TemporaryFile("w+", errors="replace") as log,
        subprocess.Popen(command, cwd=ROOT, env=env, stdout=log, stderr=log) as process,
    ):
        while process.poll() is None:
            with contextlib.suppress(subprocess.TimeoutExpired):
                process.wait(60)
                break
            print(f"still building, after {(time.monotonic() - began) / 60:.0f} min", flush=True)
        if process.returncode:
            log.seek(0)
            raise DeployError(f"{log.read()[-6000:]}\n{' '.join(command[:2])} failed: see above")


def build_functions(build: pathlib.Path, wanted: str) -> None:
    """Runs `sam build`. Cargo compiles only what has changed."""
    if wanted not in CPUS:
        raise DeployError(f"cannot build for {wanted}: the architecture must be arm64 or x86_64")
    env = os.environ | {"STORYBUS_ARCHITECTURE": wanted}
    target = f"{CPUS[wanted]}-unknown-linux-gnu"
    locate = ["rustc", "--print", "target-libdir", "--target", target]
    library = subprocess.run(locate, cwd=ROOT, capture_output=True, text=True).stdout.strip()
    if not (library and pathlib.Path(library).exists()) and shutil.which("rustup"):
        run_with_progress(["rustup", "target", "add", target], env)
    run_with_progress(["sam", "build", "--build-dir", str(build)], env)


def build_program() -> str:
    """Builds storybus with its commands for AWS, and keeps a copy that other builds leave alone."""
    cargo = ["cargo", "build", "--locked", "--package", "storybus-cli", "--bin", "storybus"]
    run_with_progress(cargo, dict(os.environ))
    built = ROOT / os.environ.get("CARGO_TARGET_DIR", "target") / "debug" / "storybus"
    kept = HOME / "bin" / "storybus"
    kept.parent.mkdir(parents=True, exist_ok=True)
    # A program that is running cannot be overwritten, only replaced.
    pathlib.Path(shutil.copy(built, kept.with_suffix(".new"))).replace(kept)
    return str(kept)


def has_aws_commands(program: str) -> bool:
    try:
        done = subprocess.run([program, "deploy-check", "--help"], capture_output=True, text=True)
    except OSError:  # also a program for another system
        return False
    return not done.returncode and "was made without" not in " ".join(done.stdout.split())


def find_program(given: str | None) -> str | None:
    """The program to use as it is. In a clone there is none: it is built, to match the template."""
    if not given and not IS_BUNDLE:
        return None
    candidates = [given] if given else [str(ROOT / "bin" / "storybus"), "storybus"]
    if program := next(filter(has_aws_commands, candidates), None):
        return program
    raise DeployError(
        f"cannot run {' or '.join(candidates)} with its commands for AWS\n"
        "Install the program as docs/install.md says, or give its path with --storybus."
    )
