"""Publishes with an IAM role instead of a secret."""

import asyncio
import re
from typing import Any, Self, Unpack
from urllib.parse import quote

from . import _settings
from ._deadline import LambdaContext, within_function
from ._endpoint import Endpoint, failure_of, is_foreign
from ._errors import ConfigError, LoginError
from ._message import Message, MessageLike, as_message
from ._order import StoryOrder
from ._producer import read_published
from ._results import Published
from ._retry import Temporary, json_object
from ._runtime import ASYNCIO, BLOCKING, Runtime, complete
from ._trace_context import TraceContext, sendable


class RoleOptions(_settings.RequestOptions, total=False):
    #: The id of the workspace, STORYBUS_WORKSPACE by default.
    workspace: str
    #: The region of the bus, by default that in its URL or else the session's.
    region: str
    #: A `boto3.Session`, such as one with an assumed role.
    session: Any


def import_boto3() -> Any:
    try:
        import boto3
    except ImportError:
        raise ConfigError("boto3 is missing: install storybus-client[aws]") from None
    return boto3


class _SignedEndpoint(Endpoint):
    def __init__(self, runtime: Runtime, options: RoleOptions) -> None:
        _settings.check(options, RoleOptions)
        url = options.get("url") or _settings.variable("URL")
        workspace = options.get("workspace") or _settings.variable("WORKSPACE")
        if not (url and workspace):
            raise ConfigError("set STORYBUS_URL and STORYBUS_WORKSPACE, or give url and workspace")
        super().__init__(runtime, "producer", _settings.base_url(url), options)
        self._path = f"tenants/{quote(workspace, safe='')}/iam/messages"
        self._order = StoryOrder(runtime)
        self._aws = options.get("session") or import_boto3().Session()
        in_url = re.search(r"\.execute-api\.([a-z0-9-]+)\.amazonaws\.", url)
        self._region = options.get("region") or (in_url[1] if in_url else self._aws.region_name)
        if not self._region:
            raise ConfigError("the region of the bus is unknown: give region")

    async def publish(
        self, message: MessageLike, context: LambdaContext | None, trace: TraceContext | None
    ) -> Published:
        with within_function(context):
            return await self._order.publish(
                as_message(message), lambda it: self.retries().run(lambda: self._attempt(it, trace))
            )

    async def _attempt(self, message: Message, trace: TraceContext | None) -> Published:
        if self.runtime.is_blocking:
            headers = self._sign(message.body)
        else:
            # botocore blocks while it renews credentials.
            headers = await asyncio.to_thread(self._sign, message.body)
        # It is not signed, because a tracer may replace it.
        answer = await self._exchange("POST", self._path, headers | sendable(trace), message.body)
        if answer.is_success:
            published = read_published(json_object(answer.content), message)
            self._is_confirmed = True
            return published
        error, status = failure_of(answer), answer.status_code
        if not is_foreign(error) or status == 413:
            raise error
        if status in (401, 403):
            # The gateway's own text can quote the session token.
            raise LoginError(
                f"API Gateway refused the role with {status}: check its credentials, the region"
                f" {self._region}, and that it has execute-api:Invoke on POST/v1/{self._path}"
                " for the stage in the URL, or $default if the URL has none"
            )
        if self._is_confirmed:
            raise Temporary(str(error))
        raise ConfigError(f"{self._url} answers with {status}: check the URL")

    def _sign(self, body: bytes) -> dict[str, str]:
        from botocore.auth import SigV4Auth
        from botocore.awsrequest import AWSRequest

        if not (credentials := self._aws.get_credentials()):
            raise ConfigError("boto3 finds no AWS credentials: run with a role, or give session")
        request = AWSRequest(
            "POST", self._url + self._path, {"content-type": "application/json"}, body
        )
        SigV4Auth(credentials.get_frozen_credentials(), "execute-api", self._region).add_auth(
            request
        )
        return dict(request.headers.items())


class RoleProducer:
    """Publishes to a bus on AWS as the program's IAM role. Threads can share it."""

    def __init__(self, **options: Unpack[RoleOptions]) -> None:
        self._endpoint = _SignedEndpoint(BLOCKING, options)

    def publish(
        self,
        message: MessageLike,
        *,
        context: LambdaContext | None = None,
        trace: TraceContext | None = None,
    ) -> Published:
        """As `Producer.publish`. With `context` it gives up before the function's time ends."""
        return complete(self._endpoint.publish(message, context, trace))

    def close(self) -> None:
        complete(self._endpoint.close())

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class AsyncRoleProducer:
    """`RoleProducer` for asyncio."""

    def __init__(self, **options: Unpack[RoleOptions]) -> None:
        self._endpoint = _SignedEndpoint(ASYNCIO, options)

    async def publish(
        self,
        message: MessageLike,
        *,
        context: LambdaContext | None = None,
        trace: TraceContext | None = None,
    ) -> Published:
        return await self._endpoint.publish(message, context, trace)

    async def aclose(self) -> None:
        await self._endpoint.close()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.aclose()
