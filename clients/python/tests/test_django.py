"""Handlers that use Django, in processes of their own, since Django takes its settings once."""

import subprocess
import sys

import pytest
from support import story

PROGRAM = """
import asyncio, sys, django, psycopg
from asgiref.sync import sync_to_async
from django.conf import settings
from django.db import connection, transaction
from django.test import TestCase
from storybus_client import Inbox
from storybus_client.aws import sqs_handler

address, body = sys.argv[1:]
given = psycopg.conninfo.conninfo_to_dict(address)
database = {name.removeprefix("db").upper(): value for name, value in given.items()}
settings.configure(DATABASES={"default": {"ENGINE": "django.db.backends.postgresql", **database}})
django.setup()
sessions = []

def query(_):
    with connection.cursor() as cursor:
        sessions.append(cursor.execute("SELECT pg_backend_pid()").fetchone()[0])

def cut():
    with psycopg.connect(address) as other:
        other.execute("SELECT pg_terminate_backend(%s, 50000)", sessions[-1:])

def succeeds(handler):
    return not handler({"Records": [{"messageId": "1", "body": body}]}, None)["batchItemFailures"]
"""


def run(postgres, text):
    command = [sys.executable, "-c", PROGRAM + text, postgres, story().body]
    done = subprocess.run(command, capture_output=True, text=True, timeout=100)
    assert done.returncode == 0, done.stderr


@pytest.mark.parametrize("handler", ["query", "sync_to_async(query)"])
def test_a_connection_is_kept_until_it_breaks(postgres, handler):
    text = f"""
handler = sqs_handler({handler})
assert succeeds(handler) and succeeds(handler) and len(set(sessions)) == 1
cut()
assert not succeeds(handler) and succeeds(handler)
"""
    run(postgres, text)


def test_health_checks_replace_a_connection_before_a_handler_fails(postgres):
    text = """
connection.settings_dict.update(CONN_MAX_AGE=None, CONN_HEALTH_CHECKS=True)
assert succeeds(sqs_handler(query))
cut()
assert succeeds(sqs_handler(query))
"""
    run(postgres, text)


def test_a_handler_records_inside_the_transaction_of_a_test_case(postgres):
    text = """
inbox, results = Inbox("desk"), []
inbox.create_table(connection)
handler = sqs_handler(transaction.atomic(lambda it: results.append(inbox.record(connection, it))))
TestCase.setUpClass()
assert succeeds(handler) and succeeds(handler) and results == [True, False]
"""
    run(postgres, text)


def test_a_connection_to_a_former_primary_is_replaced(postgres):
    text = """
Inbox("desk").create_table(connection)
handler = sqs_handler(lambda message: Inbox("desk").handle(connection, message, print))
connection.cursor().execute("SET default_transaction_read_only = on")
assert [succeeds(handler), succeeds(handler)] == [False, True]

# A persistent connection stays until it has reached its age.
connection.close()
connection.settings_dict["CONN_MAX_AGE"] = 60
connection.cursor().execute("SET default_transaction_read_only = on")
assert not succeeds(handler)
connection.close_at -= 60
assert [succeeds(handler), succeeds(handler)] == [False, True]
"""
    run(postgres, text)
