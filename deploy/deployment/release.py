"""The release of a template and of a stack, and the guard against going back."""

import pathlib
import re

from .stack import Stack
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


def release_of_stack(stack: Stack) -> str:
    return stack.outputs().get("ReleaseVersion", UNNAMED)


def refuse_downgrade(stack: Stack, template: pathlib.Path) -> None:
    """Only the versions of one minor release read each other's data."""
    deployed, own = release_of_stack(stack), release_of_template(template)
    if minor_release(own) < minor_release(deployed):
        raise DeployError(
            f"the stack {stack.name} has release {deployed}, and this is {own}, which may misread "
            f"its data\nUse a clone or a bundle of {deployed} or later."
        )


def minor_release(release: str) -> list[int]:
    return [int(number) for number in release.split(".")[:2]]
