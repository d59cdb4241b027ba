"""The rules and the dashboard, in a Prometheus that scrapes a bus."""

import json
import re
import shutil
import socket
from contextlib import closing, contextmanager
from http.client import HTTPConnection
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from string import Template
from threading import Thread
from urllib.parse import urlencode
from urllib.request import urlopen

from support import PROGRAM, ROOT, blocks, run, running, wait_for

RULES = ROOT / "packaging/monitoring/alerts.yml"
DASHBOARD = json.loads(RULES.with_name("grafana.json").read_text())


def test_promtool():
    assert "SUCCESS" in run("promtool", "check", "rules", RULES)
    assert "SUCCESS" in run("promtool", "check", "rules", RULES.with_name("edi-alerts.yml"))
    assert "SUCCESS" in run("promtool", "check", "rules", RULES.with_name("sender-alerts.yml"))
    for tests in ("alerts.test.yml", "sender-alerts.test.yml"):
        assert "SUCCESS" in run("promtool", "test", "rules", ROOT / "packaging/tests" / tests)


def test_the_scrape_jobs_of_the_relay_and_the_receiver_fit_their_rules(tmp_path):
    for part in ["sender", "edi"]:
        page, rules = f"{part}-operate.md", f"{part}-alerts.yml"
        [config] = blocks(page, "yaml")
        (tmp_path / "prometheus.yml").write_text(config)
        shutil.copy(RULES.with_name(rules), tmp_path)
        assert "SUCCESS" in run("promtool", "check", "config", tmp_path / "prometheus.yml")
        [job] = re.findall(r"job_name: (\S+)", config)
        assert f'up{{job="{job}"}}' in (tmp_path / rules).read_text()


def test_prometheus_loads_the_rules_and_every_query_has_data(storybus, tmp_path, monkeypatch):
    with socket.create_server(("127.0.0.1", 0)) as free:
        address = f"127.0.0.1:{free.getsockname()[1]}"

    def api(path, **query):
        with urlopen(f"http://{address}/api/v1/{path}?{urlencode(query)}", timeout=60) as answer:
            return json.load(answer)["data"]

    def has_data(query):
        return any(one["value"][1] != "NaN" for one in api("query", query=query)["result"])

    # The package passes no variable of the bus on.
    pushing = tmp_path / "storybus"
    pushing.write_text(f'#!/bin/sh\nSTORYBUS_PUSH_ALLOW=127.0.0.1 exec "{PROGRAM}" "$@"\n')
    pushing.chmod(0o755)
    monkeypatch.setenv("STORYBUS_BINARY", str(pushing))
    with storybus.server() as bus, (tmp_path / "log").open("w") as log:
        instance = bus.url.split("/")[2]
        # The bus itself is the endpoint, and answers 404.
        bus.operator.run("consumers", "create", "web", "--push", f"http://{instance}/hook")
        config = blocks("monitoring.md", "yaml")[0].replace("127.0.0.1:8787", instance)
        quick = "global: {scrape_interval: 1s, evaluation_interval: 1s}\n"
        (tmp_path / "prometheus.yml").write_text(quick + config.replace("15s", "1s"))
        shutil.copy(RULES, tmp_path)
        bus.producer.publish(bus.example())
        bus.consumer.run("pull", "--reject", "a test")
        with urlopen(f"http://{instance}/metrics") as metrics:
            run("promtool", "check", "metrics", input=metrics.read().decode())
        flags = ["--config.file=prometheus.yml", "--storage.tsdb.path=data"]
        with running(
            "prometheus", *flags, f"--web.listen-address={address}", cwd=tmp_path, stderr=log
        ):
            wait_for(lambda: "ready to receive" in (tmp_path / "log").read_text())
            wait_for(lambda: has_data('up{job="storybus"} == 1'))
            bus.producer.publish(bus.example())
            wait_for(lambda: has_data("storybus_queue_oldest_seconds >= 1"))
            wait_for(
                lambda: has_data('ALERTS{alertname="StorybusDeadLetters",name=~"c.+"}')
            )

            (retries,) = (panel for panel in DASHBOARD["panels"] if panel["title"] == "Retries")
            lines = {one["legendFormat"]: Template(one["expr"]) for one in retries["targets"]}
            values = {"instance": instance, "workspace": ".*", "__rate_interval": "5m"}
            duplicates = f"({lines['duplicates'].substitute(values)}) > 0"
            assert not has_data(duplicates)
            message = bus.example()
            # One retry, because a series that begins with it would rise only with the next.
            for _ in range(2):
                bus.producer.publish(message)
            wait_for(lambda: has_data(duplicates))

            queries = [one["expr"] for panel in DASHBOARD["panels"] for one in panel["targets"]]
            queries = [query.removesuffix(" or vector(0)") for query in queries]
            for variable in DASHBOARD["templating"]["list"][1:]:
                queries += re.findall(r"label_values\((.*), \w+\)", variable["query"])
            queries += re.findall(r"storybus_\w+", RULES.read_text())
            # A rate needs two scrapes.
            for counter in ["storybus_publications_total", "storybus_push_requests_total"]:
                wait_for(lambda counter=counter: has_data(f"rate({counter}[5m]) > 0"))
            assert [q for q in queries if not has_data(Template(q).substitute(values))] == []
            health = [rule["health"] for rule in api("rules")["groups"][0]["rules"]]
            assert health == ["ok"] * RULES.read_text().count("- alert:")


@contextmanager
def proxy_to(origin):
    """Yields the address of a proxy, whose requests count as those of another machine."""

    class Forwarder(BaseHTTPRequestHandler):
        def do_GET(self):
            headers = {"X-Forwarded-For": "192.0.2.1"}
            if login := self.headers["Authorization"]:
                headers["Authorization"] = login
            with closing(HTTPConnection(origin, timeout=60)) as connection:
                connection.request("GET", self.path, headers=headers)
                answer = connection.getresponse()
                self.send_response(answer.status)
                self.send_header("Content-Type", answer.headers["Content-Type"])
                self.end_headers()
                self.wfile.write(answer.read())

    with ThreadingHTTPServer(("127.0.0.1", 0), Forwarder) as server:
        Thread(target=server.serve_forever, daemon=True).start()
        yield f"127.0.0.1:{server.server_port}"
        server.shutdown()


def test_prometheus_logs_in_as_the_manual_says(storybus, tmp_path):
    with socket.create_server(("127.0.0.1", 0)) as free:
        address = f"127.0.0.1:{free.getsockname()[1]}"

    def health_by_job():
        with urlopen(f"http://{address}/api/v1/targets", timeout=60) as answer:
            targets = json.load(answer)["data"]["activeTargets"]
        return {it["labels"]["job"]: it["health"] for it in targets}

    with (
        storybus.server() as bus,
        proxy_to(bus.url.split("/")[2]) as proxy,
        (tmp_path / "log").open("w") as log,
    ):
        secret = tmp_path / "storybus.secret"
        words = ["create", "prometheus", "--role", "viewer", "--secret-file", str(secret), "--json"]
        viewer = json.loads(bus.operator.run("operators", *words))
        login = blocks("monitoring.md", "yaml")[1].replace("OPERATOR_ID", viewer["client_id"])
        login = login.replace("/etc/prometheus", str(tmp_path))
        login = login.replace("https://bus.example.org/v1/", bus.url)
        job = (
            "  - job_name: {}\n    scrape_interval: 1s\n"
            f"    static_configs: [targets: ['{proxy}']]\n"
        )
        config = "scrape_configs:\n" + job.format("stranger") + job.format("viewer") + login
        (tmp_path / "prometheus.yml").write_text(config)
        flags = ["--config.file=prometheus.yml", f"--web.listen-address={address}"]
        with running("prometheus", *flags, cwd=tmp_path, stderr=log):
            wait_for(lambda: "ready to receive" in (tmp_path / "log").read_text())
            wait_for(lambda: health_by_job() == {"stranger": "down", "viewer": "up"})
