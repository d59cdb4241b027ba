"""The migrations that Alembic generates from an application's models."""

import subprocess

import pytest
import sqlalchemy as sa
import storybus
from alembic.autogenerate import produce_migrations
from alembic.migration import MigrationContext
from storybus_client import Inbox, StoryOutbox
from support import SYSTEM


@pytest.fixture(params=["sqlite", "postgres"])
def engine(request):
    is_sqlite = request.param == "sqlite"
    address = "app.db" if is_sqlite else request.getfixturevalue("postgres")
    migrate = [storybus.binary(), "outbox", "migrate", "--edi", "--outbox", address]
    subprocess.run(migrate, check=True, capture_output=True)
    url = "sqlite:///app.db" if is_sqlite else address.replace("postgres", "postgresql+psycopg", 1)
    engine = sa.create_engine(url)
    yield engine
    engine.dispose()


def changes(engine, models):
    with engine.connect() as connection:
        script = produce_migrations(MigrationContext.configure(connection), models)
    both = script.upgrade_ops, script.downgrade_ops
    return [sorted((kind, it.name) for kind, it in ops.as_diffs()) for ops in both]


@pytest.mark.filterwarnings("ignore::sqlalchemy.exc.SAWarning")
def test_a_migration_changes_only_the_tables_of_the_application(engine):
    Inbox("desk").create_table(engine)
    StoryOutbox(SYSTEM).create_table(engine)
    with engine.begin() as connection:
        connection.exec_driver_sql("CREATE TABLE sender_addresses (id TEXT)")
    models = sa.MetaData()
    sa.Table("authors", models, sa.Column("id", sa.Text))
    assert changes(engine, models) == [
        [("add_table", "authors"), ("remove_table", "sender_addresses")],
        [("add_table", "sender_addresses"), ("remove_table", "authors")],
    ]


@pytest.mark.filterwarnings("ignore::sqlalchemy.exc.SAWarning")
def test_a_model_can_create_a_table_of_storybus_and_drops_no_column_of_one(engine):
    models = sa.MetaData()
    sa.Table("storybus_inbox", models, sa.Column("consumer", sa.Text))
    sa.Table("sender_log", models, sa.Column("target", sa.Text, nullable=False))
    assert changes(engine, models)[0] == [("add_table", "storybus_inbox")]
