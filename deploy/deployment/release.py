"""The release of a template, and the order of releases."""

import pathlib
import re

from .tools import DeployError

# Neither a template nor a stack of those releases names its own.
UNNAMED = "0.5.0 or older"


def release_of_template(template: pathlib.Path) -> str:
    try:
        text = template.read_text("utf-8")
    except OSError as error:
        raise DeployError(f"cannot read {template}: {error.strerror}") from error
    found = re.search(r"ReleaseVersion:\s.*?Value: \W?([\w.+-]+)", text, re.DOTALL)
    return found[1] if found else UNNAMED


def minor_release(release: str) -> list[int]:
    return [int(number) for number in release.split(".")[:2]]
