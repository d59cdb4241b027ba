"""The caller's AWS account and region."""

import os
from typing import Any

import boto3  # type: ignore[import-not-found]
import botocore.session  # type: ignore[import-not-found]
from botocore.exceptions import BotoCoreError, ClientError  # type: ignore[import-not-found]

from .tools import DeployError

AWS_ERRORS = (BotoCoreError, ClientError)


class Account:
    """Checks the credentials. `endpoint` is the address of an emulator."""

    def __init__(self, region: str | None = None, endpoint: str | None = None) -> None:
        self.endpoint = endpoint and endpoint.rstrip("/")
        self.clients: dict[str, Any] = {}
        try:
            # boto3 itself reads only AWS_DEFAULT_REGION.
            region = region or os.environ.get("AWS_REGION") or None
            self.settings = botocore.session.Session()
            self.session = boto3.Session(botocore_session=self.settings, region_name=region)
            self.region: str = self.aws("cloudformation").meta.region_name
            self.id: str = self.aws("sts").get_caller_identity()["Account"]
        except (*AWS_ERRORS, ValueError) as error:
            raise DeployError(
                f"cannot use the AWS account: {error}\n"
                "Log in, for example with `aws login` or `aws sso login`, and set AWS_REGION. "
                "AWS_PROFILE chooses a profile."
            ) from error

    @property
    def env(self) -> dict[str, str]:
        """For a program that starts now."""
        env = os.environ | {"AWS_REGION": self.region, "AWS_DEFAULT_REGION": self.region}
        if self.endpoint:
            env["AWS_ENDPOINT_URL"] = self.endpoint
        # Rust's SDK cannot ask for the code of an MFA device. Other programs renew their own keys.
        credentials = self.session.get_credentials()
        has_mfa = "mfa_serial" in self.settings.get_scoped_config()
        if has_mfa and credentials.method == "assume-role":
            keys = credentials.get_frozen_credentials()
            env["AWS_ACCESS_KEY_ID"] = keys.access_key
            env["AWS_SECRET_ACCESS_KEY"] = keys.secret_key
            env["AWS_SESSION_TOKEN"] = keys.token
        return env

    def aws(self, service: str) -> Any:
        if service not in self.clients:
            self.clients[service] = self.session.client(service, endpoint_url=self.endpoint)
        return self.clients[service]

    def search(self, service: str, operation: str, path: str, **arguments: object) -> list[Any]:
        """The values at a JMESPath in all pages of a list."""
        pages = self.aws(service).get_paginator(operation).paginate(**arguments)
        return [value for value in pages.search(path) if value]
