"""Requests to one bus as one client, with its access token."""

import base64
import contextlib
from dataclasses import dataclass, field
from urllib.parse import quote
from uuid import UUID

import httpx

from . import _settings
from ._deadline import seconds_left
from ._endpoint import Endpoint, failure_of, is_foreign
from ._errors import ConfigError, LoginError, Refused
from ._message import Message, Received
from ._retry import Temporary, foreign_answer, json_object
from ._runtime import Future, Runtime
from ._trace_context import TraceContext, sendable


@dataclass
class Token:
    text: str = field(repr=False)
    renew_at: float
    workspace: str
    client_id: str
    #: The bus offered batches with this token, and none was turned away since.
    takes_batches: bool


class Connection(Endpoint):
    def __init__(self, runtime: Runtime, kind: _settings.Kind, options: _settings.Options) -> None:
        _settings.check(options)
        self._login = _settings.find_login(kind, options)
        super().__init__(runtime, kind, self._login.url, options)
        self._login_options = options
        self._token: Token | None = None
        #: The login in progress. Its result is a token or an error, or None if it was cancelled.
        self._logins: dict[object, Future[Token | Exception | None]] = {}

    @property
    def client_id(self) -> str:
        return self._login.client_id

    async def request(
        self,
        method: str,
        path: str,
        body: bytes | None = None,
        *,
        wait: float = 0,
        trace: TraceContext | None = None,
    ) -> httpx.Response:
        """One attempt, which raises Temporary or Refused unless the answer is 2xx.

        `{workspace}` and `{client}` in the path come from the token. `wait` adds to the timeout.
        """
        is_batch = path.endswith(":batch")
        content_type = "application/x-ndjson" if is_batch else "application/json"
        for _ in range(2):
            token = await self.token()
            headers = {"authorization": f"Bearer {token.text}", "content-type": content_type}
            place = path.format(workspace=token.workspace, client=token.client_id)
            answer = await self._exchange(method, place, headers | sendable(trace), body, wait)
            if answer.status_code != 401:
                break
            if self._token is token:
                self._token = None
        if answer.is_success:
            return answer
        error = failure_of(answer)
        # The login shows that the URL is right, and a proxy may answer 404 while the bus restarts.
        if is_foreign(error) and answer.status_code != 413 and not is_batch:
            raise Temporary(str(error))
        raise error

    async def snapshot(self, story_id: str | UUID) -> Message | None:
        story_id = str(story_id) if isinstance(story_id, UUID) else story_id
        # httpx would resolve an id such as "..".
        segment = quote(story_id, safe="").replace(".", "%2E")

        async def attempt() -> Message:
            answer = await self.request("GET", f"tenants/{{workspace}}/stories/{segment}/snapshot")
            if "message_id" not in json_object(answer.content):
                raise foreign_answer()
            epoch = answer.headers.get("storybus-story-epoch")
            return Received(answer.content, {"story_epoch": epoch})

        try:
            return await self.retries().run(attempt)
        except Refused as error:
            if "story.not_found" in error.rules:
                return None
            raise

    async def token(self) -> Token:
        """All callers share one login. If its caller is cancelled, the next one takes over."""
        owner = self.runtime.owner()
        while not ((token := self._token) and self.runtime.now() < token.renew_at):
            own = self.runtime.future()
            login = self._logins.setdefault(owner, own)
            if login is own:
                result: Token | Exception | None = None
                try:
                    result = await self._log_in()
                except Exception as error:
                    result = error
                finally:
                    del self._logins[owner]
                    own.set_result(result)
            else:
                await self.runtime.wait([login], seconds_left())
                result = login.result() if login.done() else Temporary("the login takes too long")
            if isinstance(result, Exception):
                raise result
            if result:
                return result
        return token

    async def _log_in(self) -> Token:
        began = self.runtime.now()
        answer = await self._ask_for_token()
        if answer.status_code == 401 and self._has_new_login():
            answer = await self._ask_for_token()
        body = json_object(answer.content)
        if answer.status_code in (400, 401) and "error" in body:
            client = _settings.shown_client_id(self._login.client_id)
            raise LoginError(
                f"{self._login.url} refused the login of {client}: the client secret"
                " is wrong, or the client is unknown or disabled. Ask the operator of the bus"
            )
        if not answer.is_success:
            error = failure_of(answer)
            if isinstance(error, Refused) and not self._is_confirmed:
                raise ConfigError(
                    f"{self._login.url} answers a login with {error.status}: check the URL"
                )
            raise error if isinstance(error, Temporary) else Temporary(str(error))
        try:
            text, lifetime = body["access_token"], float(body.get("expires_in", 300))
        except KeyError, TypeError, ValueError:
            raise foreign_answer() from None
        self._is_confirmed = True
        self._token = token = Token(
            text,
            began + lifetime * 0.9,
            _workspace(text),
            quote(self._login.client_id, safe=""),
            "storybus-batch" in answer.headers,
        )
        return token

    async def _ask_for_token(self) -> httpx.Response:
        pair = (
            f"{quote(self._login.client_id, safe='')}:{quote(self._login.client_secret, safe='')}"
        )
        headers = {
            "authorization": f"Basic {base64.b64encode(pair.encode()).decode()}",
            "content-type": "application/x-www-form-urlencoded",
        }
        return await self._exchange(
            "POST", "oauth/token", headers, b"grant_type=client_credentials"
        )

    def _has_new_login(self) -> bool:
        """Reads the settings again, for a rotated secret. Another bus's secret is not used."""
        with contextlib.suppress(ConfigError):
            login = _settings.find_login(self._kind, self._login_options)
            if login != self._login and login.url == self._login.url:
                self._login = login
                return True
        return False


def _workspace(token: str) -> str:
    """The bus checks the token. Here it only completes a path."""
    try:
        claims = json_object(base64.urlsafe_b64decode(token.split(".")[1] + "=="))
    except IndexError, ValueError:
        claims = {}
    return quote(str(claims.get("tenant", "")), safe="")
