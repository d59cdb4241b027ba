-- A program saves a story with one INSERT, in the transaction of its own write:
--
--     INSERT INTO storybus_saves (story_id, originating_system, payload) VALUES (?, ?, ?)
--
-- The relay builds the snapshot. Running this again changes nothing, and earlier programs ignore these tables.
CREATE TABLE IF NOT EXISTS storybus_saves (
    id INTEGER PRIMARY KEY AUTOINCREMENT,
    save_key TEXT NOT NULL UNIQUE DEFAULT (lower(hex(randomblob(4)) || '-' || hex(randomblob(2)) || '-4'
        || substr(hex(randomblob(2)), 2) || '-8' || substr(hex(randomblob(2)), 2) || '-' || hex(randomblob(6)))),
    target TEXT NOT NULL DEFAULT 'bus' CHECK (typeof(target) = 'text'),
    story_id TEXT NOT NULL CHECK (typeof(story_id) = 'text' AND length(CAST(story_id AS BLOB)) BETWEEN 1 AND 1000),
    -- With another type, the payload is an event of the story.
    message_type TEXT NOT NULL DEFAULT 'story.context',
    originating_system TEXT NOT NULL CHECK (length(CAST(originating_system AS BLOB)) <= 65535),
    topic TEXT CHECK (length(CAST(topic AS BLOB)) <= 65535),
    traceparent TEXT,
    tracestate TEXT,
    -- Times are milliseconds since 1970.
    created_at INTEGER NOT NULL DEFAULT (CAST((julianday('now') - 2440587.5) * 86400000 AS INTEGER))
        CHECK (typeof(created_at) = 'integer'),
    -- The relay writes these.
    state TEXT NOT NULL DEFAULT 'new',
    message_id TEXT,
    finished_at INTEGER,
    last_rule TEXT,
    last_detail TEXT,
    -- How often the bus has refused a snapshot that the relay then built again, and when it last did.
    refusals INTEGER NOT NULL DEFAULT 0,
    refused_at INTEGER,
    -- Why the payload cannot be sent. A kill or a spike then ends the story's last snapshot.
    fault TEXT,
    -- The story's present state as JSON. It becomes NULL when the row is finished.
    payload TEXT CHECK (length(CAST(payload AS BLOB)) <= 16777216)
);
