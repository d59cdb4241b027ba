"""Run these tests with clients/check: they need the program, PostgreSQL and the package."""

import os

import pytest


@pytest.fixture(autouse=True)
def isolated(storybus_env, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


@pytest.fixture
def bus(storybus_bus):
    return storybus_bus


@pytest.fixture
def postgres(request):
    """The address of an empty database."""
    import psycopg

    server, name = os.environ["TEST_POSTGRES"], f"python_{abs(hash(request.node.nodeid))}"
    with psycopg.connect(f"{server}/postgres", autocommit=True) as connection:
        connection.execute(f"CREATE DATABASE {name}")
    return f"{server}/{name}"
