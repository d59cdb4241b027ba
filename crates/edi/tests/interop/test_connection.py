"""The settings that REST, AS2 and AS4 partners share, and a REST partner's answers."""

import base64
import json
import threading
from urllib.parse import parse_qs, unquote

import pytest
from gateway import document
from hub import Hub, Process, psql, request, toml, until
from server import Handler, Server

SECRET = "word1/word2+[x]"
CLOSED = "http://127.0.0.1:1/"


class Call(Handler):
    def message_id(self):
        return self.headers["idempotency-key"]

    def serve(self):
        self.answer({"Location": "/payments/7"}, b'{"id": 7}', 201)


@pytest.fixture
def api():
    yield (server := Server(None, Call, "/pay"))
    server.stop()
    assert not server.errors


def rest(hub, api, **settings):
    entry = {"url": api.url, "memory": "24h", **settings}
    hub.write("partners.toml", f"partners.acme = {toml(entry)}".encode())


@pytest.fixture(params=["rest", "as2", "as4"])
def sides(request):
    """The hub, its partner, and a function that writes these settings."""
    names = {"rest": ["hub", "api"], "as2": ["hub", "peer"], "as4": ["as4_hub", "gateway"]}
    hub, server = map(request.getfixturevalue, names[request.param])
    if request.param == "rest":
        return hub, server, lambda **it: rest(hub, server, **it)
    return hub, server, lambda **it: hub.configure(edi=None, **it)


def require(server, token):
    serve = server.handler

    def guarded(call):
        is_valid = call.headers["authorization"] == f"Bearer {token()}"
        return serve(call) if is_valid else call.answer(status=401)

    server.handler = guarded


@pytest.fixture
def login():
    """A token endpoint that takes the secret in one `style` only."""

    def serve(call):
        form = parse_qs(call.body.decode())
        basic = base64.b64decode(call.headers.get("authorization", "")[6:]).decode()
        assert form["grant_type"] == ["client_credentials"] and form["scope"] == ["a b"]
        assert not (basic and "client_secret" in form)
        given = {"basic": unquote(basic), "raw": basic, "form": form.get("client_secret", [""])[0]}
        if given.get(server.style, "").removeprefix("hub:") != SECRET:
            return call.answer(body=b'{"error": "invalid_client"}', status=401)
        server.issued += 1
        token = {"access_token": f"token-number-{server.issued}", **server.life}
        return call.answer(body=json.dumps(token).encode())

    server = Server(None, Call, "/token")
    server.handler, server.style, server.issued, server.life = serve, "basic", 0, {}
    server.table = {
        "token_url": server.url,
        "client_id": "hub",
        "client_secret": SECRET,
        "scope": "a b",
    }
    yield server
    server.stop()
    assert not server.errors


def test_a_token_file_is_read_again(sides):
    hub, server, configure = sides
    hub.write("token", b"expired-token")
    configure(dedupes=False, headers={"Authorization": {"file": "token", "prefix": "Bearer "}})
    require(server, lambda: hub.write("token", b"renewed-token\n") or "renewed-token")
    hub.insert({1: document(1)})
    hub.drain()
    assert len(server.requests) == 2


def test_a_token_that_expires_early_is_replaced_once_for_all_messages(sides, login):
    hub, server, configure = sides
    login.life = {"expires_in": "3600"}
    configure(dedupes=False, oauth2=login.table)
    require(server, lambda: "token-number-2")
    hub.insert({n: document(n) for n in range(4)})
    hub.drain()
    assert login.issued == 2


@pytest.mark.parametrize("style, code", [("raw", 0), ("form", 0), ("none", 4)])
def test_where_a_token_endpoint_wants_the_secret(hub, api, login, style, code):
    login.style = style
    rest(hub, api, oauth2=login.table)
    output = hub.send(b"{}", code, "--key 1") + json.dumps(hub.show(1))
    assert "word1" not in output and ("invalid_client" in output) == bool(code)
    assert hub.show(1)["arrival"] == ("not_arrived" if code else "accepted")


def test_without_dedupes_a_timeout_parks(hub, api):
    rest(hub, api, dedupes=False, timeout="300ms", key_header="")
    api.handler = lambda _: api.stopped.wait(60)
    assert "no answer within 0.3 s" in hub.send(b"{}", 4, "--key 1")
    hub.send(b"{}", 4, "--key 1")
    hub.run("outbox resend 1 --target acme", 3)
    assert hub.show(1)["attempts"] == 1


def test_check_asks_for_a_token(sides, login):
    hub, _, configure = sides
    for style, url, code in [("basic", login.url, 0), ("none", login.url, 2), ("", CLOSED, 4)]:
        login.style = style
        configure(oauth2=login.table | {"token_url": url})
        output = hub.run("partners check", code)
        assert output.startswith("error    acme: no OAuth 2 token" if code else "ok")


def test_announced_maintenance_is_no_doubt_if_the_entry_says_so(sides):
    hub, server, configure = sides
    for key, trusts, status, headers, cause in [
        (1, True, 503, {"Retry-After": "0"}, None),
        (2, True, 429, {"Retry-After": "0"}, None),
        (3, True, 503, {}, "http.503"),
        (4, True, 502, {"Retry-After": "0"}, "http.502"),
        (5, None, 503, {"Retry-After": "0"}, "http.503"),
        (6, None, 429, {"Retry-After": "0"}, None),
        (7, None, 429, {}, None),
        (8, None, 408, {"Retry-After": "0"}, "http.408"),
        (9, None, 425, {"Retry-After": "0"}, "http.425"),
    ]:
        configure(dedupes=False, trust_retry_after=trusts)
        server.script = [lambda it, status=status, head=headers: it.answer(head, status=status)]
        hub.insert({key: document(key)})
        hub.drain(None)
        assert hub.show(key)["state"] == ("parked" if cause else "delivered")
        assert hub.show(key).get("cause") == cause


def test_that_setting_gets_a_warning(sides):
    hub, _, configure = sides
    warning = "acme: trust_retry_after can deliver a message twice"
    hub.run("outbox migrate")
    for dedupes, trusts in [(False, True), (False, None), (True, True)]:
        configure(dedupes=dedupes, trust_retry_after=trusts)
        is_risky = bool(trusts and not dedupes)
        assert (warning in hub.run("partners check")) == (warning in hub.drain()) == is_risky


@pytest.mark.parametrize("probe_status", [503, None])
def test_behind_a_gateway_that_is_down_one_message_is_left_in_doubt(sides, probe_status):
    hub, server, configure = sides
    configure(dedupes=False, **({} if server.path == "/pay" else {"retry": {"max_delay": "1h"}}))
    serve = server.handler
    server.handler = lambda it: it.answer({"Retry-After": "1"}, status=503)
    server.probe_status = probe_status
    for key in [1, 2]:
        # The hub for AS4 sets a key by itself.
        Hub.send(hub, document(key), 4, f"--key {key}")
    probes = server.probes
    hub.relay(listens=False)
    until(lambda: server.probes > probes)
    assert len(server.requests) == 1
    assert "a probe to show that acme is back" in hub.run("outbox show 2 --target acme")
    server.handler = serve
    server.probe_status = 411
    hub.reaches(2, "delivered")
    assert hub.show(1)["cause"] == "http.503" and len(server.requests) == 2


def test_relays_that_a_timer_starts_try_few_messages_in_an_outage(hub, api):
    rest(hub, api, concurrency=8)
    api.handler = lambda it: it.answer(body=b"<p>Back soon.</p>" * 100, status=502)
    api.probe_status = 502
    hub.insert(dict.fromkeys(range(1, 201), b"{}"))
    assert "waits_for_probe" not in hub.show(100)
    relay = hub.relay(listens=False)
    until(lambda: api.probes and hub.show(100).get("waits_for_probe"))
    relay.child.terminate()
    relay.child.wait()
    assert hub.sql("SELECT count(body) FROM sender_evidence") == ["1"]
    shown = "".join(hub.run(f"outbox show {key} --target acme") for key in [1, 2])
    assert "the same page is stored with" in shown
    # As after hours of this outage.
    hub.sql("UPDATE sender_log SET unsure_since = unsure_since - 4 * 3600000")
    requests, probes = len(api.requests), api.probes
    hub.drain(4)
    assert len(api.requests) == requests and api.probes > probes
    api.handler, api.probe_status = Call.serve, 405
    hub.drain()


def test_the_answer_that_parks_a_message_keeps_its_page(hub, api):
    rest(hub, api)
    api.handler = lambda it: it.answer(body=b'{"error": "%s"}' % (b"x" * 900), status=500)
    for key in [1, 2]:
        hub.send(b"{}", 4, f"--key {key} --max-attempts 2")
    stored = "SELECT count(body) FROM sender_evidence WHERE kind = 'answer' AND number ="
    assert hub.sql(f"{stored} 2") == ["2"]


def test_commands_select_by_cause_and_name_other_targets(hub, api):
    rest(hub, api, dedupes=False)
    api.script = [lambda it: it.answer(status=415), lambda _: None]
    hub.insert({"PAY-1": b"{}"}, group="'Order-1'")
    hub.insert({"PAY-2": b"{}"})
    hub.drain(4)
    for verb in ["show", "resend", "drop --yes", "confirm --yes"]:
        assert "PAY-1 --target acme" in hub.run(f"outbox {verb} PAY-1", 3)
    assert "acme has 2 parked messages" in hub.run("outbox resend --all-parked --yes")
    assert "PAY-1" in hub.run("outbox list --group Order-1")
    assert "PAY-1" not in hub.run("outbox list --cause sender.no_answer")
    assert "storybus explain sender.no_answer" in hub.run("outbox show PAY-2 --target acme")
    resend = "outbox resend --target acme --yes --cause"
    assert "other causes: http.415, sender.no_answer" in hub.run(f"{resend} http.503")
    hub.run(f"{resend} http.415")
    assert hub.sql("SELECT state FROM sender_log ORDER BY id") == ["pending", "parked"]


def test_only_credentials_are_removed_from_an_answer(hub, api):
    hub.write("code", b"from-a-file")
    hidden = {"X-Api-Key": "written-down", "X-Acme": "Bearer after-a-scheme"}
    kept = {"Merchant-Id": "40012345", "Api-Version": "2026-10-01"}
    rest(hub, api, headers=hidden | kept | {"X-Code": {"file": "code"}})
    echo = "40012345 2026-10-01 written-down after-a-scheme from-a-file"
    api.handler = lambda it: it.answer(body=echo.encode())
    hub.send(b"{}", flags="--key 1")
    assert "40012345 2026-10-01" + " [hidden]" * 3 in hub.run("outbox show 1 --target acme")


def test_concurrency(hub, api):
    claimed, pair = [], threading.Barrier(2, timeout=30)

    def serve(call):
        pair.wait()
        claimed.extend(hub.sql("SELECT count(lease_owner) FROM sender_log"))
        call.serve()

    api.handler = serve
    rest(hub, api, concurrency=2)
    hub.insert(dict.fromkeys(range(6), b"{}"))
    hub.drain()
    assert max(claimed) == "2"


@pytest.mark.parametrize("database", ["sqlite", "postgres"])
def test_answers_are_kept_and_a_refusal_after_a_doubt_parks(hub, api, request, database):
    if database == "postgres":
        hub.outbox = request.getfixturevalue("postgres")
    rest(hub, api, headers={"Authorization": "Bearer our-own-token"})
    body = b"\0\xff our-own-token " + b"x" * 200_000
    lost, busy = lambda _: None, lambda it: it.answer(status=503)
    refused, replayed = (
        lambda it, head=head: it.answer(head, body, 402)
        for head in [{}, {"Idempotent-Replayed": "true"}]
    )
    for key, script, code, arrival in [
        ("paid", [], 0, "accepted"),
        ("refused", [refused], 3, "rejected"),
        ("replayed", [lost, replayed], 3, "rejected"),
        ("doubt", [lost, refused], 4, "may_have_arrived"),
    ]:
        api.script = script
        hub.insert({key: b"{}"})
        hub.drain(code)
        assert hub.show(key)["arrival"] == arrival
    assert '201 /payments/7 {"id": 7}' in hub.run("outbox show paid --target acme")
    hub.run("outbox evidence doubt --into kept")
    kept = (hub.folder / "kept/answer-2").read_bytes()
    assert kept == body.replace(b"our-own-token", b"[hidden]")[:16384]
    api.script = [lost] + [busy] * 14
    hub.send(b"{}", flags="--key many --max-attempts 20 --max-delay-ms 1")
    assert [it.get("status") for it in hub.show("many")["evidence"]] == [None, *[503] * 8, 201]


def test_an_earlier_outbox_waits_for_its_migration_and_its_roles_get_new_tables(hub, api, postgres):
    rest(hub, api, memory="24h")
    hub.outbox, role = postgres, postgres.rpartition("/")[2]
    hub.insert({1: b"{}"})
    tables = "sender_evidence, sender_database, sender_buses, sender_story_epochs, sender_identity"
    psql(postgres, f"DROP TABLE {tables}; CREATE ROLE {role} LOGIN")
    psql(postgres, f"GRANT SELECT, UPDATE, DELETE ON sender_log TO {role}")
    psql(postgres, "REVOKE EXECUTE ON FUNCTION pg_control_system FROM PUBLIC")
    hub.outbox = limited = postgres.replace("owner@", f"{role}@")
    assert "nothing is sent: run `storybus outbox migrate`" in hub.drain(1)
    assert "lacks sender_evidence, sender_database" in hub.run("outbox migrate", 2)
    assert json.loads(hub.run("outbox migrate --json", 2))["migrated"] == "incomplete"
    relay = Process(hub, f"relay --partners partners.toml --no-bus --listen {hub.monitor}", "fails")
    status, _, health = request(f"http://{hub.monitor}/healthz", method="GET")
    assert status == 503 and b"storybus outbox migrate" in health and hub.show(1)["attempts"] == 0
    for _ in range(2):
        psql(postgres, hub.run("outbox schema --upgrade"))
    hub.reaches(1, "delivered")
    relay.kill()
    assert "is up to date" in hub.run("outbox migrate")
    hub.outbox = postgres
    hub.insert({2: b"{}"})
    hub.outbox = limited
    assert "WARN" not in hub.drain() and hub.show(2)["evidence"][0]["status"] == 201


def test_an_application_empties_the_outbox_with_its_own_rights(hub, api, postgres):
    rest(hub, api)
    hub.outbox, role = postgres, postgres.rpartition("/")[2]
    hub.run("outbox migrate")
    psql(postgres, f"CREATE ROLE {role} LOGIN; GRANT ALL ON sender_log, sender_log_id TO {role}")
    psql(postgres, "REVOKE EXECUTE ON FUNCTION pg_control_system FROM PUBLIC")
    application = postgres.replace("owner@", f"{role}@")
    insert = "INSERT INTO sender_log (target, key, payload) VALUES ('acme', '{}', 'x');"
    psql(application, insert.format(1) + insert.format(2))
    hub.drain()
    for statement, left in [("DELETE FROM sender_log WHERE id = 1", 1), ("TRUNCATE sender_log", 0)]:
        psql(application, statement)
        assert hub.sql("SELECT count(*) FROM sender_evidence") == [str(left)]
    psql(postgres, "TRUNCATE sender_log, sender_evidence RESTART IDENTITY; DROP TABLE sender_log")
