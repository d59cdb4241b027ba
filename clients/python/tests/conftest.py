"""Run these tests with clients/check: they need the program, PostgreSQL, MySQL and the package."""

import os
import subprocess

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


@pytest.fixture
def mysql(request):
    """The address of a database with the table `storybus_outgoing`."""
    import storybus
    from support import connect_mysql

    server, name = os.environ["TEST_MYSQL"], f"python_{abs(hash(request.node.nodeid))}"
    schema = subprocess.check_output([storybus.binary(), "outbox", "schema", "--mysql"], text=True)
    with connect_mysql(server) as connection, connection.cursor() as cursor:
        for statement in [f"CREATE DATABASE {name}", f"USE {name}", *schema.split(";\n")[:-1]]:
            cursor.execute(statement)
    return f"{server}/{name}"
