"""Installs the tools of a deployment into a virtual environment. It needs none of them itself."""

import importlib.metadata
import os
import pathlib
import shutil
import subprocess
import sys
import sysconfig

ROOT = pathlib.Path(__file__).resolve().parents[2]
IS_BUNDLE = any(ROOT.glob("functions/*.zip"))
HOME = ROOT / ".deploy"
SAM = ROOT / ("" if IS_BUNDLE else "deploy") / "requirements-sam.txt"
BUILD = ROOT / "deploy" / "requirements-build.txt"
SAM_PYTHON = "3.14"  # the newest for which its dependencies have builds


class DeployError(Exception):
    """Says what failed, why, and what to do."""


def use_profile(profile: str | None) -> None:
    """As in the AWS CLI, the flag `--profile` wins over keys in the environment."""
    if profile:
        for name in ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN"):
            os.environ.pop(name, None)
        os.environ["AWS_PROFILE"] = profile


def has(requirements: pathlib.Path) -> bool:
    """Whether this Python has exactly these versions."""
    lines = requirements.read_text().splitlines()
    pins = [line.split("==") for line in lines if line and not line.startswith("#")]
    try:
        return all(importlib.metadata.version(name) == version for name, version in pins)
    except importlib.metadata.PackageNotFoundError:
        return False


def run_or_explain(command: list[str], remedy: str) -> None:
    done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True)
    if done.returncode:
        raise DeployError(f"{(done.stdout + done.stderr).strip()[-2000:]}\n{remedy}")


def provide(*requirements: pathlib.Path) -> None:
    """Puts the tools on the PATH. If this Python lacks one, starts the script again in HOME."""
    venv = HOME / "venv"
    if sysconfig.get_python_version() == SAM_PYTHON and all(map(has, requirements)):
        os.environ["PATH"] = f"{sysconfig.get_path('scripts')}{os.pathsep}{os.environ['PATH']}"
        os.environ.setdefault("SAM_CLI_TELEMETRY", "0")
        return
    python = str(venv / "bin" / f"python{SAM_PYTHON}")
    if pathlib.Path(sys.prefix).resolve() == venv.resolve():
        print(f"installing the tools into {venv}, which takes two minutes", flush=True)
        pip = [python, "-m", "pip", "install", "--quiet", "--disable-pip-version-check"]
        # An Intel Mac has no wheel of the newest `cryptography`, and would compile it.
        pip += ["--prefer-binary"]
        pip += [f"--requirement={file}" for file in requirements]
        run_or_explain(pip, "cannot install the tools: check your access to PyPI, and try again")
    elif not is_usable(venv):
        run_or_explain(
            [python_for_sam(), "-m", "venv", "--clear", str(venv)],
            f"cannot create {venv}. On Debian and Ubuntu, install the package python3-venv.",
        )
    os.execv(python, [python, *sys.argv])


def python_for_sam() -> str:
    if sysconfig.get_python_version() == SAM_PYTHON:
        return sys.executable
    if found := shutil.which(f"python{SAM_PYTHON}"):
        return found
    raise DeployError(
        f"SAM CLI needs Python {SAM_PYTHON}, and this is {sysconfig.get_python_version()}:"
        f" install it, and put it on the PATH as python{SAM_PYTHON}"
    )


def is_usable(venv: pathlib.Path) -> bool:
    """Whether an environment is complete, of SAM's Python, and where its scripts expect it."""
    python, pip = venv / "bin" / f"python{SAM_PYTHON}", venv / "bin" / "pip"
    return python.exists() and pip.exists() and str(venv) in pip.read_text()
