-- What a relay needs to resend messages after a restore of the bus. The same text runs on SQLite and
-- PostgreSQL, and running it again changes nothing. Earlier programs ignore these tables.
--
--     GRANT SELECT, INSERT, UPDATE, DELETE ON sender_buses, sender_story_epochs TO relay;

-- A row for each target that is a bus. A restore's id is its time on the bus; 0 stands for none.
CREATE TABLE IF NOT EXISTS sender_buses (
    target TEXT PRIMARY KEY,
    workspace TEXT NOT NULL,
    -- Messages that were delivered before this time went to another workspace.
    workspace_since BIGINT NOT NULL,
    -- The newest restore whose resend is finished. Each publish names it.
    known_restore BIGINT NOT NULL DEFAULT 0,
    -- The latest resend: its restore, the earliest delivery that it covers, the last message that it
    -- has sent, when it was last at work, and how many messages it could not resend.
    resend_restore BIGINT NOT NULL DEFAULT 0,
    resend_since BIGINT NOT NULL DEFAULT 0,
    resend_after_id BIGINT NOT NULL DEFAULT 0,
    resend_at BIGINT NOT NULL DEFAULT 0,
    not_resent BIGINT NOT NULL DEFAULT 0
);

-- The epoch that the bus gave a snapshot. Most have none, and no row here.
CREATE TABLE IF NOT EXISTS sender_story_epochs (
    target TEXT NOT NULL,
    key TEXT NOT NULL,
    story_epoch BIGINT NOT NULL,
    PRIMARY KEY (target, key)
);
