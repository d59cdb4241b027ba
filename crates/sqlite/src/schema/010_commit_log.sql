-- Version 10. The commit log, whose marks are rows of `meta`, and checksums. No message is rewritten.

-- The writer keeps the order of a queue in memory. State 1 now means the same as 0.
DROP INDEX queue_group;
DROP INDEX queue_ready;

-- `archive::fill_checksums` adds those of the existing rows, and then deletes this row of `meta`.
ALTER TABLE message ADD COLUMN checksum INTEGER;
ALTER TABLE snapshot_copy ADD COLUMN checksum INTEGER;
INSERT INTO meta (name, value) VALUES ('unchecked', 1);

-- Damaged messages and blocks that were deleted, by a move into a block or by an erasure.
CREATE TABLE damaged_message (
    seq      INTEGER PRIMARY KEY,
    what     TEXT NOT NULL,
    found_at INTEGER NOT NULL
) STRICT;

-- The last snapshots in the blocks up to this id have their copies.
INSERT INTO meta (name, value) SELECT 'copied_block', coalesce(max(id), 0) FROM archive_block;
