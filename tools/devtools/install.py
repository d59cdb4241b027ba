"""Installs tools in their locked versions, unless they are there already."""

import fcntl
import json
import os
import re
import shutil
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

from . import ROOT

MANIFESTS = ROOT / "tools"
HOME = ROOT / os.environ.get("STORYBUS_TOOLS", "target") / "tool-groups"


def install_group(group: str) -> Path:
    """A folder with the group's tools, in `python` (a virtual environment) and `node_modules`."""
    home = HOME / group
    pyproject, constraints = MANIFESTS / "pyproject.toml", MANIFESTS / "constraints.txt"
    node_lock = MANIFESTS / "package-lock.json"
    manifest = json.loads((MANIFESTS / "package.json").read_text())
    versions = manifest["devDependencies"]
    packages = {it: versions[it] for it in manifest["groups"].get(group, [])}
    python_groups = re.findall(r"(?m)^([\w-]+) = ", pyproject.read_text())
    if group not in python_groups and not packages:
        known = ", ".join(sorted({*python_groups, *manifest["groups"]}))
        sys.exit(f"there is no group of tools named {group}: choose one of {known}")

    def install_python(venv: Path) -> None:
        _create_environment(venv, f"--group={pyproject}:{group}", f"--constraint={constraints}")

    def install_node(_: Path) -> None:
        (home / "package.json").write_text(json.dumps({"devDependencies": packages}))
        # npm keeps the locked versions, and leaves out what the group does not need.
        (home / "package-lock.json").write_text(node_lock.read_text())
        _download("npm", "install", "--prefix", home, "--ignore-scripts", "--include=dev")

    if group in python_groups:
        wanted = sys.version + pyproject.read_text() + constraints.read_text()
        _install_once(home / "python" / "installed.txt", wanted, install_python)
    if packages:
        if json.loads(node_lock.read_text())["packages"][""]["devDependencies"] != versions:
            sys.exit(f"{node_lock} is older than package.json: run `just lock-tools`")
        wanted = _version("node") + json.dumps(packages) + node_lock.read_text()
        _install_once(home / "node_modules" / "installed.txt", wanted, install_node)
    return home


def install_newest(group: str, python: str, home: Path) -> Path:
    """Like `install_group`, but without pins, and into a new folder."""
    home.mkdir()
    pyproject = home / "pyproject.toml"
    pyproject.write_text(re.sub(r"==[\w.]+", "", (MANIFESTS / "pyproject.toml").read_text()))
    _create_environment(home / "python", f"--group={pyproject}:{group}", python=python)
    packages = json.loads((MANIFESTS / "package.json").read_text())["groups"][group]
    _download("npm", "install", "--prefix", home, "--ignore-scripts", *packages)
    return home


def install_requirements(file: Path, venv: Path) -> Path:
    """A virtual environment for tools outside the groups, such as SAM and the emulator of AWS."""
    _install_once(
        venv / file.name,
        file.read_text(),
        lambda venv: _create_environment(venv, f"--requirement={file}"),
    )
    return venv


def install_library_needs() -> Path:
    """A virtual environment in which the Python library runs from its source, with boto3."""
    return install_requirements(MANIFESTS / "requirements-library.txt", HOME / "library-needs")


def install_jars(pom: Path, folder: Path) -> Path:
    """A folder with the libraries that the Maven project depends on."""
    copy = ["dependency:copy-dependencies", f"-DoutputDirectory={folder}"]
    _install_once(
        folder / pom.name,
        pom.read_text(),
        lambda _: _download("mvn", "--quiet", "--file", pom, *copy),
    )
    return folder


def _install_once(stamp: Path, wanted: str, install: Callable[[Path], None]) -> None:
    """Fills the stamp's folder anew unless the stamp has this text. Other processes wait."""
    folder = stamp.parent
    # A virtual environment does not survive a move of the checkout.
    wanted = f"{folder.resolve()}\n{wanted}"
    folder.parent.mkdir(parents=True, exist_ok=True)
    with folder.with_suffix(".lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not stamp.exists() or stamp.read_text() != wanted:
            print(f"installing tools into {folder} (a minute or more)", file=sys.stderr, flush=True)
            shutil.rmtree(folder, ignore_errors=True)
            install(folder)
            stamp.write_text(wanted)


def _create_environment(venv: Path, *requirements: str, python: str = sys.executable) -> None:
    if subprocess.run([python, "-m", "venv", venv], stdout=sys.stderr).returncode:
        sys.exit(f"cannot create {venv}. On Debian and Ubuntu, install the package python3-venv.")
    _download(venv / "bin/pip", "install", *requirements)


def _download(*command: str | Path) -> None:
    # A registry may fail for a moment.
    for _ in range(3):
        done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True)
        if done.returncode == 0:
            return
    words = " ".join(map(str, command))
    said = done.stderr or done.stdout
    sys.exit(f"{said}\n`{words}` failed: check your access to its registry, and try again")


def _version(program: str) -> str:
    if not shutil.which(program):
        sys.exit(f"this check needs {program}: install it, and put it on the PATH")
    return subprocess.check_output([program, "--version"], text=True)
