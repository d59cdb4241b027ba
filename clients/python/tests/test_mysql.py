"""What only MySQL and MariaDB can do to an inbox. test_inbox.py has the shared scenarios."""

import threading
from concurrent.futures import ThreadPoolExecutor
from datetime import timedelta
from pathlib import Path

import pymysql
import pytest
from sqlalchemy import create_engine
from storybus_client import ConfigError, Inbox, KeyReused, Message, TransactionError, enqueue
from support import connect_mysql, story

GUIDE = Path(__file__).parents[1] / "mysql"
inbox = Inbox("desk")


def run(db, *statements):
    with db.cursor() as cursor:
        for statement in statements:
            cursor.execute(statement)
        return list(cursor.fetchall())


def outside(address, *statements):
    with connect_mysql(address, autocommit=True) as db:
        return run(db, *statements)


@pytest.mark.parametrize("autocommit", [False, True])
def test_a_handler_that_catches_a_deadlock_commits_nothing(mysql, autocommit):
    db, rival, message = connect_mysql(mysql, autocommit=autocommit), connect_mysql(mysql), story()
    inbox.create_table(db)
    outside(mysql, "CREATE TABLE t (id INT PRIMARY KEY)", "INSERT INTO t VALUES (1), (2)")
    lock = "SELECT 1 FROM t WHERE id = {} FOR UPDATE".format
    # The server rolls the smaller transaction back.
    run(rival, *(f"INSERT INTO t VALUES ({it})" for it in range(100, 200)), lock(2))

    def handler(tx, _):
        run(tx, lock(1))
        waiting = threading.Thread(target=run, args=[rival, lock(1), "ROLLBACK"])
        waiting.start()
        with pytest.raises(pymysql.OperationalError, match="Deadlock"):
            run(tx, lock(2))
        waiting.join()
        run(tx, "INSERT INTO t VALUES (3)")

    with pytest.raises(TransactionError, match="deadlock"):
        inbox.handle(db, message, handler)
    assert outside(mysql, "SELECT id FROM t") == [(1,), (2,)]
    assert inbox.handle(db, message, print) and db.get_autocommit() == autocommit


def test_a_handler_that_catches_a_changed_row_commits_nothing(mysql):
    db, message = connect_mysql(mysql), story()
    if "MariaDB" not in db.get_server_info():
        pytest.skip("only MariaDB has innodb_snapshot_isolation")
    inbox.create_table(db)
    outside(mysql, "CREATE TABLE t (id INT PRIMARY KEY, n INT)", "INSERT INTO t VALUES (1, 0)")
    run(db, "SET innodb_snapshot_isolation = ON")

    def handler(tx, _):
        run(tx, "SELECT n FROM t")
        outside(mysql, "UPDATE t SET n = 1")
        with pytest.raises(pymysql.OperationalError, match="1020"):
            run(tx, "SELECT n FROM t FOR UPDATE")
        run(tx, "INSERT INTO t VALUES (2, 0)")

    with pytest.raises(TransactionError, match="1020"):
        inbox.handle(db, message, handler)
    assert outside(mysql, "SELECT id FROM t") == [(1,)]
    assert inbox.handle(db, message, print)


def test_a_transaction_is_seen_behind_a_proxy_that_answers_settings_itself(mysql):
    db = connect_mysql(mysql, autocommit=True)
    inbox.create_table(db)
    # ProxySQL accepts SET TRANSACTION at any time, where the server would refuse it.
    query = db.query
    db.query = lambda sql, *more: query("DO 0" if "SET TRANSACTION" in sql else sql, *more)
    db.begin()
    assert enqueue(db, story())
    with pytest.raises(TransactionError, match="in a transaction already"):
        inbox.handle(db, story(), print)
    db.rollback()
    assert outside(mysql, "SELECT 1 FROM storybus_outgoing") == []


def test_a_table_is_never_created_inside_a_transaction(mysql):
    db = connect_mysql(mysql)
    assert enqueue(db, story())
    with pytest.raises(TransactionError, match="outside of a transaction"):
        inbox.create_table(db)
    outside(mysql, *(GUIDE / "mysql-inbox.sql").read_text().split(";\n")[:-1])
    db.rollback()
    assert enqueue(db, story())
    inbox.create_table(db)
    with pytest.raises(TransactionError, match="in a transaction already"):
        inbox.handle(db, story(), print)
    db.rollback()
    assert outside(mysql, "SELECT 1 FROM storybus_outgoing") == []
    assert inbox.handle(db, story(), print)
    with pytest.raises(ConfigError, match="255 bytes"):
        Inbox("é" * 128).handle(db, story(), print)
    outside(mysql, "ALTER TABLE storybus_inbox ENGINE=MyISAM")
    with pytest.raises(ConfigError, match="ENGINE=InnoDB"):
        inbox.create_table(db)


def test_a_write_that_would_commit_by_itself_is_refused(mysql):
    db = connect_mysql(mysql, autocommit=True)
    engine = create_engine(mysql.replace("mysql", "mysql+pymysql"), isolation_level="AUTOCOMMIT")
    inbox.create_table(db)
    for write in (enqueue, inbox.record):
        with engine.begin() as connection:
            for it in (db, connection):
                with pytest.raises(TransactionError, match="no open transaction"):
                    write(it, story())
    db.begin()
    assert enqueue(db, story())


def test_enqueue_compares_with_a_row_that_its_snapshot_lacks(mysql):
    same, other, message = connect_mysql(mysql), connect_mysql(mysql), story()
    for db in (same, other):
        run(db, "SELECT 1 FROM storybus_outgoing")
    with connect_mysql(mysql) as first:
        assert enqueue(first, message) and not enqueue(first, message)
        first.commit()
    assert not enqueue(same, message)
    # On MySQL, its failed insert blocks the other one until then.
    same.commit()
    with pytest.raises(KeyReused):
        enqueue(other, Message(message.body + b" "))


def test_a_known_message_and_a_purge_block_no_other_insert(mysql):
    db, known = connect_mysql(mysql), story()
    other = connect_mysql(mysql, init_command="SET innodb_lock_wait_timeout = 1")
    inbox.create_table(db)
    assert inbox.handle(db, known, enqueue)
    outside(mysql, "INSERT INTO storybus_inbox VALUES ('desk', 'old', 0)")
    assert not enqueue(db, known) and inbox.purge(db, timedelta(days=1)) == 1
    assert all(inbox.handle(other, story(f"story-{it}"), enqueue) for it in range(20))


def test_copies_on_several_connections_have_one_effect(mysql):
    def connect():
        return connect_mysql(mysql)

    def handle(message):
        while True:
            try:
                return inbox.handle(connect, message, enqueue)
            except pymysql.OperationalError as error:
                # Two copies that wait for an outdated third one deadlock.
                if error.args[0] != 1213:
                    raise

    inbox.create_table(connect)
    messages = [story(sequence_number=number) for number in range(1, 6)] * 4
    with ThreadPoolExecutor(8) as threads:
        handled = sum(threads.map(handle, messages))
    payloads = outside(mysql, "SELECT payload FROM storybus_outgoing ORDER BY id")
    numbers = [Message(it).story["sequence_number"] for [it] in payloads]
    assert numbers == sorted(set(numbers)) and numbers[-1] == 5 and handled == len(numbers)
