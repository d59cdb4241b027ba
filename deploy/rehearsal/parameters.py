"""Refuses parameters with which a rehearsal would fail, before anything is built or created."""

import contextlib

from deployment.account import AWS_ERRORS, Account
from deployment.tools import DeployError

from .sandbox import Sandbox


def is_zero(text: str) -> bool:
    with contextlib.suppress(ValueError):
        return float(text) == 0
    return False


def is_domain_used(account: Account, name: str) -> bool:
    """Without the permission to look, CloudFormation finds out."""
    with contextlib.suppress(*AWS_ERRORS):
        return bool(account.aws("apigatewayv2").get_domain_name(DomainName=name))
    return False


def obstacle(account: Account, name: str, value: str) -> str | None:
    if name == "TruststoreUri" and value:
        return "that closes the API's own address, and the rehearsal has no client certificate"
    if name == "Push" and value == "false":
        return "the rehearsal tries push, with the sandbox's own API as the endpoint"
    if name in ("ThrottleRate", "ThrottleBurst") and is_zero(value):
        return "the API would refuse the rehearsal's requests"
    if name == "DomainName" and value and is_domain_used(account, value):
        return "API Gateway has that domain already, and the sandbox needs an unused one"
    return None


def check_parameters(account: Account, parameters: dict[str, str]) -> None:
    for name, value in parameters.items():
        if name in Sandbox.FIXED_PARAMETERS:
            raise DeployError(f"the rehearsal sets {name} itself: leave it out")
        if why := obstacle(account, name, value):
            raise DeployError(f"cannot rehearse with {name}={value}: {why}\nLeave {name} out.")
