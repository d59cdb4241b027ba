"""Requests to one bus as one client, with its access token and time limits."""

import asyncio
import base64
import contextlib
import ipaddress
import math
import ssl
import sys
from dataclasses import dataclass, field
from urllib.parse import quote

import anyio
import httpx

from . import _settings
from ._errors import ConfigError, LoginError, Refused
from ._message import Message
from ._retry import Retries, Temporary, failure, foreign_answer, json_object, now

# httpx needs time in the square of the requests in its pool. The loops of a consumer have no such
# limit, because their waiting receives would hold up the acknowledgements.
_MOST_REQUESTS = {"producer": 16, "consumer": sys.maxsize}


@dataclass
class Token:
    text: str = field(repr=False)
    renew_at: float
    workspace: str
    client_id: str
    #: The bus offered batches with this token, and none was turned away since.
    takes_batches: bool


@dataclass
class _Session:
    """What belongs to one event loop."""

    loop: asyncio.AbstractEventLoop
    http: httpx.AsyncClient
    slots: asyncio.Semaphore
    answered_at: float = -math.inf
    token: Token | None = None
    login: asyncio.Task[Token] | None = None


class Connection:
    def __init__(self, kind: _settings.Kind, options: _settings.Options) -> None:
        _settings.check(options)
        self.timeout = options.get("timeout", 15.0)
        self._kind: _settings.Kind = kind
        self._options = options
        self._login = _settings.find_login(kind, options)
        self._tls = _tls(options) if self._login.url.startswith("https:") else True
        self._has_logged_in = False
        self._current: _Session | None = None

    def retries(self) -> Retries:
        options = self._options
        return Retries(options.get("patience", 60.0), options.get("max_attempts", math.inf))

    async def request(
        self, method: str, path: str, body: bytes | None = None, *, wait: float = 0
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
            answer = await self._exchange(method, place, headers, body, wait)
            if answer.status_code != 401:
                break
            if self._session.token is token:
                self._session.token = None
        if answer.is_success:
            return answer
        error = _failure(answer)
        # The login shows that the URL is right, and a proxy may answer 404 while the bus restarts.
        if _is_foreign(error) and answer.status_code != 413 and not is_batch:
            raise Temporary(str(error))
        raise error

    async def snapshot(self, story_id: str) -> Message | None:
        # httpx would resolve an id such as "..".
        segment = quote(story_id, safe="").replace(".", "%2E")

        async def attempt() -> Message:
            answer = await self.request("GET", f"tenants/{{workspace}}/stories/{segment}/snapshot")
            if "message_id" not in json_object(answer.content):
                raise foreign_answer()
            return Message(answer.content)

        try:
            return await self.retries().run(attempt)
        except Refused as error:
            if "story.not_found" in error.rules:
                return None
            raise

    async def token(self) -> Token:
        """All callers share one login, and one that is cancelled does not cancel it."""
        session = self._session
        if session.token and now() < session.token.renew_at:
            return session.token
        if session.login is None or session.login.done():
            session.login = asyncio.create_task(self._log_in())
            session.login.add_done_callback(lambda task: task.cancelled() or task.exception())
        return await asyncio.shield(session.login)

    async def close(self) -> None:
        session, self._current = self._current, None
        if session and session.loop is asyncio.get_running_loop():
            if session.login:
                session.login.cancel()
            await session.http.aclose()

    @property
    def _session(self) -> _Session:
        """Sockets do not survive their loop, as after a second `asyncio.run` or a fork."""
        loop = asyncio.get_running_loop()
        if self._current is None or self._current.loop is not loop:
            http = httpx.AsyncClient(
                verify=self._tls,
                timeout=None,
                limits=httpx.Limits(max_connections=None),
                trust_env=not _is_loopback(httpx.URL(self._login.url).host),
                transport=self._options.get("transport"),
            )
            self._current = _Session(loop, http, asyncio.Semaphore(_MOST_REQUESTS[self._kind]))
        return self._current

    async def _log_in(self) -> Token:
        began, session = now(), self._session
        answer = await self._ask_for_token()
        if answer.status_code == 401 and self._has_new_login():
            answer = await self._ask_for_token()
        body = json_object(answer.content)
        if answer.status_code in (400, 401) and "error" in body:
            raise LoginError(
                f"{self._login.url} refused the login of {self._login.client_id}: the client secret"
                " is wrong, or the client is unknown or disabled. Ask the operator of the bus"
            )
        if not answer.is_success:
            error = _failure(answer)
            if isinstance(error, Refused) and not self._has_logged_in:
                raise ConfigError(
                    f"{self._login.url} answers a login with {error.status}: check the URL"
                )
            raise error if isinstance(error, Temporary) else Temporary(str(error))
        try:
            text, lifetime = body["access_token"], float(body.get("expires_in", 300))
        except (KeyError, TypeError, ValueError):
            raise foreign_answer() from None
        self._has_logged_in = True
        session.token = Token(
            text,
            began + lifetime * 0.9,
            _workspace(text),
            quote(self._login.client_id, safe=""),
            "storybus-batch" in answer.headers,
        )
        return session.token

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
            login = _settings.find_login(self._kind, self._options)
            if login != self._login and login.url == self._login.url:
                self._login = login
                return True
        return False

    async def _exchange(
        self, method: str, path: str, headers: dict[str, str], body: bytes | None, wait: float = 0
    ) -> httpx.Response:
        session, url, seconds = self._session, self._login.url, self.timeout + wait
        began = now()
        try:
            async with session.slots:
                # Waiting behind other requests is a failure only if they got no answer either.
                if now() - max(began, session.answered_at) >= seconds:
                    raise TimeoutError
                # The timeouts of httpx are for each read: an answer that trickles would never end.
                with anyio.fail_after(seconds):
                    answer = await session.http.request(
                        method, url + path, headers=headers, content=body
                    )
        except TimeoutError:
            raise Temporary(f"{url} did not answer within {seconds:g} s") from None
        except (httpx.RequestError, OSError) as error:
            # At the first contact this is a missing setting. Later it may be a faulty renewal.
            if "CERTIFICATE_VERIFY_FAILED" in str(error) and not self._has_logged_in:
                raise ConfigError(
                    f"the certificate of {url} is not trusted: name its authority in"
                    f" STORYBUS_CA_FILE ({error})"
                ) from None
            reason = str(error).rstrip(".") or "the connection was cut"
            raise Temporary(f"{url} cannot be reached: {reason}") from None
        session.answered_at = now()
        return answer


def _failure(answer: httpx.Response) -> Refused | Temporary:
    retry_after = answer.headers.get("retry-after")
    return failure(answer.status_code, json_object(answer.content), retry_after)


def _is_foreign(error: Refused | Temporary) -> bool:
    return isinstance(error, Refused) and error.violations[0].source == "transport"


def _workspace(token: str) -> str:
    """The bus checks the token. Here it only completes a path."""
    try:
        claims = json_object(base64.urlsafe_b64decode(token.split(".")[1] + "=="))
    except (IndexError, ValueError):
        claims = {}
    return quote(str(claims.get("tenant", "")), safe="")


def _is_loopback(host: str) -> bool:
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return host == "localhost"


def _tls(options: _settings.Options) -> ssl.SSLContext:
    context = httpx.create_ssl_context()
    context.load_default_certs()
    ca_file = options.get("ca_file") or _settings.variable("CA_FILE")
    if ca_file:
        try:
            context.load_verify_locations(ca_file)
        except OSError as error:
            raise ConfigError(
                f"cannot read certificates from {ca_file}: {error.strerror}"
            ) from None
    return context
