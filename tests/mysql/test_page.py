"""The commands and the recipes of docs/mysql.md and docs/saves.md, as they are printed."""

import json
import os
import subprocess
import sys
import uuid
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from desk import REPEATED_TAG, state
from devtools.servers import serving
from vendor import block, until

RECIPES = Path(__file__).parent / "recipes"
HEADLINE = 'Köln 📰 "it\'s" \\ ?'


@pytest.fixture
def bus(vendor):
    with serving(vendor.program.path, vendor.folder, "--demo"):
        yield


def run_script(vendor, script):
    path = f"{vendor.program.path.parent}:{os.environ['PATH']}"
    return subprocess.check_output(
        ["bash", "-euo", "pipefail", "-c", script],
        cwd=vendor.folder,
        env=vendor.program.env | {"PATH": path},
        text=True,
        timeout=120,
    )


def test_the_way_from_an_empty_database_to_a_first_story(vendor, bus):
    port = vendor.server.port
    client = f'mysql() {{ mariadb --no-defaults -h 127.0.0.1 -P {port} -u root "$@"; }}\n'
    script = client + block("mysql-setup") + block("mysql-first").replace(":3306", f":{port}")
    printed = run_script(vendor, script)
    assert "1\tdelivered" in printed and "story.context" in printed


def test_a_first_save_on_sqlite(vendor, bus):
    client = f'sqlite3() {{ {sys.executable} -m sqlite3 "$1" "$(cat)"; }}\n'
    assert "Ferry strike" in run_script(vendor, client + block("first-save"))


def test_the_published_article_is_valid_and_its_faults_are_named_together(desk):
    article = json.loads(block("article.json"))
    desk.save(article)
    desk.save(article | {"author": "Ada", "tags": ["ferry"]})
    desk.start()
    assert desk.results()[0] == "delivered"
    [(detail,)] = desk.vendor.sql("SELECT last_detail FROM storybus_saves WHERE id = 2")
    assert "author" in detail and "/payload/tags/0" in detail


@pytest.fixture(params=["PDO", "mysql", "mariadb"])
def recipe(request, vendor):
    """Runs commands through the recipe, and returns whether each has committed."""
    vendor.script(f"{block('mysql-inbox.sql')} CREATE TABLE effects (one INT)")
    vendor.script("CREATE TABLE versions (number INT); INSERT INTO versions VALUES (0)")
    port, database = vendor.server.port, vendor.database
    if request.param == "PDO":
        for name in "storybus.php", "save-story.php":
            (vendor.folder / name).write_text(block(name))
        address = f"mysql:host=127.0.0.1;port={port};dbname={database}"
        command = ["php", RECIPES / "trial.php", address]
    else:
        sources = [vendor.folder / name for name in ("Storybus.java", "StorySaves.java")]
        for source in sources:
            source.write_text(block(source.name))
        javac = ["javac", "-Xlint:all", "-Werror", "-d", vendor.folder]
        subprocess.run([*javac, *sources, RECIPES / "Trial.java"], check=True)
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


def save_commands(*states):
    return [("save", it["story_id"], json.dumps(it, ensure_ascii=False)) for it in states]


def test_the_saves_of_two_processes_arrive_in_order_despite_mishaps(vendor, desk, recipe):
    edits = save_commands(state(HEADLINE, slug="VERSION")) * 10
    with ThreadPoolExecutor() as threads:
        assert list(threads.map(recipe, [edits, edits])) == [[True] * 10] * 2
    greek = {"com.example.body": "Καλημέρα κόσμε. " * 3125}
    mishaps = save_commands(
        state("Twice the tag", "ferry", tags=REPEATED_TAG),
        state("A long text", "ferry", extensions=greek),
        state("An empty object", "ferry", extensions={}),
    )
    assert recipe(mishaps) == [True] * 3
    desk.back_up_table()
    assert recipe(save_commands(state("After the backup", "ferry"))) == [True]
    assert desk.start("--until-empty").ends() == 3
    desk.restore_table()
    assert recipe(save_commands(state("Withdrawn", "ferry", story_type="KILLED"))) == [True]
    assert desk.start("--until-empty").ends() == 0

    edited = [(it["slug"], it["headline"]) for it in desk.snapshots()]
    assert edited == [(str(number), HEADLINE) for number in range(1, 21)]
    ferry = desk.snapshots("ferry")
    assert [it["extensions"] for it in ferry] == [greek, {}, {}, {}]
    assert (ferry[-1]["story_type"], ferry[-1]["headline"]) == ("KILLED", "Withdrawn")
    assert vendor.sql(block("last-save.sql")) == [("delivered", None, None)]
    [(story, result, rule, _)] = vendor.sql(block("failed-saves.sql"))
    assert (story, result) == (b"ferry", "not_enqueued") and "uniqueItems" in rule
    assert rule in vendor.program.run("explain", rule)


def test_the_loop_in_php_acknowledges_only_what_it_has_handled(vendor, desk):
    for story in "failing", "a", "a":
        desk.save(state(str(uuid.uuid4()), story))
    assert desk.start("--until-empty").ends() == 0
    work = """consume(function ($envelope, $epoch) {
        $story = $envelope['payload'];
        echo $story['story_id'], $story['sequence_number'], "\\n";
        if ($story['story_id'] === 'failing') throw new RuntimeException('not now');
    });"""
    (vendor.folder / "consume.php").write_text(block("consume.php") + work)
    variables = json.loads(vendor.program.run("env", "consumer", "--json"))
    output = vendor.folder / "consumed"

    with output.open("w") as file:
        env = vendor.program.env | variables
        php = subprocess.Popen(["php", "consume.php"], cwd=vendor.folder, env=env, stdout=file)
    try:
        # The bus hands out the second snapshot only after the first is acknowledged.
        until(lambda: {"a1", "a2", "failing1"} <= set(output.read_text().split()))
        # A message that is not acknowledged comes again after 30 seconds, and holds up its story.
        desk.save(state("Held up", "failing"))
        desk.save(state("Third", "a"))
        assert desk.start("--until-empty").ends() == 0
        until(lambda: "a3" in output.read_text())
        assert "failing2" not in output.read_text()
    finally:
        php.kill()
        php.wait()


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


def test_the_event_of_the_manual_joins_its_story(vendor, desk):
    desk.save(state("Strike", "ferry"))
    vendor.script(block("save-event.sql"))
    assert desk.start("--until-empty").ends() == 0
    snapshot, event = desk.received()
    assert event["message_type"] == "link.committed"
    assert event["correlation_id"] == snapshot["correlation_id"]
