CREATE INDEX IF NOT EXISTS storybus_saves_state ON storybus_saves (state, target, story_id, id);
CREATE INDEX IF NOT EXISTS storybus_saves_story ON storybus_saves (story_id, id);
CREATE INDEX IF NOT EXISTS storybus_saves_finished ON storybus_saves (finished_at) WHERE finished_at IS NOT NULL;

-- What the relay knows of each story of storybus_saves.
CREATE TABLE IF NOT EXISTS sender_stories (
    target TEXT NOT NULL,
    story_id TEXT NOT NULL,
    -- Which database has written this row. After a failover or a restore it differs, and the relay reads the bus's
    -- snapshot before it trusts this one. An empty text has the same effect.
    generation TEXT NOT NULL,
    -- When the relay has last read the story from the bus.
    read_at BIGINT,
    -- The last snapshot that the bus has accepted, and the program's last state.
    snapshot TEXT,
    last_state TEXT,
    PRIMARY KEY (target, story_id)
);
