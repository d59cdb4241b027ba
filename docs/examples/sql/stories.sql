-- The table of the story outbox, for PostgreSQL and SQLite. Put it next to sender_log.
-- A story has a row for its last delivered snapshot, and one for each later save. Saves lock its
-- row with the number -1, and the row -2 names its last event. `storybus outbox purge` fills in the
-- columns of a refusal. An adopted snapshot has the refusal 'delivered'.
CREATE TABLE IF NOT EXISTS storybus_stories (
    target TEXT NOT NULL,
    story_id TEXT NOT NULL,
    sequence_number BIGINT NOT NULL,
    message_id TEXT,
    refusal TEXT,
    refusal_rule TEXT,
    refusal_detail TEXT,
    snapshot TEXT,
    PRIMARY KEY (target, story_id, sequence_number)
);
