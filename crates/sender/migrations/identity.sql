-- What a relay needs to take rows from a table in MySQL. The same text runs on SQLite and PostgreSQL, and
-- running it again changes nothing. Earlier programs ignore this table.
--
--     GRANT SELECT, INSERT, UPDATE, DELETE ON sender_identity TO relay;

CREATE TABLE IF NOT EXISTS sender_identity (
    id BIGINT PRIMARY KEY CHECK (id = 1),
    -- Random. It stays the same after a failover or a restore.
    outbox_id TEXT NOT NULL,
    -- When an operator last said that the outbox was restored.
    restored_at BIGINT NOT NULL DEFAULT 0
);
