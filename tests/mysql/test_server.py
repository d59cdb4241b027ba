"""Addresses, passwords, TLS, and servers that cannot be used."""

import subprocess
import uuid

import pytest
from devtools.mysql import mysql
from vendor import until, vendor_on


def account(vendor, password, rights="SELECT, INSERT, UPDATE, DELETE"):
    user = f"relay_{uuid.uuid4().hex[:8]}"
    vendor.sql(f"CREATE USER {user} IDENTIFIED BY '{password}'")
    vendor.sql(f"GRANT {rights} ON {vendor.database}.* TO {user}")
    return user, vendor.url.replace("root@", f"{user}@")


def refusal(vendor, *flags, **options):
    relay = vendor.relay(*flags, **options)
    assert relay.ends() == 2 and "hunter2" not in relay.log()
    return relay.log()


def test_a_read_only_server_is_reported_while_the_outbox_goes_on(vendor):
    vendor.partner.respond = lambda key: 429
    vendor.insert("before")
    relay = vendor.relay()
    vendor.reaches("pending", "before")
    vendor.sql("SET GLOBAL read_only = 1")
    try:
        until(lambda: "read-only" in relay.reasons().get("table", ""))
        assert relay.metric("healthy") == 0 and relay.metric("table_failures_total") > 0
        vendor.insert("during")
        vendor.partner.respond = lambda key: 200
        until(lambda: vendor.partner.booked == ["before"])
        assert relay.log().count("read-only") == 1 and vendor.row("during") == ("new",)
    finally:
        vendor.sql("SET GLOBAL read_only = 0")
    vendor.reaches("delivered", "before", "during")
    until(lambda: relay.health()["status"] == "ok")


def test_a_dump_that_locks_the_table_is_named_and_waited_for(vendor):
    relay = vendor.relay().becomes("active")
    with vendor.connect() as db:
        db.cursor().execute("LOCK TABLES storybus_outgoing WRITE")
        until(lambda: "--single-transaction" in relay.reasons().get("table", ""))
    vendor.insert("after")
    vendor.reaches("delivered", "after")


@pytest.mark.parametrize(
    ("url", "advice"),
    [
        ("jdbc:mysql://relay:hunter2@127.0.0.1/news", "mysql://USER@HOST"),
        ("mysql://relay:hunter2@127.0.0.1", "a user and a database"),
        ("mysql://relay:x@hunter2@127.0.0.1/news", "percent-encode"),
        ("mysql://relay:hunter2@127.0.0.1/news?useSSL=true", '"useSSL"'),
        ("mysql://relay@127.0.0.1/news?password=hunter2", '"password"'),
        ("mysql://relay@127.0.0.1/news?sslmode=verify-full", "verify_identity"),
        ("mysql://relay@127.0.0.1/news?ssl-ca=missing.pem", "missing.pem"),
    ],
)
def test_a_wrong_address_is_refused_without_its_password(vendor, url, advice):
    assert advice in refusal(vendor, url=url)


def test_a_wrong_setup_ends_the_start_with_advice(vendor):
    vendor.insert("first")
    assert "correct the database" in refusal(vendor, url=f"{vendor.url}_typo")
    assert "GRANT" in refusal(vendor, url=account(vendor, "", "SELECT")[1])
    vendor.sql("ALTER TABLE storybus_outgoing_owner ENGINE=MyISAM")
    assert "ENGINE=InnoDB" in refusal(vendor)
    vendor.sql("DROP TABLE storybus_outgoing_owner")
    assert "outbox schema --mysql" in refusal(vendor)
    vendor.script(vendor.program.run("outbox", "schema", "--mysql"))
    assert vendor.relay("--until-empty").ends() == 0 and vendor.partner.booked == ["first"]


def test_a_password_comes_from_three_places_and_reaches_no_log(vendor):
    user, url = account(vendor, "hunter2@/")
    in_address = vendor.relay("--until-empty", url=url.replace("@", ":hunter2%40%2F@"))
    assert in_address.ends() == 0 and "can see the password" in in_address.log()
    assert vendor.relay("--until-empty", url=url, MYSQL_PWD="hunter2@/").ends() == 0

    assert "--table-password-file" in refusal(vendor, url=url)

    (file := vendor.folder / "password").write_bytes(b"\xef\xbb\xbfhunter2@/\r\n")
    relay = vendor.relay("--table-password-file=password", "--log=debug", url=url).becomes("active")
    vendor.sql(f"ALTER USER {user} IDENTIFIED BY 'hunter2 of next year'")
    for (session,) in vendor.sql(
        f"SELECT id FROM information_schema.processlist WHERE user = '{user}'"
    ):
        vendor.sql(f"KILL {session}")
    until(lambda: "Access denied" in relay.reasons().get("table", ""))
    file.write_text("hunter2 of next year\n")
    vendor.insert("first")
    vendor.reaches("delivered", "first")
    assert user in relay.log() and all("hunter2" not in it.log() for it in vendor.relays)


def test_a_server_on_another_machine_is_verified_and_its_binlog_format_is_named(tmp_path):
    key, certificate = tmp_path / "key.pem", tmp_path / "certificate.pem"
    openssl = ["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=db"]
    openssl += ["-addext", "subjectAltName=IP:0.0.0.0", "-addext", "basicConstraints=CA:FALSE"]
    subprocess.run([*openssl, "-keyout", key, "-out", certificate], check=True)
    options = [f"--ssl-cert={certificate}", f"--ssl-key={key}", "--log-bin=log", "--server-id=1"]
    with mysql(*options) as server, vendor_on(server, tmp_path) as vendor:
        # It leads to this machine, and the relay does not know that.
        url = account(vendor, "hunter2")[1].replace("127.0.0.1", "0.0.0.0")

        def relay(settings):
            return vendor.relay("--until-empty", url=url + settings, MYSQL_PWD="hunter2")

        unverified = relay("").becomes("failing")
        assert "ssl-ca=FILE" in unverified.reasons()["table"]
        unverified.kill()
        verified, trusting = relay("?ssl-ca=certificate.pem"), relay("?ssl-mode=required")
        assert verified.ends() == 0 and "WARN" not in verified.log()
        assert trusting.ends() == 0 and "its certificate is not verified" in trusting.log()

        vendor.insert("first")
        vendor.sql("SET GLOBAL binlog_format = STATEMENT")
        assert "binlog_format" in refusal(vendor)
