-- Version 8. The last snapshot of each story, and erasure. `archive::fill_snapshots` adds the stories of the blocks.

-- A row for each story, which points to its last published snapshot.
CREATE TABLE snapshot (
    id           INTEGER PRIMARY KEY,      -- message.seq of the snapshot that made the row
    workspace    INTEGER NOT NULL,         -- workspace_number
    story        BLOB NOT NULL,
    begun_at     INTEGER NOT NULL,         -- when that snapshot was published
    message      INTEGER NOT NULL,         -- message.seq
    published_at INTEGER NOT NULL
) STRICT;
CREATE UNIQUE INDEX snapshot_key ON snapshot (workspace, story);
CREATE INDEX snapshot_workspace  ON snapshot (workspace);       -- and by id

-- Snapshots that were their story's last when they left `message`, with the same columns. They are read
-- without their block, and may outlive it.
CREATE TABLE snapshot_copy (
    seq             INTEGER PRIMARY KEY,
    workspace       INTEGER NOT NULL,
    message_id      BLOB NOT NULL,
    published_at    INTEGER NOT NULL,
    story           BLOB,
    story_id        TEXT,
    sequence_number TEXT,
    message_type    TEXT NOT NULL,
    family          TEXT,
    topic           TEXT NOT NULL,
    correlation_id  TEXT NOT NULL,
    producer        TEXT NOT NULL,
    system_id       TEXT NOT NULL,
    som_version     TEXT NOT NULL,
    trace           TEXT,
    body            BLOB NOT NULL          -- zstd
) STRICT;
CREATE INDEX snapshot_copy_story ON snapshot_copy (workspace, story);

-- Messages that were taken out of a block, whose bounds may still include them.
CREATE TABLE erased_message (seq INTEGER PRIMARY KEY) STRICT;

ALTER TABLE story ADD COLUMN erased INTEGER NOT NULL DEFAULT 0;

-- The archive's blocks before this id are still to be searched for snapshots. The row goes when none is left.
INSERT INTO meta (name, value) SELECT 'snapshots_before', coalesce(max(id), 0) + 1 FROM archive_block;

INSERT INTO snapshot (id, workspace, story, begun_at, message, published_at)
    SELECT max(seq), workspace, story, published_at, max(seq), published_at FROM message
    WHERE family = 'story-context' AND story IS NOT NULL GROUP BY workspace, story;
