"""The statements of the inbox and of `enqueue` that differ on MySQL and MariaDB.

None decides by a count of changed rows, because some drivers count the rows that were found.
"""

import hashlib

from ._drivers import Database, first_value, mysql_code
from ._errors import ConfigError, TransactionError
from ._keys import SnapshotVersion

_DUPLICATE_KEY = 1062
_LONGEST_NAME = 255
_PURGED_AT_ONCE = 500

# Binary keys, because a text column may ignore letter case, accents and final blanks.
_TABLES = {
    "storybus_inbox": (
        "consumer VARBINARY(255) NOT NULL, message_id VARBINARY(36) NOT NULL,"
        " recorded_at BIGINT NOT NULL, PRIMARY KEY (consumer, message_id)"
    ),
    "storybus_inbox_stories": (
        "consumer VARBINARY(255) NOT NULL, story_id VARBINARY(256) NOT NULL,"
        " story_epoch BIGINT NOT NULL, sequence_number BIGINT NOT NULL,"
        " PRIMARY KEY (consumer, story_id)"
    ),
}
_OWN_STORY = "WHERE consumer = ? AND story_id = ?"


async def create_tables(database: Database) -> None:
    if await database.is_open():
        # Even `CREATE TABLE IF NOT EXISTS` would commit the program's transaction.
        if await _missing_tables(database):
            raise TransactionError(
                "MySQL commits when it creates a table: call create_table outside of a transaction"
            )
        return
    async with database.transaction():
        for table in await _missing_tables(database):
            columns = _TABLES[table]
            await database.query(f"CREATE TABLE IF NOT EXISTS {table} ({columns}) ENGINE=InnoDB")


async def _missing_tables(database: Database) -> list[str]:
    missing = []
    for table in _TABLES:
        rows = await database.query(
            "SELECT engine = 'InnoDB' FROM information_schema.tables"
            f" WHERE table_schema = DATABASE() AND table_name = '{table}'"
        )
        if not rows:
            missing.append(table)
        elif not first_value(rows[0]):
            raise ConfigError(f"{table} cannot roll back: run ALTER TABLE {table} ENGINE=InnoDB")
    return missing


async def record(database: Database, inbox: str, message_id: str, now: int) -> bool:
    """False for a duplicate."""
    if len(inbox.encode()) > _LONGEST_NAME:
        raise ConfigError(f"on MySQL, the name of an inbox has at most {_LONGEST_NAME} bytes")
    insert = "INSERT INTO storybus_inbox (consumer, message_id, recorded_at) VALUES (?, ?, ?)"
    return await _insert_new(database, insert, inbox, message_id, now)


async def advance(database: Database, inbox: str, version: SnapshotVersion) -> bool:
    """Notes the snapshot as its story's newest. False if the inbox has a newer one."""
    story, epoch, number = version
    # Locking a missing row would lock its gap, and so block other stories.
    await database.query(
        "INSERT INTO storybus_inbox_stories (consumer, story_id, story_epoch, sequence_number)"
        " VALUES (?, ?, 0, -1) ON DUPLICATE KEY UPDATE story_epoch = story_epoch",
        *(inbox, story),
    )
    if not await database.query(
        f"SELECT 1 FROM storybus_inbox_stories {_OWN_STORY}"
        " AND (story_epoch, sequence_number) <= (?, ?) FOR UPDATE",
        *(inbox, story, epoch, number),
    ):
        return False
    await database.query(
        f"UPDATE storybus_inbox_stories SET story_epoch = ?, sequence_number = ? {_OWN_STORY}",
        *(epoch, number, inbox, story),
    )
    return True


async def reset_story(database: Database, inbox: str, story: str) -> bool:
    delete = f"DELETE FROM storybus_inbox_stories {_OWN_STORY}"
    return await database.change(delete, inbox, story) > 0


async def purge(database: Database, inbox: str, before: int) -> int:
    """It names each id, because a DELETE by age would block the consumer's inserts."""
    select = (
        "SELECT message_id FROM storybus_inbox WHERE consumer = ? AND message_id > ?"
        f" AND recorded_at < ? ORDER BY message_id LIMIT {_PURGED_AT_ONCE}"
    )
    count, after = 0, b""
    while ids := [first_value(it) for it in await database.query(select, inbox, after, before)]:
        listed = ", ".join("?" * len(ids))
        delete = f"DELETE FROM storybus_inbox WHERE consumer = ? AND message_id IN ({listed})"
        count, after = count + await database.change(delete, inbox, *ids), ids[-1]
    return count


async def enqueue(
    database: Database, target: str, key: str, body: bytes, others: dict[str, str]
) -> bool | None:
    """True for a new message, False for a known one, and None if its key has other bytes."""
    compare = (
        "SELECT UNHEX(SHA2(payload, 256)) = ? FROM storybus_outgoing"
        " WHERE target = ? AND message_key = ?"
    )
    insert = (
        f"INSERT INTO storybus_outgoing (target, message_key, payload, {', '.join(others)})"
        f" VALUES (?, ?, ?{', ?' * len(others)})"
    )
    digest = hashlib.sha256(body).digest()
    # It looks first, because a failed insert locks a gap, which blocks other inserts.
    if not (known := await database.query(compare, digest, target, key)):
        if await _insert_new(database, insert, target, key, body, *others.values()):
            return True
        # Only a locking read sees what was committed after this transaction began.
        known = await database.query(f"{compare} LOCK IN SHARE MODE", digest, target, key)
    return False if first_value(known[0]) else None


async def _insert_new(database: Database, insert: str, *values: object) -> bool:
    """False if the key exists. `INSERT IGNORE` would also skip an invalid row."""
    try:
        await database.query(insert, *values)
    except Exception as error:
        if mysql_code(error) != _DUPLICATE_KEY:
            raise
        return False
    return True
