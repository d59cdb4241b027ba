"""Finds the bus and the client: in arguments, in variables, or in a credentials file."""

import json
import os
import re
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Literal, TypedDict

import httpx

from ._errors import ConfigError
from ._text import decode

Kind = Literal["producer", "consumer"]

_USUAL_FILE = "storybus-data/credentials.json"

# PEM, JSON, or a connection string such as `host=db password=secret`.
_CONTENT = re.compile(
    r"""-----BEGIN|^[\s\ufeff'"]*(\{\s*["'\\]|([a-z_ ]+=.*[\s;])?(host|user|password|pwd)\s*=)""",
    re.IGNORECASE | re.DOTALL,
)


class RequestOptions(TypedDict, total=False):
    """The keyword arguments of every producer and consumer."""

    url: str
    #: Authorities to trust in addition to the system's, in PEM.
    ca_file: str | os.PathLike[str]
    #: Seconds for one request, 15 by default.
    timeout: float
    #: Seconds for which a call is retried after its first failure, 60 by default.
    patience: float
    #: Ends the retries of a call before `patience` does.
    max_attempts: int
    #: Replaces the network, as `httpx.MockTransport` does.
    transport: httpx.AsyncBaseTransport | httpx.BaseTransport


class Options(RequestOptions, total=False):
    """The keyword arguments of those that log in with a secret."""

    client_id: str
    client_secret: str
    #: A file with only the secret, as `--secret-file` writes it.
    client_secret_file: str | os.PathLike[str]
    credentials_file: str | os.PathLike[str]


@dataclass(frozen=True)
class Login:
    url: str
    client_id: str
    client_secret: str = field(repr=False)


def variable(name: str) -> str | None:
    return os.environ.get(f"STORYBUS_{name}", "").strip() or None


def check(options: RequestOptions, known: type = Options) -> None:
    for name, value in options.items():
        if name not in known.__annotations__:
            raise TypeError(f"unexpected keyword argument {name!r}")
        # An unset variable of the program's own must not lead to another bus.
        if value is None or (isinstance(value, str) and not value.strip()):
            raise ConfigError(f"{name} is empty: give it a value, or leave it out")
    if not (options.get("timeout", 1) > 0 and options.get("patience", 0) >= 0):
        raise ConfigError("timeout must be above 0 seconds, and patience at least 0")


def find_login(kind: Kind, options: Options) -> Login:
    """The first source that has a value wins, in the order of the command line."""
    url, client_id = options.get("url"), options.get("client_id")
    path = options.get("credentials_file")
    has_named_file = path is not None
    if not has_named_file:
        url, client_id = url or variable("URL"), client_id or variable("CLIENT_ID")
        if variable("PROFILE") and not (url and client_id):
            raise ConfigError(
                'this library does not read STORYBUS_PROFILE: run eval "$(storybus env)" first'
            )
        path = variable("CREDENTIALS")
        if not (path or url or client_id) and os.path.exists(_USUAL_FILE):
            path = _USUAL_FILE
    saved = _read(Path(path)) if path else {}
    saved_client = saved.get(kind) or {}

    url = url or saved.get("base_url")
    if not url:
        raise ConfigError("no bus is named: set STORYBUS_URL or STORYBUS_CREDENTIALS, or give url")
    # A secret stays with its client.
    is_of_variable = variable("CLIENT_ID") in (None, client_id or saved_client.get("client_id"))
    secrets = [variable("CLIENT_SECRET") if is_of_variable else None]
    if client_id in (None, saved_client.get("client_id")):
        goes_first = has_named_file or client_id is None
        secrets.insert(0 if goes_first else 1, saved_client.get("client_secret"))
    client_id = client_id or saved_client.get("client_id")
    if not client_id:
        raise ConfigError(
            f"no {kind} is named: set STORYBUS_CLIENT_ID, or use a credentials file with a {kind}"
        )
    if not client_id.startswith(kind[0]):
        raise ConfigError(
            f'{shown_client_id(client_id)} is no {kind}, whose id begins with "{kind[0]}":'
            " check STORYBUS_CLIENT_ID"
        )
    if secret_file := options.get("client_secret_file"):
        secrets.insert(0, _read_secret(Path(secret_file)))
    secret = options.get("client_secret") or next(filter(None, secrets), None)
    if not secret:
        raise ConfigError(
            f"the secret of {shown_client_id(client_id)} is missing: set STORYBUS_CLIENT_SECRET,"
            " or give client_secret_file"
        )
    return Login(base_url(url), client_id.strip(), secret.strip())


def shown_client_id(client_id: str) -> str:
    """For an error, which may be logged. The bus's ids have 21 characters, and its secrets 43."""
    return "the client id (it looks like a secret)" if len(client_id) >= 40 else client_id


def unreadable(path: str | os.PathLike[str], error: OSError) -> str:
    """Names a file and says why it cannot be read. Content in place of a path may hold a secret."""
    if _CONTENT.search(str(path)):
        return "the file: its path is PEM, JSON or a connection string. Save that in a file"
    return f"{path}: {error.strerror}"


def _read_secret(path: Path) -> str:
    try:
        words = decode(path.read_bytes()).split()
    except OSError as error:
        raise ConfigError(f"cannot read {unreadable(path, error)}") from None
    except ValueError:
        words = []
    if len(words) != 1:
        raise ConfigError(f"{path} must contain only the secret: use the file of --secret-file")
    return words[0]


def _read(path: Path) -> dict[str, Any]:
    try:
        saved = json.loads(decode(path.read_bytes()))
    except OSError as error:
        raise ConfigError(f"cannot read {unreadable(path, error)}") from None
    except ValueError:
        # The parser's error holds the text, and so the secrets.
        saved = None
    if not (isinstance(saved, dict) and isinstance(saved.get("base_url"), str)):
        raise ConfigError(
            f"{path} is not a credentials file: use the one that the bus wrote, or give a file"
            " with only a secret as client_secret_file"
        )
    return saved


def base_url(text: str) -> str:
    """With a slash at its end, and `/v1` after a bare host."""
    try:
        url = httpx.URL(text.strip())
    except httpx.InvalidURL:
        url = httpx.URL()
    if url.scheme not in ("http", "https") or not url.host or url.userinfo:
        raise ConfigError("the URL of the bus must begin with http:// or https://, without a login")
    return str(url.copy_with(path=f"{url.path.rstrip('/') or '/v1'}/", query=None, fragment=None))
