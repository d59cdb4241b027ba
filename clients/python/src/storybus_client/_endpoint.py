"""The address of a bus, with the connections to it and their time limits."""

import ipaddress
import math
import os
import re
import ssl
import sys
from dataclasses import dataclass
from pathlib import Path

import httpx

from . import _settings
from ._deadline import seconds_left
from ._errors import ConfigError, Refused
from ._http import AsyncHttp, BlockingHttp, open_http
from ._retry import Retries, Temporary, failure, json_object
from ._runtime import Runtime

# httpx needs time in the square of the requests in its pool. The loops of a consumer have no such
# limit, because their waiting receives would hold up the acknowledgements.
_MOST_REQUESTS = {"producer": 16, "consumer": sys.maxsize}


@dataclass
class _Session:
    """What belongs to one event loop or process."""

    owner: object
    http: AsyncHttp | BlockingHttp
    answered_at: float = -math.inf
    #: Whether the next request closes its connection. The name of a failing bus may lead to another
    #: server by now, and only a new connection looks it up.
    reconnects: bool = False


class Endpoint:
    def __init__(
        self, runtime: Runtime, kind: _settings.Kind, url: str, options: _settings.RequestOptions
    ) -> None:
        self.runtime = runtime
        self._kind: _settings.Kind = kind
        self._url = url
        self._options = options
        # Without TLS an empty context saves loading the authorities.
        is_tls = url.startswith("https:")
        self._tls = _tls(options) if is_tls else ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        #: A bus has answered at this address.
        self._is_confirmed = False
        self._current: _Session | None = None

    def retries(self) -> Retries:
        patience = self._options.get("patience", 60.0)
        return Retries(self.runtime, patience, self._options.get("max_attempts", math.inf))

    async def close(self) -> None:
        session, self._current = self._current, None
        if session and session.owner == self.runtime.owner():
            await session.http.close()

    def _session(self) -> _Session:
        """Sockets do not survive a second `asyncio.run` or a fork."""
        session, owner = self._current, self.runtime.owner()
        if session is None or session.owner != owner:
            http = open_http(
                self.runtime,
                _MOST_REQUESTS[self._kind],
                verify=self._tls,
                limits=httpx.Limits(max_connections=None),
                trust_env=not _is_loopback(httpx.URL(self._url).host),
                transport=self._options.get("transport"),
            )
            self._current = session = _Session(owner, http)
        return session

    async def _exchange(
        self, method: str, path: str, headers: dict[str, str], body: bytes | None, wait: float = 0
    ) -> httpx.Response:
        session, url, now = self._session(), self._url, self.runtime.now
        began, seconds = now(), self._options.get("timeout", 15.0) + wait
        try:
            async with session.http.slot(seconds_left()):
                seconds = max(min(seconds, seconds_left()), 0)
                # Waiting behind other requests is a failure only if they got no answer either.
                if now() - max(began, session.answered_at) >= seconds:
                    raise TimeoutError
                if session.reconnects:
                    headers = {**headers, "connection": "close"}
                answer = await session.http.send(
                    seconds, method=method, url=url + path, headers=headers, content=body
                )
        except TimeoutError, httpx.TimeoutException:
            raise Temporary(f"{url} did not answer within {seconds:g} s") from None
        except (httpx.RequestError, OSError) as error:
            # At the first contact this is a missing setting. Later it may be a faulty renewal.
            if "CERTIFICATE_VERIFY_FAILED" in str(error) and not self._is_confirmed:
                advice = "name its authority in STORYBUS_CA_FILE"
                if ca_file := _ca_file(self._options):
                    advice = f"check its names and dates, and that {ca_file} has its authority"
                raise ConfigError(
                    f"the certificate of {url} is not trusted: {advice} ({error})"
                ) from None
            reason = str(error).rstrip(".") or "the connection was cut"
            raise Temporary(f"{url} cannot be reached: {reason}") from None
        session.answered_at = now()
        # HTTP/2 forbids the header, and the program's own transport may use it.
        session.reconnects = answer.status_code >= 500 and answer.http_version == "HTTP/1.1"
        return answer


def failure_of(answer: httpx.Response) -> Refused | Temporary:
    retry_after = answer.headers.get("retry-after")
    return failure(answer.status_code, json_object(answer.content), retry_after)


def is_foreign(error: Refused | Temporary) -> bool:
    return isinstance(error, Refused) and error.violations[0].source == "transport"


def _is_loopback(host: str) -> bool:
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return host == "localhost"


def _ca_file(options: _settings.RequestOptions) -> str | os.PathLike[str] | None:
    return options.get("ca_file") or _settings.variable("CA_FILE")


def _normalized_pem(pem: bytes) -> str:
    """Repairs what `cat` makes of files with a byte-order mark, or without a last line end."""
    text = re.sub(rb"[^ -~\t\r\n]", b"", pem).decode()
    lines = "\n".join(line.strip() for line in text.splitlines())
    return re.sub(r"(?m)^(-----END .*?-----) *(?=.)", "\\1\n", lines) + "\n"


def _tls(options: _settings.RequestOptions) -> ssl.SSLContext:
    context = httpx.create_ssl_context()
    context.load_default_certs()
    if ca_file := _ca_file(options):
        # This flag demands extensions that a plain `openssl req -x509` omits.
        context.verify_flags &= ~ssl.VERIFY_X509_STRICT
        try:
            pem = _normalized_pem(Path(ca_file).read_bytes())
            # OpenSSL takes a TRUSTED CERTIFICATE only from a file.
            if "BEGIN CERTIFICATE" in pem and "BEGIN TRUSTED" not in pem:
                context.load_verify_locations(cadata=pem)
            else:
                context.load_verify_locations(ca_file)
        except OSError as error:
            raise ConfigError(
                f"cannot read certificates from {_settings.unreadable(ca_file, error)}"
            ) from None
    return context
