import json
import subprocess
from dataclasses import replace
from pathlib import Path

import pytest
import storybus
from storybus_client import ConfigError, Consumer, LoginError, Producer
from support import story


def save(path, client, encoding="utf-8", **changes):
    saved = {"client_id": client.client_id, "client_secret": client.client_secret, **changes}
    Path(path).parent.mkdir(exist_ok=True)
    Path(path).write_text(json.dumps({"base_url": client.url, "producer": saved}), encoding)


def publishes(**options):
    with Producer(patience=0, **options) as producer:
        return not producer.validate(story()).duplicate


def test_the_sources_count_in_the_order_of_the_command_line(bus, monkeypatch, storybus_env):
    with pytest.raises(ConfigError, match="STORYBUS_URL"):
        Producer()
    save("storybus-data/credentials.json", bus.producer)
    assert publishes()

    save("storybus-data/credentials.json", bus.producer, client_secret="wrong")
    save("named.json", bus.producer, "utf-16")
    monkeypatch.setenv("STORYBUS_CREDENTIALS", "named.json")
    monkeypatch.setenv("STORYBUS_CLIENT_SECRET", "wrong")
    assert publishes()

    monkeypatch.setenv("STORYBUS_CREDENTIALS", "storybus-data/credentials.json")
    storybus_env(bus.producer)
    monkeypatch.setenv("STORYBUS_URL", bus.url.removesuffix("/v1/") + "\r\n")
    monkeypatch.setenv("http_proxy", "http://127.0.0.1:1")
    assert publishes()

    storybus_env(bus.consumer)
    assert publishes(credentials_file="named.json") and publishes(**bus.producer.login)
    with pytest.raises(ConfigError, match="is no producer"):
        Producer()
    with pytest.raises(ConfigError, match="secret of c2 is missing"):
        Consumer(client_id="c2")


def test_a_secret_that_is_given_as_the_id_is_not_repeated(bus):
    given = {"client_secret": "p1"}
    for first, secret in [("p", given), ("p", {}), ("x", given)]:
        with pytest.raises((ConfigError, LoginError), match="looks like a secret") as raised:
            publishes(url=bus.url, client_id=first + "S" * 42, **secret)
        assert "SSS" not in str(raised.value)


def test_a_wrong_secret_says_so_and_a_new_one_is_read_from_its_file(bus):
    save("c.json", bus.producer, client_secret="hunter2")
    with Producer(credentials_file="c.json") as producer:
        with pytest.raises(LoginError, match="secret is wrong") as error:
            producer.publish(story())
        assert "hunter2" not in str(error.value)
        # The secret of another bus on the same host must not go to this one.
        save("c.json", replace(bus.producer, url="http://127.0.0.1:1/v1/"))
        with pytest.raises(LoginError):
            producer.publish(story())
        save("c.json", bus.producer)
        assert not producer.publish(story()).duplicate


@pytest.mark.parametrize(
    ("options", "text"),
    [
        ({"url": "bus:8787"}, "http://"),
        ({"url": "http://user:password@127.0.0.1"}, "without a login"),
        ({"url": None}, "url is empty"),
        ({"client_secret": ""}, "client_secret is empty"),
        ({"credentials_file": "absent.json"}, "cannot read absent.json"),
        ({"credentials_file": __file__}, "not a credentials file"),
        ({"url": "https://127.0.0.1:1", "ca_file": __file__}, "cannot read certificates"),
        ({"timeout": 0}, "timeout"),
    ],
)
def test_a_setting_that_cannot_be_used_is_named(options, text):
    with pytest.raises(ConfigError, match=text):
        Producer(
            **{"url": "http://127.0.0.1:1", "client_id": "p1", "client_secret": "s", **options}
        )


def test_a_wrong_url_is_no_refusal_of_the_message(bus):
    with pytest.raises(ConfigError, match="with 404: check the URL"):
        publishes(**{**bus.producer.login, "url": bus.url + "messages"})


def test_a_profile_is_not_ignored_in_silence(monkeypatch):
    monkeypatch.setenv("STORYBUS_PROFILE", "production")
    with pytest.raises(ConfigError, match="storybus env"):
        Producer()


def test_a_private_authority_is_trusted_only_when_it_is_named(tmp_path, monkeypatch):
    openssl = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=bus"
    files = "-addext subjectAltName=IP:127.0.0.1 -keyout key.pem -out cert.pem"
    subprocess.run(f"{openssl} {files}".split(), check=True, capture_output=True)
    with storybus.server(args=["--tls-cert", "cert.pem", "--tls-key", "key.pem"]) as bus:
        with pytest.raises(ConfigError, match="STORYBUS_CA_FILE"):
            publishes(**bus.producer.login)
        monkeypatch.setenv("STORYBUS_CA_FILE", str(tmp_path / "cert.pem"))
        assert publishes(**bus.producer.login)


def test_a_secret_file_goes_before_the_variable_and_is_read_again(bus, storybus_env, monkeypatch):
    storybus_env(bus.producer)
    file = Path("p.secret")
    file.write_text("wrong\n")
    with Producer(client_secret_file=file) as producer:
        with pytest.raises(LoginError):
            producer.validate(story())
        file.write_text(f"{bus.producer.client_secret}\r\n", "utf-16")
        assert not producer.validate(story()).duplicate
    for text in ("\n", "export STORYBUS_CLIENT_SECRET='hunter2';"):
        file.write_text(text)
        with pytest.raises(ConfigError, match="^p.secret must contain only the secret[^2]*$"):
            Producer(client_secret_file=file)
    file.write_text(bus.producer.client_secret)
    with pytest.raises(ConfigError, match="client_secret_file"):
        Producer(credentials_file=file)
