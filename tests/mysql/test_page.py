"""The commands and the recipes of docs/mysql.md, as they are printed."""

import json
import os
import re
import subprocess
import uuid
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from devtools.servers import serving
from vendor import block

RECIPES = Path(__file__).parent / "recipes"
HEADLINE = 'Köln 📰 "it\'s" \\ ?'


@pytest.fixture
def bus(vendor):
    with serving(vendor.program.path, vendor.folder, "--demo"):
        yield


def test_the_way_from_an_empty_database_to_a_first_story(vendor, bus):
    port = vendor.server.port
    client = f'mysql() {{ mariadb --no-defaults -h 127.0.0.1 -P {port} -u root "$@"; }}\n'
    script = client + block("mysql-setup") + block("mysql-first").replace(":3306", f":{port}")
    path = f"{vendor.program.path.parent}:{os.environ['PATH']}"
    printed = subprocess.check_output(
        ["bash", "-euo", "pipefail", "-c", script],
        cwd=vendor.folder,
        env=vendor.program.env | {"PATH": path},
        text=True,
        timeout=120,
    )
    # 200 is the answer to a retry.
    assert re.search("1\tdelivered\t20[02]", printed) and "story.context" in printed


@pytest.fixture(params=["PDO", "mysql", "mariadb"])
def recipe(request, vendor):
    """Runs commands through the recipe, and returns whether each has committed."""
    tables = block("mysql-stories.sql") + block("mysql-inbox.sql")
    vendor.script(f"{tables} CREATE TABLE effects (one INT)")
    port, database = vendor.server.port, vendor.database
    if request.param == "PDO":
        (vendor.folder / "storybus.php").write_text(block("storybus.php"))
        address = f"mysql:host=127.0.0.1;port={port};dbname={database}"
        command = ["php", RECIPES / "trial.php", address]
    else:
        (source := vendor.folder / "Storybus.java").write_text(block("Storybus.java"))
        javac = ["javac", "-Xlint:all", "-Werror", "-d", vendor.folder]
        subprocess.run([*javac, source, RECIPES / "Trial.java"], check=True)
        address = f"jdbc:{request.param}://127.0.0.1:{port}/{database}?user=root"
        if request.param == "mariadb":
            address += "&sslMode=disable"
        java = ["java", "-XX:TieredStopAtLevel=1", "-cp", f"{os.environ['TEST_JDBC']}/*:."]
        command = [*java, "Trial", address]

    def run(commands):
        lines = "".join("\t".join(map(str, words)) + "\n" for words in commands)
        output = subprocess.check_output(command, input=lines.encode(), cwd=vendor.folder)
        return list(map(json.loads, output.split()))

    return run


def test_the_saves_of_two_processes_arrive_in_order(vendor, bus, recipe):
    first = json.loads(vendor.program.run("example", "story.context"))
    first["payload"] |= {"headline": HEADLINE, "sequence_number": 0}

    def saves(_):
        ids = [str(uuid.uuid4()) for _ in range(20)]
        texts = {it: json.dumps(first | {"message_id": it}, ensure_ascii=False) for it in ids}
        return recipe(("save", "a", it, first["correlation_id"], texts[it]) for it in ids)

    with ThreadPoolExecutor() as threads:
        assert list(threads.map(saves, range(2))) == [[True] * 20] * 2
    assert vendor.relay("--until-empty", bus=True).ends() == 0
    stories = []
    while lines := vendor.program.run("pull", "--json").splitlines():
        stories += [json.loads(line)["envelope"]["payload"] for line in lines]
    assert [it["sequence_number"] for it in stories] == list(range(1, 41))
    assert {it["headline"] for it in stories} == {HEADLINE}


def test_each_message_has_one_effect(vendor, recipe):
    known, retried, epoch = uuid.uuid4(), uuid.uuid4(), 1790000000000
    steps = [
        ("handle", "Ab", known, 0, 5, True),
        ("handle", "Ab", str(known).upper(), 0, 5, False),
        ("handle", "Ab", None, 0, 4, False),
        ("handle", "Ab", None, 0, 5, True),
        ("handle", "Ab", None, 0, 10, True),
        *(("handle", it, None, 0, 1, True) for it in ("aB", "Ab ", "Äb", "📰", "🗞")),
        *(("handle", "é" * 128 + it, None, 0, 3 - len(it), True) for it in ("", "a", "bb")),
        ("handle", "Ab", None, epoch, 2, True),
        ("handle", "Ab", None, epoch, 1, False),
        ("handle", "Ab", None, 0, 11, False),
        ("fail", "other", retried, 0, 1, False),
        ("handle", "other", retried, 0, 1, True),
    ]
    commands = [(verb, story, it or uuid.uuid4(), *rest) for verb, story, it, *rest, _ in steps]
    expected = [step[-1] for step in steps]
    assert recipe(commands) == expected
    assert vendor.sql("SELECT COUNT(*) FROM effects") == [(sum(expected),)]
