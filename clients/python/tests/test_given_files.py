"""Files as people give them: content in place of a path, and certificates joined with `cat`."""

import subprocess
import traceback
from pathlib import Path

import pytest
import storybus
from storybus_client import ConfigError, Producer
from support import story

LOGIN = {"url": "https://127.0.0.1:1", "client_id": "p1", "client_secret": "s"}
CONTENTS = [
    '{"client_secret": "hush"}',
    "-----BEGIN PRIVATE KEY-----\nhush",
    "dbname=app password=hush",
    "Server=db;Pwd=hush",
]


@pytest.mark.parametrize("option", ["credentials_file", "client_secret_file", "ca_file"])
def test_content_in_place_of_a_path_is_not_printed(option):
    for content in CONTENTS:
        with pytest.raises(ConfigError, match="Save that in a file") as raised:
            Producer(**LOGIN, **{option: content}).publish(story())
        assert "hush" not in "".join(traceback.format_exception(raised.value))
    with pytest.raises(ConfigError, match="data/host=a/none"):
        Producer(**LOGIN, **{option: "data/host=a/none"}).publish(story())


def test_every_authority_of_a_joined_file_is_trusted():
    for name in ("own", "other"):
        command = (
            "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes"
            f" -subj /CN={name} -addext subjectAltName=IP:127.0.0.1 -keyout {name}.key -out {name}"
        )
        subprocess.run(command.split(), check=True)
    own, other = Path("own").read_bytes(), Path("other").read_bytes().rstrip()
    with storybus.server(args=["--tls-cert", "own", "--tls-key", "own.key"]) as bus:
        for between in (b"", b"\n\xef\xbb\xbf", b"subject=M\xfcnchen\r\n"):
            Path("joined").write_bytes(other + between + own)
            with Producer(**bus.producer.login, ca_file="joined", patience=0) as producer:
                producer.validate(story())
