"""The packages for PyPI and npm, as installed."""

import shutil
import tempfile

import pytest
from support import ROOT, TOOLS, blocks, main_job, run


def test_python_command(storybus, tmp_path):
    main_job(TOOLS / "python/bin/storybus", cwd=tmp_path)


def test_python_examples(storybus, tmp_path):
    (tmp_path / "test_guide.py").write_text("\n".join(blocks("testing.md", "python")))
    assert "3 passed" in run("pytest", cwd=tmp_path)


FIXTURE_TESTS = """
import os, pytest

@pytest.mark.storybus({"workspaces": [{"name": "w", "consumers": [{"name": "c", "id": "c1"}]}]})
def test_marker_and_variables(storybus_bus, storybus_env):
    storybus_env(storybus_bus.consumer)
    assert os.environ["STORYBUS_CLIENT_ID"] == "c1" and "STORYBUS_PROFILE" not in os.environ

@pytest.mark.xfail(strict=True)
def test_variables_end_with_their_test():
    assert "STORYBUS_CLIENT_ID" in os.environ

def test_failure(storybus_bus):
    assert storybus_bus.consumer.pull()
"""


def test_pytest_finds_the_fixtures_and_shows_the_log_of_a_failure(storybus, tmp_path, monkeypatch):
    monkeypatch.setenv("STORYBUS_PROFILE", "production")
    (tmp_path / "test_vendor.py").write_text(FIXTURE_TESTS)
    said = run("sh", "-c", "pytest --strict-markers || true", cwd=tmp_path)
    assert "1 failed, 1 passed, 1 xfailed" in said and "Captured storybus log" in said


def test_python_buses_are_separate_and_leave_nothing(storybus, tmp_path, monkeypatch):
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    monkeypatch.setenv("STORYBUS_PROFILE", "production")
    (tmp_path / "bus.toml").write_text(blocks("definitions.md", "toml")[0])
    with storybus.server() as demo, storybus.server(tmp_path / "bus.toml") as bus:
        message = bus.example(system_id="ncs-1")
        message["payload"]["headline"] = "Fähre\u2028港"
        bus.client("planning").publish(message)
        assert (bus.client("rundown").pull(), demo.consumer.pull()) == ([message], [])
        assert bus.producer.token().count(".") == 2
        with pytest.raises(storybus.Error, match="system_id_not_allowed"):
            demo.producer.publish(message)
    with pytest.raises(storybus.Error, match="unknown field `typo`"), storybus.server({"typo": 1}):
        pass
    assert [file.name for file in tmp_path.iterdir()] == ["bus.toml"]


def test_npm(packages, tmp_path):
    (tmp_path / "package.json").write_text("{}")
    run(
        "npm",
        "install",
        "--offline",
        "--no-audit",
        "--ignore-scripts",
        *packages.glob("*.tgz"),
        cwd=tmp_path,
    )
    main_job(tmp_path / "node_modules/.bin/storybus", cwd=tempfile.mkdtemp(dir=tmp_path))
    (tmp_path / "node_modules/@aws-sdk").symlink_to(TOOLS / "node_modules/@aws-sdk")
    shutil.copy(ROOT / "packaging/tests/sdk.test.mjs", tmp_path)
    (tmp_path / "guide.test.mjs").write_text(blocks("testing.md", "js")[0])
    assert "# pass 4" in run("node", "--test", "--test-reporter=tap", cwd=tmp_path)
